//! Routes, and what every request and response passes through.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{CONTENT_TYPE, SET_COOKIE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::{get, post};
use axum::serve::ListenerExt as _;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::access::{Policy, User, is_read};
use super::app::App;
use super::command;
use super::failure::Failure;
use super::pages::{
    actions, aggregate, audit, bulk, causes, holds, message, messages, overview, repair, replace, resend, resolve,
    search, sign_in, stop_waiting,
};
use super::ui::layout::Page;
use super::ui::link;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    ),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, browsers would send `Origin: null` with our own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// What each kind of user gets. Only [`guard`] has both.
#[derive(Clone)]
struct Apps {
    operators: Arc<App>,
    viewers: Arc<App>,
}

pub(crate) async fn serve(listener: TcpListener, app: Arc<App>, stop: CancellationToken) -> std::io::Result<()> {
    let asset = |kind: &'static str, text: &'static str| get(move || async move { ([(CONTENT_TYPE, kind)], text) });

    let apps = Apps { operators: Arc::clone(&app), viewers: Arc::new(app.for_viewers()) };

    let router = Router::new()
        .route("/", get(overview::show))
        .route("/search", get(search::show))
        .route("/causes", get(causes::show))
        .route("/aggregate", get(aggregate::show))
        .route("/aggregate/stop-waiting", get(stop_waiting::show))
        .route("/messages", get(messages::show))
        .route("/message", get(message::show))
        .route("/message/payload", post(message::show_payload))
        .route("/message/resolve", post(resolve::submit))
        .route("/message/replace", post(replace::submit))
        .route("/holds", get(holds::show))
        .route("/hold", post(holds::hold))
        .route("/holds/place", post(holds::place))
        .route("/unhold", post(holds::unhold))
        .route("/stop-waiting", post(stop_waiting::submit))
        .route("/bulk", post(bulk::plan))
        .route("/resend", post(resend::plan))
        .route("/repair", get(repair::show))
        .route("/repair/plan", post(repair::plan))
        .route("/actions", get(actions::list))
        .route("/action", get(actions::show))
        .route("/action/confirm", post(actions::confirm))
        .route("/action/stop", post(actions::stop))
        .route("/audit", get(audit::show))
        .route("/audit.csv", get(audit::export))
        .fallback(async || Failure::not_found("There is no such page. Start from the overview."))
        .method_not_allowed_fallback(async || {
            Failure::new(StatusCode::METHOD_NOT_ALLOWED, "This address belongs to a form. Go back to its page.")
        })
        .layer(from_fn_with_state(apps, guard))
        // These have no data, and the sign-in page and probes need them.
        .route("/healthz", get("ok\n"))
        .route("/console.css", asset("text/css; charset=utf-8", include_str!("assets/console.css")))
        .route("/console.js", asset("text/javascript; charset=utf-8", include_str!("assets/console.js")))
        .route("/icon.svg", asset("image/svg+xml", include_str!("assets/icon.svg")))
        .layer(axum::middleware::map_response(with_headers));

    let prefix = app.policy.prefix();
    link::set_prefixes(prefix, app.policy.public_prefix());
    // A proxy may pass the prefix on or strip it, and probes do not know it.
    let router = match prefix {
        "" => router,
        _ => Router::new().nest_service(prefix, router.clone()).fallback_service(router),
    };

    let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
    let service = router.into_make_service_with_connect_info::<SocketAddr>();
    axum::serve(listener, service).with_graceful_shutdown(stop.cancelled_owned()).await
}

async fn with_headers(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Authenticates and authorizes the request, then renders its page or failure.
async fn guard(
    State(Apps { operators, viewers }): State<Apps>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    mut request: Request,
    next: Next,
) -> Response {
    let is_action = !is_read(request.method());
    let user = match authenticate(&viewers.policy, peer, &request) {
        Ok(user) => user,
        Err(response) => return render(&viewers, *response, None, is_action),
    };
    let app = if user.is_operator { operators } else { viewers };

    if is_action && !user.is_operator {
        let text = "Viewers cannot act or view payloads, so nothing was changed. Ask an operator.";
        return render(&app, Failure::new(StatusCode::FORBIDDEN, text).into_response(), Some(&user), is_action);
    }

    let mut parameters = url::form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
    let live = parameters.find(|(name, _)| name == "outbox").and_then(|(_, outbox)| app.live(&outbox).ok());

    request.extensions_mut().insert(Arc::clone(&app));
    request.extensions_mut().insert(user.clone());
    let mut response = timeout(REQUEST_TIMEOUT, next.run(request)).await.unwrap_or_else(|_| {
        Failure::unavailable("The request timed out. Check the database, then try again.").into_response()
    });

    if let Some(failure) = response.extensions_mut().get_mut::<Failure>() {
        if let Some(live) = live {
            failure.text = command::with_schema(&live, &failure.text);
        }
        if is_action && failure.status.is_server_error() {
            failure.text += " — If the action had already started, it may have been committed: check the audit log.";
        }
    }

    render(&app, response, Some(&user), is_action)
}

/// The user, or else the response that ends the request.
fn authenticate(policy: &Policy, peer: SocketAddr, request: &Request) -> Result<User, Box<Response>> {
    let reject = |failure: Failure| Box::new(failure.into_response());
    policy.check_origin(peer.ip(), request.method(), request.headers()).map_err(reject)?;
    let token = match policy {
        Policy::Proxy(proxy) => return proxy.user(request.headers()).map_err(reject),
        Policy::Token(token) => token,
    };
    let destination = sign_in::Destination::of(request);
    match (&destination.token, token.user(request.headers())) {
        // The redirect takes the token out of the address, which users share.
        (Some(given), _) if token.accepts(given) => {
            Err(Box::new(([(SET_COOKIE, token.cookie())], Redirect::to(&destination.href())).into_response()))
        }
        (Some(_), Some(_)) => Err(Box::new(Redirect::to(&destination.href()).into_response())),
        (None, Some(user)) => Ok(user),
        (_, None) => Err(Box::new((StatusCode::UNAUTHORIZED, destination.page()).into_response())),
    }
}

fn render(app: &App, mut response: Response, user: Option<&User>, is_posted: bool) -> Response {
    let failure = response.extensions_mut().remove::<Failure>().map(|failure| Page::of_failure(&failure));
    let Some(mut page) = failure.or_else(|| response.extensions_mut().remove::<Page>()) else { return response };
    page.is_posted = is_posted;
    (response.status(), page.render(user.map(|user| (user, app.roles(user))))).into_response()
}

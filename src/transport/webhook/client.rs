//! The HTTP client: timeouts, proxies, connection reuse and transport errors.

use std::error::Error;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::RootCertStore;
use tokio::time::{Instant, timeout};
use tower::BoxError;
use tower::util::MapResultLayer;

use super::WebhookError;
use super::endpoint::Endpoint;
use super::file::RELOAD_WAIT;
use super::tls::{self, Certificates, Identity};
use crate::model::outcome::{Outcome, Trouble};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// Below the keep-alive timeout of common servers (gunicorn: 2 s). A request on a connection that
/// the server is closing cannot be told from one that crashed the handler.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Busy connections never idle, and would stay with an address that DNS no longer names.
const MAX_AGE: Duration = Duration::from_secs(30);

/// Covers DNS, TCP and TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Probes keep a NAT entry alive during a slow response. Together they outlast any publish timeout.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 127;

const MAX_HEADERS: usize = 1_000;

/// The connections to one webhook. They are replaced together, since reqwest has no maximum age.
pub(super) struct Pool {
    connector: Connector,
    state: Mutex<State>,
    failures: LogRateLimiter,
}

struct State {
    client: Client,
    certificates: Certificates,
    /// `None` during a renewal.
    renew_at: Option<Instant>,
}

impl Pool {
    /// Connecting times out before the request does, so that it is never blamed on a message.
    pub(super) fn new(
        endpoint: &Endpoint,
        certificates: &Certificates,
        publish_timeout: Duration,
    ) -> Result<Self, WebhookError> {
        let connector = Connector::new(endpoint, certificates, CONNECT_TIMEOUT.min(publish_timeout / 2))?;
        let (client, renew_at) = (connector.client(certificates)?, Some(Instant::now() + MAX_AGE));
        let state = Mutex::new(State { client, certificates: certificates.clone(), renew_at });
        Ok(Self { connector, state, failures: LogRateLimiter::new() })
    }

    /// The client for the next request. A replaced one still finishes its requests.
    pub(super) async fn client(self: &Arc<Self>) -> Client {
        if self.state().renew_at.take_if(|at| *at <= Instant::now()).is_some() {
            let pool = Arc::clone(self);
            timeout(RELOAD_WAIT, tokio::task::spawn_blocking(move || pool.renew())).await.ok();
        }
        self.state().client.clone()
    }

    fn renew(&self) {
        let warn = |error: &WebhookError| {
            repeated!(self.failures, warn, %error, "cannot reload a webhook file; keeping its previous content");
        };
        let previous = self.state().certificates.clone();
        let certificates = previous.clone().reloaded().inspect_err(warn).unwrap_or(previous);
        let client = self.connector.client(&certificates).inspect_err(warn);
        let mut state = self.state();
        state.renew_at = Some(Instant::now() + MAX_AGE);
        if let Ok(client) = client {
            (state.client, state.certificates) = (client, certificates);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

struct Connector {
    system_roots: RootCertStore,
    is_loopback: bool,
    timeout: Duration,
}

impl Connector {
    fn new(endpoint: &Endpoint, certificates: &Certificates, timeout: Duration) -> Result<Self, WebhookError> {
        let mut system_roots = RootCertStore::empty();
        // A proxy may use TLS even if the webhook does not.
        if endpoint.is_https() || !endpoint.is_loopback() {
            system_roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        if endpoint.is_https() && system_roots.is_empty() && !certificates.has_authorities() {
            return Err(WebhookError::new(
                "no CA certificates were found for https: install ca-certificates, or set --webhook-ca-file",
            ));
        }
        Ok(Self { system_roots, is_loopback: endpoint.is_loopback(), timeout })
    }

    fn client(&self, certificates: &Certificates) -> Result<Client, WebhookError> {
        self.builder(certificates)?.0.build().map_err(|error| unusable(&error))
    }

    fn builder(&self, certificates: &Certificates) -> Result<(ClientBuilder, Arc<Identity>), WebhookError> {
        let (tls, identity) = certificates.config(self.system_roots.clone()).map_err(|error| unusable(&error))?;
        let builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .http1_only()
            .http1_max_headers(MAX_HEADERS)
            .redirect(Policy::none())
            .connect_timeout(self.timeout)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .tcp_keepalive(KEEPALIVE_INTERVAL)
            .tcp_keepalive_interval(KEEPALIVE_INTERVAL)
            .tcp_keepalive_retries(KEEPALIVE_PROBES)
            .user_agent(concat!("ordered-outbox/", env!("CARGO_PKG_VERSION")));
        // The default of 30 s would cut a large request that a busy handler has yet to read.
        #[cfg(any(target_os = "android", target_os = "fuchsia", target_os = "linux"))]
        let builder = builder.tcp_user_timeout(None);
        Ok((if self.is_loopback { builder.no_proxy() } else { builder }, identity))
    }
}

fn unusable(error: &dyn Error) -> WebhookError {
    WebhookError::new(format!("cannot create an HTTP client: {error}"))
}

/// Aborts a probe once its connection is established.
#[derive(Debug, thiserror::Error)]
#[error("connected")]
struct Connected;

fn disconnect<C>(connection: Result<C, BoxError>) -> Result<C, BoxError> {
    connection.and(Err(Connected.into()))
}

/// Connects as a request would, and sends none: a handler may take any request for a message.
pub(super) async fn probe(endpoint: &Endpoint, certificates: &Certificates) -> Result<Arc<Identity>, WebhookError> {
    let (builder, identity) = Connector::new(endpoint, certificates, CONNECT_TIMEOUT)?.builder(certificates)?;
    let client = builder.connector_layer(MapResultLayer::new(disconnect)).build().map_err(|error| unusable(&error))?;
    match client.head(&endpoint.origin).send().await {
        Err(error) if !root_cause(&error).is::<Connected>() => {
            let cause = root_cause(&error).to_string();
            let remedy = tls::remedy(&cause).or(identity.is_missing().then_some(tls::CLIENT_REMEDY));
            Err(WebhookError::new(unreachable(endpoint, &cause, remedy)))
        }
        _ => Ok(identity),
    }
}

/// The outcome of a request that got no response.
pub(super) fn outcome(endpoint: &Endpoint, error: reqwest::Error) -> Outcome {
    let error = error.without_url();
    let cause = root_cause(&error).to_string();
    // In TLS 1.3, the rejection of a client certificate arrives after the request was written.
    let remedy = tls::remedy(&cause);
    if error.is_connect() || error.is_builder() || remedy.is_some() {
        return Outcome::Unavailable { trouble: Trouble::Network, error: unreachable(endpoint, &cause, remedy).into() };
    }
    let remedy = if cause.contains("head is too large") {
        format!("respond with at most {MAX_HEADERS} headers and 400 KiB of them")
    } else {
        "check the handler's log".to_owned()
    };
    Outcome::Backoff { error: format!("no valid response ({cause}){}: {remedy}", endpoint.via()).into() }
}

fn unreachable(endpoint: &Endpoint, cause: &str, remedy: Option<&str>) -> String {
    let remedy = remedy.unwrap_or(match endpoint.proxy {
        Some(_) => "check that the proxy is running, accepts its credentials and can reach the handler",
        None => "check the webhook URL, and that the handler is running",
    });
    format!("cannot connect to {} ({cause}){}: {remedy}", endpoint.origin, endpoint.via())
}

fn root_cause<'e>(error: &'e (dyn Error + 'static)) -> &'e (dyn Error + 'static) {
    error.source().map_or(error, root_cause)
}

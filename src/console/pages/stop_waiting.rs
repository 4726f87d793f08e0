//! Ends an aggregate's wait for the missing messages that the operator saw.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use maud::{Markup, html};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::console::extract::{self, Fields, Params};
use crate::console::failure::Failure;
use crate::console::ui::form::{buttons, not_offered, reason};
use crate::console::ui::layout::{Page, Tone, empty, notice};
use crate::console::ui::link::{self, aggregate_href, href};
use crate::console::ui::text::{name, prose};
use crate::model::gate_kind::GateKind;
use crate::operator::stop_waiting::{Awaited, CONSEQUENCE, EARLIER_LOSSES, Stopped, awaited, stop_waiting};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Address {
    outbox: String,
    id: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    /// The digest of the missing messages that the page listed.
    seen: String,
    reason: String,
    copy: bool,
}

impl Form {
    fn render(&self, Address { outbox, id }: &Address) -> Markup {
        html! {
            form.stack method="post" action=(href("/stop-waiting", &[("outbox", outbox), ("id", id)])) aria-label="Stop waiting" {
                input type="hidden" name="seen" value=(self.seen);
                (reason(&self.reason))
                (buttons("Stop waiting", "danger"))
            }
        }
    }
}

async fn wait_of(live: &Live, address: &Address) -> Result<Option<Awaited>, Failure> {
    Ok(awaited(&live.store, Some(std::slice::from_ref(&address.id))).await?.pop())
}

fn digest(wait: &Awaited) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(format!("{:?}", wait.missing)))
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Params(address): Params<Address>,
) -> Result<Page, Failure> {
    let live = app.live(&address.outbox)?;
    let wait = wait_of(&live, &address).await?;

    let body = html! {
        p.crumbs { (live.name) " / " (link::aggregate(&live.name, &address.id)) " / stop waiting" }
        h1 { "Stop waiting" }
        section.card {
            @if let Some(wait) = &wait {
                h2 { "Missing messages" }
                ul.notes { @for missing in &wait.missing { li { (name(&missing.to_string())) } } }
                p { (prose(GateKind::MissingPredecessor.guidance().check)) }
                (notice(Tone::Bad, &html! { (EARLIER_LOSSES) ", so repair the inbox first. " (CONSEQUENCE) "." }))
                @if live.allows_all() { (Form { seen: digest(wait), ..Form::default() }.render(&address)) } @else { (not_offered(&live)) }
            } @else { (empty("This aggregate awaits no message.")) }
        }
    };
    Ok(Page::new("", &format!("Stop waiting: {}", address.id), body))
}

pub(crate) async fn submit(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(address): Params<Address>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let live = app.operable(&address.outbox)?;
    if form.copy {
        return Ok(Command::new(&live, "stop-waiting").reason(&form.reason).argument(&address.id).into_response());
    }
    let title = format!("Stop waiting: {} in {}", address.id, live.name);
    let reason = extract::reason(&form.reason).map_err(|failure| failure.with_form(&title, form.render(&address)))?;

    let stale = || {
        Failure::conflict(
            "The wait has changed since the page was loaded, so nothing was done. Reload it and decide again.",
        )
    };
    let wait = wait_of(&live, &address).await?.filter(|wait| digest(wait) == form.seen).ok_or_else(stale)?;
    if stop_waiting(&live.store, &wait, &user.name, reason).await? != Stopped::Ended {
        return Err(stale());
    }

    live.changed();
    Ok(Redirect::to(&aggregate_href(&live.name, &address.id)).into_response())
}

//! The form that resends an aggregate's messages.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::actions;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::console::extract::{self, Fields, Params, optional};
use crate::console::failure::Failure;
use crate::console::jobs::{Request, resend};
use crate::console::ui::form::{buttons, input, reason};
use crate::console::ui::link::{aggregate_href, href};
use crate::frontend::time::moment;
use crate::frontend::values::Rate;
use crate::resend::Selection;

/// One aggregate is delivered one message at a time, so a higher rate would gain nothing.
const RATE: &str = "100/s";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Address {
    outbox: String,
    id: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    /// `again`, or `missing:` and the name of an inbox.
    purpose: String,
    event_type: String,
    since: String,
    reason: String,
    copy: bool,
}

pub(super) fn form(app: &App, live: &Live, aggregate: &str) -> Markup {
    // Queues come from the command line only, so that no user can send payloads elsewhere.
    let inboxes: Vec<_> = app.connections.iter().filter(|it| !live.is_inbox && it.queue_url.is_some()).collect();
    html! {
        form.stack method="post" action=(href("/resend", &[("outbox", &live.name), ("id", aggregate)])) {
            fieldset {
                legend { "Purpose" }
                @for inbox in &inboxes {
                    label.choice {
                        input type="radio" name="purpose" value={ "missing:" (inbox.name) } required;
                        span { strong { "Deliver what is missing" } " to " (inbox.name) ". It ignores what it has. Routes and filters do not apply." }
                    }
                }
                label.choice {
                    input type="radio" name="purpose" value="again" required;
                    span {
                        strong { "Process again" } ". "
                        @if live.is_inbox { "This inbox's handler" } @else { "Every consumer" }
                        " gets new copies, and applies them a second time."
                    }
                }
                @if inboxes.is_empty() && !live.is_inbox {
                    p.detail { "To deliver what is missing, give the inbox a " code { "queue-url" } " in " code { "--connect" } "." }
                }
            }
            (input("Only this event type (optional)", "event_type", ""))
            (input("Only since, such as 2h (optional)", "since", ""))
            (reason(""))
            (buttons("Review", "primary"))
        }
    }
}

pub(crate) async fn plan(
    State(app): State<Arc<App>>,
    Extension(user): Extension<User>,
    Params(Address { outbox, id }): Params<Address>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let live = app.writable(&outbox)?;
    let no_purpose = || Failure::invalid("No purpose is chosen. Go back and choose one.");
    let (verb, command, queue_url) = match form.purpose.strip_prefix("missing:") {
        Some(inbox) => {
            let queue_url =
                app.connection(Some(inbox))?.queue_url.clone().filter(|_| !live.is_inbox).ok_or_else(no_purpose)?;
            let source = live.access.sources.first().map_or("", String::as_str);
            let command =
                Command::new(&live, "resend missing").option("queue-url", &queue_url).option("source", source);
            ("Resend", command, Some(queue_url))
        }
        None if form.purpose == "again" => ("Process again", Command::new(&live, "resend again"), None),
        None => return Err(no_purpose()),
    };
    let (event_type, since) = (optional(&form.event_type), optional(&form.since));
    let mut selection = Selection::default();
    selection.aggregates.insert(id.clone());
    selection.event_types.extend(event_type.map(str::to_owned));
    selection.since = since.map(moment).transpose().map_err(|cause| Failure::invalid(format!("Since: {cause}.")))?;
    let command = command
        .option("aggregate", &id)
        .option("event-type", event_type.unwrap_or_default())
        .option("since", since.unwrap_or_default())
        .option("rate", RATE)
        .reason(&form.reason);
    if form.copy {
        return Ok(command.into_response());
    }
    let request = Request {
        live,
        verb,
        href: aggregate_href(&outbox, &id),
        subject: id,
        by: user.name,
        reason: extract::reason(&form.reason)?.to_owned(),
        rate: Rate::parse(RATE).map_err(Failure::invalid)?,
        command,
    };
    let job = app.jobs.start(request, |job| resend::run(job, selection, queue_url))?;
    Ok(actions::open(&job).await.into_response())
}

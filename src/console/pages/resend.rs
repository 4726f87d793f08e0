//! The form that resends the messages of an aggregate, or of a period.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::{actions, repair};
use crate::config::input::time::moment;
use crate::config::input::values::Rate;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::console::extract::{self, Fields, Params, optional};
use crate::console::failure::Failure;
use crate::console::jobs::{Request, resend};
use crate::console::ui::form::{buttons, input, reason};
use crate::console::ui::link::{aggregate_href, href};
use crate::repair::resend::Selection;

/// The default of the command, which can also choose another.
const RATE: &str = "100/s";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Address {
    outbox: String,
    id: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    /// `again`, or `missing:` and the name of an inbox.
    purpose: String,
    aggregate_type: String,
    event_type: String,
    since: String,
    until: String,
    skip_copied: bool,
    reason: String,
    copy: bool,
}

impl Form {
    pub(super) fn of_period(aggregate_type: &str, event_type: &str, since: &str, until: &str) -> Self {
        let [aggregate_type, event_type, since, until] = [aggregate_type, event_type, since, until].map(str::to_owned);
        Self { aggregate_type, event_type, since, until, ..Self::default() }
    }

    pub(super) fn for_loss(inbox: Option<&str>) -> Self {
        Self { purpose: inbox.map_or_default(|name| format!("missing:{name}")), ..Self::default() }
    }
}

pub(super) fn form(app: &App, live: &Live, aggregate: Option<&str>, prefill: &Form) -> Markup {
    // Queues come from the command line only, so that no user can send payloads elsewhere.
    let inboxes: Vec<_> = app.connections.iter().filter(|it| !live.is_inbox && it.feed.is_some()).collect();
    let repairs = repair::buttons_for_readers(app, live);

    html! {
        form.stack method="post" action=(href("/resend", &[("outbox", &live.name), ("id", aggregate.unwrap_or_default())])) {
            fieldset {
                legend { "Purpose" }
                @for inbox in &inboxes {
                    label.choice {
                        input type="radio" name="purpose" value={ "missing:" (inbox.name) } required checked[prefill.purpose.strip_prefix("missing:") == Some(&inbox.name)];
                        span { strong { "Deliver what is missing" } " to " (inbox.name) ". It ignores what it has. Routes and filters do not apply." }
                    }
                }
                label.choice {
                    input type="radio" name="purpose" value="again" required checked[prefill.purpose == "again"];
                    span {
                        strong { "Process again" } ". "
                        @if live.is_inbox { "This inbox's handler" } @else { "Every consumer" }
                        " gets new copies, and applies them a second time."
                    }
                }
                @if !repairs.is_empty() {
                    p.detail { "To store all that an inbox has lost:" }
                    div.buttons { @for button in &repairs { (button) } }
                } @else if inboxes.is_empty() && !live.is_inbox {
                    p.detail { "To deliver what is missing, give the inbox a " code { "destination" } " in " code { "--connect" } ", or run " code { "outbox resend missing" } "." }
                }
            }
            @if aggregate.is_none() { (input("Only this aggregate type (optional)", "aggregate_type", &prefill.aggregate_type)) }
            (input("Only this event type (optional)", "event_type", &prefill.event_type))
            @if aggregate.is_some() { (input("Only since, such as 2h (optional)", "since", &prefill.since)) } @else {
                (input("From, such as 2h or 2027-01-31T08:00Z", "since", &prefill.since))
                (input("To (optional)", "until", &prefill.until))
                p.detail { "Processing again selects by the time a message was " @if live.is_inbox { "applied" } @else { "sent" } "." }
            }
            label.choice {
                input type="checkbox" name="skip_copied" value="true" checked[prefill.skip_copied];
                span { "Leave out messages that were already processed again" }
            }
            (reason(&prefill.reason))
            (buttons("Review", "primary"))
        }
    }
}

pub(crate) async fn plan(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(Address { outbox, id }): Params<Address>,
    Fields(entered): Fields<Form>,
) -> Result<Response, Failure> {
    let live = app.operable(&outbox)?;
    let aggregate = id.as_deref();

    start(&app, Arc::clone(&live), user, aggregate, &entered).await.map_err(|failure| {
        let title = format!("Resend {} in {outbox}", aggregate.unwrap_or("a period"));
        failure.with_form(&title, form(&app, &live, aggregate, &entered))
    })
}

async fn start(app: &App, live: Arc<Live>, user: User, id: Option<&str>, form: &Form) -> Result<Response, Failure> {
    let no_purpose = || Failure::invalid("No purpose is chosen. Choose one.");
    let (verb, command, feed) = match form.purpose.strip_prefix("missing:") {
        Some(inbox) => {
            let feed = app.connection(Some(inbox))?.feed.clone().filter(|_| !live.is_inbox).ok_or_else(no_purpose)?;
            let source = live.access.sources.first().map_or("", String::as_str);
            let command = Command::new(&live, "resend missing")
                .option("destination", &feed.routing.to_string())
                .option("source", source);
            ("Resend", command, Some(feed))
        }
        None if form.purpose == "again" => ("Process again", Command::new(&live, "resend again"), None),
        None => return Err(no_purpose()),
    };

    let [aggregate_type, event_type, since, until] =
        [&form.aggregate_type, &form.event_type, &form.since, &form.until].map(|text| optional(text));
    if id.is_none() && since.is_none() {
        return Err(Failure::invalid("A period needs a start. Enter one."));
    }

    let time = |label: &str, text: Option<&str>| {
        text.map(moment).transpose().map_err(|cause| Failure::invalid(format!("{label}: {cause}.")))
    };
    let (start, end) = (time("Since", since)?, time("Until", until)?);
    if start.zip(end).is_some_and(|(start, end)| start.resolve(live.now()) >= end.resolve(live.now())) {
        return Err(Failure::invalid("The period ends before it starts. Swap its two times."));
    }

    let selection = Selection {
        aggregates: id.into_iter().map(str::to_owned).collect(),
        aggregate_types: aggregate_type.into_iter().map(str::to_owned).collect(),
        event_types: event_type.into_iter().map(str::to_owned).collect(),
        since: start,
        until: end,
        by_creation: false,
        skip_copied: form.skip_copied && feed.is_none(),
    };

    let command = command
        .option("aggregate", id.unwrap_or_default())
        .option("aggregate-type", aggregate_type.unwrap_or_default())
        .option("event-type", event_type.unwrap_or_default())
        .option("since", since.unwrap_or_default())
        .option("until", until.unwrap_or_default())
        .flag("skip-copied", selection.skip_copied)
        .option("rate", RATE)
        .reason(&form.reason);
    if form.copy {
        return Ok(command.into_response());
    }

    let request = Request {
        verb,
        href: id.map_or_else(|| href("/messages", &[("outbox", &live.name)]), |id| aggregate_href(&live.name, id)),
        subject: id
            .map_or_else(|| format!("from {} to {}", since.unwrap_or_default(), until.unwrap_or("now")), str::to_owned),
        by: user.name,
        reason: extract::reason(&form.reason)?.to_owned(),
        rate: Rate::parse(RATE).map_err(Failure::invalid)?,
        command,
        live,
    };
    let job = app.jobs.start(request, |job| resend::run(job, selection, feed))?;
    Ok(actions::open(&job).await.into_response())
}

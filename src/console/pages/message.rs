//! One message: why it is where it is, and its contents on request.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::resolve::{self, Outcome, Seen};
use super::{audit, chain, replace, timeline};
use crate::console::access::{User, ticket};
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::console::extract::{Fields, Params};
use crate::console::failure::Failure;
use crate::console::ui::form::{buttons, not_offered};
use crate::console::ui::json::indented;
use crate::console::ui::layout::{Page, Tone, empty, notice, table};
use crate::console::ui::link::{self, cause_href, href, message_href};
use crate::console::ui::state::{dropped, is_wait, state_or_owed};
use crate::console::ui::text::{name, number, quote, time};
use crate::console::ui::waits::wait_notice;
use crate::inbox::Receipt;
use crate::inbox::effects::Effect;
use crate::inspect::audit::AuditFilter;
use crate::inspect::behind::OwedMessages;
use crate::inspect::blocked::{self, Blocked};
use crate::inspect::chain::{Replayed, replayed};
use crate::inspect::show::{self, Row};
use crate::message::{MessageId, Status};
use crate::operator::resolution::AnswerError;
use crate::operator::{self, OperatorError, Viewed};
use crate::registry::consumers::Consumer;
use crate::{display, inbox, inspect, registry};

const MAX_ENTRIES: u32 = 20;
const MAX_EFFECTS: usize = 100;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Address {
    outbox: String,
    id: MessageId,
    /// Set by the redirect after an action.
    done: Option<Outcome>,
    /// Set by the redirect after a request for the payload.
    ticket: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct PayloadForm {
    #[serde(default)]
    copy: bool,
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(address): Params<Address>,
) -> Result<Page, Failure> {
    let has_asked = address.ticket.as_ref().is_some_and(|it| ticket::is_valid(it, &user, &address.outbox, address.id));
    page(&app, &user, &address, has_asked && app.operable(&address.outbox).is_ok()).await
}

pub(crate) async fn show_payload(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(address): Params<Address>,
    Fields(form): Fields<PayloadForm>,
) -> Result<Response, Failure> {
    let live = app.operable(&address.outbox)?;
    if form.copy {
        return Ok(Command::for_message(&live, "show", address.id).flag("payload", true).into_response());
    }
    let ticket = ticket::issue(&user, &live.name, address.id);
    Ok(Redirect::to(&format!("{}&ticket={ticket}", message_href(&live.name, address.id))).into_response())
}

async fn page(app: &App, user: &User, address: &Address, with_contents: bool) -> Result<Page, Failure> {
    let live = &*app.live(&address.outbox)?;
    // A message that has made way for a late one has a new id.
    let id = inbox::current_id(&live.store, address.id).await?;

    // The row is read first: if the message changes before its contents are read, the forms are stale.
    let (row, original) = (inspect::show(&live.store, id).await?, replayed(&live.store, id).await?);
    let Some(row) = row else { return without_row(live, id, original.as_ref()) };

    let contents = if with_contents { Some(operator::view(&live.store, id, &user.name).await?) } else { None };
    let original_contents = match original.as_ref().filter(|it| with_contents && it.message.is_some()) {
        Some(original) => Some(operator::view(&live.store, original.id, &user.name).await?),
        None => None,
    };

    let receipt = inbox::receipts(&live.store, &[id]).await?.remove(&id);
    let effect = receipt.as_ref().map(|it| it.effect);
    let trace = if live.access.can_read_headers {
        trace_id(inspect::traceparent(&live.store, id).await?)
    } else {
        html! { "needs the operator role" }
    };
    let entries =
        inspect::audit(&live.store, AuditFilter { message: Some(id), ..AuditFilter::default() }, MAX_ENTRIES).await?;

    let owed = OwedMessages::read(&live.store, &[id]).await?;
    let (inboxes, links, unavailable) =
        timeline::follow(app, live, &row.aggregate_id, std::slice::from_ref(&row), &owed, MAX_EFFECTS).await;

    let blocked = blocked::of(&live.store, id).await?;
    let blocked = blocked.as_ref();
    let (seen, can_skip) = (Seen::of(live, &row, blocked), operator::can_skip(&live.store, &row).await?);

    let failures = inspect::failures(&live.store, id).await?;
    let repeats: i64 = inbox::external::repeats(&live.store, id, false).await?.iter().map(|it| it.deliveries).sum();
    let obstacles = obstacles(app, live, &row).await?;

    let body = html! {
        p.crumbs { (live.name) " / " (link::aggregate(&live.name, &row.aggregate_id)) " / " span.id { (id) } }
        h1.long { (name(&row.event_type)) " " (state_or_owed(live, &row, receipt.as_ref(), &owed)) }
        @if let Some(outcome) = address.done { (outcome.notice(&row, effect, blocked.is_some_and(Blocked::has_failed))) }
        @if id != address.id { (notice(Tone::Neutral, &html! { "It had the id " (address.id) " until the order of its aggregate was restored." })) }
        (obstacles)
        @for consumer in owed.consumers(id) { (debt(consumer)) }
        (unavailable)
        @for it in &inboxes { (it.loss(app, live, &row.aggregate_id)) }
        div.columns {
            div {
                @if let Some(error) = row.last_error.as_ref().filter(|_| row.status != Status::Done) {
                    section.card {
                        header {
                            h2 { "Error" }
                            @if let Some(head) = blocked.filter(|head| head.is_confirmed) {
                                span.about { a href=(cause_href(&live.name, &head.cause.key())) { "All with this cause" } }
                            }
                        }
                        p.error { (quote(error)) }
                    }
                }
                @if let Some(original) = &original {
                    (chain::replay(live, original, original_contents.as_ref().zip(contents.as_ref())))
                }
                @if can_skip || blocked.is_some() {
                    section.card {
                        h2 { "Resolve" }
                        @if live.allows_actions() { (resolve::forms(&seen, row.status, effect, blocked, live.allows_all())) } @else { (not_offered(live)) }
                    }
                }
                (payload_card(live, id, blocked.map(|_| &seen), contents.as_ref(), original.is_some()))
            }
            section.card {
                h2 { "Details" }
                dl {
                    (details(live, &row, receipt.as_ref()))
                    @if repeats > 0 {
                        dt { "Changed repeats" } dd { (number(repeats)) " dropped; " code { "outbox show --payload" } " has their bodies" }
                    }
                    dt { "Trace id" } dd { (trace) }
                    (links.origin(id))
                    @for it in &inboxes { dt { "In " (it.inbox.name) } dd { (it.cell(&row)) } }
                }
            }
        }
        (links.section(id))
        (history(&failures))
        section.card {
            header {
                h2 { "Operator actions" }
                span.about { a href=(href("/audit", &[("outbox", &live.name), ("message", &live.reference(id))])) { "Audit log" } }
            }
            @if entries.is_empty() { (empty("None.")) } @else { (audit::entries(live, &entries)) }
        }
    };

    Ok(Page::new("", &format!("Message {id}"), body))
}

/// The message's contents, or the button that reveals them. `replaceable` is set for a blocked head.
fn payload_card(
    live: &Live,
    id: MessageId,
    replaceable: Option<&Seen>,
    contents: Option<&Viewed>,
    is_replay: bool,
) -> Markup {
    let id_text = id.to_string();
    let parameters = [("outbox", live.name.as_str()), ("id", &id_text)];

    html! {
        section.card #payload {
            h2 { "Payload" @if replaceable.is_some() && live.allows_all() { " and replacement" } }
            @if let Some(contents) = contents {
                @if let Some(seen) = replaceable { (replace::editor(seen, contents)) } @else { (read_out(contents)) }
            } @else if live.allows_all() {
                p.muted { "It may contain personal data, so the audit log records who views it." }
                form method="post" action={ (href("/message/payload", &parameters)) @if is_replay { "#replay" } @else { "#payload" } } { (buttons("Show payload", "")) }
            } @else { (not_offered(live)) }
        }
    }
}

fn debt(consumer: &Consumer) -> Markup {
    let body = html! {
        span {
            "It is done, but still owed to " (name(&consumer.inbox)) ", which is " (display::consumers::state(consumer)) ". The "
            a href=(link::to("/")) { "overview" } " says what to do."
        }
    };
    notice(Tone::Warning, &body)
}

/// A dropped replay has only a record.
fn without_row(live: &Live, id: MessageId, original: Option<&Replayed>) -> Result<Page, Failure> {
    let original = original.filter(|it| it.is_replay_dropped).ok_or(OperatorError::from(AnswerError::Unknown(id)))?;
    let body = html! {
        p.crumbs { (live.name) " / " span.id { (id) } }
        h1 { "A dropped replay" }
        section.card {
            p { (dropped(&live.name, original.id)) }
            p.muted { "Its cause was handled twice, with the same result. Only the original goes to the handler." }
        }
    };
    Ok(Page::new("", &format!("Message {id}"), body))
}

fn history(failures: &[show::Failure]) -> Markup {
    let Some(last) = failures.last() else { return html! {} };
    let rows = failures
        .iter()
        .rev()
        .map(|it| vec![html! { (number(it.number)) }, time(it.failed_at), html! { span.why { (quote(&it.error)) } }]);
    html! {
        section.card #failures {
            header {
                h2 { "Failed attempts" }
                span.about { (number(last.number)) " in all, whether or not they counted" @if last.number > failures.len() as i64 { "; the first and the latest are kept" } }
            }
            (table(&["Number", "At", "Error and response"], rows))
        }
    }
}

async fn obstacles(app: &App, live: &Live, row: &Row) -> Result<Markup, Failure> {
    let gate = inspect::head(&live.store, &row.aggregate_id)
        .await?
        .filter(|head| head.status == Status::Dead && head.id > row.id);
    let is_unrouted = row.status == Status::Pending && registry::is_unrouted(&live.store, &row.aggregate_type).await?;
    let is_unserved = row.status == Status::Pending && registry::running_dispatchers(&live.store).await? == 0;
    let wait = inspect::waits::of_aggregate(&live.store, &row.aggregate_id).await?;
    let wait = wait.filter(|wait| wait.holds_back(row.id) && row.status != Status::Done);

    let call = inspect::calls::of(&live.store, &[row.id]).await?.remove(&row.id);

    Ok(html! {
        (wait_notice(app, live, wait.as_slice(), 1))
        @if let Some(call) = call { (notice(Tone::Warning, &html! { "Note that " (display::calls::sentence(call)) "." @if call.has_succeeded() { " A skip leaves that call out of your data." } })) }
        @if is_unserved { (notice(Tone::Bad, &html! { "No dispatcher is running." })) }
        @if let Some(gate) = gate {
            (notice(Tone::Bad, &html! { "Its aggregate is blocked at the later message " (link::message(&live.name, gate.id)) "." }))
        }
        @if is_unrouted {
            (notice(Tone::Bad, &html! { "Its type " (name(&row.aggregate_type)) " has no route. Add one to the dispatchers." }))
        }
        @if let Some(head) = &row.waits_behind {
            @let state = if wait.as_ref().is_some_and(|wait| wait.message_id == head.id) { "waiting" } else { head.status.as_str() };
            (notice(Tone::Warning, &html! { span { "It waits behind message " (link::message(&live.name, head.id)) ", which is " (state) "." } }))
        }
        @if let Some(held) = &row.held {
            (notice(Tone::Warning, &html! { span { (name(&held.held_by)) " holds its " (held.kind) ": " (quote(&held.reason)) } }))
        }
    })
}

fn details(live: &Live, row: &Row, receipt: Option<&Receipt>) -> Markup {
    let done = match (&row.skip_reason, live.is_inbox) {
        (Some(_), _) => "Skipped",
        (None, true) => "Delivered",
        (None, false) => "Sent",
    };
    let recorded = if receipt.is_some_and(|it| it.effect == Effect::Applied) { "Applied" } else { "Recorded" };

    let fields = [
        ("Aggregate", Some(link::aggregate(&live.name, &row.aggregate_id))),
        ("Type", Some(name(&row.aggregate_type))),
        ("Producer's id", receipt.map(|it| html! { span.id { (name(&display::inbox::identity(it))) } })),
        ("Attempts", Some(html! { (row.attempts) })),
        (if live.is_inbox { "Received" } else { "Written" }, Some(time(row.created_at))),
        ("First attempt", row.first_tried_at.map(time)),
        ("Due", (row.status == Status::Pending).then(|| time(row.available_at))),
        ("Leased to", row.lease_owner.as_deref().map(name)),
        (if is_wait(row) { "Waiting since" } else { "Died" }, row.died_at.map(time)),
        (done, row.done_at.map(time)),
        ("Reason", row.skip_reason.as_deref().map(quote)),
        ("Effect", receipt.map(|it| html! { (it.effect.label()) })),
        (recorded, receipt.and_then(|it| it.applied_at).map(time)),
        ("Destination", row.queue.as_deref().map(name)),
        ("Broker's id", row.broker_message_id.as_deref().map(|id| html! { span.id { (name(id)) } })),
    ];

    html! { @for (label, value) in fields { @if let Some(value) = value { dt { (label) } dd { (value) } } } }
}

/// Only a well-formed id is shown, since other header values may be personal data.
fn trace_id(traceparent: Option<String>) -> Markup {
    let traceparent = traceparent.unwrap_or_default();
    let id =
        traceparent.split('-').nth(1).filter(|id| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
    html! { @if let Some(id) = id { span.id { (id) } } @else { span.muted { "none" } } }
}

fn read_out(contents: &Viewed) -> Markup {
    let block = |label: &str, text: &str| html! { pre tabindex="0" role="group" aria-label=(label) { "\n" (text) } };
    html! {
        @match &contents.payload {
            Some(payload) if contents.is_text => (block("Payload", payload)),
            Some(payload) => (block("Payload", &indented(payload))),
            None => (empty("It was erased, or its producer wrote none.")),
        }
        h3 { "Headers" }
        (block("Headers", &indented(&contents.headers)))
    }
}

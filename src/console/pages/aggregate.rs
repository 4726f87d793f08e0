//! One aggregate: its messages from producer to consumer, and what blocks them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use maud::{Markup, html};
use serde::Deserialize;

use super::chain::Chain;
use super::timeline::{self, Arrivals};
use super::{holds, resend};
use crate::console::app::App;
use crate::console::connection::Live;
use crate::console::extract::Params;
use crate::console::failure::Failure;
use crate::console::ui::layout::{Page, Tone, empty, notice, table};
use crate::console::ui::link::{self, aggregate_href, href, message_href, pager};
use crate::console::ui::state::{after_error, owed_to, remark, state_or_owed, waiting_for_predecessor};
use crate::console::ui::text::{name, quote, since, time};
use crate::console::ui::waits::wait_notice;
use crate::inbox::Receipt;
use crate::inspect::behind::OwedMessages;
use crate::inspect::history::HistoryPart;
use crate::inspect::show::Row;
use crate::inspect::waits::{self, Wait};
use crate::message::{MessageId, Status};
use crate::model::target::HoldKind;
use crate::operator::hold::Hold;
use crate::repair::resend::records::Resent;
use crate::{display, inbox, inspect};

const PAGE_SIZE: u32 = 50;
const MAX_UNORDERED: u32 = 20;
/// For each message. Its own page has more.
const MAX_EFFECTS: usize = 3;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Address {
    outbox: String,
    id: String,
    before: Option<MessageId>,
}

/// What the table shows beside each message.
struct Records {
    receipts: BTreeMap<MessageId, Receipt>,
    owed: OwedMessages,
    resent: Vec<Resent>,
    inboxes: Vec<Arrivals>,
    chain: Chain,
    wait: Option<Wait>,
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Params(Address { outbox, id, before }): Params<Address>,
) -> Result<Page, Failure> {
    let live = app.live(&outbox)?;

    let part = HistoryPart { before, since: None, limit: PAGE_SIZE };
    let history = inspect::history(&live.store, &id, part).await?;
    let unordered =
        if before.is_none() { inspect::unordered(&live.store, &id, MAX_UNORDERED).await? } else { Vec::new() };
    let all = [&history.messages[..], &unordered].concat();
    let ids: Vec<_> = all.iter().map(|row| row.id).collect();

    let head = timeline::head(&live, &id).await?;
    let owed = OwedMessages::read(&live.store, &ids).await?;
    let (inboxes, chain, unavailable) = timeline::follow(&app, &live, &id, &all, &owed, MAX_EFFECTS).await;
    let records = Records {
        receipts: inbox::receipts(&live.store, &ids).await?,
        owed,
        resent: crate::repair::resend::resent(&live.store, &ids).await?,
        inboxes,
        chain,
        wait: waits::of_aggregate(&live.store, &id).await?,
    };

    // If only an inbox is stuck, it comes first: a hold at the producer would not stop its retries.
    let is_flowing = head.as_ref().is_none_or(|head| head.last_error.is_none());
    let (stuck, others): (Vec<_>, Vec<_>) = records.inboxes.iter().partition(|it| is_flowing && it.head.is_some());
    let mut places = Vec::new();
    for place in stuck.iter().map(|it| &it.inbox).chain([&live]).chain(others.iter().map(|it| &it.inbox)) {
        places.push((&**place, holds::find(place, HoldKind::Aggregate, &id).await?));
    }

    let lost_at = records.inboxes.iter().find(|it| it.has_loss()).map(|it| it.inbox.name.as_str());
    let earlier = history
        .next_before
        .map(|before| href("/aggregate", &[("outbox", &outbox), ("id", &id), ("before", &before.to_string())]));

    let body = html! {
        p.crumbs { (live.name) " / " @if let Some(row) = all.last() { (name(&row.aggregate_type)) } @else { "aggregate" } }
        h1.long { (name(&id)) }
        div #timeline data-live {
            @if let Some(head) = &head { (obstacle(&live, head, records.wait.as_ref())) }
            (wait_notice(&app, &live, records.wait.as_slice(), 1))
            @for it in &records.inboxes { @if let Some(head) = &it.head { (obstacle(&it.inbox, head, it.wait.as_ref())) } }
            @for it in &records.inboxes { (it.loss(&app, &live, &id)) }
            (unavailable)
            section.card {
                header {
                    h2 { "Timeline" }
                    span.about {
                        @for it in &records.inboxes { a href=(aggregate_href(&it.inbox.name, &id)) { "Open in " (it.inbox.name) } " · " }
                        "Audit log: "
                        @for (index, name) in std::iter::once(&live).chain(records.inboxes.iter().map(|it| &it.inbox)).map(|it| &it.name).enumerate() {
                            @if index > 0 { ", " }
                            a href=(href("/audit", &[("outbox", name), ("aggregate", &id)])) { (name) }
                        }
                    }
                }
                @if history.messages.is_empty() { (empty("No ordered messages are stored. Sent ones may have been purged.")) }
                @else { (messages(&live, &history.messages, &records)) }
                (pager(before.map(|_| aggregate_href(&outbox, &id)), earlier, "Earlier messages"))
                @if !unordered.is_empty() {
                    h3 { "Unordered messages" @if unordered.len() == MAX_UNORDERED as usize { ": the newest " (MAX_UNORDERED) } }
                    (messages(&live, &unordered, &records))
                }
                @if records.inboxes.iter().any(|it| all.iter().any(|row| it.awaits(row))) {
                    p.detail { "No record: still in the queue, not meant for that inbox, lost, or older than its records." }
                }
            }
        }
        div.halves {
            (hold_card(&id, &places))
            @if live.allows_all() {
                section.card #resend {
                    details open[lost_at.is_some()] {
                        summary { h2 { "Resend" } }
                        (resend::form(&app, &live, Some(&id), &resend::Form::for_loss(lost_at)))
                    }
                }
            }
        }
    };

    Ok(Page::new("", &id, body).refreshed(5))
}

/// The aggregate's hold, if any, in each outbox or inbox. It is updated when somebody places or releases one.
fn hold_card(aggregate: &str, places: &[(&Live, Option<Hold>)]) -> Markup {
    let held: BTreeMap<_, _> =
        places.iter().filter_map(|(live, it)| Some((&live.name, it.as_ref()?.held_at))).collect();
    html! {
        section.card #hold data-live data-state=(format!("{held:?}")) {
            h2 { "Hold" }
            @for (index, (live, hold)) in places.iter().enumerate() { (hold_section(live, aggregate, hold.as_ref(), index == 0)) }
        }
    }
}

/// The aggregate's hold in one outbox or inbox, or the form that places it.
fn hold_section(live: &Live, aggregate: &str, hold: Option<&Hold>, is_first: bool) -> Markup {
    if let Some(hold) = hold {
        return html! {
            p { "Held in " (live.name) " by " (name(&hold.held_by)) " since " (time(hold.held_at)) ": " (quote(&hold.reason)) }
            @if live.allows_actions() { (holds::unhold_form(live, hold)) }
        };
    }
    let body = html! {
        p.muted {
            "It has no hold of its own in " (live.name) ". A hold there pauses its messages for "
            @if live.is_inbox { "this consumer only" } @else { "every consumer" } ", except unordered ones and those already claimed."
        }
        @if live.allows_actions() { (holds::hold_form(live, aggregate)) }
    };
    html! { @if is_first { (body) } @else { details { summary { "In " (live.name) } (body) } } }
}

/// Why the aggregate's first unfinished message is not moving, if there is a reason. A wait has its own notice.
fn obstacle(live: &Live, head: &Row, wait: Option<&Wait>) -> Markup {
    if wait.is_some_and(|wait| wait.holds_back(head.id)) {
        return html! {};
    }

    let (tone, what, cause) = match (&head.held, &head.last_error) {
        (_, error) if head.status == Status::Dead => {
            (Tone::Bad, "Blocked", quote(error.as_deref().unwrap_or_default()))
        }
        (Some(hold), _) => (
            Tone::Warning,
            "Held",
            html! { (name(&hold.held_by)) " holds its " (hold.kind) ": " (quote(&hold.reason)) },
        ),
        (None, Some(error)) => {
            let (tone, state) = after_error(head);
            (tone, state, quote(error))
        }
        (None, None) if head.available_at > live.now() => {
            (Tone::Neutral, "Scheduled", html! { "It is due at " (time(head.available_at)) "." })
        }
        (None, None) => return html! {},
    };

    let body = html! {
        span {
            strong { (what) " in " (live.name) } " at " (name(&head.event_type)) ", " (live.created()) " "
            (since(head.created_at, live.now())) " ago. Later messages wait behind it."
            span.why { (cause) }
        }
        a.button href=(message_href(&live.name, head.id)) { "Open message" }
    };
    notice(tone, &body)
}

fn messages(
    live: &Live,
    messages: &[Row],
    Records { receipts, owed, resent, inboxes, chain, wait }: &Records,
) -> Markup {
    let mut headings = vec!["Message", if live.is_inbox { "Received" } else { "Written" }, &live.name];
    headings.extend(inboxes.iter().map(|it| it.inbox.name.as_str()));
    let has_effects = chain.has_effects();
    headings.extend(has_effects.then_some("Effects"));

    let rows = messages.iter().map(|row| {
        let receipt = receipts.get(&row.id);
        let identity = receipt.map_or_else(|| row.id.to_string(), display::inbox::identity);
        let own = html! {
            @if wait.as_ref().is_some_and(|wait| wait.message_id == row.id) { (waiting_for_predecessor()) } @else {
                (state_or_owed(live, row, receipt, owed))
                (owed_to(row, owed))
                (remark(row))
            }
            @if let Some(at) = receipt.and_then(|it| it.applied_at).or(row.died_at) { p.detail { (time(at)) } }
            // It is recorded after the response, so it can be later than an inbox's receipt.
            @else if let Some(at) = row.done_at { p.detail { @if row.skip_reason.is_none() { "confirmed " } (time(at)) } }
            @if let Some(queue) = row.queue.as_ref().filter(|_| !live.is_inbox) { p.detail { "to " (name(queue)) } }
            @for it in resent.iter().filter(|it| it.message_id == row.id) {
                p.detail {
                    @if let Some(copy) = it.copy_id { "copied as " (link::message(&live.name, copy)) }
                    @else { "resent to " (name(it.queue.as_deref().unwrap_or_default())) }
                }
            }
        };
        let message = html! { a href=(message_href(&live.name, row.id)) { (name(&row.event_type)) } p.detail.id { (name(&identity)) } (chain.cause(row.id)) };
        let effects = has_effects.then(|| chain.effects(&live.name, row.id));
        [message, time(row.created_at), own].into_iter().chain(inboxes.iter().map(|it| it.cell(row))).chain(effects).collect()
    });

    html! { div.timeline { (table(&headings, rows)) } }
}

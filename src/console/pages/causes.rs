//! Blocked aggregates grouped by cause, and those of one cause.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use futures::future::join_all;
use maud::{Markup, html};

use super::bulk;
use super::filter::{Filter, Matches};
use crate::console::app::App;
use crate::console::connection::{Connection, Live, MAX_BLOCKED, MAX_WAITING, SHARED_PAGE_WAIT};
use crate::console::extract::Params;
use crate::console::failure::Failure;
use crate::console::ui::form::not_offered;
use crate::console::ui::layout::{Page, Tone, chip, empty, notice, table};
use crate::console::ui::link::{self, href, pager};
use crate::console::ui::state::tone;
use crate::console::ui::text::{as_of, counted, name, number, prose, quote, since};
use crate::console::ui::waits::wait_notice;
use crate::display::text::shortened;
use crate::inspect;
use crate::inspect::blocked::{Blocked, Census, Group, HeadState, group};
use crate::inspect::gates::GateFilter;
use crate::message::Status;
use crate::model::gate_kind::GateKind;

const MAX_CAUSES: usize = 100;
const MAX_EVENT_TYPES: usize = 3;
const MAX_WAITS: usize = 5;
const PAGE_SIZE: usize = 50;
const OWN_PAGE_WAIT: Duration = Duration::from_secs(14);
const RECOUNT_AFTER: Duration = Duration::from_secs(5);

fn waiting(group: &Group<'_>) -> String {
    number(group.waiting) + if group.is_capped { "+" } else { "" }
}

/// The gate of a wait for a predecessor is not counted as dead.
fn states(group: &Group<'_>) -> Markup {
    let waits = group.kinds.needing_decision().find(|(kind, _)| *kind == GateKind::MissingPredecessor);
    let waits = waits.map_or(0, |(_, count)| count.gates);
    let others = group.states.iter().map(|(state, count)| {
        (tone(*state), state.label(), if *state == HeadState::Dead { count - waits } else { *count })
    });
    let states: Vec<_> = others.chain([(Tone::Warning, "waiting", waits)]).filter(|(.., count)| *count > 0).collect();

    html! {
        @for (tone, label, count) in &states {
            @if states.len() == 1 { (chip(*tone, label)) }
            @else { (chip(*tone, &format!("{} {label}", number(*count)))) " " }
        }
    }
}

pub(crate) async fn show(Extension(app): Extension<Arc<App>>, Params(filter): Params<Filter>) -> Result<Page, Failure> {
    let wanted = filter.gates().map_err(|failure| failure.with_form("Causes", filter.form()))?;
    let connections = match filter.outbox.as_str() {
        "" => &app.connections[..],
        name if filter.fingerprint.is_empty() => std::slice::from_ref(app.connection(Some(name))?),
        name => return one(&app, &*app.live(name)?, &filter, &wanted).await,
    };
    let sections = join_all(connections.iter().map(|connection| section(connection, &filter, &wanted))).await;
    let body = html! {
        h1 { "Causes" }
        p.lead { "An aggregate is blocked when its next message is dead, waits for a predecessor, keeps failing, is deferred, is held, has no route, or waits out an outage." }
        (filter.form())
        div #causes data-live { @for section in sections { (section) } }
    };
    Ok(Page::new("/causes", "Causes", body).refreshed(5))
}

async fn section(connection: &Connection, filter: &Filter, wanted: &GateFilter) -> Markup {
    let card = |about: Markup, body: Markup| {
        html! { section.card { header { h2 { (connection.name) } span.about { (about) } } (body) } }
    };

    let live = match connection.live() {
        Ok(live) => live,
        Err(failure) => return card(html! {}, notice(Tone::Bad, &prose(&failure.text))),
    };
    let Some(reading) = live.blocked(SHARED_PAGE_WAIT).await else { return card(html! {}, empty("Still counting.")) };
    let heads = match &reading.value {
        Ok(census) => &census.heads,
        Err(error) => return card(html! {}, notice(Tone::Bad, &prose(error))),
    };

    let now = live.now();
    let groups = group(heads.iter().filter(|head| head.matches(wanted)));
    let rows = groups.iter().take(MAX_CAUSES).map(|group| {
        let cause = &group.first.cause;
        let own = Filter { outbox: live.name.clone(), fingerprint: cause.key(), ..filter.clone() };
        let more = group.event_types.len().saturating_sub(MAX_EVENT_TYPES);
        vec![
            html! {
                a.cause href=(own.href("/causes", None)) { (title(cause.text())) }
                p.detail {
                    span.id { (own.fingerprint) }
                    @for event_type in group.event_types.iter().take(MAX_EVENT_TYPES) { " · " (name(event_type)) }
                    @if more > 0 { " · " (counted(more, "more type")) }
                }
            },
            states(group),
            html! { strong.count { (number(group.aggregates())) } },
            html! { span.count { (waiting(group)) } },
            since(group.oldest.since, now),
        ]
    });

    let total: u64 = groups.iter().map(Group::aggregates).sum();
    let about = html! {
        (live.kind()) " · " (counted(total, "blocked aggregate")) " · " (counted(groups.len(), "cause")) (as_of(reading.started))
    };

    let body = html! {
        (truncation(heads))
        @if heads.is_empty() { (empty("Nothing is blocked.")) }
        @else if groups.is_empty() { (empty("Nothing matches these filters.")) }
        @else { (table(&["Cause", "State", "Blocked", "Waiting", "Oldest"], rows)) }
        @if groups.len() > MAX_CAUSES { p.detail { "These are the " (MAX_CAUSES) " largest causes. Filter to see others." } }
    };
    card(about, body)
}

fn title(cause: &str) -> Markup {
    if cause.is_empty() {
        html! { "No error was recorded" }
    } else {
        quote(&shortened(cause, 300))
    }
}

fn truncation(heads: &[Blocked]) -> Markup {
    let text = html! { "Only the oldest " (number(MAX_BLOCKED)) " are counted. Bulk actions apply to all that match." };
    html! { @if heads.len() == MAX_BLOCKED as usize { (notice(Tone::Warning, &text)) } }
}

/// What to do with the example before a bulk action.
fn first_step(group: &Group<'_>) -> &'static str {
    if group.kinds.needs_decision() { "Look at message " } else { "Test your fix on message " }
}

/// What happens if nobody acts, and what to do otherwise.
fn advice(live: &Live, state: HeadState) -> Markup {
    let text = match state {
        HeadState::Dead => return html! {},
        HeadState::Failing => {
            html! { "Failing messages are retried with backoff. Once the cause is fixed, retry them now." }
        }
        HeadState::Deferred => {
            html! { "Deferred messages are retried until the handler is ready for them, and spend no attempts." }
        }
        HeadState::NoRoute => {
            html! { span { "Add a " code { "--route" } " for this aggregate type, and restart the dispatchers." } }
        }
        HeadState::Outage => {
            html! { "These have not failed. They are sent as soon as their destination recovers." }
        }
        HeadState::Scheduled => {
            html! { "Their producer delayed these messages, and those behind them wait until then. A retry sends them now." }
        }
        HeadState::Held => html! {
            span { "Held messages wait until an operator releases the hold." }
            a.button href=(href("/holds", &[("outbox", &live.name)])) { "See holds" }
        },
    };

    notice(Tone::Neutral, &text)
}

async fn one(app: &App, live: &Live, filter: &Filter, wanted: &GateFilter) -> Result<Page, Failure> {
    let mut reading = live.blocked(OWN_PAGE_WAIT).await;

    // A link to a new cause must not find it resolved.
    let has_none = |census: &Census| Matches::of(census, wanted).heads.is_empty();
    if reading.as_ref().is_some_and(|it| it.started.elapsed() > RECOUNT_AFTER && it.value.as_ref().is_ok_and(has_none))
    {
        live.changed();
        reading = live.blocked(OWN_PAGE_WAIT).await;
    }

    let reading = reading.ok_or_else(|| Failure::unavailable("It is still being counted. Reload in a moment."))?;
    let census = reading.value.as_ref().map_err(Failure::unavailable)?;

    let now = live.now();
    let Matches { heads, behind } = Matches::of(census, wanted);

    let remaining = &heads[heads.partition_point(|head| Some(head.seen.id) <= filter.after)..];
    let listed = &remaining[..remaining.len().min(PAGE_SIZE)];

    let current = inspect::rows(&live.store, &listed.iter().map(|head| head.seen.id).collect::<Vec<_>>()).await?;
    let unresolved = |head: &Blocked| {
        let row = current.iter().find(|row| row.id == head.seen.id)?;
        (row.status != Status::Done && (row.status == Status::Dead || head.status != Status::Dead)).then_some(row)
    };

    let rows = listed.iter().map(|head| {
        vec![
            link::aggregate(&live.name, &head.seen.aggregate_id),
            html! { (link::message(&live.name, head.seen.id)) @if unresolved(head).is_none() { p.detail { "since resolved" } } },
            name(&head.event_type),
            html! { span.count { (number(head.waiting)) @if head.waiting >= MAX_WAITING { "+" } } },
            since(head.since, now),
        ]
    });

    let example = listed
        .iter()
        .filter(|head| head.has_failed())
        .find_map(|head| Some((head.seen.id, unresolved(head)?.last_error.as_ref()?)));
    let next =
        listed.last().filter(|_| remaining.len() > PAGE_SIZE).map(|last| filter.href("/causes", Some(last.seen.id)));

    let first: Vec<_> = listed.iter().take(MAX_WAITS).map(|head| head.seen.aggregate_id.as_str()).collect();
    let waits = inspect::waits::of_aggregates(&live.store, &first).await?;

    let body = html! {
        p.crumbs { a href=(link::to("/causes")) { "Causes" } " / " (live.name) " / " span.id { (name(&shortened(&filter.fingerprint, 40))) } }
        @if let Some(group) = group(heads.iter().copied()).first() {
            h1.long { (title(group.first.cause.text())) }
            p.lead {
                (states(group)) " " strong { (counted(group.aggregates(), if group.first.is_head { "blocked aggregate" } else { "dead message" })) } " · " (waiting(group))
                " waiting behind · the oldest has waited " (since(group.oldest.since, now)) (as_of(reading.started))
            }
            (truncation(&census.heads))
            (wait_notice(app, live, &waits, 0))
            @for state in group.states.keys() { (advice(live, *state)) }
            div.columns {
                div {
                    @if let Some((id, example)) = example {
                        section.card {
                            header { h2 { "Example" } span.about { (first_step(group)) (link::message(&live.name, id)) " first." } }
                            p.error { (quote(example)) }
                        }
                    }
                    section.card {
                        header { h2 { "Blocked aggregates" } span.about { "oldest first" } }
                        (filter.form())
                        (table(&["Aggregate", "Message", "Event", "Waiting", "Age"], rows))
                        (pager(filter.after.map(|_| filter.href("/causes", None)), next, "Next page"))
                    }
                }
                section.card.first {
                    (bulk::heading(group, behind))
                    @if live.allows_actions() { (bulk::form(filter, group, behind, live.allows_all(), &bulk::Form::suggested(group))) } @else { (not_offered(live)) }
                }
            }
        } @else {
            h1 { "Nothing matches" }
            p.lead { "Aggregates with this cause may have been resolved." (as_of(reading.started)) }
            (truncation(&census.heads))
            (filter.form())
        }
    };

    Ok(Page::new("/causes", &format!("Cause {}", filter.fingerprint), body))
}

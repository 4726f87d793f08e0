//! Gates grouped by fingerprint, and the gates of one fingerprint.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use chrono::{DateTime, Utc};
use futures::future::join_all;
use maud::{Markup, html};

use super::bulk;
use super::filter::Filter;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::connection::{Connection, Live, MAX_GATES, MAX_WAITING, SHARED_PAGE_WAIT};
use crate::console::extract::Params;
use crate::console::failure::Failure;
use crate::console::ui::form::read_only;
use crate::console::ui::layout::{Page, Tone, empty, notice, table};
use crate::console::ui::link::{self, pager};
use crate::console::ui::text::{as_of, counted, name, number, prose, quote, since};
use crate::frontend::text::shortened;
use crate::inspect;
use crate::inspect::census::CountedGate;
use crate::inspect::gates::GateFilter;
use crate::message::Status;

const MAX_CAUSES: usize = 100;
const MAX_EVENT_TYPES: usize = 3;
const PAGE_SIZE: usize = 50;
const OWN_PAGE_WAIT: Duration = Duration::from_secs(14);
const RECOUNT_AFTER: Duration = Duration::from_secs(5);

/// The gates of one fingerprint.
struct Group<'a> {
    first: &'a CountedGate,
    gates: usize,
    waiting: i64,
    is_capped: bool,
    oldest: DateTime<Utc>,
    event_types: BTreeSet<&'a str>,
}

impl Group<'_> {
    fn waiting(&self) -> String {
        number(self.waiting) + if self.is_capped { "+" } else { "" }
    }
}

/// Largest first.
fn group<'a>(gates: impl Iterator<Item = &'a CountedGate>) -> Vec<Group<'a>> {
    let mut groups = HashMap::new();
    for gate in gates {
        let group = groups.entry(Arc::as_ptr(&gate.cause)).or_insert_with(|| Group {
            first: gate,
            gates: 0,
            waiting: 0,
            is_capped: false,
            oldest: gate.created_at,
            event_types: BTreeSet::new(),
        });
        group.gates += 1;
        group.waiting += gate.waiting;
        group.is_capped |= gate.waiting >= MAX_WAITING;
        group.oldest = group.oldest.min(gate.created_at);
        group.event_types.insert(gate.event_type.as_str());
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| (Reverse(group.gates), group.first.id));
    groups
}

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(user): Extension<User>,
    Params(filter): Params<Filter>,
) -> Result<Page, Failure> {
    let wanted = filter.gates()?;
    let connections = match filter.outbox.as_str() {
        "" => &app.connections[..],
        name if filter.fingerprint.is_empty() => std::slice::from_ref(app.connection(Some(name))?),
        name => return one(&*app.live(name)?, &user, &filter, &wanted).await,
    };
    let sections = join_all(connections.iter().map(|connection| section(connection, &filter, &wanted))).await;
    let body = html! {
        h1 { "Causes" }
        p.lead { "A gate is a dead message that blocks its aggregate. Gates with the same error share a cause." }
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
    let Some(census) = live.gates(SHARED_PAGE_WAIT).await else { return card(html! {}, empty("Counting gates.")) };
    let gates = match &census.value {
        Ok(gates) => gates,
        Err(error) => return card(html! {}, notice(Tone::Bad, &prose(error))),
    };
    let now = live.now();
    let groups = group(gates.iter().filter(|gate| gate.matches(wanted, now)));
    let rows = groups.iter().take(MAX_CAUSES).map(|group| {
        let cause = &group.first.cause;
        let own = Filter { outbox: live.name.clone(), fingerprint: cause.key.clone(), ..filter.clone() };
        let more = group.event_types.len().saturating_sub(MAX_EVENT_TYPES);
        vec![
            html! {
                a.cause href=(own.href("/causes", None)) { (title(&cause.text)) }
                p.detail {
                    span.id { (cause.key) }
                    @for event_type in group.event_types.iter().take(MAX_EVENT_TYPES) { " · " (name(event_type)) }
                    @if more > 0 { " · " (counted(more, "more type")) }
                }
            },
            html! { strong.count { (number(group.gates)) } },
            html! { span.count { (group.waiting()) } },
            since(group.oldest, now),
        ]
    });
    let total: usize = groups.iter().map(|group| group.gates).sum();
    let about = html! { (live.kind()) " · " (counted(total, "gate")) " · " (counted(groups.len(), "cause")) (as_of(census.started)) };
    let body = html! {
        (truncation(gates))
        @if gates.is_empty() { (empty("No gates.")) }
        @else if groups.is_empty() { (empty("No gate matches these filters.")) }
        @else { (table(&["Cause", "Gates", "Waiting", "Oldest"], rows)) }
        @if groups.len() > MAX_CAUSES { p.detail { "These are the " (MAX_CAUSES) " largest causes. Filter to see others." } }
    };
    card(about, body)
}

fn title(fingerprint: &str) -> Markup {
    if fingerprint.is_empty() {
        html! { "No error was recorded" }
    } else {
        quote(&shortened(fingerprint, 300))
    }
}

fn truncation(gates: &[CountedGate]) -> Markup {
    let text =
        html! { "Only the oldest " (number(MAX_GATES)) " gates are counted. Bulk actions apply to all that match." };
    html! { @if gates.len() == MAX_GATES { (notice(Tone::Warning, &text)) } }
}

async fn one(live: &Live, user: &User, filter: &Filter, wanted: &GateFilter) -> Result<Page, Failure> {
    let mut census = live.gates(OWN_PAGE_WAIT).await;
    // A link to a new cause must not find it resolved.
    let has_none = |gates: &Vec<CountedGate>| !gates.iter().any(|gate| gate.matches(wanted, live.now()));
    if census.as_ref().is_some_and(|it| it.started.elapsed() > RECOUNT_AFTER && it.value.as_ref().is_ok_and(has_none)) {
        live.changed();
        census = live.gates(OWN_PAGE_WAIT).await;
    }
    let census =
        census.ok_or_else(|| Failure::unavailable("The gates are still being counted. Reload in a moment."))?;
    let all = census.value.as_ref().map_err(Failure::unavailable)?;
    let now = live.now();
    let gates: Vec<_> = all.iter().filter(|gate| gate.matches(wanted, now)).collect();
    let remaining = &gates[gates.partition_point(|gate| Some(gate.id) <= filter.after)..];
    let listed = &remaining[..remaining.len().min(PAGE_SIZE)];
    let current = inspect::rows(&live.store, &listed.iter().map(|gate| gate.id).collect::<Vec<_>>()).await?;
    let error = |id| current.iter().find(|row| row.id == id && row.status == Status::Dead).map(|row| &row.last_error);
    let rows = listed.iter().map(|gate| {
        vec![
            link::aggregate(&live.name, &gate.aggregate_id),
            html! { (link::message(&live.name, gate.id)) @if error(gate.id).is_none() { p.detail { "since resolved" } } },
            name(&gate.event_type),
            html! { span.count { (number(gate.waiting)) @if gate.waiting >= MAX_WAITING { "+" } } },
            since(gate.created_at, now),
        ]
    });
    let next = listed.last().filter(|_| remaining.len() > PAGE_SIZE).map(|last| filter.href("/causes", Some(last.id)));
    let body = html! {
        p.crumbs { a href=(link::to("/causes")) { "Causes" } " / " (live.name) " / " span.id { (name(&shortened(&filter.fingerprint, 40))) } }
        @if let Some(group) = group(gates.iter().copied()).first() {
            h1.long { (title(&group.first.cause.text)) }
            p.lead {
                strong { (counted(group.gates, "gate")) } " · " (group.waiting()) " waiting behind · oldest " (live.created()) " "
                (since(group.oldest, now)) " ago" (as_of(census.started))
            }
            (truncation(all))
            div.columns {
                div {
                    @if let Some((id, example)) = listed.iter().find_map(|gate| Some((gate.id, error(gate.id)?.as_ref()?))) {
                        section.card {
                            header { h2 { "Example" } span.about { "Test your fix on message " (link::message(&live.name, id)) " first." } }
                            p.error { (quote(example)) }
                        }
                    }
                    section.card {
                        header { h2 { "Gates" } span.about { "oldest first" } }
                        (filter.form())
                        (table(&["Aggregate", "Message", "Event", "Waiting", "Age"], rows))
                        (pager(filter.after.map(|_| filter.href("/causes", None)), next, "Next page"))
                    }
                }
                section.card.first {
                    h2 { "Resolve " @if group.gates == 1 { "it" } @else { "all " (number(group.gates)) } }
                    @if live.allows(user) { (bulk::form(filter)) } @else { (read_only(user)) }
                }
            }
        } @else {
            h1 { "No gate matches" }
            p.lead { "Gates with this cause may have been resolved." (as_of(census.started)) }
            (truncation(all))
            (filter.form())
        }
    };
    Ok(Page::new("/causes", &format!("Cause {}", filter.fingerprint), body))
}

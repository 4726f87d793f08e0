//! `outbox blocked`

use std::collections::{BTreeMap, BTreeSet, HashMap};

use chrono::{DateTime, Utc};
use clap::Args;
use serde::Serialize;

use crate::cli::options::filter::FilterArgs;
use crate::cli::options::page::{Cursor, Sort, cursor, order};
use crate::cli::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::System;
use crate::display::gates::{error_cell, explanations};
use crate::display::inbox::{Receipts, WithReceipt, id_cell, id_heading};
use crate::display::text::{self, age, exact_name, one_line, shortened};
use crate::display::waits::{WaitRemedies, WaitWithCommands};
use crate::inspect::blocked::{self, Blocked, Group, HeadState};
use crate::inspect::calls::{self, CallState};
use crate::inspect::gate_kinds::KindCounts;
use crate::inspect::gates::{self, GateFilter, GateOrder, MOST_COUNTED, Waiting};
use crate::inspect::show::Row;
use crate::inspect::waits::{self, Wait, WaitSummary};
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::model::outcome::without_response;
use crate::store::{Store, StoreError};
use crate::{display, inbox, inspect};

/// The longest cause in a table, in characters.
const CAUSE_CHARS: usize = 100;
/// How many event types of a cause a table names, and the longest of them in characters; JSON has them all.
const LISTED_EVENT_TYPES: usize = 3;
const EVENT_TYPE_CHARS: usize = 60;
/// The state of a head that waits for a predecessor. It is stored as dead, but needs no decision.
const WAIT_LABEL: &str = "waiting";
/// How many waits for a predecessor a summary lists.
pub(super) const LISTED_WAITS: u32 = 10;
const WAITING: &str = "no retry is needed: end the hold in `outbox holds`, or the failure in `outbox status`";

/// Which blocked aggregates to list.
#[derive(Args, Clone, Debug)]
pub(crate) struct BlockedArgs {
    /// Group by cause: the error message without ids, numbers and quoted strings
    #[arg(long, conflicts_with_all = ["sort", "after", "limit"])]
    by_cause: bool,
    /// Sort order; `widest` sorts by the number of waiting messages, counted up to 1000
    #[arg(long, value_name = "ORDER", value_enum, default_value_t = Sort::Oldest)]
    sort: Sort,
    /// Continue from the cursor printed by the previous page
    #[arg(long, value_name = "CURSOR", value_parser = id_or_cursor)]
    after: Option<Cursor>,
    /// Maximum aggregates to list, 1 to 10000
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
    #[command(flatten)]
    filter: FilterArgs,
}

#[derive(Serialize)]
struct Head<'a> {
    id: MessageId,
    aggregate_type: &'a str,
    aggregate_id: &'a str,
    event_type: &'a str,
    state: HeadState,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<GateKind>,
    cause: String,
    cause_text: &'a str,
    created_at: DateTime<Utc>,
    age_seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    scheduled_for: Option<DateTime<Utc>>,
    /// Capped at 1,000, except with `--dead`.
    waiting: i64,
    oldest_waiting_seconds: Option<f64>,
    /// `None` if the message was deleted while the page was read.
    attempts: Option<i32>,
    last_error: Option<&'a str>,
    /// Its call to a provider, if that has succeeded or its key has expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    call: Option<CallState>,
}

#[derive(Serialize)]
struct Page<'a> {
    blocked: Vec<WithReceipt<'a, Head<'a>>>,
    /// Those of the listed aggregates that lack a predecessor.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waits: Vec<WaitWithCommands<'a>>,
    next_after: Option<Cursor>,
}

#[derive(Serialize)]
struct Causes<'a> {
    causes: Vec<DetailedCause<'a>>,
    /// The first of the aggregates that lack a predecessor.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waits: Vec<WaitWithCommands<'a>>,
}

/// The blocked aggregates of one cause.
#[derive(Serialize)]
pub(super) struct CauseCount {
    #[serde(rename = "cause")]
    key: String,
    text: String,
    pub(super) aggregates: u64,
    states: BTreeMap<HeadState, u64>,
    #[serde(skip_serializing_if = "KindCounts::is_empty")]
    kinds: KindCounts,
    /// Capped at 1,000 per aggregate.
    pub(super) waiting: i64,
    oldest_seconds: f64,
    event_types: BTreeSet<String>,
    sample_id: MessageId,
}

/// A cause with the details that `outbox status` leaves out.
#[derive(Serialize)]
struct DetailedCause<'a> {
    #[serde(flatten)]
    cause: &'a CauseCount,
    aggregates_by_event_type: BTreeMap<&'a str, u64>,
    sample_error: Option<&'a str>,
}

impl CauseCount {
    fn of(group: Group<'_>) -> Self {
        Self {
            key: group.first.cause.key(),
            text: group.first.cause.text().to_owned(),
            aggregates: group.aggregates(),
            waiting: group.waiting,
            oldest_seconds: group.oldest.age_seconds,
            event_types: group.event_types.into_iter().map(str::to_owned).collect(),
            sample_id: group.first.seen.id,
            states: group.states,
            kinds: group.kinds,
        }
    }

    /// A response may quote a payload, and the output of `outbox status` gets pasted into tickets.
    pub(super) fn without_response(self) -> Self {
        Self { text: without_response(&self.text).to_owned(), ..self }
    }

    /// Such as `2 dead, 1 failing`.
    fn states_cell(&self) -> String {
        let waits = self.kinds.gates_of(GateKind::MissingPredecessor);
        let others = self.states.iter().map(|(state, count)| match state {
            HeadState::Dead => (state.label(), count - waits),
            _ => (state.label(), *count),
        });

        let present = others.chain([(WAIT_LABEL, waits)]).filter(|(_, count)| *count > 0);
        present.map(|(label, count)| format!("{count} {label}")).collect::<Vec<_>>().join(", ")
    }

    fn event_types_cell(&self) -> String {
        let listed = self.event_types.iter().take(LISTED_EVENT_TYPES);
        let names: Vec<_> = listed.map(|name| shortened(&exact_name(name), EVENT_TYPE_CHARS)).collect();
        match self.event_types.len() - names.len() {
            0 => names.join(", "),
            more => format!("{} and {more} more", names.join(", ")),
        }
    }
}

/// Prints a page of blocked aggregates, or their causes, for each selected part.
pub(crate) async fn execute(args: BlockedArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let parts = system.selected().into_iter().map(|part| (part, (args.clone(), system.wait_remedies(part))));
    system.each(parts, output, print).await
}

async fn print(
    (args, remedies): (BlockedArgs, WaitRemedies),
    database: &DatabaseArgs,
    output: Output,
) -> anyhow::Result<()> {
    let order = order(args.sort, args.after)?;
    let store = database.open().await?;
    let filter = args.filter.filter(&store).await?;
    let is_first_page = [GateOrder::OLDEST, GateOrder::NEWEST, GateOrder::WIDEST].contains(&order);
    let lists_all = filter == GateFilter::default() && !args.filter.only_dead() && is_first_page;
    let none = if lists_all {
        // Without `--schema`, an inbox's operator reads the outbox beside it.
        format!("no aggregate is blocked in {}", one_line(&inspect::surroundings(&store).await?.place()))
    } else {
        "no blocked aggregate matches: `outbox blocked` lists all".to_owned()
    };
    let limit = usize::from(args.limit);
    let mut found = if args.by_cause {
        args.filter.heads(&store, &filter, false).await?
    } else {
        // One more shows whether there is a next page.
        args.filter.first_heads(&store, &filter, order, limit + 1).await?
    };
    let warning = if found.is_empty() { args.filter.unknown_cause(&store).await? } else { None };

    if args.by_cause {
        let causes = causes(&store, &mut found).await?;
        let sample_ids: Vec<_> = causes.iter().map(|cause| cause.sample_id).collect();
        let samples = rows_by_id(&store, &sample_ids).await?;

        let waiting = found.iter().filter(|head| head.kind == Some(GateKind::MissingPredecessor));
        let first = waiting.take(LISTED_WAITS as usize).map(|head| &*head.seen.aggregate_id);
        let (waits, wait_count) =
            read_waits(&store, first.chain(filter.aggregate.as_deref()).collect(), lists_all).await?;

        let document = Causes {
            causes: detailed(&causes, &found, &samples),
            waits: waits.iter().map(|wait| remedies.document(wait)).collect(),
        };
        return output.write_or_warn(&document, warning, || {
            let waits = remedies.text(&waits, wait_count);
            if causes.is_empty() { only_waits(none, waits) } else { causes_text(&causes, waits) }
        });
    }

    let next_after = keep_page(&mut found, order, limit);
    let ids: Vec<_> = found.iter().map(|head| head.seen.id).collect();
    // A hold or an outage can block the whole table, so only the backlog of gates is counted in full.
    let max_counted = if args.filter.only_dead() { i64::MAX } else { MOST_COUNTED };
    let seen: Vec<_> = found.iter().map(|head| &head.seen).collect();
    let waiting = gates::waiting(&store, &seen, max_counted).await?;
    let rows = rows_by_id(&store, &ids).await?;
    let receipts = inbox::receipts(&store, &ids).await?;
    let calls = calls::of(&store, &ids).await?;
    let detailed = |((it, id), waiting)| head(it, rows.get(id), waiting, calls.get(id).copied());
    let heads: Vec<_> = found.iter().zip(&ids).zip(waiting).map(detailed).collect();
    let blocked = heads.iter().map(|head| WithReceipt { message: head, received: receipts.get(&head.id) }).collect();

    let aggregates = heads.iter().map(|head| head.aggregate_id).chain(filter.aggregate.as_deref());
    let (waits, wait_count) = read_waits(&store, aggregates.collect(), lists_all).await?;
    let page = Page { blocked, waits: waits.iter().map(|wait| remedies.document(wait)).collect(), next_after };
    output.write_or_warn(&page, warning, || {
        let waits = remedies.text(&waits, wait_count);
        if heads.is_empty() { only_waits(none, waits) } else { heads_text(&heads, &receipts, waits, next_after) }
    })
}

/// The waits of these aggregates. With `lists_all`, also the oldest of the others, and the number of all waits: while
/// the messages in front of a wait are being applied, its aggregate is not blocked yet.
async fn read_waits(store: &Store, aggregates: Vec<&str>, lists_all: bool) -> Result<(Vec<Wait>, u64), StoreError> {
    let all = if lists_all { waits::summary(store, LISTED_WAITS).await? } else { WaitSummary::default() };
    let aggregates: Vec<_> = aggregates.into_iter().chain(all.oldest.iter().map(|wait| &*wait.aggregate_id)).collect();
    Ok((waits::of_aggregates(store, &aggregates).await?, all.aggregates))
}

/// The text for a list without a blocked aggregate.
fn only_waits(none: String, waits: Option<String>) -> String {
    [none].into_iter().chain(waits).collect::<Vec<_>>().join("\n\n")
}

/// Any id is a cursor here, since scripts may begin with a negative one.
fn id_or_cursor(text: &str) -> Result<Cursor, String> {
    text.parse().map(|id: MessageId| Cursor { waiting: None, id: id.max(-1) }).or_else(|_| cursor(text))
}

/// Reduces the sorted heads to one page. Returns the cursor of the next page, if there is one.
fn keep_page(heads: &mut Vec<Blocked>, order: GateOrder, limit: usize) -> Option<Cursor> {
    let has_more = heads.len() > limit;
    heads.truncate(limit);
    heads.last().filter(|_| has_more).map(|last| Cursor::after(order, last.waiting, last.seen.id))
}

async fn rows_by_id(store: &Store, ids: &[MessageId]) -> Result<HashMap<MessageId, Row>, StoreError> {
    let mut rows = HashMap::new();
    for ids in ids.chunks(blocked::PAGE) {
        rows.extend(inspect::rows(store, ids).await?.into_iter().map(|row| (row.id, row)));
    }
    Ok(rows)
}

fn detailed<'a>(
    causes: &'a [CauseCount],
    heads: &'a [Blocked],
    samples: &'a HashMap<MessageId, Row>,
) -> Vec<DetailedCause<'a>> {
    let mut counts = HashMap::<&str, BTreeMap<&str, u64>>::new();
    for head in heads {
        *counts.entry(head.cause.text()).or_default().entry(head.event_type.as_str()).or_default() += 1;
    }
    let with_details = causes.iter().map(|cause| DetailedCause {
        cause,
        aggregates_by_event_type: counts.remove(cause.text.as_str()).unwrap_or_default(),
        sample_error: samples.get(&cause.sample_id).and_then(|row| row.last_error.as_deref()),
    });
    with_details.collect()
}

fn head<'a>(head: &'a Blocked, row: Option<&'a Row>, waiting: Waiting, call: Option<CallState>) -> Head<'a> {
    Head {
        id: head.seen.id,
        aggregate_type: &head.aggregate_type,
        aggregate_id: &head.seen.aggregate_id,
        event_type: &head.event_type,
        state: head.state,
        kind: head.kind,
        cause: head.cause.key(),
        cause_text: head.cause.text(),
        created_at: head.created_at,
        age_seconds: head.age_seconds,
        scheduled_for: head.scheduled_for,
        waiting: waiting.rows,
        oldest_waiting_seconds: waiting.oldest_seconds,
        attempts: row.map(|row| row.attempts),
        last_error: row.and_then(|row| row.last_error.as_deref()),
        call,
    }
}

/// The causes of these heads, the largest first.
pub(super) async fn causes(store: &Store, heads: &mut [Blocked]) -> Result<Vec<CauseCount>, StoreError> {
    blocked::count_waiting(store, heads).await?;
    Ok(blocked::group(&*heads).into_iter().map(CauseCount::of).collect())
}

fn heads_text(heads: &[Head<'_>], receipts: &Receipts, waits: Option<String>, next_after: Option<Cursor>) -> String {
    let rows = heads.iter().map(|head| {
        [
            id_cell(head.id, receipts),
            one_line(head.aggregate_id),
            one_line(head.event_type),
            if head.kind == Some(GateKind::MissingPredecessor) { WAIT_LABEL } else { head.state.label() }.to_owned(),
            age(head.age_seconds),
            head.waiting.to_string(),
            head.cause.clone(),
            match head.scheduled_for {
                Some(at) => format!("due at {}", text::precise_time(at)),
                None => error_cell(head.kind, head.cause_text, CAUSE_CHARS),
            },
        ]
    });
    let header = [id_heading(receipts), "aggregate", "event", "state", "age", "waiting", "cause", "why"];

    let kinds: KindCounts = heads.iter().filter_map(|head| Some((head.kind?, head.id))).collect();
    let are_all_waits = heads.iter().all(|head| head.kind == Some(GateKind::MissingPredecessor));
    let next = match next_after {
        Some(after) => format!("more: repeat with --after {after}; grouped: `outbox blocked --by-cause`"),
        None if are_all_waits => "details: `outbox history AGGREGATE`".to_owned(),
        None if !heads.iter().any(|head| head.state.is_retryable()) => WAITING.to_owned(),
        None if kinds.needs_decision() => "advice for each cause: `outbox blocked --by-cause`".to_owned(),
        None => {
            "details: `outbox show ID`; resolve with `outbox retry`, `replace` or `skip`, by ID or --cause".to_owned()
        }
    };

    let mut paragraphs = vec![text::fitted(header, rows.collect(), &["age", "event", "waiting"])];
    paragraphs.extend(waits);
    paragraphs.extend(explanations(&kinds));
    paragraphs.extend(display::calls::summary(heads.iter().filter_map(|head| head.call)));
    paragraphs.push(next);
    paragraphs.join("\n\n")
}

/// `causes` is not empty. `waits` explains those of them that are waits for a predecessor.
pub(super) fn causes_text(causes: &[CauseCount], waits: Option<String>) -> String {
    let rows = causes.iter().map(|cause| {
        [
            cause.key.clone(),
            cause.states_cell(),
            cause.waiting.to_string(),
            age(cause.oldest_seconds),
            cause.sample_id.to_string(),
            cause.event_types_cell(),
            error_cell(cause.kinds.needing_decision().map(|(kind, _)| kind), &cause.text, CAUSE_CHARS),
        ]
    });
    let header = ["cause", "blocked", "waiting", "oldest", "sample", "event types", "why"];

    let mut paragraphs = vec![text::fitted(header, rows.collect(), &["sample", "oldest", "waiting"])];
    paragraphs.extend(waits);
    paragraphs.extend(explanations(&KindCounts::total(causes.iter().map(|cause| &cause.kinds))));
    paragraphs.push(next_step(causes));
    paragraphs.join("\n\n")
}

/// The step for the largest cause whose gates need no decision. The others have their explanations.
fn next_step(causes: &[CauseCount]) -> String {
    let Some(CauseCount { key, states, .. }) = causes.iter().find(|cause| !cause.kinds.needs_decision()) else {
        return format!("list one with `outbox blocked --cause {}`", causes[0].key);
    };
    let step = if states.contains_key(&HeadState::Scheduled) {
        format!("to send these heads before their time, run `outbox retry --cause {key}`")
    } else if states.keys().any(|state| state.is_retryable()) {
        format!("once it is fixed, run `outbox retry --cause {key}`")
    } else {
        WAITING.to_owned()
    };
    format!("list one with `outbox blocked --cause {key}`; {step}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_negative_id_is_a_cursor() {
        assert_eq!(id_or_cursor("-1"), Ok(Cursor { waiting: None, id: -1 }));
    }
}

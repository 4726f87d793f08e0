//! `outbox gates`, which `outbox blocked --dead` supersedes. Scripts rely on its output.

use clap::Args;
use serde::Serialize;

use crate::cli::options::filter::FilterArgs;
use crate::cli::options::page::{Cursor, Sort, cursor, order};
use crate::cli::output::Output;
use crate::display::gates::{error_cell, explanations};
use crate::display::inbox::{Receipts, WithReceipt, id_cell, id_heading};
use crate::display::text::{self, age, one_line};
use crate::inspect::gate_kinds::{GateKinds, KindCounts};
use crate::inspect::gates::{Gate, GateFilter, GateOrder, GroupWithKinds, groups_with_kinds};
use crate::inspect::{self, blocked};
use crate::model::gate_kind::GateKind;
use crate::model::target::HoldKind;
use crate::options::database::DatabaseArgs;
use crate::options::usage::BadUsage;
use crate::store::Store;
use crate::{inbox, registry};

/// Longest error text in the table, in characters; `outbox show` prints all of it.
const ERROR_CHARS: usize = 80;

/// Which gates to list.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("cause", |arg| arg.hide(true)))]
#[command(mut_arg("dead", |arg| arg.hide(true)))]
#[command(mut_arg("fingerprint", |arg| arg.hide(false)))]
pub(crate) struct GatesArgs {
    /// Group by fingerprint: the error message without ids, numbers and quoted strings
    #[arg(long, conflicts_with_all = ["sort", "after", "limit"])]
    by_fingerprint: bool,
    #[command(flatten)]
    filter: FilterArgs,
    /// Sort order; `widest` sorts by the number of blocked messages, with counts capped at 1000
    #[arg(long, value_name = "ORDER", value_enum, default_value_t = Sort::Newest)]
    sort: Sort,
    /// Continue from the cursor printed by the previous page
    #[arg(long, value_name = "CURSOR", value_parser = cursor)]
    after: Option<Cursor>,
    /// Maximum gates to list, 1 to 10000
    #[arg(long, value_name = "GATES", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
}

/// A page of gates.
#[derive(Serialize)]
struct Page<G = Gate> {
    gates: Vec<G>,
    /// Where the next page begins; `None` on the last one.
    next_after: Option<String>,
}

/// A gate as JSON.
#[derive(Serialize)]
struct GateWithKind<'a> {
    #[serde(flatten)]
    gate: WithReceipt<'a, Gate>,
    kind: GateKind,
}

/// Groups of gates.
#[derive(Serialize)]
struct Groups {
    groups: Vec<GroupWithKinds>,
}

/// Prints a page of gates, or their groups.
pub(crate) async fn execute(args: GatesArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    if args.filter.has_cause() {
        return Err(BadUsage::new("gates have a --fingerprint: use that, or `outbox blocked --cause KEY`").into());
    }

    let order = order(args.sort, args.after)?;
    let store = database.open().await?;
    let filter = args.filter.filter(&store).await?;

    let is_all = filter == GateFilter::default() && args.after.is_none();
    let unrouted = if is_all { others(&store).await? } else { String::new() };

    if args.by_fingerprint {
        let groups = Groups { groups: groups_with_kinds(&store, &filter).await? };
        let warning = if groups.groups.is_empty() { args.filter.unknown_cause(&store).await? } else { None };
        return output.write_or_warn(&groups, warning, || groups_text(&groups.groups, is_all, &unrouted));
    }

    let page = read(&store, &filter, order, args.limit).await?;
    let ids: Vec<_> = page.gates.iter().map(|gate| gate.id).collect();
    let receipts = inbox::receipts(&store, &ids).await?;
    let kinds = inspect::gate_kinds(&store, &ids).await?;
    let gates = page.gates.iter().map(|gate| GateWithKind {
        gate: WithReceipt { message: gate, received: receipts.get(&gate.id) },
        kind: kinds.main(gate.id),
    });

    let warning = if page.gates.is_empty() { args.filter.unknown_cause(&store).await? } else { None };
    let document = Page { gates: gates.collect(), next_after: page.next_after.clone() };
    output.write_or_warn(&document, warning, || text(&page, &receipts, &kinds, is_all, &unrouted))
}

/// What else may need an operator, so that an empty list is not taken for good health.
async fn others(store: &Store) -> anyhow::Result<String> {
    let troubles = registry::troubles(store).await?;
    let types = troubles.iter().filter(|known| known.kind == HoldKind::AggregateType);
    let mut types: Vec<_> = types.map(|known| format!("`{}`", one_line(&known.name))).collect();
    types.sort_unstable();
    Ok(match &types[..] {
        [] => match blocked::count_without_gates(store).await?.iter().map(|count| count.aggregates).sum::<u64>() {
            0 => String::new(),
            count => format!("\n\nblocked by a message that is not dead: {count}; see `outbox blocked`"),
        },
        types => {
            format!("\n\nmessages of aggregate type {} wait for a route: see `outbox status`", types.join(", "))
        }
    })
}

async fn read(store: &Store, filter: &GateFilter, order: GateOrder, limit: u32) -> anyhow::Result<Page> {
    // one more than asked for shows whether there is a next page
    let mut gates = inspect::gates(store, filter, order, limit + 1).await?;
    let more = gates.len() > limit as usize;
    gates.truncate(limit as usize);
    let next_after = gates.last().filter(|_| more).map(|gate| Cursor::after(order, gate.waiting, gate.id).to_string());
    Ok(Page { gates, next_after })
}

fn none(is_all: bool, unrouted: &str) -> String {
    match is_all {
        true if unrouted.is_empty() => "no gates: no aggregate needs an operator".to_owned(),
        true => format!("no gates{unrouted}"),
        false => "no matching gates: `outbox gates` lists all".to_owned(),
    }
}

fn text(page: &Page, receipts: &Receipts, kinds: &GateKinds, is_all: bool, unrouted: &str) -> String {
    if page.gates.is_empty() {
        return none(is_all, unrouted);
    }

    let rows = page.gates.iter().map(|gate| {
        [
            id_cell(gate.id, receipts),
            one_line(&gate.aggregate_id),
            one_line(&gate.aggregate_type),
            one_line(&gate.event_type),
            gate.attempts.to_string(),
            age(gate.age_seconds),
            gate.waiting.to_string(),
            gate.oldest_waiting_seconds.map_or_else(|| "-".to_owned(), age),
            gate.fingerprint.clone(),
            error_cell([kinds.main(gate.id)], gate.last_error.as_deref().unwrap_or_default(), ERROR_CHARS),
        ]
    });

    let header = [
        id_heading(receipts),
        "aggregate",
        "type",
        "event",
        "attempts",
        "age",
        "waiting",
        "waiting for",
        "fingerprint",
        "error",
    ];
    let table = text::fitted(header, rows.collect(), &["attempts", "waiting for", "type", "age", "event", "waiting"]);

    let counts: KindCounts = page.gates.iter().map(|gate| (kinds.main(gate.id), gate.id)).collect();
    let next = match &page.next_after {
        Some(after) => format!("more: repeat with --after {after}; by cause: `outbox gates --by-fingerprint`"),
        None if counts.needs_decision() => "by cause: `outbox gates --by-fingerprint`".to_owned(),
        None => {
            "resolve with `outbox retry`, `replace` or `skip`; details: `outbox show ID`; by cause: --by-fingerprint"
                .to_owned()
        }
    };

    let mut paragraphs = vec![table];
    paragraphs.extend(explanations(&counts));
    paragraphs.push(next);
    paragraphs.join("\n\n") + unrouted
}

fn groups_text(groups: &[GroupWithKinds], is_all: bool, unrouted: &str) -> String {
    if groups.is_empty() {
        return none(is_all, unrouted);
    }

    let rows = groups.iter().map(|GroupWithKinds { group, kinds }| {
        let events: Vec<_> =
            group.event_types.iter().map(|(event, gates)| format!("{} {gates}", one_line(event))).collect();
        [
            group.fingerprint.clone(),
            group.gates.to_string(),
            group.waiting.to_string(),
            age(group.oldest_seconds),
            events.join(", "),
            group.sample_id.to_string(),
            error_cell(kinds.needing_decision().map(|(kind, _)| kind), &group.text, ERROR_CHARS),
        ]
    });

    let header = ["fingerprint", "gates", "waiting", "oldest", "events", "sample", "error"];
    let mut paragraphs = vec![text::fitted(header, rows.collect(), &["sample", "oldest", "events"])];

    let counts = KindCounts::total(groups.iter().map(|it| &it.kinds));
    paragraphs.extend(explanations(&counts));
    if let Some(GroupWithKinds { group, .. }) = groups.iter().find(|it| !it.kinds.needs_decision()) {
        let which = if counts.needs_decision() { "any other group" } else { "a group" };
        paragraphs.push(format!(
            "resolve {which} with `outbox retry`, `replace` or `skip`, for example: `outbox retry --fingerprint {} \
             --dry-run`",
            group.fingerprint
        ));
    }

    paragraphs.join("\n\n") + unrouted
}

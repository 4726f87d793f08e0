//! `outbox reorder`

use anyhow::{Context as _, ensure};
use clap::Args;
use serde::Serialize;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::resolve::{confirm, listed};
use crate::display::suggestion::completed;
use crate::display::text::{messages, one_line};
use crate::inbox;
use crate::input::values::{name, not_blank};
use crate::message::MessageId;
use crate::operator::reorder::{Mode, Refused, Reordered, Report, late_aggregates, reorder};
use crate::options::database::DatabaseArgs;
use crate::store::Store;

/// Maximum aggregates of each list in text output; JSON has them all.
const LISTED: usize = 20;

/// Which aggregates to put in order.
#[derive(Args, Debug)]
pub(crate) struct ReorderArgs {
    /// Only this aggregate, instead of all that have a late message; repeatable
    #[arg(long, value_name = "ID", value_parser = name)]
    aggregate: Vec<String>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank, required_unless_present = "dry_run")]
    reason: Option<String>,
    /// Show what would be moved, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    by: By,
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    report: &'a Report,
    dry_run: bool,
}

/// Restores the order wherever that is possible, and fails if an aggregate is refused.
pub(crate) async fn execute(args: ReorderArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = if args.dry_run { database.open().await? } else { database.open_to_write().await? };
    ensure!(
        inbox::is_inbox(&store).await?,
        "this is an outbox, and only an inbox has late arrivals: select one with --service or --schema"
    );

    let aggregates = if args.aggregate.is_empty() { late_aggregates(&store).await? } else { args.aggregate.clone() };
    let plan = reorder(&store, aggregates, Mode::DryRun).await?;

    let dry_run = args.dry_run;
    let report = if dry_run || plan.reordered.is_empty() { plan } else { carry_out(&store, plan, args).await? };

    output.write(&Document { report: &report, dry_run }, || text(&report, dry_run))?;
    ensure!(report.refused.is_empty(), "the order of {} cannot be restored: see above", counted(report.refused.len()));
    Ok(())
}

async fn carry_out(store: &Store, plan: Report, args: ReorderArgs) -> anyhow::Result<Report> {
    if !args.yes {
        confirm(&question(&plan.reordered), plan.reordered.len(), "reordered")?;
    }

    let mode = Mode::Audited { by: &args.by.name(), reason: args.reason.as_deref().unwrap_or_default() };
    let aggregates = plan.reordered.into_iter().map(|it| it.aggregate_id).collect();
    let result = reorder(store, aggregates, mode).await;

    let mut report = result.context("some aggregates may be reordered already, run it again for the rest")?;
    report.refused.extend(plan.refused);
    Ok(report)
}

fn question(plan: &[Reordered]) -> String {
    let action = format!("this has the late messages of {} applied before their successors", counted(plan.len()));
    match tried(plan) {
        Some(tried) => format!("{action}; {tried}"),
        None => action,
    }
}

/// A try that failed can still have called a provider.
fn tried(reordered: &[Reordered]) -> Option<String> {
    let ids: Vec<_> = reordered.iter().flat_map(|it| it.tried.iter().copied()).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "already tried, and to be tried again: {}. Each keeps its idempotency key, unless a dispatcher of \
             0.8.0 or older sends it",
            with_ids(&ids)
        )
    })
}

fn text(Report { reordered, refused }: &Report, dry_run: bool) -> String {
    if reordered.is_empty() && refused.is_empty() {
        return "found no late message, so nothing was reordered. If one is still missing, repair the inbox first; \
                if you gave --aggregate, check its spelling"
            .to_owned();
    }

    let would_be = if dry_run { "would be " } else { "" };
    let mut lines = vec![format!("{would_be}reordered: {}", counted(reordered.len()))];
    lines.extend(first_lines(reordered, reordered_line));
    lines.extend(tried(reordered));

    if !refused.is_empty() {
        lines.push(format!("refused: {}", counted(refused.len())));
        lines.extend(first_lines(refused, refused_line));
        lines.push(completed("`outbox blocked` lists their gates, and says what to check".to_owned()));
    }
    lines.join("\n")
}

fn first_lines<T>(aggregates: &[T], line: fn(&T) -> String) -> Vec<String> {
    let mut lines: Vec<_> = aggregates.iter().take(LISTED).map(line).collect();
    if aggregates.len() > LISTED {
        lines.push(format!("  and {} more, use --json to list all", aggregates.len() - LISTED));
    }
    lines
}

fn reordered_line(Reordered { aggregate_id, admitted, moved, .. }: &Reordered) -> String {
    let moved: Vec<_> = moved.iter().map(|it| it.id).collect();
    format!("  {}: {} admitted, {} moved to the end", one_line(aggregate_id), with_ids(admitted), with_ids(&moved))
}

fn refused_line(Refused { aggregate_id, refusal, id }: &Refused) -> String {
    let successor = id.map(|id| format!("; see `outbox show row:{id}`")).unwrap_or_default();
    format!("  {}: {}", one_line(aggregate_id), completed(format!("{refusal}{successor}")))
}

fn with_ids(ids: &[MessageId]) -> String {
    format!("{}{}", messages(ids.len() as u64), listed(ids))
}

fn counted(aggregates: usize) -> String {
    if aggregates == 1 { "1 aggregate".to_owned() } else { format!("{aggregates} aggregates") }
}

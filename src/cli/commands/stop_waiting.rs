//! `outbox stop-waiting`

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args};
use serde::Serialize;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::resolve::confirm;
use crate::config::input::name::Name;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::migrate::queue_name;
use crate::display::gates::aggregates;
use crate::display::text::one_line;
use crate::inbox;
use crate::operator::stop_waiting::{Awaited, CONSEQUENCE, EARLIER_LOSSES, Stopped, awaited, stop_waiting};
use crate::store::Store;

mod takeover;

/// Maximum aggregates of each list in text output; JSON has them all.
const LISTED: usize = 20;

/// Which aggregates go on without their missing messages.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("waits").args(["aggregates", "all", "taken_over_queue"]).required(true))]
pub(crate) struct StopWaitingArgs {
    /// The aggregates whose missing messages are gone for good
    #[arg(value_name = "AGGREGATE_ID", value_parser = Name::parse)]
    aggregates: Vec<Name>,
    /// Every aggregate that awaits a message now
    #[arg(long)]
    all: bool,
    /// Declare for good that an earlier consumer has handled all that was sent to this SQS queue before the inbox
    /// first read it, and end the waits for those messages. Its name or URL
    #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
    taken_over_queue: Option<String>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank, required_unless_present = "dry_run")]
    reason: Option<String>,
    /// Show the missing messages, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    by: By,
}

/// The result as `--json` prints it.
#[derive(Default, Serialize)]
struct Report {
    /// Ended or, with `dry_run`, to be ended.
    stopped: Vec<Awaited>,
    /// Selected aggregates that await nothing.
    not_waiting: Vec<String>,
    /// Those that have begun to await another message since they were listed, and so are unchanged.
    changed: Vec<String>,
    dry_run: bool,
}

/// Ends the waits, and fails if a selected aggregate does not wait or is unchanged.
pub(crate) async fn execute(args: StopWaitingArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = if args.dry_run { database.open().await? } else { database.open_to_write().await? };
    ensure!(
        inbox::is_inbox(&store).await?,
        "this is an outbox, and only an inbox waits for predecessors: select one with --service or --schema"
    );

    if let Some(queue) = args.taken_over_queue.clone() {
        return takeover::execute(&store, &queue, args, output).await;
    }

    let named = Vec::from_iter(Name::resolve_all(&args.aggregates, &store).await?);
    let waits = awaited(&store, (!args.all).then_some(named.as_slice())).await?;
    let not_waiting = named.into_iter().filter(|id| waits.iter().all(|wait| wait.aggregate_id != *id)).collect();

    let mut report = Report { not_waiting, dry_run: args.dry_run, ..Report::default() };
    if args.dry_run || waits.is_empty() {
        report.stopped = waits;
    } else {
        carry_out(&store, waits, args, &mut report).await?;
    }

    output.write(&report, || text(&report))?;
    let left = report.changed.len() + report.not_waiting.len();
    ensure!(left == 0, "nothing was changed for {}: see above", aggregates(left));
    Ok(())
}

async fn carry_out(
    store: &Store,
    waits: Vec<Awaited>,
    args: StopWaitingArgs,
    report: &mut Report,
) -> anyhow::Result<()> {
    if !args.yes {
        let listed = first_lines(&waits, wait_line).join("\n");
        let question = format!(
            "this ends the wait of {}:\n{listed}\n{EARLIER_LOSSES}, so repair the inbox first. {CONSEQUENCE}",
            aggregates(waits.len())
        );
        confirm(&question, waits.len(), "changed")?;
    }

    let (by, reason) = (args.by.name(), args.reason.as_deref().unwrap_or_default());
    for wait in waits {
        let stopped = stop_waiting(store, &wait, &by, reason).await.with_context(|| {
            format!("it failed after {}, run it again for the rest", aggregates(report.stopped.len()))
        })?;
        match stopped {
            Stopped::Ended => report.stopped.push(wait),
            Stopped::AlreadyOver => report.not_waiting.push(wait.aggregate_id),
            Stopped::AwaitsAnother => report.changed.push(wait.aggregate_id),
        }
    }
    Ok(())
}

fn text(Report { stopped, not_waiting, changed, dry_run }: &Report) -> String {
    let verb = if *dry_run { "would stop" } else { "stopped" };
    let mut lines = vec![format!("{verb} waiting: {}", aggregates(stopped.len()))];
    lines.extend(first_lines(stopped, wait_line));
    if !stopped.is_empty() {
        lines.push(format!("{EARLIER_LOSSES}."));
    }

    for (ids, heading) in [
        (not_waiting, "awaits no message; `outbox blocked` lists the aggregates that do:"),
        (changed, "now awaits another message, so check that and repeat this:"),
    ] {
        if !ids.is_empty() {
            lines.push(heading.to_owned());
            lines.extend(first_lines(ids, |id| format!("  {}", one_line(id))));
        }
    }
    lines.join("\n")
}

fn first_lines<T>(aggregates: &[T], line: impl Fn(&T) -> String) -> Vec<String> {
    let mut lines: Vec<_> = aggregates.iter().take(LISTED).map(line).collect();
    if aggregates.len() > LISTED {
        lines.push(format!("  and {} more, use --json to list all", aggregates.len() - LISTED));
    }
    lines
}

fn wait_line(Awaited { aggregate_id, missing }: &Awaited) -> String {
    let missing: Vec<_> = missing.iter().map(ToString::to_string).collect();
    format!("  {} lacks {}", one_line(aggregate_id), one_line(&missing.join(", ")))
}

//! `outbox verify`

use clap::Args;
use serde::Serialize;

use crate::cli::output::Output;
use crate::cli::progress;
use crate::config::input::values::Span;
use crate::config::options::database::DatabaseArgs;
use crate::display::text::{self, messages, one_line};
use crate::inbox::effects::Contradictions;
use crate::inspect::stats::{Left, is_zero};
use crate::inspect::verify::{Finding, FoundOfAKind, QueueChanges, Verification};
use crate::{display, inbox, inspect};

/// How to check.
#[derive(Args, Clone, Debug)]
pub(crate) struct VerifyArgs {
    /// Maximum findings to list per kind, 1 to 10000; all are counted
    #[arg(long, value_name = "FINDINGS", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Grace period for dispatchers to recover a stuck message before it counts as a violation
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = Span::any)]
    patience: Span,
}

#[derive(Serialize)]
struct Document<'a> {
    ok: bool,
    /// Up to 10,000, together with `waiting`.
    dead: i64,
    /// Stored as dead, but only waiting for a predecessor.
    #[serde(skip_serializing_if = "is_zero")]
    waiting: i64,
    #[serde(flatten)]
    report: &'a Verification,
    /// Only where a handler calls `outbox_apply`.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_applied: Option<FoundOfAKind>,
    /// The same messages, each with its kind.
    #[serde(skip_serializing_if = "Contradictions::is_empty")]
    contradictions: Contradictions,
}

/// Reports what it found; fails on a violation.
pub(crate) async fn execute(args: VerifyArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open().await?;
    let expects_records = inbox::expects_records(&store).await?;

    // The search for contradictions also reads every message. It gets a connection of its own, if the server has one.
    let second = if expects_records { database.open_unchecked().await.ok() } else { None };
    let beside = second.as_ref().unwrap_or(&store);

    let bar = progress::bar(0, "ids verified");
    let report = inspect::verification(&store, args.limit as usize, args.patience.0, |reached, of| {
        bar.set_length(of);
        bar.set_position(reached);
    });
    let (report, contradictions) = tokio::try_join!(report, inbox::all_contradictions(beside, args.limit as usize))?;
    bar.finish_and_clear();
    let violations = report.verified.violations() + contradictions.total();
    let is_compared = expects_records && (!contradictions.unverified || contradictions.total() > 0);
    let not_applied = is_compared.then(|| inspect::verify::findings_of(&contradictions));
    let Left { dead, waiting, .. } = inspect::left(&store).await?;
    let document = Document { ok: violations == 0, dead, waiting, report: &report, not_applied, contradictions };
    output.write(&document, || text(&document))?;
    match violations {
        0 => Ok(()),
        1 => Err(anyhow::anyhow!("1 violation: apply the remedies in the report")),
        _ => Err(anyhow::anyhow!("{violations} violations: apply the remedies in the report")),
    }
}

fn text(Document { dead, waiting, report, contradictions, .. }: &Document<'_>) -> String {
    let Verification { verified, queue_changes, .. } = report;
    let mut parts = Vec::new();

    if !verified.findings.is_empty() {
        let rows = verified.findings.iter().flat_map(|(finding, of_a_kind)| {
            of_a_kind.first.iter().map(|found| {
                let later = found.later_id.map_or_else(|| "-".to_owned(), |id| id.to_string());
                [finding.to_string(), found.id.to_string(), one_line(&found.aggregate_id), later]
            })
        });
        parts.push(text::table(["finding", "message", "aggregate", "behind"], rows));
        let kinds = verified.findings.iter().map(|(finding, of_a_kind)| {
            let some = listed(of_a_kind.first.len(), of_a_kind.total);
            format!("{} {finding}{some}: {}", of_a_kind.total, remedy(*finding))
        });
        parts.push(kinds.collect::<Vec<_>>().join("\n"));
    }

    parts.extend(display::contradictions::text(contradictions));
    if queue_changes.total > 0 {
        parts.push(changes(queue_changes));
    }

    // Without a sequence number of the destination, the order of acceptance is unknown.
    let by_claims = match verified.without_sequence {
        0 => String::new(),
        count => format!(", {count} of them by the order of their claims"),
    };
    let verdict = if verified.violations() + contradictions.total() == 0 { ": no violation" } else { "" };
    parts.push(format!("{} verified{by_claims}{verdict}{}", messages(verified.messages), unsent(*dead, *waiting)));
    parts.join("\n\n")
}

fn listed(listed: usize, total: u64) -> String {
    if (listed as u64) < total { format!(", {listed} listed") } else { String::new() }
}

fn changes(QueueChanges { total, first, .. }: &QueueChanges) -> String {
    let rows = first.iter().map(|change| {
        let [aggregate, from, to] =
            [&change.aggregate_id, &change.queue, &change.later_queue].map(|name| one_line(name));
        [aggregate, change.id.to_string(), from, change.later_id.to_string(), to]
    });
    format!(
        "{}\n\n{total} sent to more than one queue{}: only an inbox that reads both keeps their order; \
         for other consumers, look for late messages, unless the first queue was empty before the change",
        text::table(["aggregate", "message", "queue", "next message", "next queue"], rows),
        listed(first.len(), *total)
    )
}

/// In order is not the same as sent.
fn unsent(dead: i64, waiting: i64) -> String {
    let counts = match (dead, waiting) {
        (0, 0) => return String::new(),
        (_, 0) => format!("{dead} dead"),
        (0, _) => format!("{waiting} waiting for a predecessor"),
        _ => format!("{dead} dead, {waiting} waiting for a predecessor"),
    };
    format!("\nnot sent: {counts}, and the messages they block; see `outbox blocked`")
}

/// What it means, and what to do.
const fn remedy(finding: Finding) -> &'static str {
    match finding {
        Finding::OutOfOrder => {
            "accepted by the destination after a later message of its aggregate; check whether the \
             consumer applied both"
        }
        Finding::Overtaken => {
            "unsent, although a later message was sent; inform its consumer, `outbox skip` it if it is \
             dead, `outbox hold` its \
             aggregate if it must no longer be sent"
        }
        Finding::OrphanLease => {
            "no dispatcher has reclaimed it; start one, or run `outbox check` to see why the running ones claim nothing"
        }
        Finding::StrandedHead => {
            "parked although nothing blocks it; start a dispatcher to unpark it, or report a bug if one is running"
        }
        Finding::Late => {
            "not a violation: it was committed after a later message was claimed, so its INSERT \
             bypassed the order guard; `outbox migrate` restores a missing trigger"
        }
        Finding::SentAgain => {
            "not a violation: it was sent more than once, and the first time may have been in order; \
             its consumer may have a \
             duplicate"
        }
    }
}

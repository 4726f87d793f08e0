//! The report: JSON Lines with every id, or text with the first differences and the next steps.

use serde::Serialize;

use crate::cli::output::Output;
use crate::display::text::{exact_name, messages, one_line, precise_time};
use crate::model::locator::Locator;
use crate::repair::reconcile::{Difference, Parties, Reason, Totals};
use crate::repair::restore::restore_advice;

/// Limits of the text form.
const MAX_LINES: u64 = 100;
const MAX_IDS: usize = 5;

pub(super) const TAKES_ITS_PLACE: &str = "Each takes its place by itself, unless a later one has been tried.";

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Line<'a> {
    Start(&'a Parties),
    Summary {
        ok: bool,
        #[serde(flatten)]
        totals: &'a Totals,
    },
}

/// What the suggested commands need to know.
pub(super) struct Advice {
    pub(super) producer: Locator,
    pub(super) consumer: Locator,
    /// Whether the file describes the comparison completely.
    pub(super) is_repeatable: bool,
    /// A repair cannot select aggregates.
    pub(super) has_aggregates: bool,
}

pub(super) struct Report<'a> {
    output: Output,
    parties: Parties,
    advice: &'a Advice,
    awaits_restore: bool,
    lines: u64,
}

impl<'a> Report<'a> {
    pub(super) const fn new(output: Output, parties: Parties, advice: &'a Advice, awaits_restore: bool) -> Self {
        Self { output, parties, advice, awaits_restore, lines: 0 }
    }

    pub(super) fn start(&self) -> anyhow::Result<()> {
        let Parties { source, consumer, consumer_database, inbox, since, .. } = &self.parties;
        let records = if *inbox { "inbox" } else { "the marks of" };
        let since = since.map_or_else(String::new, |since| format!(", since {}", precise_time(since)));
        self.output.write(&Line::Start(&self.parties), || {
            one_line(&format!(
                "comparing source {source} with {records} {consumer} in database {consumer_database}{since}"
            ))
        })
    }

    pub(super) fn list(&mut self, differences: &[Difference]) -> anyhow::Result<()> {
        for difference in differences {
            self.lines += 1;
            if self.output.is_json() || self.lines <= MAX_LINES {
                self.output.write(difference, || line(difference))?;
            }
        }
        Ok(())
    }

    /// `is_idle`: nothing was due on the route, which is no failure.
    pub(super) fn end(&self, totals: &Totals, is_idle: bool) -> anyhow::Result<()> {
        self.output.write(&Line::Summary { ok: totals.is_ok() || is_idle, totals }, || {
            let mut lines = Vec::new();
            if self.lines > MAX_LINES {
                lines.push(format!("  and {} more; --json lists all", self.lines - MAX_LINES));
            }
            lines.extend(summary(totals, is_idle));
            if totals.missing > 0 {
                lines.push(format!("\nmissing: {}.", self.remedy_for_missing()));
            }
            lines.extend(remedies(totals, self.parties.inbox, &self.advice.consumer));
            lines.join("\n")
        })
    }

    fn remedy_for_missing(&self) -> String {
        let Advice { producer, consumer, is_repeatable, has_aggregates } = self.advice;

        if self.awaits_restore {
            let advice = restore_advice(consumer);
            return format!(
                "the inbox's database has lost commits, and its direct route waits.\n  To resume, {advice}"
            );
        }

        if !self.parties.inbox {
            return format!(
                "check that the consumer takes these types, and that its queue has no backlog.\n  \
                 Then repeat this command with `--json > report.jsonl`, and run\n  {}",
                producer.command("resend missing --from report.jsonl --destination URL --reason TEXT")
            );
        }

        let repair = if *is_repeatable {
            format!("run {}", producer.reconcile(consumer, " --repair --reason TEXT"))
        } else {
            let without = if *has_aggregates { " and without --aggregate" } else { "" };
            format!("repeat this command with `--repair --reason TEXT`{without}")
        };
        format!(
            "to store them in the inbox, {repair}.\n  \
             It shows its plan, and asks first. If the inbox's database has lost commits, follow\n  \
             docs/operations/repairing.md instead"
        )
    }
}

pub(super) fn line(Difference { kind, aggregate_id, ids, overtaken, .. }: &Difference) -> String {
    let shown: Vec<_> = ids.iter().take(MAX_IDS).map(ToString::to_string).collect();
    let more = if ids.len() > MAX_IDS { format!(" and {} more", ids.len() - MAX_IDS) } else { String::new() };
    let note = if *overtaken == Some(true) { " (overtaken)" } else { "" };
    format!("  {:<9}  {}  {}{more}{note}", kind.as_str(), exact_name(aggregate_id), shown.join(", "))
}

fn summary(totals: &Totals, is_idle: bool) -> Vec<String> {
    let found = totals.by_kind().into_iter().filter(|(_, count)| *count > 0);
    let found: Vec<_> = found.map(|(kind, count)| format!("{count} {}", kind.as_str())).collect();

    let mut lines = vec![match totals.compared {
        0 if is_idle && totals.not_compared.contains_key(&Reason::Owed) => "nothing has arrived yet".to_owned(),
        0 if is_idle => "nothing was sent on this route".to_owned(),
        0 => "nothing was compared".to_owned(),
        count if found.is_empty() => format!("{} compared: no difference", messages(count)),
        count => format!("{} compared: {}", messages(count), found.join(", ")),
    }];

    for (count, state) in [(totals.waiting, "not handled yet"), (totals.dismissed, "dismissed by an operator")] {
        if count > 0 {
            lines.push(format!("received, but {state}: {count}"));
        }
    }
    lines.extend(totals.not_compared.iter().map(|(reason, count)| format!("not compared: {count} {reason}")));
    if !totals.discarded.is_empty() {
        let types = totals.discarded.iter().map(|(name, count)| format!("{} ({count})", exact_name(name)));
        let types = types.collect::<Vec<_>>().join(", ");
        lines.push(format!("left out, because the inbox discards these event types: {types}"));
    }

    if let Some(time) = totals.purged_before {
        let time = time.format("%FT%TZ");
        lines.push(format!("not detectable: the loss of a purged message, sent before {time}"));
    }

    lines.extend(totals.warnings.iter().map(|warning| format!("warning: {}", one_line(warning))));
    lines
}

fn remedies(totals: &Totals, is_inbox: bool, consumer: &Locator) -> Vec<String> {
    let resolve = if is_inbox {
        format!(
            "{} lists each once those ahead of it are handled, and says what to check.",
            consumer.command("blocked")
        )
    } else {
        format!("{} lists them, and says how to admit or dismiss them.", consumer.command("consumer late"))
    };

    let unapplied = format!(
        "unapplied: a handler confirmed these without committing outbox_apply, or committed it and failed.\n  \
         Run {} for the remedy.",
        consumer.command("verify")
    );
    let outcome = if is_inbox { TAKES_ITS_PLACE } else { &resolve };
    let overtaken = format!("overtaken: {} will arrive behind a later one.\n  {outcome}", messages(totals.overtaken));
    let blocked = format!("late or gated: these wait for an operator.\n  {resolve}");

    let remedies = [
        (totals.overtaken, overtaken.as_str()),
        (totals.late + totals.gated, &blocked),
        (
            totals.unknown,
            "unknown: the producer lost these in a failover or restore, or a copy of it sent them.\n  \
             Correct the business data as docs/operations/repairing.md describes.\n  \
             Then exclude them with `--since TIME`.",
        ),
        (totals.unapplied, &unapplied),
    ];
    remedies.into_iter().filter(|(count, _)| *count > 0).map(|(_, remedy)| format!("\n{remedy}")).collect()
}

//! The report: JSON Lines with every id, or text with the first differences and the next steps.

use serde::Serialize;

use crate::cli::output::Output;
use crate::display::text::{exact_name, messages, one_line, precise_time};
use crate::reconcile::{Difference, Parties, Totals};

/// Limits of the text form.
const MAX_LINES: u64 = 100;
const MAX_IDS: usize = 5;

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

pub(super) struct Report {
    output: Output,
    parties: Parties,
    lines: u64,
}

impl Report {
    pub(super) const fn new(output: Output, parties: Parties) -> Self {
        Self { output, parties, lines: 0 }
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

    pub(super) fn end(&self, totals: &Totals) -> anyhow::Result<()> {
        self.output.write(&Line::Summary { ok: totals.is_ok(), totals }, || {
            let mut lines = Vec::new();
            if self.lines > MAX_LINES {
                lines.push(format!("  and {} more; --json lists all", self.lines - MAX_LINES));
            }
            lines.extend(summary(totals));
            lines.extend(remedies(totals, self.parties.inbox));
            lines.join("\n")
        })
    }
}

fn line(Difference { kind, aggregate_id, ids, overtaken, .. }: &Difference) -> String {
    let shown: Vec<_> = ids.iter().take(MAX_IDS).map(ToString::to_string).collect();
    let more = if ids.len() > MAX_IDS { format!(" and {} more", ids.len() - MAX_IDS) } else { String::new() };
    let note = if *overtaken == Some(true) { " (overtaken)" } else { "" };
    format!("  {:<9}  {}  {}{more}{note}", kind.as_str(), exact_name(aggregate_id), shown.join(", "))
}

fn summary(totals: &Totals) -> Vec<String> {
    let found = totals.by_kind().into_iter().filter(|(_, count)| *count > 0);
    let found: Vec<_> = found.map(|(kind, count)| format!("{count} {}", kind.as_str())).collect();
    let mut lines = vec![match totals.compared {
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
    if let Some(time) = totals.purged_before {
        let time = time.format("%FT%TZ");
        lines.push(format!("not detectable: the loss of a purged message, sent before {time}"));
    }
    lines.extend(totals.warnings.iter().map(|warning| format!("warning: {}", one_line(warning))));
    lines
}

fn remedies(totals: &Totals, is_inbox: bool) -> Vec<String> {
    let resolve = if is_inbox {
        "In the consumer's database and schema, list them with `outbox gates`.\n  \
         `outbox retry` admits one, and `outbox skip` dismisses it. For many, add --include-blocked."
    } else {
        "In the consumer's database, list them with `outbox consumer late`.\n  \
         Then use `outbox consumer admit` or `outbox consumer dismiss`."
    };
    let overtaken = format!("overtaken: {} will arrive behind a later one.\n  {resolve}", messages(totals.overtaken));
    let blocked = format!("late or gated: these wait for an operator.\n  {resolve}");
    let remedies = [
        (
            totals.missing,
            "missing: check that the consumer takes these types, and that its queue has no backlog.\n  \
             Then repeat this command with `--json > report.jsonl`, and run\n  \
             `outbox resend missing --from report.jsonl --queue-url URL --reason TEXT`.",
        ),
        (totals.overtaken, &overtaken),
        (totals.late + totals.gated, &blocked),
        (
            totals.unknown,
            "unknown: the producer lost these in a failover or restore, or a copy of it sent them.\n  \
             Correct the business data as docs/operations/restoring.md describes.\n  \
             Then exclude them with `--since TIME`.",
        ),
        (
            totals.unapplied,
            "unapplied: a handler confirmed these without committing outbox_apply, or committed it and failed.\n  \
             In the consumer's database and schema, run `outbox verify` for the remedy.",
        ),
    ];
    remedies.into_iter().filter(|(count, _)| *count > 0).map(|(_, remedy)| format!("\n{remedy}")).collect()
}

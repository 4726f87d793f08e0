//! How the commands and the console describe a resend.

use std::num::NonZeroU32;

use chrono::{DateTime, SecondsFormat, Utc};
use serde::Serialize;

use super::text::{self, age, messages, one_line, precise_time};
use crate::repair::resend::records::{Resend, Resent};
use crate::repair::resend::{Period, Preview, Purpose, Report};

const UNSENDABLE: &str = "unsendable, behind an unsent message or with no room for the header outbox-original-id";
const UNMARKED: &str =
    "warning: with no room for the attribute outbox-moved-to, so even an inbox cannot tell if they are late";
const LATE: &str = "at the consumer, an operator must admit or dismiss them: its `blocked` command says what to check \
                    in an inbox, and `consumer late` lists them otherwise";

/// What is known before a resend starts.
#[derive(Serialize)]
pub(crate) struct ResendPlan {
    #[serde(flatten)]
    pub(crate) preview: Preview,
    /// Only a report can tell.
    pub(crate) overtaken: Option<u64>,
    /// Those of the report, which someone else may have made.
    pub(crate) warnings: Vec<String>,
}

impl ResendPlan {
    /// The lines of a dry run or a confirmation prompt.
    pub(crate) fn proposal(&self, purpose: Purpose<'_>, per_second: NonZeroU32) -> Vec<String> {
        let Preview { messages: count, purged, erased, unsendable, purged_before, waits_until, .. } = self.preview;
        let (duration, selected) = (age(count as f64 / f64::from(per_second.get())), messages(count));
        let mut lines = match purpose {
            _ if count == 0 => vec!["there is nothing to resend".to_owned()],
            Purpose::Missing { queue_url, source, hold } => vec![
                one_line(&format!("this resends {selected} of source {source} to {queue_url}")),
                format!(
                    "live messages of their aggregates {}",
                    if hold { "wait meanwhile" } else { "can overtake them" }
                ),
            ],
            _ => vec![format!("this copies {selected} under new ids, which every consumer processes again")],
        };
        lines.extend(self.preview.by_event_type.iter().map(|(name, copies)| one_line(&format!("{copies} of {name}"))));
        if count > u64::from(per_second.get()) {
            lines.push(format!("at {per_second}/s, it takes at least {duration}"));
        }
        lines.extend(waits_until.map(|until| format!("it waits until {} for SQS's deduplication window", time(until))));
        lines.extend(losses([purged, erased, unsendable], purged_before));
        lines.extend(self.notes());
        lines
    }

    fn notes(&self) -> impl Iterator<Item = String> {
        let notes = counted([
            (self.preview.skipped, "skipped earlier, and left out"),
            (self.preview.copies, "copies themselves, and left out"),
            (self.preview.already_copied, "copied by an earlier resend, and left out"),
            (self.preview.repeated, "also covered by an earlier resend"),
            (self.preview.redirected, "first sent to a topic or another queue, so check that this consumer takes them"),
        ]);
        let overtaken = self.overtaken.filter(|count| *count > 0);
        let overtaken = overtaken.map(|count| format!("overtaken by a later message: {}; {LATE}", messages(count)));
        let warnings = self.warnings.iter().map(|warning| format!("warning in the report: {}", one_line(warning)));
        let bounds = [("since", self.preview.since), ("before", self.preview.until)].into_iter();
        let verb =
            if self.preview.period.is_some_and(|period| !period.by_creation) { "applied (or sent)" } else { "created" };
        let bounds =
            bounds.filter_map(move |(word, at)| Some(format!("only messages {verb} {word} {}", precise_time(at?))));
        bounds
            .chain(self.preview.period.map(other_reading))
            .chain(notes)
            .chain(text::other_versions(&self.preview.other_versions))
            .chain(overtaken)
            .chain(self.moves())
            .chain(warnings)
    }

    fn moves(&self) -> impl Iterator<Item = String> {
        let arrived = self.preview.moved_from.iter().map(|(source, count)| {
            format!(
                "warning: of aggregates that moved here from source {}: {}; if the consumer lacks messages of \
                 that shard too, they must arrive first",
                one_line(source),
                messages(*count)
            )
        });
        let left = self.preview.moved_to.iter().map(|(source, count)| {
            format!(
                "warning: of aggregates that have since moved to source {}: {}; if the consumer already has later \
                 ones from there, an inbox stores these as gates, and any other consumer applies them out of order",
                one_line(source),
                messages(*count)
            )
        });
        arrived.chain(left).chain(counted([(self.preview.unmarked, UNMARKED)]))
    }
}

fn other_reading(Period { by_creation, applied, created, both }: Period) -> String {
    let (other, theirs, ours) = if by_creation {
        ("by the time they were applied (without --by-creation)", applied, created)
    } else {
        ("by the time they were created or received (--by-creation)", created, applied)
    };
    if (theirs, ours) == (both, both) {
        return format!("{other}, the period has the same messages");
    }
    format!("{other}, the period has {}: it adds {} and leaves out {}", messages(theirs), theirs - both, ours - both)
}

fn counted<const N: usize>(counts: [(u64, &'static str); N]) -> impl Iterator<Item = String> {
    counts.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{what}: {}", messages(count)))
}

fn losses([purged, erased, unsendable]: [u64; 3], before: Option<DateTime<Utc>>) -> impl Iterator<Item = String> {
    let warning =
        |at| format!("warning: the selection may be incomplete, messages sent before {} were purged", time(at));
    counted([(purged, "purged"), (erased, "erased"), (unsendable, UNSENDABLE)]).chain(before.map(warning))
}

pub(crate) fn result(Report { resend, problems, .. }: &Report, plan: Option<&ResendPlan>) -> String {
    let mut lines = vec![summary(resend)];
    lines
        .extend(losses([resend.purged, resend.erased, resend.unsendable].map(i64::unsigned_abs), resend.purged_before));
    lines.extend(plan.into_iter().flat_map(ResendPlan::notes));
    if !problems.is_empty() {
        let rows = problems.iter().map(|it| [it.id.to_string(), one_line(&it.aggregate_id), one_line(&it.cause)]);
        lines.push(format!("\n{}\n", text::wrapped(["id", "aggregate", "cause"], rows)));
    }
    if resend.resent > 0 && resend.queue.is_some() {
        if plan.is_none_or(|plan| plan.overtaken.is_none()) {
            lines.push(format!("if the consumer already has later messages, these arrive late; {LATE}"));
        }
        lines.push("once the consumer has read the queue, confirm with `outbox reconcile`".to_owned());
    } else if resend.resent > 0 {
        lines.push("dispatchers deliver the copies: see `outbox status`".to_owned());
    }
    lines.join("\n").trim_end().to_owned()
}

pub(crate) fn list(resends: &[Resend]) -> String {
    if resends.is_empty() {
        return "no resends".to_owned();
    }
    let rows = resends.iter().map(|resend| {
        [
            resend.id.to_string(),
            time(resend.started_at),
            resend.queue.as_ref().map_or_else(|| "again".to_owned(), |queue| one_line(&format!("missing in {queue}"))),
            state(resend).to_owned(),
            format!("{} of {}", resend.resent, resend.selected),
            one_line(&resend.started_by),
            one_line(&resend.reason),
        ]
    });
    let mut parts = vec![text::table(["id", "started", "purpose", "state", "resent", "by", "reason"], rows)];
    parts.extend(resends.iter().filter(|resend| resend.finished_at.is_none()).map(unfinished));
    parts.join("\n\n")
}

fn time(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::Secs, true)
}

pub(crate) fn state(resend: &Resend) -> &str {
    if resend.finished_at.or(resend.lease_until).is_none() { "interrupted" } else { &resend.state }
}

pub(crate) fn summary(resend: &Resend) -> String {
    let action = resend.queue.as_ref().map_or_else(|| "copied".to_owned(), |queue| format!("sent to {queue}"));
    let selected = messages(resend.selected as u64);
    one_line(&format!("resend {} is {}: {} of {selected} {action}", resend.id, state(resend), resend.resent))
}

pub(crate) fn unfinished(resend: &Resend) -> String {
    let mut parts = vec![summary(resend)];
    parts.extend(resend.holds.then(|| "its remaining aggregates are held".to_owned()));
    if resend.lease_until.is_none() {
        parts.push(if resend.is_backfill() { REPEAT_BACKFILL.to_owned() } else { next_steps(resend.id) });
    }
    parts.join("; ")
}

/// The only way to continue a [backfill](Resend::is_backfill).
pub(crate) const REPEAT_BACKFILL: &str = "repeat the repair or the restore that began it";

pub(crate) fn next_steps(id: i64) -> String {
    format!("run `outbox resend resume {id}`, or `outbox resend cancel {id} --reason TEXT`")
}

/// An event in the history of a message.
pub(crate) fn event(resent: &Resent) -> String {
    let action = match resent.copy_id {
        Some(copy) => format!("copied as message {copy}"),
        None => format!("resent to {}", one_line(resent.queue.as_deref().unwrap_or_default())),
    };
    format!("{action} (resend {})", resent.resend_id)
}

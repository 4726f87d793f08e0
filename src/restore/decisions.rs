//! Words what a comparison leaves open, each with its remedy.

use chrono::{DateTime, SecondsFormat, Utc};

use super::backfill::Backfill;
use super::link::{Comparison, Link};
use super::report::{Decision, Topic};
use crate::reconcile::Totals;

const LOST: &str = "list them with `outbox reconcile`. For each, restore its change at the producer without \
                    enqueueing it again, or reverse its effect at the consumer. Then add `since=` with a later time";

/// What stands in the way of a backfill, or limits it.
pub(super) fn of_selection(backfill: &Backfill, backup_time: Option<DateTime<Utc>>) -> Vec<Decision> {
    let questions = backfill.questions().into_iter().map(|question| (Topic::Unclear, question.text));
    let moved = backfill.awaited_shards.as_ref().map(|sources| {
        let text = format!(
            "aggregates have moved here from source {sources}, whose messages must arrive first: settle that \
             producer. If aggregates have moved in both directions, see \"Backfill from several shards\" in \
             docs/operations/repairing.md, and then repeat this command"
        );
        (Topic::Moved, text)
    });
    let purged = backfill.comparison.totals.purged_before.and_then(|before| {
        let remedy = match backup_time {
            Some(backup) if backup > before => return None,
            Some(_) => {
                "that is after the backup, so some may be gone, unless its retention is longer than the time since. \
                 Pause its purges, and repair that period from the producer's own data. Then pass a later --backup-time"
            }
            None => "pass --backup-time, which tells whether a lost message can be among them",
        };
        let before = before.to_rfc3339_opts(SecondsFormat::Secs, true);
        Some((Topic::Purged, format!("the producer has purged messages that were sent before {before}: {remedy}")))
    });
    about(&backfill.link, questions.chain(moved).chain(purged))
}

/// What a backfill is going to leave.
pub(super) fn of_plan(backfill: &Backfill) -> Vec<Decision> {
    let overtaken = backfill.comparison.survey.counts().overtaken;
    let text = format!(
        "newer messages have arrived since the restore, so {overtaken} of the lost ones will be gates: stop its \
         receivers, or hold its direct route, so that no more are overtaken"
    );
    about(&backfill.link, (overtaken > 0).then_some((Topic::Late, text)))
}

/// What an inbox still lacks after its backfill, and what waits in it.
pub(super) fn of_inbox(backfill: &Backfill) -> Vec<Decision> {
    let Comparison { survey, totals } = &backfill.comparison;
    let missing = if backfill.report.is_blocked { 0 } else { survey.counts().missing };
    let open = counted([
        (Topic::Missing, missing, "sent, and still not in the inbox: repeat this command"),
        (
            Topic::Unsent,
            survey.unsent(),
            "attempted by the producer, but not recorded as sent, so they can still be lost as duplicates: repeat \
             this command once they are sent. `outbox status` at the producer shows what stops them",
        ),
    ]);
    let unknown = format!("in the inbox, but the producer has lost them too, or a copy of it sent them: {LOST}");
    about(
        &backfill.link,
        open.chain(stuck(totals, Some(&backfill.report.inbox))).chain(counted([(
            Topic::Unknown,
            totals.unknown,
            &*unknown,
        )])),
    )
}

/// `is_catching_up`: the restored database has messages that are still to be handled or sent.
pub(super) fn of_consumer(
    link: &Link,
    Comparison { survey, totals }: &Comparison,
    is_catching_up: bool,
) -> Vec<Decision> {
    let questions = survey.questions(&link.option).into_iter().map(|question| (Topic::Unclear, question.text));
    let missing = "sent, but not received yet: repeat this command once the consumer has emptied its queue. If they \
                   stay, resend them as docs/operations/repairing.md describes";
    let (kind, unknown) = if is_catching_up || survey.counts().missing > 0 {
        let text = format!(
            "received, but lost here, and not replayed yet. Messages are still waiting here or on their way: start \
             the service, and repeat this command once it has caught up. If the number then stays, {LOST}"
        );
        (Topic::Replaying, text)
    } else {
        let text = format!(
            "received, but lost here along with their changes. No replay has replaced them, or the consumer did not \
             recognize it and has applied both. If its queue is empty, {LOST}"
        );
        (Topic::Unknown, text)
    };
    let open = counted([(Topic::Missing, survey.counts().missing, missing), (kind, totals.unknown, &unknown)]);
    about(link, questions.chain(open).chain(stuck(totals, None)))
}

/// Messages that wait for an operator. `schema` is that of a restored inbox, or `None` for a consumer.
fn stuck(totals: &Totals, schema: Option<&str>) -> impl Iterator<Item = (Topic, String)> + use<> {
    let [list, verify] = ["gates", "verify"].map(|command| match schema {
        Some(schema) => format!("`outbox {command} --schema {schema}`"),
        None => format!("`outbox {command}` in the consumer's inbox"),
    });
    let list = if schema.is_some() { list } else { format!("{list}, or without one, `outbox consumer late`") };
    let late = format!(
        "stored as gates behind a later message: list them with {list}. `retry` admits one, and \
         `skip` dismisses it; for many, add --include-blocked"
    );
    let gated = format!(
        "stored as gates: list them with {list}. A ChangedReplay differs from what the same cause enqueued before \
         the restore: decide which version stands, as docs/guides/chains.md describes"
    );
    let unapplied = format!("done, but the handler's response and its record disagree: run {verify} for the remedy");
    let kinds = [
        (Topic::Late, totals.late, late),
        (Topic::Gated, totals.gated, gated),
        (Topic::Unapplied, totals.unapplied, unapplied),
    ];
    counted(kinds)
}

pub(super) fn held(backfill: &Backfill, destination: &str) -> Decision {
    let text =
        format!("the inbox is ready for new messages: run `outbox unhold --queue {destination}` at the producer");
    Decision::new(Topic::Held, &backfill.link.subject, text)
}

/// A broker may still have a message that the outbox lost, and no comparison sees it there.
pub(super) fn queued(link: &Link, comparison: &Comparison) -> Option<String> {
    let caveat = "this result is final only if it has emptied its queue since the restore";
    (!comparison.survey.has_direct_route()).then(|| format!("{}: {caveat}", link.subject))
}

/// Erased contents cannot be resent, and are not meant to be.
pub(super) fn erased(backfill: &Backfill) -> Option<String> {
    let count = backfill.comparison.survey.counts().erased;
    (count > 0).then(|| {
        format!(
            "{}: {count} of the messages that it lacks were erased at the producer, and are left out",
            backfill.link.subject
        )
    })
}

fn counted<T: AsRef<str>, const N: usize>(kinds: [(Topic, u64, T); N]) -> impl Iterator<Item = (Topic, String)> {
    kinds.into_iter().filter(|(_, count, _)| *count > 0).map(|(kind, count, text)| {
        (kind, format!("{count} {} {}", if count == 1 { "message" } else { "messages" }, text.as_ref()))
    })
}

fn about(link: &Link, open: impl IntoIterator<Item = (Topic, String)>) -> Vec<Decision> {
    open.into_iter().map(|(kind, text)| Decision::new(kind, &link.subject, text)).collect()
}

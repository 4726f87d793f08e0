//! Words what a comparison leaves open, each with its remedy.

use std::collections::BTreeSet;

use chrono::{DateTime, SecondsFormat, Utc};

use super::backfill::{Backfill, Extent};
use super::gates::{self, InboxGate};
use super::link::{Comparison, Link};
use super::report::{Decision, Topic, listed};
use super::waits;
use crate::model::gate_kind::GateKind;
use crate::model::locator::{Locator, option};
use crate::registry::consumers::Consumer;
use crate::repair::reconcile::Reason;

/// The remedy for messages that only the consumer has.
fn lost(link: &Link) -> String {
    format!(
        "list them with {}. For each, restore its change at the producer without enqueueing it \
         again, or reverse its effect at the consumer, unless that has skipped or gated it. \
         Once all are settled, add {} to {}, with a time \
         after the last one was received",
        link.producer.locator.reconcile(&link.consumer.locator, " --older-than=0s"),
        link.syntax.key("since"),
        link.syntax.place()
    )
}

/// What stands in the way of a backfill, or limits it.
pub(super) fn of_selection(backfill: &Backfill) -> Vec<Decision> {
    let questions = backfill.questions().into_iter().map(|question| (Topic::Unclear, question.text));
    let moved = backfill.awaited_shards.as_ref().map(|sources| {
        let text = format!(
            "aggregates have moved here from source {sources}, whose messages must arrive first: settle that \
             producer. Once all have arrived, pass it as --ignore-source. If aggregates have moved in both \
             directions, see docs/reference/repairing.md#backfill-from-several-shards, and then \
             repeat this command"
        );
        (Topic::Moved, text)
    });

    // With `--allow-gaps` it is no question any more, so the inbox may resume. It still lacks those messages.
    let link = &backfill.link;
    let accepted_loss = backfill.comparison.survey.hidden_loss(&link.syntax).filter(|_| link.overrides.allows_gaps);
    let accepted_loss = accepted_loss.map(|loss| (Topic::LeftOut, loss.text));

    let obstacles = [of_stopped_receivers(backfill), of_producer_gates(backfill)];
    about(link, questions.chain(moved).chain(accepted_loss).chain(obstacles.into_iter().flatten()))
}

/// A repair after a restart of the inbox's server takes every message for one that a provider may have seen (P14).
fn of_stopped_receivers(backfill: &Backfill) -> Option<(Topic, String)> {
    let text = format!(
        "the inbox's receivers are not running, so the messages that it lacks may all be in its queue. Start the \
         consumer first, let it empty its queue, and then repeat this command. If its database has lost commits, run \
         {} instead. To store the messages now, add `--without-receivers`: if that database has restarted since \
         they were sent, each then counts as called, and can become a KeyExpired gate",
        backfill.link.consumer.locator.command("restore --dry-run")
    );
    backfill.awaits_receivers().then_some((Topic::NoReceiver, text))
}

fn of_producer_gates(backfill: &Backfill) -> Option<(Topic, String)> {
    let names = listed(backfill.producer_gates.iter().map(|gate| format!("{} of {}", gate.id, gate.aggregate_id)));
    let gates = match backfill.producer_gates.len() {
        0 => return None,
        1 => format!("message {names} is"),
        count => format!("{count} messages ({names}) are"),
    };
    let text = format!(
        "{gates} dead at the producer, and no later message of the same aggregate may pass a dead one. Retry, replace \
         or skip what {} lists. If the inbox then still lacks messages, repeat this command",
        backfill.link.producer.locator.command("blocked")
    );
    Some((Topic::Dead, text))
}

/// The producer has purged messages that were sent `before` this time.
pub(super) fn of_purges(link: &Link, before: DateTime<Utc>, backup_time: Option<DateTime<Utc>>) -> Option<Decision> {
    let remedy = match backup_time {
        Some(backup) if backup > before => return None,
        Some(_) => {
            "that is after the backup, so some may be gone, unless its retention is longer than the time since. \
             Pause its purges, and repair that period from the producer's own data. Then pass a later --backup-time"
        }
        None => "pass --backup-time, which tells whether a lost message can be among them",
    };
    let text = format!("the producer has purged messages that were sent before {}: {remedy}", in_seconds(before));
    Some(Decision::new(Topic::Purged, &link.subject, text))
}

/// A repair was asked for a period of which the producer has purged a part.
///
/// A fixed `reconcile-since` does not ask for that, since every start falls behind the retention in time.
pub(super) fn of_purged_period(link: &Link, comparison: &Comparison) -> Option<Decision> {
    let before = comparison.totals.purged_before.filter(|_| link.filter.since.is_some())?;
    let text = format!(
        "{} reaches back to messages that the producer has purged, up to {}, so the inbox may lack them for good. \
         If the consumer needs them, load its state from the producer's own data. Then choose a later {0}",
        link.syntax.key("since"),
        in_seconds(before)
    );
    Some(Decision::new(Topic::Purged, &link.subject, text))
}

fn in_seconds(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// How far the inbox has gone back, by its watermark.
pub(super) fn dated(backfill: &Backfill) -> Option<String> {
    let time = backfill.route.as_ref().filter(|route| route.has_new_server)?.backup_time?;
    Some(format!("{}: it still has what was sent directly before {}", backfill.link.subject, in_seconds(time)))
}

/// What becomes of a direct route that has waited for this restore.
pub(super) fn waiting(backfill: &Backfill, is_approved: bool) -> Option<String> {
    backfill.comparison.survey.expectation().waiting_since()?;
    let outcome = if is_approved {
        "its direct route no longer waits for a restore, and catches up by itself"
    } else {
        "its direct route keeps waiting until a run of this command finds the inbox complete"
    };
    Some(format!("{}: {outcome}", backfill.link.subject))
}

/// The remedy for an inbox that waits (P13), as other commands give it.
pub(crate) fn restore_advice(inbox: &Locator) -> String {
    let producers = if inbox.service.is_some() { "" } else { " with a --producer for each of its producers" };
    format!("run {}{producers}, and then repeat that with --reason instead", inbox.command("restore --dry-run"))
}

/// Why a comparison may be incomplete or misleading.
pub(super) fn doubts(link: &Link, Comparison { totals, .. }: &Comparison) -> Vec<String> {
    let purged = totals.purged_before.map(|before| {
        format!("the loss of a purged message, sent before {}, can be neither found nor repaired", in_seconds(before))
    });
    purged.iter().chain(&totals.warnings).map(|text| format!("{}: {text}", link.subject)).collect()
}

/// What a backfill is going to leave.
pub(super) fn of_plan(backfill: &Backfill) -> Vec<Decision> {
    let overtaken = backfill.comparison.survey.counts().overtaken;
    let text = format!(
        "newer messages have arrived since the restore, so {overtaken} of the lost ones will be gates if a later \
         one is tried first: stop its receivers, or hold its direct route, so that no more are overtaken"
    );
    about(&backfill.link, (overtaken > 0).then_some((Topic::Late, text)))
}

/// What an inbox still lacks after its backfill, and what waits in it.
pub(super) fn of_inbox(backfill: &Backfill) -> Vec<Decision> {
    let Comparison { survey, totals, .. } = &backfill.comparison;
    let is_blocked = backfill.report.is_blocked || backfill.extent() != Extent::All;
    let missing = if is_blocked { 0 } else { survey.counts().missing - gates::kept_back(&backfill.producer_gates) };
    let unsent = format!(
        "attempted by the producer, but not recorded as sent, so they can still be lost as duplicates: repeat this \
         command once they are sent. {} shows what stops them",
        backfill.link.producer.locator.command("status")
    );
    let open = counted([
        (Topic::Missing, missing, "sent, and still not in the inbox: repeat this command"),
        (Topic::Unsent, survey.unsent(), &unsent),
    ]);
    let lost = lost(&backfill.link);
    let unknown = format!("in the inbox, but the producer has lost them too, or a copy of it sent them: {lost}");
    let stuck = stuck(&backfill.comparison, &backfill.link, |gate| is_unrelated(backfill, gate));
    let open = open.chain(stuck).chain(counted([(Topic::Unknown, totals.unknown, &*unknown)]));
    [about(&backfill.link, open), waits::of_result(backfill)].concat()
}

/// What makes the comparison with a consumer doubtful.
pub(super) fn of_consumer_selection(link: &Link, Comparison { survey, totals, .. }: &Comparison) -> Vec<Decision> {
    let mut questions: Vec<_> = link.questions(survey).into_iter().map(|question| question.text).collect();
    let is_related = survey.counts().received + survey.counts().lacking() + totals.unknown > 0
        || [Reason::Replayed, Reason::Purged, Reason::Filtered].iter().any(|it| totals.not_compared.contains_key(it));
    if questions.is_empty()
        && !is_related
        && link.file.is_none()
        && survey.expectation().record().is_none()
        && !survey.left_out().is_empty()
    {
        questions.push(format!(
            "it has no message of this outbox, which has sent only to {}: check its URL and `schema=`, or leave out {}",
            listed(survey.left_out()),
            link.syntax.place()
        ));
    }
    about(link, questions.into_iter().map(|text| (Topic::Unclear, text)))
}

/// Only an inbox recognizes a replay.
pub(super) fn unprotected(link: &Link) -> String {
    format!(
        "{}: it has no inbox, so it applies whatever the handlers enqueue a second time. Keep it stopped until you \
         can deduplicate or reverse that",
        link.subject
    )
}

/// `is_catching_up`: the restored database has messages that are still to be handled or sent.
pub(super) fn of_consumer(link: &Link, comparison: &Comparison, is_catching_up: bool) -> Vec<Decision> {
    let Comparison { survey, totals, .. } = comparison;
    let lost = lost(link);
    let missing = if survey.expectation().waiting_since().is_some() {
        &format!("lost by the consumer's database: {}", restore_advice(&link.consumer.locator))
    } else {
        "sent, but not received yet: repeat this command once the consumer has emptied its queue. If they stay, \
         repair it as docs/operations/repairing.md describes"
    };

    let is_behind = totals.not_compared.contains_key(&Reason::Owed);
    let (kind, unknown) = if is_catching_up || is_behind || survey.counts().missing > 0 {
        let text = format!(
            "received, but lost here, and not replayed yet. Messages are still waiting here or on their way: start \
             the service, resolve its gates, and repeat this command once it has caught up. If the number then stays, {lost}"
        );
        (Topic::Replaying, text)
    } else {
        let text = format!(
            "received, but lost here along with their changes. No replay has replaced them, or the consumer did not \
             recognize it and has applied both. If its queue is empty, {lost}"
        );
        (Topic::Unknown, text)
    };

    let open = counted([(Topic::Missing, survey.counts().missing, missing), (kind, totals.unknown, &unknown)]);
    [of_consumer_selection(link, comparison), about(link, open.chain(stuck(comparison, link, |_| false)))].concat()
}

/// The lost messages that other consumers have, and that this one takes too. If it was behind, its debts
/// were lost with them, so no comparison with the outbox shows that it lacks them.
pub(super) fn of_lost_debts(
    consumer: &Consumer,
    compared: &[&(&Link, Comparison)],
    is_catching_up: bool,
) -> Option<Decision> {
    let is_own =
        |comparison: &Comparison| comparison.survey.expectation().record().is_some_and(|it| it.id == consumer.id);
    let own = compared.iter().find(|(_, comparison)| is_own(comparison));

    let mut lacking = BTreeSet::new();
    let mut holders = BTreeSet::new();
    for (link, comparison) in compared {
        for (id, aggregate_type) in &comparison.unknown {
            let is_meant = aggregate_type.as_deref().is_none_or(|name| consumer.takes(name));
            if is_meant && own.is_none_or(|(_, own)| !own.unknown.contains_key(id)) {
                lacking.insert(id.to_string());
                holders.insert(&link.peer);
            }
        }
    }

    let (name, finding) = match own {
        Some((link, _)) => (&link.peer, "it lacks them"),
        None => (&consumer.inbox, "it is not compared, so it may lack them"),
    };
    let text = format!(
        "lost here, and received by {}: {}. They may be meant for this consumer too, but {finding}. Unless \
         it does not take their types, a replay replaces them or you reverse them, apply each to it by hand, \
         before newer messages reach it",
        listed(holders),
        listed(&lacking)
    );

    let kind = if is_catching_up { Topic::Replaying } else { Topic::Unknown };
    let (kind, text) = counted([(kind, lacking.len() as u64, text)]).next()?;
    Some(Decision::new(kind, &format!("consumer {name}"), text))
}

/// Whether a repair has not brought this gate: the inbox had it before, or it is live traffic. A restore reports all.
fn is_unrelated(backfill: &Backfill, gate: &InboxGate) -> bool {
    backfill.link.is_repair() && (gate.received_at < backfill.opened_at || gate.id > backfill.comparison.last_judged_id)
}

/// The gates that do not affect the result of a repair.
pub(super) fn unrelated_gates(backfill: &Backfill) -> Option<String> {
    let gates: Vec<_> = backfill.comparison.gates.iter().filter(|gate| is_unrelated(backfill, gate)).collect();
    let text = format!(
        "{} of the messages are gates that this repair has not stored{}: {} lists them",
        gates.len(),
        named_kinds(&gates.iter().filter_map(|gate| gate.kind).collect()),
        backfill.link.consumer.locator.command("blocked")
    );
    (!gates.is_empty()).then(|| format!("{}: {text}", backfill.link.subject))
}

/// Such as ` (Failed, KeyExpired)`, or nothing.
fn named_kinds(kinds: &BTreeSet<GateKind>) -> String {
    if kinds.is_empty() { String::new() } else { format!(" ({})", listed(kinds.iter().map(|kind| kind.code()))) }
}

/// Messages that wait for an operator at the consumer, except the gates that `is_ignored` accepts.
fn stuck(comparison: &Comparison, link: &Link, is_ignored: impl Fn(&InboxGate) -> bool) -> Vec<(Topic, String)> {
    const DANGERS: [(GateKind, &str); 2] = [
        (
            GateKind::ChangedReplay,
            ". A ChangedReplay differs from what the same cause enqueued before a restore, so applying it can book \
             the same thing twice",
        ),
        (GateKind::KeyExpired, ". A KeyExpired may have been executed by its provider"),
    ];

    let Comparison { totals, gates, .. } = comparison;
    let (ignored, gates): (Vec<_>, Vec<_>) = gates.iter().partition(|gate| is_ignored(gate));
    let ignored_late = ignored.iter().filter(|gate| gate.is_late).count() as u64;
    let ignored_others = ignored.len() as u64 - ignored_late;
    let gate_kinds: BTreeSet<_> = gates.iter().filter(|gate| !gate.is_late).filter_map(|gate| gate.kind).collect();
    let dangers: String = DANGERS.iter().filter(|(kind, _)| gate_kinds.contains(kind)).map(|(_, text)| *text).collect();

    let consumer = &link.consumer.locator;
    let list = consumer.command(if link.has_inbox { "blocked" } else { "consumer late" });
    let list = format!("{list} lists each once those ahead of it are handled, and says what to check");
    let late = format!("stored as gates behind a later message: {list}");
    let stored_as_gates = format!("stored as gates{}: {list}{dangers}", named_kinds(&gate_kinds));
    let unapplied = format!(
        "done, but the handler's response and its record disagree: run {} for the remedy",
        consumer.command("verify")
    );
    let kinds = [
        (Topic::Late, totals.late - ignored_late, late),
        (Topic::Gated, totals.gated - ignored_others, stored_as_gates),
        (Topic::Unapplied, totals.unapplied, unapplied),
    ];
    counted(kinds).collect()
}

pub(super) fn held(backfill: &Backfill, destination: &str) -> Decision {
    let unhold = backfill.link.producer.locator.command(&format!("unhold {}", option("destination", destination)));
    let text = format!("the inbox is ready for new messages: run {unhold}");
    Decision::new(Topic::Held, &backfill.link.subject, text)
}

/// What is owed arrives by itself, and in order.
pub(super) fn owed(link: &Link, comparison: &Comparison) -> Option<String> {
    let count = comparison.totals.not_compared.get(&Reason::Owed)?.saturating_sub(comparison.survey.counts().held);
    let list = link.producer.locator.command("consumer list");
    let text = format!("it is still owed {count} of the messages, and catches up by itself: see {list}");
    (count > 0).then(|| format!("{}: {text}", link.subject))
}

/// What a repair of the reported messages has not read.
pub(super) fn only_reported(link: &Link) -> Option<String> {
    let compared = if link.histories.is_some() {
        "only the aggregates that lack a reported, an awaited or a recent message were compared"
    } else if link.scheduled()?.is_limited() {
        "only the types and the period of the schedule were compared"
    } else {
        return None;
    };
    Some(format!("{}: {compared}. To compare all, leave out --reported", link.subject))
}

/// Both choices for the messages that an inbox discarded before it took their type.
pub(super) fn once_discarded(link: &Link, Comparison { once_discarded, .. }: &Comparison) -> Option<String> {
    let count: u64 = once_discarded.values().sum();
    let acknowledge = link.consumer.locator.command("acknowledge --event-type=NAME --reason TEXT");
    let text = format!(
        "{count} of the missing messages are from a time when the inbox discarded their type ({}). If it needs them, \
         let this repair store them. If not, first run {acknowledge} for each type",
        listed(once_discarded.keys()),
    );
    (count > 0 && !link.overrides.includes_excluded).then(|| format!("{}: {text}", link.subject))
}

/// A repair does not wait for the producer.
pub(super) fn still_being_sent(link: &Link, comparison: &Comparison) -> Option<String> {
    let count = comparison.survey.unsent();
    let text =
        format!("{count} of the messages are not recorded as sent yet, so only a later comparison can judge them");
    (count > 0).then(|| format!("{}: {text}", link.subject))
}

/// What a repair leaves on purpose.
pub(super) fn left_held(link: &Link, comparison: &Comparison) -> Option<String> {
    let count = comparison.survey.counts().held;
    let text = format!(
        "{count} of the messages are held and only owed, so they are left out. They arrive once the hold is \
         released: see {}",
        link.producer.locator.command("holds")
    );
    (count > 0).then(|| format!("{}: {text}", link.subject))
}

/// The lost messages that a repair cannot store without breaking a hold or the order.
pub(super) fn of_held_predecessors(link: &Link, comparison: &Comparison) -> Vec<Decision> {
    let text = format!(
        "lost, but behind held ones of the same aggregate that are only owed: release the hold that {} lists, \
         and repeat this command",
        link.producer.locator.command("holds")
    );
    about(link, counted([(Topic::Held, comparison.survey.lost_behind_held(), text)]))
}

/// A broker may still have a message that the outbox lost, and no comparison sees it there.
pub(super) fn queued(link: &Link, comparison: &Comparison) -> Option<String> {
    let caveat = "this result is final only if it has emptied its queue since the restore";
    (!comparison.survey.has_direct_route()).then(|| format!("{}: {caveat}", link.subject))
}

/// What a backfill passes over, by the operator's choice or by an erasure.
pub(super) fn left_out(backfill: &Backfill) -> Vec<String> {
    let Comparison { survey, totals, .. } = &backfill.comparison;
    let discarded: u64 = totals.discarded.values().sum();
    let discarded_types = format!(
        "of the messages have a type that the inbox discards ({}), and are left out",
        listed(totals.discarded.keys())
    );
    let older = format!(
        "of the messages are older than {}, so they are neither compared nor backfilled. If the inbox may have lost \
         any of them, give an earlier time",
        backfill.link.syntax.key("since")
    );
    let not_compared = |reason| totals.not_compared.get(&reason).copied().unwrap_or(0);
    let notes = [
        (survey.counts().erased, "of the messages that it lacks were erased at the producer, and are left out"),
        (not_compared(Reason::Filtered) - discarded, &older),
        (survey.unwanted(), "of the messages that it lacks have a type that you have not named, and are left out"),
        (discarded, &discarded_types),
        (
            not_compared(Reason::Acknowledged),
            "of the messages were discarded, and are left out because their type is acknowledged. To store them, \
             add --include-excluded",
        ),
        (
            not_compared(Reason::TakenOver),
            "of the messages that it lacks were sent before it took their queue over, and are left out. To store them, \
             add --include-excluded",
        ),
        (
            not_compared(Reason::Excluded),
            "of the messages that it lacks are excluded by a fixed `reconcile-since` or by an earlier repair. To \
             store them, add --include-excluded",
        ),
    ];
    let notes = notes.into_iter().filter(|(count, _)| *count > 0);
    notes.map(|(count, text)| format!("{}: {count} {text}", backfill.link.subject)).collect()
}

fn counted<T: AsRef<str>, const N: usize>(kinds: [(Topic, u64, T); N]) -> impl Iterator<Item = (Topic, String)> {
    kinds.into_iter().filter(|(_, count, _)| *count > 0).map(|(kind, count, text)| {
        (kind, format!("{count} {} {}", if count == 1 { "message" } else { "messages" }, text.as_ref()))
    })
}

fn about(link: &Link, open: impl IntoIterator<Item = (Topic, String)>) -> Vec<Decision> {
    open.into_iter().map(|(kind, text)| Decision::new(kind, &link.subject, text)).collect()
}

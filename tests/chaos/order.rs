//! P1, P2 and P3: nothing is lost, first acceptances are in order, nothing passes a gate, and a consumer sees just that.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use ordered_outbox::MessageId;

use crate::consumer::CONSUMED;
use crate::history::Change;
use crate::people::Action;
use crate::record::{Record, Taken, Violation};

/// What was committed and neither accepted nor skipped, or is not done; and what was sent and never committed.
pub(crate) fn lost(record: &Record) -> Vec<Violation> {
    let (rows, taken) = (record.rows(), record.taken_by_id());
    let mut violations = Vec::new();
    for (id, changes) in &rows {
        let last = changes[changes.len() - 1];
        let is_done = last.after.as_deref().or(last.before.as_deref()) == Some("done");
        let is_skipped = changes.iter().any(|change| change.is_skipped);
        if !is_done {
            violations.push(Violation::new(*id, "is not done"));
        } else if !is_skipped && taken.get(id).is_none_or(|taken| taken[0].is_copy) {
            violations.push(Violation::new(*id, "is lost: it is done, and SQS never accepted it"));
        }
    }
    let gone = record.committed.iter().filter(|id| !rows.contains_key(id));
    violations.extend(gone.map(|id| Violation::new(*id, "is lost: its commit was confirmed, and it was never there")));
    let phantoms = taken.keys().filter(|id| !rows.contains_key(id));
    violations.extend(phantoms.map(|id| Violation::new(*id, "was sent and never committed")));
    violations
}

/// First acceptances by aggregate, in order.
fn first_taken(record: &Record) -> HashMap<&str, Vec<&Taken>> {
    let (mut seen, mut first) = (HashSet::new(), HashMap::<_, Vec<_>>::new());
    for taken in record.taken.iter().filter(|taken| seen.insert(taken.id)) {
        first.entry(taken.aggregate_id.as_str()).or_default().push(taken);
    }
    first
}

/// What was accepted for the first time before an earlier message of its aggregate that nobody had skipped by then.
pub(crate) fn overtaken(record: &Record) -> Vec<Violation> {
    let mut ids = BTreeMap::<&str, Vec<MessageId>>::new();
    for (id, changes) in record.rows() {
        ids.entry(&changes[0].aggregate_id).or_default().push(id);
    }
    let really: HashSet<_> = record.changes.iter().filter(|change| change.is_skipped).map(|change| change.id).collect();
    let mut skipped = HashMap::<MessageId, Duration>::new();
    for answer in record.answers.iter().filter(|answer| answer.action == Action::Skip && really.contains(&answer.id)) {
        skipped.entry(answer.id).or_insert(answer.given);
    }
    let mut violations = Vec::new();
    for (aggregate_id, first) in first_taken(record) {
        let mut expected = ids.get(aggregate_id).map_or(&[][..], Vec::as_slice);
        let mut accepted = HashSet::new();
        for taken in first {
            accepted.insert(taken.id);
            // those that it leaves behind: each of them is reported once
            let passed = expected.partition_point(|id| *id < taken.id);
            for id in expected[..passed].iter().filter(|id| !accepted.contains(id)) {
                if skipped.get(id).is_none_or(|given| *given > taken.at) {
                    violations.push(Violation::new(*id, format!("was overtaken by {}", taken.id)));
                }
            }
            if expected.first().is_none_or(|next| *next > taken.id) && skipped.contains_key(&taken.id) {
                violations.push(Violation::new(taken.id, "was sent after it was skipped and others had passed it"));
            }
            expected = &expected[passed..];
        }
    }
    violations
}

/// What was accepted for the first time while an earlier message of its aggregate was seen dead. Not if that one had been accepted
/// before it died: then a late request of a process that was frozen breaks no order.
pub(crate) fn past_gates(record: &Record) -> Vec<Violation> {
    let first = first_taken(record);
    let mut violations = Vec::new();
    for gate in &record.answers {
        let of_aggregate = first.get(gate.aggregate_id.as_str()).into_iter().flatten();
        let behind = of_aggregate.take_while(|taken| taken.id != gate.id).filter(|taken| taken.id > gate.id);
        let passed = behind.filter(|taken| (gate.seen..gate.given).contains(&taken.at));
        violations.extend(passed.map(|taken| Violation::new(taken.id, format!("passed the gate at {}", gate.id))));
    }
    violations
}

/// What was claimed while an earlier message of its aggregate was dead.
///
/// A lane can be extended just as its own message dies. Like the rest of that lane, the extension
/// must then stay unsent.
pub(crate) fn claimed_past_gates(record: &Record) -> Vec<Violation> {
    let (mut dead, mut violations) = (BTreeMap::<_, &Change>::new(), Vec::new());
    for (nth, change) in record.changes.iter().enumerate() {
        let (aggregate_id, id) = (change.aggregate_id.as_str(), change.id);
        let gate = dead.range((aggregate_id, 0)..(aggregate_id, id)).next();
        if let Some((_, gate)) = gate.filter(|_| change.after.as_deref() == Some("processing")) {
            let is_extension = change.lane.is_some() && change.lane == gate.lane;
            if !is_extension || was_sent(record, change, &record.changes[nth + 1..]) {
                violations.push(Violation::new(id, format!("was claimed past the gate at {}", gate.id)));
            }
        }
        if change.after.as_deref() == Some("dead") {
            dead.insert((aggregate_id, id), change);
        } else {
            dead.remove(&(aggregate_id, id));
        }
    }
    violations
}

/// Whether SQS accepted the message under this claim.
fn was_sent(record: &Record, claim: &Change, later: &[Change]) -> bool {
    let end = later.iter().find(|change| change.id == claim.id).map_or(Duration::MAX, |change| change.at);
    record.taken.iter().any(|taken| taken.id == claim.id && (claim.at..end).contains(&taken.at))
}

/// Aggregates of which the consumer got something else than was accepted, or in another order: the first message of each that differs.
pub(crate) fn misdelivered(record: &Record) -> Vec<Violation> {
    let mut accepted = BTreeMap::<&str, Vec<MessageId>>::new();
    // whatever queue it went to
    for taken in record.taken.iter().filter(|taken| taken.aggregate_id.starts_with(CONSUMED) && !taken.is_copy) {
        accepted.entry(&taken.aggregate_id).or_default().push(taken.id);
    }
    let aggregates: BTreeSet<_> = accepted.keys().copied().chain(record.received.keys().map(String::as_str)).collect();
    let differs = aggregates.into_iter().filter_map(|aggregate_id| {
        let accepted = accepted.get(aggregate_id).map_or(&[][..], Vec::as_slice);
        let received = record.received.get(aggregate_id).map_or(&[][..], Vec::as_slice);
        let same = accepted.iter().zip(received).take_while(|(accepted, received)| accepted == received).count();
        accepted.get(same).or_else(|| received.get(same))
    });
    differs.map(|id| Violation::new(*id, "did not reach the consumer as it was accepted")).collect()
}

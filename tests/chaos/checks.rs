//! The checks of the long run find what they are for, and nothing where all is well.

use std::time::Duration;

use ordered_outbox::MessageId;

use crate::fleet::LEASE;
use crate::history::Change;
use crate::journal::{Hits, Trouble};
use crate::people::{Action, Answer};
use crate::queue::POISONED;
use crate::record::{Record, Taken, Violation};
use crate::{copies, leases, order, plot};

const SENDER: &str = "0-0";

fn at(id: MessageId, step: u64) -> Duration {
    Duration::from_millis(id as u64 * 100 + step)
}

/// A change of state under the first lease, which does not change the attempts.
fn change(id: MessageId, step: u64, before: Option<&str>, after: &str) -> Change {
    let is_leased = |state: Option<&str>| (state == Some("processing")).then(|| SENDER.to_owned());
    let (owner_before, owner) = (is_leased(before), is_leased(Some(after)));
    Change {
        at: at(id, step),
        by: before.map(|_| SENDER.to_owned()),
        id,
        aggregate_id: "order-1".into(),
        before: before.map(str::to_owned),
        after: Some(after.to_owned()),
        attempts_before: before.map(|_| 1),
        attempts: Some(1),
        version_before: before.map(|_| 1),
        version: Some(1),
        owner_before,
        owner,
        ..Change::default()
    }
}

fn taken(id: MessageId, step: u64) -> Taken {
    Taken { at: at(id, step), id, aggregate_id: "order-1".into(), by: SENDER.into(), ..Taken::default() }
}

/// Three messages of one aggregate, sent one after the other.
fn good() -> Record {
    let changes = (1..=3).flat_map(|id| {
        let written = Change { attempts: Some(0), version: Some(0), ..change(id, 0, None, "pending") };
        let claimed = change(id, 10, Some("pending"), "processing");
        let claimed = Change { attempts_before: Some(0), version_before: Some(0), ..claimed };
        [written, claimed, change(id, 30, Some("processing"), "done")]
    });
    let taken = (1..=3).map(|id| taken(id, 20)).collect();
    Record { changes: changes.collect(), taken, committed: vec![1, 2, 3], ..Record::default() }
}

/// What all checks find in the good record after this was done to it.
fn found(spoil: impl FnOnce(&mut Record)) -> Vec<String> {
    let mut record = good();
    spoil(&mut record);
    let past_gates = [order::past_gates(&record), order::claimed_past_gates(&record)].concat();
    let in_order = [order::overtaken(&record), past_gates, order::misdelivered(&record)].concat();
    let violations = [order::lost(&record), in_order].concat();
    let all = [violations, leases::check(&record).1, copies::explain(&record).1].concat();
    all.into_iter().map(|Violation { id, what }| format!("{id} {}", what.split(": ").next().unwrap())).collect()
}

#[test]
fn where_all_is_well_nothing_is_found() {
    assert_eq!(found(|_| {}), [""; 0]);
}

#[test]
fn what_is_lost_or_was_never_committed_is_found() {
    assert_eq!(found(|record| drop(record.taken.pop())), ["3 is lost"]);
    assert_eq!(found(|record| drop(record.changes.pop())), ["3 is not done"]);
    assert_eq!(found(|record| record.committed.push(4)), ["4 is lost"]);
    assert_eq!(found(|record| record.taken[0].is_copy = true), ["1 is lost"]);
    assert_eq!(found(|record| record.taken.push(taken(4, 0))), ["4 was sent and never committed"]);
}

#[test]
fn what_overtakes_or_passes_a_gate_is_found() {
    assert_eq!(found(|record| record.taken.swap(0, 1)), ["1 was overtaken by 2"]);
    let gate = |action, seen, given| {
        move |record: &mut Record| {
            let (seen, given) = (at(1, seen), at(1, given));
            record.answers.push(Answer { id: 1, aggregate_id: "order-1".into(), action, seen, given });
        }
    };
    // it had been accepted before it died
    assert_eq!(found(gate(Action::Retry, 50, 150)), [""; 0]);
    let past_it = |record: &mut Record| {
        record.taken.swap(0, 1);
        gate(Action::Retry, 50, 150)(record);
    };
    assert_eq!(found(past_it), ["1 was overtaken by 2", "2 passed the gate at 1"]);
    let skipped = |given| {
        move |record: &mut Record| {
            record.taken.remove(0);
            record.changes[2].is_skipped = true;
            gate(Action::Skip, given, given)(record);
        }
    };
    assert_eq!(found(skipped(60)), [""; 0]);
    assert_eq!(found(skipped(160)), ["1 was overtaken by 2"]);
}

#[test]
fn a_consumer_that_gets_something_else_is_found() {
    let receives = |ids: &'static [MessageId]| {
        move |record: &mut Record| {
            record.taken.iter_mut().for_each(|taken| taken.aggregate_id = "payment-1".into());
            record.received.insert("payment-1".into(), ids.to_vec());
        }
    };
    let found = |ids| found(receives(ids));
    assert_eq!(found(&[1, 2, 3]), [""; 0]);
    assert_eq!(found(&[1, 3, 2]), ["2 did not reach the consumer as it was accepted"]);
    assert_eq!(found(&[1, 2]), ["3 did not reach the consumer as it was accepted"]);
    assert_eq!(found(&[1, 2, 3, 3]), ["3 did not reach the consumer as it was accepted"]);
}

#[test]
fn who_writes_without_a_lease_and_what_an_outage_spends_is_found() {
    let other = || Some("1-1".to_owned());
    assert_eq!(found(|record| record.changes[2].by = other()), ["1 was written by who had no lease"]);
    let takeover = |was_over, lasted| {
        move |record: &mut Record| {
            let again = change(1, 15, Some("processing"), "processing");
            let at = again.at + lasted;
            let begun = again.begun + lasted;
            let (by, owner, version, attempts) = (other(), other(), Some(2), Some(2));
            let again = Change { at, begun, by, attempts, version, owner, was_over, ..again };
            let done = &mut record.changes[2];
            (done.by, done.owner_before, done.version_before, done.version) = (other(), other(), Some(2), Some(2));
            (done.attempts_before, done.attempts) = (Some(2), Some(2));
            record.changes.insert(2, again);
        }
    };
    assert_eq!(found(takeover(true, LEASE)), [""; 0]);
    assert_eq!(
        found(takeover(true, LEASE.saturating_sub(Duration::from_millis(1)))),
        ["1 had a lease that was too short"]
    );
    assert_eq!(found(takeover(false, LEASE)), ["1 was taken over before its lease was over"]);
    let dead = |error: &'static str| {
        move |record: &mut Record| {
            let dead = Change { error: Some(error.to_owned()), ..change(3, 30, Some("processing"), "dead") };
            let skipped = Change { by: None, is_skipped: true, ..change(3, 40, Some("dead"), "done") };
            record.changes.splice(8.., [dead, skipped]);
        }
    };
    let never_taken = |record: &mut Record| {
        record.taken.pop();
        dead(POISONED)(record);
    };
    assert_eq!(found(never_taken), [""; 0]);
    assert_eq!(found(dead(POISONED)), ["3 failed although SQS had confirmed it"]);
    assert_eq!(found(dead("RequestThrottled")), ["3 died with attempts left"]);
    let failed = |error: &'static str| {
        move |record: &mut Record| {
            let failed = Change { error: Some(error.to_owned()), ..change(3, 15, Some("processing"), "pending") };
            let again = Change { version: Some(2), attempts: Some(2), ..change(3, 17, Some("pending"), "processing") };
            let done = &mut record.changes[8];
            (done.version_before, done.version, done.attempts_before, done.attempts) =
                (Some(2), Some(2), Some(2), Some(2));
            record.changes.splice(8..8, [failed, again]);
        }
    };
    assert_eq!(found(failed("SqsRejected")), [""; 0]);
    assert_eq!(found(failed("RequestThrottled")), ["3 an outage spent an attempt"]);
}

#[test]
fn what_is_claimed_while_something_before_it_is_dead_is_found() {
    // after it had been accepted, which says nothing against what comes next on the queue
    let dies = |record: &mut Record| {
        let dead = Change { error: Some("no reply in time".to_owned()), ..change(1, 30, Some("processing"), "dead") };
        record.changes[2] = Change { attempts_before: Some(2), attempts: Some(2), ..dead };
        record.changes[1].attempts = Some(2);
        record.changes[1].attempts_before = Some(1);
        record.changes[0].attempts = Some(1);
    };
    let found = found(dies);
    assert!(found.contains(&"2 was claimed past the gate at 1".to_owned()), "{found:?}");
}

#[test]
fn only_an_unsent_extension_of_its_own_lane_may_follow_a_gate() {
    let violations = |lane: &str, taken| {
        let gate = Change { lane: Some("a".into()), ..change(1, 30, Some("processing"), "dead") };
        let claim = Change { lane: Some(lane.into()), ..change(2, 10, Some("pending"), "processing") };
        let changes = vec![gate, claim, change(2, 30, Some("processing"), "pending")];
        order::claimed_past_gates(&Record { changes, taken, ..Record::default() }).len()
    };
    assert_eq!([violations("a", vec![]), violations("b", vec![]), violations("a", vec![taken(2, 20)])], [0, 1, 1]);
}

#[test]
fn a_result_that_its_sender_never_wrote_is_found() {
    let other = || Some("1-1".to_owned());
    let forgets = |others: Duration| {
        move |record: &mut Record| {
            let end = LEASE + Duration::from_secs(1);
            let again = change(1, 0, Some("processing"), "processing");
            let (version, attempts) = (Some(2), Some(2));
            let (begun, by, owner) = (again.begun + end, other(), other());
            let again = Change { at: end, begun, by, owner, version, attempts, was_over: true, ..again };
            let done = Change { at: end + LEASE, by: other(), owner_before: other(), ..record.changes[2].clone() };
            let done = Change { version_before: version, version, attempts_before: attempts, attempts, ..done };
            // the results of 2 and 3 come late, and so far apart
            record.changes[5].at = LEASE.saturating_sub(others);
            record.changes[8].at = LEASE;
            record.changes.splice(2..3, []);
            record.changes.extend([again, done]);
            record.changes.sort_by_key(|change| change.at);
            record.taken.push(Taken { at: end, by: "1-1".into(), is_copy: true, ..taken(1, 0) });
        }
    };
    assert_eq!(found(forgets(Duration::ZERO)), [""; 0]);
    let expected = "1 was sent again";
    assert_eq!(found(forgets(Duration::from_secs(1))), [expected]);
}

#[test]
fn a_duplicate_without_an_explanation_is_found() {
    let again = |lost_reply: Option<&'static str>| {
        move |record: &mut Record| {
            record.taken[0].lost_reply = lost_reply.map(str::to_owned);
            record.taken.push(Taken { invocation: "another".into(), is_copy: true, ..taken(1, 25) });
        }
    };
    assert_eq!(found(again(Some("Reset"))), [""; 0]);
    assert_eq!(found(again(None)), ["1 was sent twice under one lease by 0-0, and no reply was lost"]);
    let as_another = |record: &mut Record| record.taken.push(taken(1, 25));
    assert_eq!(found(as_another), ["1 was sent again as if it were another message"]);
    let by_a_stranger = |record: &mut Record| record.taken.push(Taken { by: "1-1".into(), ..taken(1, 25) });
    assert_eq!(found(by_a_stranger), ["1 was sent by 0-0 or 1-1, who never had a lease of it"]);
}

#[test]
fn the_picture_of_a_run_has_every_trouble_in_its_row() {
    let path = std::env::temp_dir().join(format!("outbox-chaos-{:016x}.svg", rand::random::<u64>()));
    let mut record = good();
    let drawn = |record: &Record| {
        plot::draw(&path, "a run", record).unwrap();
        std::fs::read_to_string(&path).unwrap()
    };
    let bars = |picture: &str| picture.matches("<rect").count();
    let without = drawn(&record);
    let trouble = |hits, slot| Trouble { kind: "any", hits, slot, from: at(1, 0), until: Some(at(2, 0)) };
    record.troubles =
        vec![trouble(Hits::Process, Some(3)), trouble(Hits::Database, None), trouble(Hits::Nothing, None)];
    let with = drawn(&record);
    std::fs::remove_file(&path).unwrap();
    assert_eq!(bars(&with), bars(&without) + record.troubles.len());
    assert!(["dispatcher 0", "dispatcher 3", "PostgreSQL", "SQS"].iter().all(|row| with.contains(row)));
}

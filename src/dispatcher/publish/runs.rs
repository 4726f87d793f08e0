//! The rules for a request with runs: how large it is, and what a failure in it proves. No I/O.
//!
//! An inbox stores a request in one transaction, and a handler may do so with a run. Its
//! messages then fail together, and any of them may be the cause. So a failure stands only for the
//! first unsent message of its aggregate, unless it must not be repeated. The others that took part are released as *tried*, and a
//! tried message is sent alone. That mark is in the row, so it holds for every dispatcher. The retry
//! also has a new lease, which tells its record from this request's (P10).

use std::time::Duration;

use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::model::publish_error::Origin;

/// A request has work for at most this long. A package starts no message after 250 ms.
const MAX_WORK: Duration = Duration::from_millis(150);

/// Less work than this is not spread over several requests.
const MIN_WORK: Duration = Duration::from_millis(10);

/// The same where events share a transaction, whose fixed cost is larger.
const MIN_SHARED_WORK: Duration = Duration::from_millis(100);

/// The latency of a single event includes its commit. If that is slow, only a group shows how quick the functions are.
const MIN_SHARED_MESSAGES: usize = 8;

/// The maximum size of the next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RequestSize {
    pub(super) messages: usize,
    pub(super) lanes: usize,
}

impl RequestSize {
    /// For a handler that needs `latency` per message. It works through a request in order, so the
    /// waiting lanes are spread over the free slots.
    pub(super) fn timed(latency: Option<Duration>, waiting: usize, free_slots: usize) -> Self {
        let lanes = waiting.div_ceil(free_slots.max(1)).max(messages_within(MIN_WORK, latency));
        Self { messages: messages_within(MAX_WORK, latency), lanes }
    }

    /// For such a handler whose events share transactions. Only slow functions are spread over its slots.
    pub(super) fn shared(latency: Option<Duration>, waiting: usize, free_slots: usize) -> Self {
        let Self { messages, lanes } = Self::timed(latency, waiting, free_slots);
        Self {
            messages: messages.max(MIN_SHARED_MESSAGES),
            lanes: lanes.max(messages_within(MIN_SHARED_WORK, latency)),
        }
    }
}

fn messages_within(time: Duration, latency: Option<Duration>) -> usize {
    latency.map_or(1, |latency| time.div_duration_f64(latency) as usize).max(1)
}

/// A function that has lost its transaction may have committed some of its writes, so it is a gate wherever it stands.
fn must_not_repeat(outcome: &Outcome) -> bool {
    outcome.origin() == Origin::TransactionEnded
}

/// Leaves each run at most one failure that is retried, right after its published messages, and marks what was tried.
/// An `Untried` message without that mark was never started, and can stay in its lane.
/// If a run is left without any failure, `report` gets the one that is discarded.
pub(super) fn isolate_failures(
    sent: &mut [Message],
    outcomes: &mut [Outcome],
    mut report: impl FnMut(&Message, &Outcome),
) {
    // The destination has refused the request as a whole.
    let is_refused = outcomes.iter().all(Outcome::is_unsent);
    let mut all: Vec<_> = sent.iter_mut().zip(outcomes).collect();

    for run in all.chunk_by_mut(|(one, _), (next, _)| one.aggregate_id == next.aggregate_id) {
        let Some(first) = run.iter().position(|(_, outcome)| !outcome.is_published()) else { continue };
        let unsent = &mut run[first..];
        let last_tried =
            unsent.iter().rposition(|(_, outcome)| !matches!(outcome, Outcome::Untried | Outcome::Withheld));
        let Some(last_tried) = last_tried.or(is_refused.then_some(0)) else { continue };

        if let [(_, first), .., (message, failure)] = &unsent[..=last_tried]
            && first.is_unsent()
            && !failure.is_unsent()
            && !must_not_repeat(failure)
        {
            report(message, failure);
        }
        for (place, (message, outcome)) in unsent[..=last_tried].iter_mut().enumerate() {
            // A success behind a failure stays, and is reported as an order gap.
            if place > 0 && !outcome.is_published() && !must_not_repeat(outcome) {
                **outcome = Outcome::Untried;
            }
            if outcome.is_unsent() {
                message.first_tried.get_or_insert_default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;

    /// Runs are separated by spaces. `+` is published, `x` failed, `.` untried, and `t` marked as tried.
    /// `r` is marked too, and its discarded failure was reported. `b` was rolled back, and `e` has ended its transaction.
    fn isolated(request: &str) -> String {
        let (mut sent, mut outcomes) = (Vec::new(), Vec::new());
        for (aggregate, run) in request.split(' ').enumerate() {
            sent.extend(run.chars().map(|_| claimed_message(&aggregate.to_string(), 1).message));
            outcomes.extend(run.chars().map(|sign| match sign {
                '+' => Outcome::published(),
                'x' => Outcome::Permanent { error: "closed".into() },
                'b' => Outcome::RolledBack,
                'e' => Outcome::Permanent { error: Origin::TransactionEnded.error("ended") },
                _ => Outcome::Untried,
            }));
        }
        sent.iter_mut().zip(1..).for_each(|(message, id)| message.id = id);
        let mut reported = Vec::new();
        isolate_failures(&mut sent, &mut outcomes, |message, _| reported.push(message.id));
        let mut signs = sent.iter().zip(outcomes).map(|(message, outcome)| match outcome {
            Outcome::Published { .. } => '+',
            Outcome::Untried if message.first_tried.is_some() && reported.contains(&message.id) => 'r',
            Outcome::Untried | Outcome::RolledBack if message.first_tried.is_some() => 't',
            _ if must_not_repeat(&outcome) => 'e',
            Outcome::Untried => '.',
            _ => 'x',
        });
        request.chars().map(|sign| if sign == ' ' { ' ' } else { signs.next().unwrap() }).collect()
    }

    #[test]
    fn a_failure_behind_a_rollback_proves_nothing() {
        assert_eq!(isolated("++ ..x. +"), "++ ttr. +");
    }

    #[test]
    fn the_first_unsent_message_keeps_its_failure() {
        assert_eq!(isolated("x.. +x. xxx"), "x.. +x. xtt");
    }

    #[test]
    fn what_a_group_has_rolled_back_is_marked_in_every_run() {
        assert_eq!(isolated("+bb. b x ."), "+tt. t x .");
    }

    // P10
    #[test]
    fn a_lost_transaction_stays_a_gate_behind_a_rollback() {
        assert_eq!(isolated("bbe. b"), "tte. t");
    }

    #[test]
    fn unstarted_messages_are_not_marked() {
        assert_eq!(isolated("++. .."), "++. ..");
    }

    #[test]
    fn a_refused_request_is_not_repeated() {
        assert_eq!(isolated("... ."), "t.. t");
    }

    #[test]
    fn a_slow_or_unknown_handler_gets_single_messages() {
        for latency in [None, Some(Duration::from_millis(80))] {
            assert_eq!(RequestSize::timed(latency, 500, 1).messages, 1);
        }
    }

    #[test]
    fn lanes_that_share_a_transaction_are_spread_only_if_they_are_slow() {
        let lanes = |ms| RequestSize::shared(Some(Duration::from_millis(ms)), 20, 10).lanes;
        assert_eq!([lanes(70), lanes(2)], [2, 50]);
    }

    #[test]
    fn a_slow_commit_does_not_prevent_groups() {
        assert_eq!(RequestSize::shared(Some(Duration::from_millis(200)), 500, 1).messages, 8);
    }

    #[test]
    fn lanes_are_spread_unless_they_are_quick() {
        let lanes = |ms| RequestSize::timed(Some(Duration::from_millis(ms)), 20, 10).lanes;
        assert_eq!([lanes(20), lanes(2)], [2, 5]);
    }
}

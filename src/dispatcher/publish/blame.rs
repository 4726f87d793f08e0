//! Whose fault it is that a request failed: its destination's, or that of a message in it.

use crate::dispatcher::destination::RequestStart;
use crate::dispatcher::destination::breaker::RequestEnd;
use crate::dispatcher::destination::suspects::{Counts, Suspects};
use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};

/// What a request reports about its destination.
pub(super) fn request_end(outcomes: &[Outcome]) -> (RequestEnd, Option<&str>) {
    let mut troubles = outcomes.iter().filter_map(|outcome| match outcome {
        Outcome::Unavailable { trouble, error } => Some((*trouble, error.as_str())),
        _ => None,
    });
    if outcomes.iter().any(Outcome::is_published) {
        let throttled = troubles.find(|(trouble, _)| *trouble == Trouble::Throttled);
        return throttled
            .map_or((RequestEnd::Answered, None), |(trouble, error)| (RequestEnd::Failed(trouble), Some(error)));
    }
    // that one takes fewer requests matters less than that it takes none
    let (throttled, others): (Vec<_>, Vec<_>) = troubles.partition(|(trouble, _)| *trouble == Trouble::Throttled);
    if let Some((trouble, error)) = others.first().or(throttled.first()) {
        return (RequestEnd::Failed(*trouble), Some(error));
    }
    // Backoff: the broker had a word for this very message. Permanent may be our own, before anything was sent.
    let is_answer = |outcome: &Outcome| matches!(outcome, Outcome::Backoff { .. } | Outcome::Defer { .. });
    (if outcomes.iter().any(is_answer) { RequestEnd::Answered } else { RequestEnd::Mute }, None)
}

/// Decides whose fault each timeout is. `counts` are those of the destination, this request among them.
pub(super) fn blame(
    suspects: &mut Suspects,
    request_start: RequestStart,
    counts: Counts,
    sent: &[Message],
    outcomes: Vec<Outcome>,
) -> Vec<Outcome> {
    let before = (request_start.started, request_start.counts);
    let blamed = sent.iter().zip(outcomes).map(|(message, outcome)| match outcome {
        Outcome::TimedOut { error } if suspects.hung(message.id, sent.len() == 1, before, counts) => {
            Outcome::Backoff { error }
        }
        Outcome::TimedOut { error } => Outcome::Unavailable { trouble: Trouble::Timeout, error },
        outcome => {
            suspects.acquit(message.id);
            outcome
        }
    });
    blamed.collect()
}

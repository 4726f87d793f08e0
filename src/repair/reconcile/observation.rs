//! What a reconciliation saw of one message, for a caller that judges the messages itself.

use super::candidates::{Candidate, Origin};
use super::consumer::{Lookup, State};
use super::producer::Written;
use super::report::Reason;

/// One of the outbox's messages, and where it stands with the consumer.
#[derive(Clone, Copy)]
pub(crate) struct Observation<'a> {
    pub(crate) message: &'a Written,
    pub(crate) standing: MessageStanding<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageStanding<'a> {
    /// Sent, and received.
    Received,
    /// Sent, however recently, and not received.
    Absent {
        /// The consumer has a later message of its aggregate.
        is_overtaken: bool,
        /// The producer knows that the inbox lacks it (P12).
        is_owed: bool,
        /// Another source under which the consumer has the same aggregate and id.
        other_source: Option<&'a str>,
    },
    /// Absent and only owed, and a hold keeps it back. Only a repair tells this and the next from `Absent`.
    Held,
    /// Absent and not owed, but it would overtake a `Held` message of its aggregate.
    LostBehindHeld,
    /// Sent, not received, and since erased.
    Erased,
    /// Unfinished at the producer, and not received.
    Unsent,
    /// Sent or not, the inbox's list lacks its event type.
    Discarded,
    /// Sent, not received, and left out on purpose: by that list, an acknowledgement, a takeover, or a fixed start.
    Excluded,
    /// The same, but the inbox has no note of it, and so may wait for it once a successor names it.
    Unnoted {
        /// The inbox's list lacks its event type.
        is_discarded: bool,
    },
    /// Created before the scope's `since`, and received.
    OlderReceived,
    /// Created before the scope's `since`, and not received, for no known reason.
    OlderAbsent,
}

impl<'a> Observation<'a> {
    /// `None` if the message was skipped, given up or sent under a former source, only the consumer has it, or its
    /// records cannot tell.
    pub(super) fn of(candidate: &'a Candidate, lookup: &'a Lookup) -> Option<Self> {
        let is_excluded = matches!(
            candidate.excuse,
            Some(Reason::Filtered | Reason::Acknowledged | Reason::Excluded | Reason::TakenOver)
        );
        // After a takeover, the inbox waits for no earlier message anyway.
        let needs_note = !candidate.is_noted && candidate.excuse != Some(Reason::TakenOver);

        let standing = match (candidate.origin, lookup.state) {
            (_, State::Expired | State::LegacyMark) => return None,
            (_, State::Absent | State::Overtaken) if candidate.excuse == Some(Reason::Abandoned) => return None,
            (_, State::Absent | State::Overtaken) if candidate.excuse == Some(Reason::FormerSource) => return None,
            (_, State::Absent | State::Overtaken) if is_excluded && needs_note => {
                MessageStanding::Unnoted { is_discarded: candidate.excuse == Some(Reason::Filtered) }
            }
            (_, State::Absent | State::Overtaken) if is_excluded => MessageStanding::Excluded,
            (Origin::Older, State::Absent | State::Overtaken) => {
                (candidate.excuse.is_none() && lookup.other_source.is_none()).then_some(MessageStanding::OlderAbsent)?
            }
            (Origin::Older, _) => MessageStanding::OlderReceived,
            (Origin::Sent | Origin::SentRecently, State::Absent | State::Overtaken) => MessageStanding::Absent {
                is_overtaken: lookup.state == State::Overtaken,
                is_owed: candidate.excuse == Some(Reason::Owed),
                other_source: lookup.other_source.as_deref(),
            },
            (Origin::Sent | Origin::SentRecently, _) => MessageStanding::Received,
            (Origin::Exempt(Reason::Erased), _) => MessageStanding::Erased,
            (Origin::Exempt(Reason::Unsent), State::Absent | State::Overtaken) => MessageStanding::Unsent,
            _ => return None,
        };
        Some(Self { message: candidate.written.as_ref()?, standing })
    }
}

//! What a reconciliation saw of one message, for a caller that judges the messages itself.

use super::candidates::{Candidate, Origin};
use super::consumer::{Lookup, State};
use super::producer::Written;
use super::report::Reason;

/// One of the outbox's messages, and where it stands with the consumer.
pub(crate) struct Observation<'a> {
    pub(crate) message: &'a Written,
    pub(crate) standing: Standing<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing<'a> {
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
}

impl<'a> Observation<'a> {
    /// `None` if the message was skipped or discarded on purpose, only the consumer has it, or its records cannot tell.
    pub(super) fn of(candidate: &'a Candidate, lookup: &'a Lookup) -> Option<Self> {
        let standing = match (candidate.origin, lookup.state) {
            (_, State::Expired | State::LegacyMark) => return None,
            (_, State::Absent | State::Overtaken) if candidate.excuse == Some(Reason::Acknowledged) => return None,
            (Origin::Sent | Origin::SentRecently, State::Absent | State::Overtaken) => Standing::Absent {
                is_overtaken: lookup.state == State::Overtaken,
                is_owed: candidate.excuse == Some(Reason::Owed),
                other_source: lookup.other_source.as_deref(),
            },
            (Origin::Sent | Origin::SentRecently, _) => Standing::Received,
            (Origin::Exempt(Reason::Erased), _) => Standing::Erased,
            (Origin::Exempt(Reason::Unsent), State::Absent | State::Overtaken) => Standing::Unsent,
            _ => return None,
        };
        Some(Self { message: candidate.written.as_ref()?, standing })
    }
}

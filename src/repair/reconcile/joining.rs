//! Whether an inbox was reading a message's queue when that message was sent.
//!
//! The inbox decides by the same two times whether to wait for a message: its first read, and the message's first try.

use chrono::{DateTime, Utc};

use super::producer::Written;
use crate::inbox::takeover::FirstReads;

impl FirstReads {
    /// Whether an operator has declared that an earlier consumer has handled this message, if the inbox lacks it.
    pub(super) fn is_taken_over(&self, message: &Written) -> bool {
        let is_declared = message.queue.as_ref().is_some_and(|queue| self.taken_over.contains(queue));
        is_declared && self.first_read(message).is_none_or(|time| is_sent_before(message, time))
    }

    /// Whether nobody has said yet if an earlier consumer has handled this message.
    #[cfg(feature = "cli")]
    pub(super) fn is_in_doubt(&self, message: &Written) -> bool {
        let is_unread = self.first_read(message).is_some_and(|time| is_sent_before(message, time));
        self.awaits_unread && is_unread && !self.is_taken_over(message)
    }

    /// When the inbox first read the queue of this message.
    pub(super) fn first_read(&self, message: &Written) -> Option<DateTime<Utc>> {
        self.times.get(message.queue.as_ref()?).copied()
    }
}

pub(super) fn is_sent_before(message: &Written, time: DateTime<Utc>) -> bool {
    message.first_tried_at.or(message.done_at).is_none_or(|tried_at| tried_at < time)
}

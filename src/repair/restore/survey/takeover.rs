//! Asks about the messages that were sent before the inbox first read their queue.
//!
//! If an earlier consumer has handled them, a backfill applies them twice. If the queue has lost them, their
//! aggregates must not go on without them. So no other option answers this question.

use super::{Question, Survey, Verdict};
use crate::model::locator::{Locator, option};
use crate::repair::restore::report::listed;

impl Survey {
    pub(in crate::repair::restore) fn takeover_question(&self, inbox: &Locator) -> Option<Question> {
        let doubtful: Vec<_> = self.with(Verdict::Meant).filter(|(_, counts)| counts.in_doubt > 0).collect();
        let first_queue = &doubtful.first()?.0.destination;
        let count: u64 = doubtful.iter().map(|(_, counts)| counts.in_doubt).sum();

        let text = format!(
            "it lacks {count} of the messages that were sent to {} before it first read that queue. If an earlier \
             consumer has handled them, or the inbox is not meant to get them, run {} for each such queue. If they \
             were lost, add `--not-taken-over` to this command, which then stores them",
            listed(doubtful.iter().map(|(stream, _)| &stream.destination)),
            inbox.command(&format!("stop-waiting {} --reason TEXT", option("taken-over-queue", first_queue)))
        );
        Some(Question { text, blocks: true })
    }
}

//! Asks about the messages that were sent before the inbox first read their queue.
//!
//! If an earlier consumer has handled them, a backfill applies them twice. If the queue has lost them, their
//! aggregates must not go on without them. So no other option answers this question.
//!
//! A declaration settles it, but only until the inbox's database loses commits. Those may include the time of the first
//! read, or the records of the backlog that the inbox found in its queue. Its own messages then look like those of
//! the earlier consumer, so a restore asks where that one stopped.

use chrono::{DateTime, TimeDelta, Utc};

use super::{Question, Survey, Verdict, precise};
use crate::model::locator::{Locator, option};
use crate::model::moment::Moment;
use crate::repair::reconcile::Written;
use crate::repair::restore::report::listed;
use crate::repair::restore::syntax::Syntax;

/// The absent messages that a declaration gives to an earlier consumer.
#[derive(Clone, Copy, Debug)]
pub(super) struct TakenOver {
    count: u64,
    last_created_at: DateTime<Utc>,
}

impl Survey {
    /// Leaves out a message that the operator's `since` has answered for.
    pub(super) fn add_taken_over(&mut self, message: &Written) {
        let created_at = message.created_at;
        if matches!(self.filter.since, Some(Moment::At(since)) if created_at < since) {
            return;
        }

        let taken_over = self.taken_over.get_or_insert(TakenOver { count: 0, last_created_at: created_at });
        taken_over.count += 1;
        taken_over.last_created_at = taken_over.last_created_at.max(created_at);
    }

    /// For an inbox that has lost commits.
    pub(in crate::repair::restore) fn lost_takeover_question(&self, syntax: &Syntax) -> Option<Question> {
        let TakenOver { count, last_created_at } = self.taken_over?;
        let after_all = syntax.setting("since", &precise(last_created_at + TimeDelta::microseconds(1)));

        let text = format!(
            "it lacks {count} of the messages that count as sent before it took their queue over, but it may have \
             handled some of them itself and lost them. If the earlier consumer has handled all of them, add \
             {after_all} to {}. Otherwise give {} the time at which that consumer stopped, and add \
             `--include-excluded` to this command, which then stores the later ones",
            syntax.place(),
            syntax.key("since")
        );
        Some(Question { text, blocks: true })
    }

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

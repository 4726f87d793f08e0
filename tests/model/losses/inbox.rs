//! What `outbox_store`, `outbox_exclude` and `outbox_place` do to one aggregate. Each call is atomic.

use super::batch::Batch;
use super::rule::Rule;
use super::system::{Links, MESSAGES, System};
use crate::ids::Ids;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Inbox {
    /// The records in `outbox_received`.
    pub(super) stored: Ids,
    pub(super) applied: Ids,
    /// The unfinished messages by their ids at the producer, in the order of their rows.
    rows: [Option<u8>; MESSAGES as usize],
    /// The gates with the code `LateArrival`.
    late: Ids,
    /// The `awaited` rows of `outbox_absent`.
    pub(super) awaited: Ids,
    /// Its `discarded` and `excluded` rows.
    pub(super) left_out: Ids,
    /// The gate that `outbox_wait` names.
    pub(super) wait: Option<u8>,
}

impl Inbox {
    fn count_unfinished(self) -> usize {
        (self.stored - self.applied).count()
    }

    /// The message that the handler can get.
    pub(super) fn head(self) -> Option<u8> {
        self.rows[0].filter(|id| !self.late.has(*id) && self.wait != Some(*id))
    }

    pub(super) fn apply(&mut self, head: u8) {
        self.applied = self.applied | Ids::only(head);
        self.rows[0] = None;
        self.rows.rotate_left(1);
    }

    /// Records the whole batch first, then follows its links, and only then starts or ends the wait.
    pub(super) fn store(&mut self, system: &System, batch: Batch, links: Links, notices: Ids) {
        let discarded = notices | system.discarded;
        let (arrived, formerly_late) = (batch.to_set(), self.late);
        // The link of a duplicate is ignored.
        let new = arrived - self.stored - self.left_out;

        for &id in batch.ids() {
            if (new - discarded).has(id) {
                self.insert(id);
            }
        }
        if system.has(Rule::DiscardLeavesRecord) {
            self.left_out = self.left_out | (new & discarded);
        }

        let has_filled_hole = !(self.awaited & arrived).is_empty();
        self.awaited = self.awaited - arrived;
        if system.has(Rule::FollowsLink) {
            self.follow_links(system, if system.has(Rule::DiscardPassesWaitOn) { new } else { new - discarded }, links);
        }

        if let Some(lacking) = self.awaited.first() {
            self.begin_wait(system, lacking);
        }
        if let Some(late) = (self.late - formerly_late).first()
            && system.has(Rule::LateStopsSuccessors)
        {
            self.begin_wait(system, late);
        }

        if self.awaited.is_empty() || has_filled_hole && !system.has(Rule::PlacesWhenComplete) {
            self.place(system);
        }
    }

    /// It also notes those that are not awaited yet, since a later message can name them.
    pub(super) fn exclude(&mut self, system: &System, ids: Ids) {
        self.left_out = self.left_out | ids;
        self.awaited = self.awaited - ids;
        if self.awaited.is_empty() {
            self.place(system);
        }
    }

    fn insert(&mut self, id: u8) {
        if self.stored.last() > Some(id) {
            self.late = self.late | Ids::only(id);
        }
        self.rows[self.count_unfinished()] = Some(id);
        self.stored = self.stored | Ids::only(id);
    }

    /// `outbox_follow_links`
    fn follow_links(&mut self, system: &System, ids: Ids, links: Links) {
        let known = self.stored | self.left_out;
        for id in ids.each() {
            let Some(predecessor) = links[id as usize] else { continue };
            let lacks = if system.has(Rule::LooksForRecord) {
                !known.has(predecessor)
            } else {
                (known - Ids::only(id)).last() < Some(predecessor)
            };
            if lacks {
                self.awaited = self.awaited | Ids::only(predecessor);
            }
        }
    }

    /// `outbox_begin_wait`: the gate is the first row that follows both `missing` and all that was applied.
    fn begin_wait(&mut self, system: &System, missing: u8) {
        if self.wait.is_some() && !system.has(Rule::WaitMovesForward) {
            return;
        }

        let last_tried = self.applied.last().map_or(missing, |applied| applied.max(missing));
        self.wait = self.rows.into_iter().find(|row| *row > Some(last_tried) || *row == self.wait).flatten();
    }

    /// `outbox_place` does nothing without a wait. A late message with an applied successor stays a gate.
    fn place(&mut self, system: &System) {
        if self.wait.take().is_none() {
            return;
        }

        if system.has(Rule::MovesSuccessors) {
            let count = self.count_unfinished();
            self.rows[..count].sort_unstable();
        }
        self.late = self.late & Ids::below(self.applied.last().unwrap_or(0));
    }
}

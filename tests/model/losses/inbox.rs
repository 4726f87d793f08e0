//! What `outbox_store`, `outbox_exclude` and `outbox_place` do to one aggregate. Each call is atomic.

use super::rule::Rule;
use super::system::{MESSAGES, System};
use crate::ids::Ids;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Inbox {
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
    fn unfinished(self) -> impl Iterator<Item = u8> {
        self.rows.into_iter().flatten()
    }

    pub(super) fn stored(self) -> Ids {
        self.unfinished().fold(self.applied, |ids, id| ids | Ids::only(id))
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

    pub(super) fn store(&mut self, system: &System, id: u8, predecessor: Option<u8>, is_notice: bool) {
        // The link of a duplicate is ignored.
        if (self.stored() | self.left_out).has(id) {
            return;
        }

        let is_discarded = is_notice || system.discarded.has(id);
        let follows_link = system.has(Rule::FollowsLink) && (!is_discarded || system.has(Rule::DiscardPassesWaitOn));
        if let Some(lacking) = predecessor.filter(|predecessor| follows_link && self.lacks(system, *predecessor)) {
            self.awaited = self.awaited | Ids::only(lacking);
        }

        if !is_discarded {
            self.insert(id);
        } else if system.has(Rule::DiscardLeavesRecord) {
            self.left_out = self.left_out | Ids::only(id);
        }

        let was_awaited = self.awaited.has(id);
        self.awaited = self.awaited - Ids::only(id);
        if was_awaited && !system.has(Rule::PlacesWhenComplete) {
            self.place(system);
        } else {
            self.wait_or_place(system);
        }
    }

    pub(super) fn exclude(&mut self, system: &System, ids: Ids) {
        self.left_out = self.left_out | (self.awaited & ids);
        self.awaited = self.awaited - ids;
        self.wait_or_place(system);
    }

    fn lacks(self, system: &System, predecessor: u8) -> bool {
        let known = self.stored() | self.left_out;
        if system.has(Rule::LooksForRecord) { !known.has(predecessor) } else { known.each().last() < Some(predecessor) }
    }

    fn insert(&mut self, id: u8) {
        if self.stored().each().any(|other| other > id) {
            self.late = self.late | Ids::only(id);
        }
        self.rows[self.unfinished().count()] = Some(id);
    }

    fn wait_or_place(&mut self, system: &System) {
        match self.awaited.first() {
            Some(lacking) => {
                let gate = self.unfinished().find(|id| *id > lacking || self.wait == Some(*id));
                self.wait = gate;
            }
            None => self.place(system),
        }
    }

    /// A late message with an applied successor stays a gate.
    fn place(&mut self, system: &System) {
        if system.has(Rule::MovesSuccessors) {
            let count = self.unfinished().count();
            self.rows[..count].sort_unstable();
        }
        self.late = self.late & Ids::below(self.applied.each().last().unwrap_or(0));
        self.wait = None;
    }
}

//! The messages that one call of `outbox_store` gets.

use std::fmt;

use crate::ids::Ids;

/// Ids in the order of their arrival.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Batch {
    ids: [u8; Self::CAPACITY],
    length: usize,
}

impl Batch {
    const CAPACITY: usize = 4;

    /// Every choice of these messages, in every order.
    pub(super) fn all_of(ids: Ids) -> Vec<Self> {
        let mut batches = Vec::new();
        Self::default().add_extensions(ids, &mut batches);
        batches
    }

    /// The first message, the first two, and so on.
    pub(super) fn prefixes_of(ids: Ids) -> impl Iterator<Item = Self> {
        ids.each().scan(Self::default(), |batch, id| {
            *batch = batch.followed_by(id);
            Some(*batch)
        })
    }

    pub(super) fn ids(&self) -> &[u8] {
        &self.ids[..self.length]
    }

    pub(super) fn to_set(self) -> Ids {
        self.ids().iter().fold(Ids::NONE, |set, id| set | Ids::only(*id))
    }

    fn followed_by(mut self, id: u8) -> Self {
        self.ids[self.length] = id;
        self.length += 1;
        self
    }

    fn add_extensions(self, unused: Ids, batches: &mut Vec<Self>) {
        for id in unused.each() {
            batches.push(self.followed_by(id));
            self.followed_by(id).add_extensions(unused - Ids::only(id), batches);
        }
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.ids().fmt(f)
    }
}

//! The messages that differ, as a schedule remembers them in order to look at them again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::producer::SendPosition;
use super::report::Kind;

/// How many messages of each kind are remembered. It bounds a schedule's row, and its work each minute.
pub(super) const MAX_LISTED: usize = 4_000;

pub(super) const KINDS: [Kind; 5] = [Kind::Missing, Kind::Late, Kind::Gated, Kind::Unknown, Kind::Unapplied];

/// The differing messages, by the name of their kind.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Findings(BTreeMap<String, Differing>);

/// The messages of one kind.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Differing {
    /// Those that were sent first.
    pub(super) listed: BTreeSet<SendPosition>,
    /// Those beyond the maximum, and those that the outbox has not sent or no longer has.
    pub(super) unlisted: u64,
}

impl Differing {
    pub(super) fn add(&mut self, message: Option<SendPosition>) {
        match message {
            Some(position) => _ = self.listed.insert(position),
            None => self.unlisted += 1,
        }
        if self.listed.len() > MAX_LISTED {
            self.listed.pop_last();
            self.unlisted += 1;
        }
    }

    fn count(&self) -> u64 {
        self.listed.len() as u64 + self.unlisted
    }
}

impl Findings {
    pub(super) fn of(&self, kind: Kind) -> Option<&Differing> {
        self.0.get(kind.as_str())
    }

    pub(super) fn of_mut(&mut self, kind: Kind) -> &mut Differing {
        self.0.entry(kind.as_str().to_owned()).or_default()
    }

    /// The remembered messages of all kinds.
    pub(super) fn listed(&self) -> BTreeSet<SendPosition> {
        self.0.values().flat_map(|differing| differing.listed.iter().copied()).collect()
    }

    /// If more messages are missing than can be remembered: the last one that is.
    pub(super) fn overflow(&self) -> Option<SendPosition> {
        self.of(Kind::Missing).filter(|missing| missing.unlisted > 0)?.listed.last().copied()
    }

    /// Whether some are counted that no short comparison reads, such as those that only the consumer has.
    pub(super) fn needs_full_comparison(&self) -> bool {
        self.0.iter().any(|(kind, differing)| kind != Kind::Missing.as_str() && differing.unlisted > 0)
    }

    /// The number of messages of each kind.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 5] {
        KINDS.map(|kind| (kind.as_str(), self.of(kind).map_or(0, Differing::count)))
    }

    /// The messages that the consumer has, and that wait for an operator there.
    pub(crate) fn gates(&self) -> u64 {
        [Kind::Late, Kind::Gated].into_iter().filter_map(|kind| self.of(kind)).map(Differing::count).sum()
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.values().map(Differing::count).sum()
    }
}

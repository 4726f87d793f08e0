//! A dispatcher: what it holds of the aggregate, from the claim to the write that ends it.

use super::table::MESSAGES;

/// A claimed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Held {
    pub(crate) stage: Stage,
    /// Whether its `lease_version` is still that of the row, and nobody reaped it. The number would grow for ever, and
    /// nothing else about it matters.
    pub(crate) has_lease: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Stage {
    /// In the lane, not sent yet.
    Waits,
    /// To be written.
    Judged(Verdict),
}

/// What `finalize.sql` or `release.sql` is to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Verdict {
    Done {
        ends_lane: bool,
    },
    /// Pending, attempt spent.
    Backoff,
    /// Pending, attempt refunded: not tried, not yet, or the destination's fault.
    Refund,
    Dead,
}

impl Held {
    /// The lease is somebody else's, or nobody's. What a verdict says no longer matters.
    pub(crate) fn lose(&mut self) {
        self.has_lease = false;
        if self.stage != Stage::Waits {
            self.stage = Stage::Judged(Verdict::Refund);
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Dispatcher {
    pub(crate) held: [Option<Held>; MESSAGES],
}

impl Dispatcher {
    pub(crate) fn is_idle(&self) -> bool {
        self.held.iter().all(Option::is_none)
    }

    /// The head of its lane (`src/dispatcher/lane.rs`): the one message that it may send.
    pub(crate) fn head(&self) -> Option<usize> {
        self.held.iter().position(|held| held.is_some_and(|held| held.stage == Stage::Waits))
    }

    /// Whether its lane ended with a message that was not confirmed.
    pub(crate) fn has_failed(&self) -> bool {
        let is_confirmed = |held: &Held| matches!(held.stage, Stage::Judged(Verdict::Done { .. }));
        self.head().is_none() && !self.held.iter().flatten().all(is_confirmed)
    }

    /// Takes a message out of the lane. Without a verdict it is left to its lease.
    pub(crate) fn judge(&mut self, id: usize, verdict: Option<Verdict>) {
        self.held[id] = self.held[id].and_then(|held| {
            let mut held = Held { stage: Stage::Judged(verdict?), ..held };
            if !held.has_lease {
                held.lose();
            }
            Some(held)
        });
    }

    /// Ends the lane: what was not tried is handed back.
    pub(crate) fn hand_back(&mut self) {
        while let Some(id) = self.head() {
            self.judge(id, Some(Verdict::Refund));
        }
    }
}

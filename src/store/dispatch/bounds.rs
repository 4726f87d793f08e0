//! Where scans start, so that they skip the dead index entries that an old snapshot keeps (P8).

use chrono::{DateTime, Utc};

use super::position::Position;
use crate::message::MessageId;

/// The result of a survey. The default bounds nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store) struct Bounds {
    pub(in crate::store) horizon: Horizon,
    pub(in crate::store) fronts: Fronts,
}

/// Every message below this id is visible, or will be listed in `outbox_reopened`. Order depends on it.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store) struct Horizon {
    pub(in crate::store) id: MessageId,
    /// The start time of the server where that was established. It says nothing about another.
    pub(in crate::store) server: DateTime<Utc>,
    /// When it was raised. The transactions that were writing then have ended.
    pub(in crate::store) at: DateTime<Utc>,
}

/// The first live entries of two indexes. A hint: a wrong front delays a message, but cannot reorder it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) struct Fronts {
    /// The lowest `available_at` of a pending row that is not parked.
    pub(in crate::store) due: DateTime<Utc>,
    /// The lowest `lease_until`.
    pub(in crate::store) leased: DateTime<Utc>,
}

impl Default for Fronts {
    fn default() -> Self {
        Self { due: Position::FRONT.at, leased: Position::FRONT.at }
    }
}

impl Fronts {
    pub(in crate::store) const fn position(self) -> Position {
        Position::new(self.due, 0)
    }
}

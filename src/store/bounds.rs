//! Where scans start, so that they skip the dead index entries that an old snapshot keeps (P8).
//!
//! The head rule starts at `done_below` of the aggregate's last done message. The claim of that
//! message wrote the bound, after checking that nothing below it was unfinished. A message without a
//! bound causes one full check. Four rules keep a bound true:
//!
//! * A gate, a skip or group batching can leave a gap. So the bound is at most the head that the claim
//!   found, not the message's own id.
//! * A plain INSERT can commit late. So the bound is at most the *horizon*: an id that was the newest
//!   before all writers of that moment ended, as `pg_locks` shows.
//! * An explicit id, a manual replay or a changed aggregate id can put a message below the bound. A
//!   trigger lists it in `outbox_reopened`, and its aggregate gets the full check until it is done.
//! * A failover can lose commits. So bounds are stored with the rows, and a horizon counts only on the
//!   server that it came from.
//!
//! Scans for due messages and expired leases start at the first live index entry, once a scan from the
//! start takes 10 ms. These *fronts* are hints. A task advances them, moves them back for late commits,
//! and repeats the full scan in 1% of its time. `--drain` does not use them.

use chrono::{DateTime, Utc};

use crate::message::MessageId;

/// The result of a survey. The default bounds nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bounds {
    pub(crate) horizon: Horizon,
    pub(crate) fronts: Fronts,
}

/// Every message below this id is visible, or will be listed in `outbox_reopened`. Order depends on it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Horizon {
    pub(crate) id: MessageId,
    /// The start time of the server where that was established. It says nothing about another.
    pub(crate) server: DateTime<Utc>,
    /// When it was raised. The transactions that were writing then have ended.
    pub(crate) at: DateTime<Utc>,
}

/// The first live entries of two indexes. A hint: a wrong front delays a message, but cannot reorder it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fronts {
    /// The lowest `available_at` of a pending row that is not parked.
    pub(crate) due: DateTime<Utc>,
    /// The lowest `lease_until`.
    pub(crate) leased: DateTime<Utc>,
}

impl Default for Fronts {
    fn default() -> Self {
        Self { due: Position::FRONT.at, leased: Position::FRONT.at }
    }
}

impl Fronts {
    pub(crate) const fn position(self) -> Position {
        Position::new(self.due, 0)
    }
}

/// A place in the order of a time and ids, as the database gave it: of due rows `available_at`, of done ones `done_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub(crate) at: DateTime<Utc>,
    pub(crate) id: MessageId,
}

impl Position {
    /// Before every row that the table allows (years 1 to 9999, ids above 0).
    pub(crate) const FRONT: Self =
        Self { at: DateTime::from_timestamp(-62_135_596_800, 0).expect("0001-01-01 00:00:00 UTC"), id: 0 };
}

impl Position {
    /// The place of a row that is due, or done, since `at`.
    #[must_use]
    pub const fn new(at: DateTime<Utc>, id: MessageId) -> Self {
        Self { at, id }
    }
}

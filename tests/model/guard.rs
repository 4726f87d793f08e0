//! Guards: what keeps the promises. The engine can be run without one of them.

/// A guard that a mutation takes out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    /// `claim.sql` takes no message behind an unfinished one.
    HeadCheck,
    /// To `claim.sql`, a dead message is an unfinished one.
    DeadHeadGates,
    /// A run ends before the first successor that is not pending: `is_unbroken` in `rules.sql`.
    UnbrokenRun,
    /// The commit of a claim waits for the disk.
    ClaimIsFlushed,
    /// `finalize.sql` and `release.sql` compare the `lease_version`.
    Fence,
    /// A lane ends with the first message that is not confirmed.
    FailureEndsLane,
    /// An extension is released if its lane has failed meanwhile.
    FailureCancelsExtension,
    /// Only what the broker confirmed is `done`.
    ConfirmedOnly,
    /// `finalize.sql` makes the next message of the aggregate ready.
    FinalizeUnparks,
    /// `park.sql` leaves a row alone that changed since it was seen (`xmin`).
    ParkComparesVersions,
    /// `park.sql` parks nothing behind a row that is `processing`: what finishes it may not end its lane, and then unparks
    /// nothing.
    NoParkingBehindClaims,
    /// `sweep.sql` searches for heads that were left parked.
    Sweep,
    /// Each try of a message has the same deduplication id.
    StableId,
    /// The consumer applies only what is above its high-water mark.
    HighWaterMark,
}

/// Every guard, or all but one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guards {
    pub(crate) without: Option<Guard>,
}

impl Guards {
    pub(crate) fn have(self, guard: Guard) -> bool {
        self.without != Some(guard)
    }
}

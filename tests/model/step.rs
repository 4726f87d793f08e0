//! Steps: a statement, a request or a mishap each.

use std::fmt;

use super::dispatcher::Verdict;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// A head and the rows behind it. How many of these are due, and fit, is left open.
    Claim { by: usize, head: usize, rows: usize },
    /// The message behind those of a lane.
    Extend { by: usize, id: usize },
    /// A head that was never tried.
    ClaimUntried { by: usize, id: usize },
    /// A lease expired, and attempts are left.
    TakeOver { by: usize, id: usize },
    /// The head of the lane is sent, and confirmed.
    Confirmed { by: usize, id: usize },
    /// It is sent, and refused.
    Refused { by: usize, id: usize, verdict: Option<Verdict> },
    /// It is sent, and nothing is heard. It may have been accepted, or be so later, even after its sender died, or never.
    Unanswered { by: usize, id: usize, verdict: Option<Verdict> },
    /// The lane is not sent: a stop, an open breaker, a lease that is nearly over.
    HandBack { by: usize },
    /// `finalize.sql` or `release.sql`, for one row.
    Write { by: usize, id: usize },
    /// `finalize.sql` with `insists`: somebody has had the next row locked for long.
    Insist { by: usize, id: usize },
    /// The process dies, with all it holds.
    Die { by: usize },
    /// A request arrives that nobody waits for any more.
    Arrive { id: usize },
    /// `park.sql` has its snapshot, in which this message waits.
    See { id: usize },
    /// `park.sql` has its lock, and parks it.
    Park { id: usize },
    /// `sweep.sql`
    Sweep { id: usize },
    /// The last lease expired.
    Reap { id: usize },
    /// A lease expired at a handler, so the attempt is refunded.
    ReleaseExpired { id: usize },
    /// The response to a claim was lost, so nobody holds the message.
    ReleaseLost { id: usize },
    /// A retry or a replacement, unless `overtaken.sql` objects. The model has no payloads.
    Retry { id: usize },
    /// `skip.sql` and `unpark_next.sql`
    Skip { id: usize },
    /// What was committed is on the disk.
    Flush,
    /// The database server crashes, and comes back with what was on the disk.
    Restart,
}

impl Step {
    /// The statements that it stands for, of those that change a status.
    pub(crate) const fn transitions(self) -> &'static [&'static str] {
        match self {
            Self::Claim { .. } => &["claim", "claim_lone"],
            Self::ClaimUntried { .. } => &["claim_untried"],
            Self::Extend { .. } => &["extend"],
            Self::TakeOver { .. } => &["take_over"],
            Self::Write { .. } => &["finalize", "release"],
            Self::Reap { .. } => &["reap"],
            Self::ReleaseExpired { .. } => &["release_expired"],
            Self::ReleaseLost { .. } => &["release_lost"],
            Self::Retry { .. } => &["retry"],
            Self::Skip { .. } => &["skip"],
            _ => &[],
        }
    }
}

/// What becomes of a message that was not confirmed.
fn fate(verdict: Option<Verdict>) -> &'static str {
    match verdict {
        None => "left to its lease",
        Some(Verdict::Done { .. }) => "taken for done",
        Some(Verdict::Backoff) => "to go again, attempt spent",
        Some(Verdict::Refund) => "to go again, attempt refunded",
        Some(Verdict::Dead) => "to be dead",
    }
}

/// A sentence, with dispatchers and messages counted from 1.
impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Claim { by, head, rows: 1 } => write!(f, "dispatcher {} claims A{}", by + 1, head + 1),
            Self::Claim { by, head, rows } => {
                write!(f, "dispatcher {} claims A{} and {} behind it", by + 1, head + 1, rows - 1)
            }
            Self::Extend { by, id } => write!(f, "dispatcher {} extends its lane by A{}", by + 1, id + 1),
            Self::ClaimUntried { by, id } => write!(f, "dispatcher {} claims the untried A{}", by + 1, id + 1),
            Self::TakeOver { by, id } => write!(f, "dispatcher {} takes over A{}", by + 1, id + 1),
            Self::Confirmed { by, id } => write!(f, "dispatcher {} sends A{}: confirmed", by + 1, id + 1),
            Self::Refused { by, id, verdict } => {
                write!(f, "dispatcher {} sends A{}: refused, {}", by + 1, id + 1, fate(verdict))
            }
            Self::Unanswered { by, id, verdict } => {
                write!(f, "dispatcher {} sends A{}: no answer, {}", by + 1, id + 1, fate(verdict))
            }
            Self::HandBack { by } => write!(f, "dispatcher {} ends its lane", by + 1),
            Self::Write { by, id } => write!(f, "dispatcher {} writes A{}", by + 1, id + 1),
            Self::Insist { by, id } => write!(f, "dispatcher {} writes A{}, and cannot lock the next", by + 1, id + 1),
            Self::Die { by } => write!(f, "dispatcher {} dies", by + 1),
            Self::Arrive { id } => write!(f, "a late request with A{} arrives", id + 1),
            Self::See { id } => write!(f, "a parker sees A{} wait", id + 1),
            Self::Park { id } => write!(f, "the parker parks A{}", id + 1),
            Self::Sweep { id } => write!(f, "a sweep unparks A{}", id + 1),
            Self::Reap { id } => write!(f, "A{} is reaped", id + 1),
            Self::ReleaseExpired { id } => write!(f, "the expired A{} is released", id + 1),
            Self::ReleaseLost { id } => write!(f, "the lost claim of A{} is released", id + 1),
            Self::Retry { id } => write!(f, "a person retries A{}", id + 1),
            Self::Skip { id } => write!(f, "a person skips A{}", id + 1),
            Self::Flush => write!(f, "what was committed is on the disk"),
            Self::Restart => write!(f, "the database server crashes"),
        }
    }
}

//! What a dispatcher did.

use serde::Serialize;

/// Totals for one dispatcher run. All fields except `outages` count messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Claimed, including retries.
    pub claimed: u64,
    /// Confirmed by the broker.
    pub published: u64,
    /// Failed and scheduled for a retry. Counts as an attempt.
    pub backoff: u64,
    /// Deferred. Does not count as an attempt.
    pub deferred: u64,
    /// Declared dead.
    pub dead: u64,
    /// Released without being sent. Does not count as an attempt.
    pub released: u64,
    /// Offered to a destination that was unavailable. Does not count as an attempt.
    pub unavailable: u64,
    /// How often a circuit breaker opened.
    pub outages: u64,
    /// Failed unexpectedly, and left for their lease to expire.
    pub unclassified: u64,
    /// Taken over before they could be finalized or released.
    pub lease_lost: u64,
    /// Parked heads with no predecessor, left by a manual change and now unparked.
    pub stranded: u64,
    /// Overtaken by a later message of their aggregate in one request. Zero without group batching.
    pub order_gaps: u64,
}

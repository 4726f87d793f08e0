//! Decides what the claimer does between two claims. No I/O.
//!
//! In steady traffic, messages gather for two thirds of the destination's round trip, up to 15 ms, so
//! that they share a claim. The minimum is 1 ms for a broker, 5 ms for a handler, and 15 ms for an
//! inbox.
//!
//! An idle claimer waits for a finished lane, a receiver in its process, a notification or the poll
//! interval. After two empty scans it registers as sleeping, so that the next INSERT notifies it.

use std::time::Duration;

use tokio::time::Instant;

/// Steady traffic ends with a gap of this length.
const MAX_GAP: Duration = Duration::from_millis(10);

/// After this many empty scans, the connection returns to the pool between polls.
const IDLE_AFTER: u32 = 6;

/// After this many empty scans, it requests a notification. One empty scan also happens under load,
/// where producers would pay for each request.
const SLEEP_AFTER: u32 = 2;

/// Polling state between claims.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or false whatever the others are")]
pub(super) struct Polling {
    /// Stop when no due message is left.
    drains: bool,
    /// Consecutive empty scans that reached the end.
    idle: u32,
    /// The last claim reached the end of the due rows.
    was_at_end: bool,
    /// A notification arrived, and no message has been found since.
    is_notified: bool,
    /// Since a claim at the front, each claim could find all messages, and found none.
    is_drained: bool,
    /// Aggregate types that the last claim excluded.
    excepted: Vec<String>,
    steady_until: Option<Instant>,
}

/// The result of one claim.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or false whatever the others are")]
pub(super) struct ClaimObservation {
    /// It took rows.
    pub(super) found: bool,
    /// It took all that was due, and traffic is steady.
    pub(super) is_live_traffic: bool,
    /// It has seen the last due row.
    pub(super) at_end: bool,
    /// It scanned from the front on.
    pub(super) from_front: bool,
    /// Neither this dispatcher's own messages nor an exclusion can have hidden a message from it.
    pub(super) could_find_all: bool,
}

/// What to do before the next claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    /// Claim again at once.
    Scan,
    /// Go back to the front.
    Rewind,
    /// All scanned rows were blocked: leave time for their predecessors to finish.
    Pause,
    /// Let new messages gather, so that they share the cost of a claim.
    Gather,
    /// Wait for a wake-up, or for the poll.
    Wait {
        /// How many scans in a row have found nothing.
        idle: u32,
        /// Request a notification, and scan once more: a message may have come meanwhile.
        subscribes: bool,
        /// Give the connection back to the pool.
        frees_connection: bool,
    },
    /// Nothing due is left.
    End,
}

impl NextStep {
    /// Whether time passes before the next claim.
    pub(super) const fn is_wait(self) -> bool {
        matches!(self, Self::Pause | Self::Gather | Self::Wait { .. })
    }
}

impl Polling {
    pub(super) const fn new(drains: bool) -> Self {
        Self {
            drains,
            idle: 0,
            was_at_end: false,
            is_notified: false,
            is_drained: false,
            excepted: Vec::new(),
            steady_until: None,
        }
    }

    /// Sets the excluded types. Returns whether one was dropped, whose rows are behind the cursor.
    pub(super) fn except(&mut self, types: &[String]) -> bool {
        let is_behind = self.excepted.iter().any(|aggregate_type| !types.contains(aggregate_type));
        self.excepted = types.to_vec();
        is_behind
    }

    /// Whether this claim's messages may have been committed late.
    pub(super) const fn may_be_late(&self, seen: ClaimObservation) -> bool {
        seen.found && (self.was_at_end || seen.from_front)
    }

    /// Traffic is steady from a claim of several messages until the next gap. Claims for a fast
    /// destination follow each other so closely that many find one message or none.
    pub(super) fn is_steady(&mut self, claimed: usize, now: Instant) -> bool {
        let is_steady = claimed > 1 || self.steady_until.is_some_and(|until| now < until);
        if is_steady && claimed > 0 {
            self.steady_until = Some(now + MAX_GAP);
        }
        is_steady
    }

    pub(super) fn next(&mut self, seen: ClaimObservation) -> NextStep {
        let ClaimObservation { found, is_live_traffic, at_end, from_front, could_find_all } = seen;
        let is_idle = !found && could_find_all && self.excepted.is_empty();

        self.was_at_end = at_end;
        self.is_drained = is_idle && (self.is_drained || from_front);
        self.is_notified &= !found;
        self.idle = if found || is_live_traffic { 0 } else { self.idle + u32::from(at_end) };

        if !at_end {
            return if found { NextStep::Scan } else { NextStep::Pause };
        }
        if is_live_traffic && !self.drains {
            return NextStep::Gather;
        }
        if self.drains && is_idle {
            // Only a scan from the front can prove it.
            return if self.is_drained { NextStep::End } else { NextStep::Rewind };
        }

        if std::mem::take(&mut self.is_notified) {
            // Others took the message, or it committed late, behind the cursor. If others take them all,
            // this dispatcher must not make producers notify it again at once.
            self.idle = 0;
            return NextStep::Rewind;
        }

        NextStep::Wait {
            idle: self.idle,
            subscribes: self.idle >= SLEEP_AFTER,
            frees_connection: self.idle >= IDLE_AFTER,
        }
    }

    pub(super) const fn notified(&mut self) {
        self.is_notified = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: ClaimObservation = ClaimObservation {
        found: true,
        is_live_traffic: false,
        at_end: false,
        from_front: false,
        could_find_all: false,
    };
    const NOTHING: ClaimObservation = ClaimObservation {
        found: false,
        is_live_traffic: false,
        at_end: true,
        from_front: false,
        could_find_all: true,
    };
    const NOTHING_AT_ALL: ClaimObservation = ClaimObservation { from_front: true, ..NOTHING };

    const fn wait(idle: u32) -> NextStep {
        NextStep::Wait { idle, subscribes: idle >= 2, frees_connection: idle >= 6 }
    }

    #[test]
    fn steady_traffic_ends_at_a_gap() {
        let (mut polling, start) = (Polling::new(false), Instant::now());
        let claims = [(0, 1), (2, 2), (4, 0), (6, 1), (15, 0), (16, 0), (17, 1)];
        let steady = claims.map(|(ms, claimed)| polling.is_steady(claimed, start + Duration::from_millis(ms)));
        assert_eq!(steady, [false, true, true, true, true, false, false]);
    }

    #[test]
    fn it_pauses_only_if_all_rows_are_blocked() {
        let mut polling = Polling::new(false);
        assert_eq!(polling.next(ROWS), NextStep::Scan);
        assert_eq!(polling.next(ClaimObservation { found: false, ..ROWS }), NextStep::Pause);
        assert_eq!(polling.next(ClaimObservation { at_end: true, ..ROWS }), wait(0));
    }

    #[test]
    fn only_steady_traffic_gathers() {
        let steady = ClaimObservation { is_live_traffic: true, at_end: true, ..ROWS };
        assert_eq!(Polling::new(false).next(steady), NextStep::Gather);
        assert_eq!(Polling::new(true).next(steady), wait(0));
    }

    #[test]
    fn empty_scans_subscribe_and_then_free_the_connection() {
        let mut polling = Polling::new(false);
        for idle in 1..=7 {
            assert_eq!(polling.next(NOTHING), wait(idle));
        }
        assert_eq!(polling.next(ClaimObservation { at_end: true, ..ROWS }), wait(0), "what is found begins it anew");
        assert_eq!(polling.next(NOTHING), wait(1));
    }

    #[test]
    fn a_notification_without_messages_rewinds_once() {
        let mut polling = Polling::new(false);
        assert_eq!([polling.next(NOTHING), polling.next(NOTHING)], [wait(1), wait(2)]);
        polling.notified();
        assert_eq!(polling.next(NOTHING), NextStep::Rewind);
        assert_eq!(polling.next(NOTHING_AT_ALL), wait(1));
        polling.notified();
        assert_eq!(polling.next(ClaimObservation { at_end: true, ..ROWS }), wait(0), "found");
    }

    #[test]
    fn a_drain_ends_after_a_complete_empty_scan() {
        let mut polling = Polling::new(true);
        assert_eq!(polling.next(NOTHING), NextStep::Rewind);
        assert_eq!(
            polling.next(ClaimObservation { could_find_all: false, ..NOTHING_AT_ALL }),
            wait(2),
            "a claimed message may come back"
        );
        assert!(!polling.except(&["order".to_owned()]));
        assert_eq!(polling.next(NOTHING_AT_ALL), wait(3), "a queue is down");
        assert!(polling.except(&[]));
        assert_eq!(polling.next(ClaimObservation { at_end: false, ..NOTHING_AT_ALL }), NextStep::Pause);
        assert_eq!(polling.next(NOTHING), NextStep::End, "begun at the front, and empty ever since");
    }

    #[test]
    fn a_dropped_exclusion_needs_a_rewind() {
        let mut polling = Polling::new(false);
        let [order, payment] = ["order", "payment"].map(str::to_owned);
        assert!(!polling.except(&[order.clone(), payment.clone()]));
        assert!(polling.except(std::slice::from_ref(&order)));
        assert!(!polling.except(&[order, payment]));
    }

    #[test]
    fn late_commits_appear_at_the_front_or_end() {
        let mut polling = Polling::new(false);
        assert!(!polling.may_be_late(ROWS));
        assert!(polling.may_be_late(ClaimObservation { from_front: true, ..ROWS }));
        polling.next(NOTHING);
        assert!(polling.may_be_late(ROWS));
        assert!(!polling.may_be_late(NOTHING));
        polling.next(ROWS);
        assert!(!polling.may_be_late(ROWS));
    }
}

//! Decides when a request that is not full waits for the lanes of another one.
//!
//! Long lanes that return at different times would each travel alone, round after round. Once they
//! share a request they stay together, so one wait saves a request in every later round.
//!
//! A lane of up to three messages never waits, and neither does any lane in an idle system.
//!
//! With 60 hot aggregates beside live traffic, that saved 13% of the requests in one run, and 24% in
//! another. Time and CPU time changed by 5% at most. Lanes that start together gain nothing, unless
//! they drift apart. `benches/README.md` has the method.

use std::time::Duration;

use tokio::time::Instant;

/// Lanes with fewer messages neither wait nor are waited for.
pub(super) const LONG_LANE: usize = 4;

/// The timing of one destination's requests.
#[derive(Debug, Default)]
pub(super) struct Linger {
    round_trip: Option<Duration>,
    /// When the requests in flight started that have free entries and a long lane.
    joinable: Vec<Instant>,
}

impl Linger {
    /// A moving average; `None` before the first response.
    pub(super) const fn round_trip(&self) -> Option<Duration> {
        self.round_trip
    }

    pub(super) fn joinable_started(&mut self, now: Instant) {
        self.joinable.push(now);
    }

    pub(super) fn ended(&mut self, started: Instant, now: Instant) {
        self.joinable.retain(|other| *other != started);
        let took = now - started;
        // one timeout must not look like a slow destination
        let average = |before: Duration| (before * 7 + took.min(before * 2 + Duration::from_millis(1))) / 8;
        self.round_trip = Some(self.round_trip.map_or(took, average));
    }

    /// Until when to wait, if a response is about to arrive. Of two requests, one always is about
    /// halfway when the other returns.
    pub(super) fn until(&self, now: Instant) -> Option<Instant> {
        let round_trip = self.round_trip?;
        let arriving = self.joinable.iter().filter(|started| **started + round_trip * 2 / 5 <= now);
        arriving.map(|started| *started + round_trip * 5 / 4).filter(|overdue| *overdue > now).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn it_waits_only_while_a_response_is_about_to_arrive() {
        let start = Instant::now();
        let linger = Linger { round_trip: Some(20 * MS), joinable: vec![start] };
        let overdue = Some(start + 25 * MS);
        assert_eq!([7, 8, 24, 25].map(|ms| linger.until(start + ms * MS)), [None, overdue, overdue, None]);
    }

    #[test]
    fn nothing_waits_without_a_request_in_flight() {
        let (start, mut linger) = (Instant::now(), Linger::default());
        linger.joinable_started(start);
        linger.ended(start, start + 20 * MS);
        assert_eq!(linger.until(start + 20 * MS), None);
    }
}

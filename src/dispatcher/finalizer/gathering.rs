//! Decides when results are written.
//!
//! A write costs the database about as much as ten more rows in it. So results that nothing waits for
//! are gathered. A result after a pause is written at once, and so is one that a successor may need.
//!
//! Successes of lone messages are written every 100 ms, or as soon as a claim meets a blocked message.
//! So are a handler's successes while other lanes wait for that handler.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::statements::Settlement;
use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::capacity::WriteUrgency;
use crate::model::outcome::Verdict;

/// How long a result from the middle of a lane waits for a fuller batch.
const LINGER: Duration = Duration::from_millis(5);

/// The interval between writes of successes that nothing waits for.
const INTERVAL: Duration = Duration::from_millis(100);

/// The interval is at most this part of a lease.
const LEASE_SHARE: u32 = 50;

/// The deadline of the results that are not written yet.
#[derive(Debug)]
pub(in crate::dispatcher) struct Gathering {
    /// From the claimer: its last claim left no due message behind.
    may_delay_results: watch::Receiver<bool>,
    interval: Duration,
    max_rows: u32,
    rows: u32,
    write_by: Option<Instant>,
    /// Some results wait only while the claimer is unhurried.
    has_gathered: bool,
    written_at: Option<Instant>,
}

impl Gathering {
    pub(in crate::dispatcher) fn new(config: &DispatcherConfig) -> (watch::Sender<bool>, Self) {
        let (claimer, may_delay_results) = watch::channel(false);
        let interval = INTERVAL.min(config.lease / LEASE_SHARE);

        let gathering = Self {
            may_delay_results,
            interval,
            max_rows: config.batch_size,
            rows: 0,
            write_by: None,
            has_gathered: false,
            written_at: None,
        };
        (claimer, gathering)
    }

    pub(super) fn add(&mut self, result: &Settlement, urgency: WriteUrgency, now: Instant) {
        self.rows += 1;
        let is_done = matches!(result.verdict, Some(Verdict::Done { .. }));
        let due = if self.rows >= self.max_rows {
            now
        } else if is_done && urgency == WriteUrgency::None {
            self.has_gathered = true;
            self.written_at.map_or(now, |at| at + self.interval)
        } else if is_done && urgency == WriteUrgency::Backlog {
            self.written_at.map_or(now, |at| at + self.interval)
        } else if result.ends_lane {
            now
        } else {
            now + LINGER
        };
        self.write_by = Some(self.write_by.map_or(due, |earlier| earlier.min(due)));
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.write_by.is_some_and(|due| now >= due) || self.has_gathered && !*self.may_delay_results.borrow()
    }

    /// Waits until [`is_due`](Self::is_due).
    pub(super) async fn wait(&mut self) {
        let Some(write_by) = self.write_by else { return std::future::pending().await };
        tokio::select! {
            () = tokio::time::sleep_until(write_by) => {}
            Ok(_) = self.may_delay_results.wait_for(|may_delay_results| !may_delay_results), if self.has_gathered => {}
        }
    }

    pub(super) const fn written(&mut self, now: Instant) {
        self.rows = 0;
        self.write_by = None;
        self.has_gathered = false;
        self.written_at = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn result(verdict: Verdict, ends_lane: bool) -> Settlement {
        Settlement { verdict: Some(verdict), ends_lane, ..Settlement::default() }
    }

    fn done() -> Settlement {
        result(Verdict::Done { broker_message_id: None, broker_sequence: None }, true)
    }

    /// Right after a write, in live traffic.
    fn live(config: &DispatcherConfig) -> (watch::Sender<bool>, Gathering, Instant) {
        let ((claimer, mut gathering), now) = (Gathering::new(config), Instant::now());
        claimer.send_replace(true);
        gathering.written(now);
        (claimer, gathering, now)
    }

    #[tokio::test]
    async fn lone_successes_wait_for_the_interval() {
        let (_claimer, mut gathering, now) = live(&DispatcherConfig::default());
        gathering.add(&done(), WriteUrgency::None, now + 30 * MS);
        assert_eq!([99, 100].map(|ms| gathering.is_due(now + ms * MS)), [false, true]);
    }

    #[tokio::test]
    async fn a_result_after_a_pause_does_not_wait() {
        let (_claimer, mut gathering, now) = live(&DispatcherConfig::default());
        gathering.add(&done(), WriteUrgency::None, now + INTERVAL);
        assert!(gathering.is_due(now + INTERVAL));
    }

    #[tokio::test]
    async fn failures_and_predecessors_do_not_wait() {
        let dead = || result(Verdict::Dead { error: "x".into() }, true);
        for (settlement, urgency) in
            [(dead(), WriteUrgency::None), (dead(), WriteUrgency::Backlog), (done(), WriteUrgency::Successor)]
        {
            let (_claimer, mut gathering, now) = live(&DispatcherConfig::default());
            gathering.add(&done(), WriteUrgency::None, now);
            gathering.add(&settlement, urgency, now);
            assert!(gathering.is_due(now), "{settlement:?}");
        }
    }

    #[tokio::test]
    async fn successes_gather_beside_a_backlog() {
        let (claimer, mut gathering, now) = live(&DispatcherConfig::default());
        claimer.send_replace(false);
        gathering.add(&done(), WriteUrgency::Backlog, now);
        assert_eq!([99, 100].map(|ms| gathering.is_due(now + ms * MS)), [false, true]);
    }

    #[tokio::test]
    async fn a_result_within_a_lane_lingers() {
        let (claimer, mut gathering, now) = live(&DispatcherConfig::default());
        claimer.send_replace(false);
        gathering.add(&Settlement { ends_lane: false, ..done() }, WriteUrgency::Successor, now);
        assert_eq!([4, 5].map(|ms| gathering.is_due(now + ms * MS)), [false, true]);
    }

    #[tokio::test]
    async fn a_blocked_claim_ends_the_wait() {
        let (claimer, mut gathering, now) = live(&DispatcherConfig::default());
        gathering.written(now + Duration::from_hours(1));
        gathering.add(&done(), WriteUrgency::None, now);
        assert_eq!(gathering.wait().now_or_never(), None);
        claimer.send_replace(false);
        assert_eq!((gathering.wait().now_or_never(), gathering.is_due(now)), (Some(()), true));
    }

    #[tokio::test]
    async fn a_short_lease_and_a_full_batch_limit_the_wait() {
        let config = DispatcherConfig { lease: Duration::from_secs(1), batch_size: 2, ..DispatcherConfig::default() };
        let (_claimer, mut gathering, now) = live(&config);
        gathering.add(&done(), WriteUrgency::None, now);
        assert_eq!([19, 20].map(|ms| gathering.is_due(now + ms * MS)), [false, true]);
        gathering.add(&done(), WriteUrgency::None, now);
        assert!(gathering.is_due(now));
    }
}

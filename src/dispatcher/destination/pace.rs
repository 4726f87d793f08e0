//! Adapts a destination's concurrency to throttling: additive increase, multiplicative decrease.
//!
//! After an outage it starts with one request, and doubles in each round trip. If even one request at
//! a time is throttled, requests are spaced by a pause that doubles, and shrinks by a tenth with each
//! success. So dispatchers that share a rate limit approach it from below.

use std::time::Duration;

use tokio::time::Instant;

use crate::model::backoff::jitter;

/// The factor by which throttling lowers the limit.
const SHRINK: f64 = 0.7;
/// Round trips per increase of the limit by one. With one, a queue that allows two concurrent
/// requests would throttle every third.
const ROUNDS: f64 = 8.0;
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// A shorter pause is dropped.
const MIN_PAUSE: Duration = Duration::from_millis(1);
/// The factor by which a success shortens the pause.
const SHRINK_PAUSE: f64 = 0.9;
/// A rate limit that was lifted is noticed within this time.
const MAX_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Pace {
    /// From 1 to `max`. The fraction is progress towards the next increase.
    concurrency_limit: f64,
    max: f64,
    /// The slow start threshold: below it, each success adds one.
    threshold: f64,
    pause: Duration,
    not_before: Instant,
    shrunk_at: Option<Instant>,
}

impl Pace {
    /// Starts at maximum concurrency.
    pub(super) fn new(max: u32, now: Instant) -> Self {
        let max = f64::from(max.max(1));
        Self { concurrency_limit: max, ..Self::slow_start(max as u32, now) }
    }

    pub(super) fn slow_start(max: u32, now: Instant) -> Self {
        let max = f64::from(max.max(1));
        Self { concurrency_limit: 1.0, max, threshold: max, pause: Duration::ZERO, not_before: now, shrunk_at: None }
    }

    pub(super) fn concurrency_limit(&self) -> usize {
        self.concurrency_limit as usize
    }

    /// No request starts before this.
    pub(super) const fn not_before(&self) -> Instant {
        self.not_before
    }

    pub(super) fn succeeded(&mut self, now: Instant) {
        if self.pause.is_zero() {
            let more =
                if self.concurrency_limit < self.threshold { 1.0 } else { 1.0 / (self.concurrency_limit * ROUNDS) };
            self.concurrency_limit = (self.concurrency_limit + more).min(self.max);
        } else {
            self.pause = self.pause.mul_f64(SHRINK_PAUSE);
            if self.pause < MIN_PAUSE {
                self.pause = Duration::ZERO;
            }
            self.not_before = now + self.pause / 2 + jitter(self.pause / 2);
        }
    }

    /// Lets the next decrease start from a lower limit that is in effect.
    pub(super) fn lower_to(&mut self, limit: usize) {
        self.concurrency_limit = self.concurrency_limit.min(limit as f64);
    }

    /// Requests that were in flight together count once.
    pub(super) fn throttled(&mut self, started: Instant, now: Instant) {
        if self.shrunk_at.is_some_and(|shrunk_at| started < shrunk_at) {
            return;
        }
        self.shrunk_at = Some(now);
        if self.concurrency_limit >= 2.0 {
            self.concurrency_limit = (self.concurrency_limit * SHRINK).max(1.0);
            self.threshold = self.concurrency_limit;
        } else {
            self.concurrency_limit = 1.0;
            self.threshold = 1.0;
            self.pause = (self.pause * 2).clamp(FIRST_PAUSE, MAX_PAUSE);
            self.not_before = now + self.pause / 2 + jitter(self.pause / 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slow_start_adds_one_per_success() {
        let now = Instant::now();
        assert_eq!(Pace::new(4, now).concurrency_limit(), 4);
        let mut pace = Pace::slow_start(4, now);
        let widths: Vec<_> = (0..6)
            .map(|_| {
                let concurrency_limit = pace.concurrency_limit();
                pace.succeeded(now);
                concurrency_limit
            })
            .collect();
        assert_eq!(widths, [1, 2, 3, 4, 4, 4]);
    }

    #[tokio::test]
    async fn the_limit_recovers_by_one_in_eight_rounds() {
        let now = Instant::now();
        let mut pace = Pace::new(16, now);
        pace.throttled(now, now);
        assert_eq!(pace.concurrency_limit(), 11);
        let answers = (0..1_000)
            .take_while(|_| {
                pace.succeeded(now);
                pace.concurrency_limit() < 12
            })
            .count()
            + 1;
        assert!((8 * 9..=8 * 12).contains(&answers), "{answers} answers");
    }

    #[tokio::test]
    async fn concurrent_throttled_requests_count_once() {
        let now = Instant::now();
        let mut pace = Pace::new(16, now);
        let later = now + Duration::from_millis(10);
        (0..11).for_each(|_| pace.throttled(now, later));
        assert_eq!(pace.concurrency_limit(), 11);
        pace.throttled(later, later);
        assert_eq!(pace.concurrency_limit(), 7);
    }

    #[tokio::test]
    async fn pauses_double_and_shrink_by_a_tenth() {
        let mut now = Instant::now();
        let mut pace = Pace::slow_start(16, now);
        let mut pauses = Vec::new();
        for _ in 0..12 {
            pace.throttled(now, now);
            assert!(
                (now + pace.pause / 2..=now + pace.pause).contains(&pace.not_before()) && pace.concurrency_limit() == 1
            );
            pauses.push(pace.pause.as_millis());
            now += Duration::from_secs(6);
        }
        assert_eq!(pauses, [5, 10, 20, 40, 80, 160, 320, 640, 1_280, 2_560, 5_000, 5_000]);
        let answers = (0..1_000)
            .take_while(|_| {
                pace.succeeded(now);
                assert!((now + pace.pause / 2..=now + pace.pause).contains(&pace.not_before()));
                !pace.pause.is_zero()
            })
            .count()
            + 1;
        assert_eq!((answers, pace.concurrency_limit()), (81, 1));
        (0..12).for_each(|_| pace.succeeded(now));
        assert_eq!(pace.concurrency_limit(), 2);
    }
}

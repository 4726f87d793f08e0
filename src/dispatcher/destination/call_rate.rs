//! Spaces the calls of an event type whose provider has throttled it. No I/O: it is given the time.
//!
//! A provider limits requests per second, and each refusal pauses the whole type. So this approaches the limit from
//! below. It starts at one call per second, which doubles each second until the next refusal. From then on, a
//! refusal takes a part of the rate away, and the rate grows by 2% per second.
//!
//! A lower concurrency would not do: one quick call after another is still too many, and a slow provider needs many
//! at once to reach its limit.

use std::time::Duration;

use tokio::time::Instant;

/// In calls per second.
const MIN_RATE: f64 = 1.0;

/// Without a refusal for this long, the limit is forgotten. That is twice the longest pause.
const FORGET_AFTER: Duration = Duration::from_mins(10);

/// A timer can fire this late without lowering the rate.
const TIMER_SLACK: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct CallRate {
    per_second: f64,
    phase: Phase,
    next_start: Instant,
    lowered_at: Instant,
    /// Whether a call has succeeded since then.
    has_succeeded: bool,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    SlowStart,
    NearLimit,
}

impl CallRate {
    /// For a type whose first call has just been throttled.
    pub(super) const fn new(now: Instant) -> Self {
        Self { per_second: MIN_RATE, phase: Phase::SlowStart, next_start: now, lowered_at: now, has_succeeded: false }
    }

    /// No call starts before this.
    pub(super) const fn next_start(&self) -> Instant {
        self.next_start
    }

    /// How many calls start within a second.
    pub(super) const fn per_second(&self) -> usize {
        self.per_second.ceil() as usize
    }

    pub(super) fn is_outdated(&self, now: Instant) -> bool {
        now - self.lowered_at > FORGET_AFTER
    }

    pub(super) fn call_starts(&mut self, now: Instant) {
        let scheduled = self.next_start.max(now.checked_sub(TIMER_SLACK).unwrap_or(now));
        self.next_start = scheduled + Duration::from_secs_f64(1.0 / self.per_second);
    }

    pub(super) fn succeeded(&mut self, started: Instant) {
        if started >= self.lowered_at {
            self.has_succeeded = true;
            self.per_second += match self.phase {
                Phase::SlowStart => std::f64::consts::LN_2,
                Phase::NearLimit => 0.02,
            };
        }
    }

    /// Calls that were in flight together count once.
    pub(super) fn throttled(&mut self, started: Instant, now: Instant) {
        if started < self.lowered_at {
            return;
        }

        // A provider that accepts nothing says nothing about its rate.
        if !self.has_succeeded {
            *self = Self::new(now);
            return;
        }

        let kept_share = match self.phase {
            Phase::SlowStart => 0.7,
            Phase::NearLimit => 0.8,
        };
        *self = Self {
            per_second: (self.per_second * kept_share).max(MIN_RATE),
            phase: Phase::NearLimit,
            ..Self::new(now)
        };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Makes calls until so many have succeeded, at a provider that accepts `limit` within any second and asks for a
    /// pause of one. Returns the refusals and the time.
    fn drain(calls: usize, limit: usize, latency: Duration) -> (usize, Duration) {
        let began = Instant::now();
        let (mut rate, mut paused_until) = (CallRate::new(began), began + SECOND);
        let (mut accepted, mut in_flight) = (VecDeque::<Instant>::new(), VecDeque::new());
        let (mut left, mut refusals) = (calls, 0);

        while left > 0 {
            let now = rate.next_start().max(paused_until);
            while let Some(started) = in_flight.pop_front_if(|started| *started + latency <= now) {
                rate.succeeded(started);
            }
            while accepted.pop_front_if(|at| *at + SECOND <= now).is_some() {}

            rate.call_starts(now);
            if accepted.len() < limit {
                accepted.push_back(now);
                in_flight.push_back(now);
                left -= 1;
            } else {
                rate.throttled(now, now);
                (paused_until, refusals) = (now + SECOND, refusals + 1);
            }
        }
        (refusals, rate.next_start() - began)
    }

    #[test]
    fn the_rate_approaches_the_limit_with_few_refusals() {
        for (limit, latency) in [(5, 10), (5, 300), (5, 2_000), (25, 500), (100, 200)] {
            let (refusals, took) = drain(60 * limit, limit, Duration::from_millis(latency));
            assert!(refusals <= 12 && took <= 85 * SECOND, "{limit}/s, {latency} ms: {refusals} refusals in {took:?}");
        }
    }

    #[test]
    fn calls_that_were_in_flight_together_lower_the_rate_once() {
        let began = Instant::now();
        let mut rate = CallRate::new(began);
        (0..143).for_each(|_| rate.succeeded(began));

        (0..10).for_each(|_| rate.throttled(began + SECOND, began + 2 * SECOND));
        assert_eq!(rate.per_second(), 71);
    }

    #[test]
    fn a_provider_that_accepts_nothing_starts_the_search_again() {
        let began = Instant::now();
        let mut rate = CallRate::new(began);
        (0..100).for_each(|_| rate.succeeded(began));

        rate.throttled(began + SECOND, began + SECOND);
        rate.throttled(began + 2 * SECOND, began + 2 * SECOND);
        assert_eq!(rate.per_second(), 1);
    }
}

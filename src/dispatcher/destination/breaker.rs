//! The circuit breaker of one destination. No I/O: it is given the time.
//!
//! ```text
//!             no request succeeds                   the pause ends
//! closed ---------------------------> open ---------------------------> half open
//!    ^                                  ^                                  |   |
//!    |                                  +--------- the probe fails --------+   |
//!    +-------------------------- the probe succeeds ---------------------------+
//! ```
//!
//! While it is open, nothing is claimed or sent, and claimed messages are released (P7). While it is
//! half open, a few are claimed and one is sent. The pause has full jitter, and its ceiling doubles
//! with each failed probe.
//!
//! It opens only if nothing has succeeded since the failed request started; for a timeout, which is
//! reported late, in the second half of its wait. Its state is per process, and starts closed.

use tokio::time::Instant;

use super::pace::Pace;
use crate::model::backoff::Backoff;
use crate::model::outcome::Trouble;

/// What a response says about the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BreakerSignal {
    /// It accepted a message, or rejected one for its contents.
    Success,
    Failure(Trouble),
    Inconclusive,
}

/// A change of the breaker's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BreakerTransition {
    /// Its waiting lanes must be released.
    Opened,
    /// The probe failed. Its waiting lanes must be released.
    StaysOpen,
    Closed,
}

/// What may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendAccess {
    /// Up to this many requests in flight.
    Concurrency(usize),
    NotBefore(Instant),
    /// One message.
    Probe,
    Denied,
}

#[derive(Debug)]
enum BreakerState {
    Closed,
    Open {
        until: Instant,
        probes: u32,
    },
    /// `candidates_until`: candidates for the probe were claimed, and no more are before this.
    HalfOpen {
        probes: u32,
        candidates_until: Option<Instant>,
        is_probing: bool,
    },
}

#[derive(Debug)]
pub(crate) struct Breaker {
    state: BreakerState,
    pause: Backoff,
    max_concurrency: u32,
    pace: Pace,
    last_success: Option<Instant>,
    down_since: Option<Instant>,
}

impl Breaker {
    pub(crate) fn new(pause: Backoff, max_concurrency: u32, now: Instant) -> Self {
        let pace = Pace::new(max_concurrency, now);
        Self { state: BreakerState::Closed, pause, max_concurrency, pace, last_success: None, down_since: None }
    }

    /// Whether messages for the destination may be claimed. Turns half open when the pause is over.
    pub(crate) fn admits(&mut self, now: Instant) -> bool {
        if let BreakerState::Open { until, probes } = self.state
            && now >= until
        {
            self.state = BreakerState::HalfOpen { probes, candidates_until: None, is_probing: false };
        }
        if let BreakerState::HalfOpen { candidates_until, .. } = &mut self.state {
            candidates_until.take_if(|until| now >= *until);
        }
        self.is_closed() || self.wants_candidates()
    }

    /// When [`admits`](Self::admits) can change without a response.
    pub(crate) const fn admits_again_at(&self) -> Option<Instant> {
        match self.state {
            BreakerState::Closed => None,
            BreakerState::Open { until, .. } => Some(until),
            BreakerState::HalfOpen { candidates_until, .. } => candidates_until,
        }
    }

    /// Whether it is half open and has no candidate for the probe.
    pub(crate) const fn wants_candidates(&self) -> bool {
        matches!(self.state, BreakerState::HalfOpen { candidates_until: None, .. })
    }

    /// Messages for the destination were claimed, to be sent or released by `until`.
    pub(crate) const fn claimed(&mut self, until: Instant) {
        if let BreakerState::HalfOpen { candidates_until, .. } = &mut self.state {
            *candidates_until = Some(until);
        }
    }

    /// The candidates for a probe were released unsent.
    pub(crate) const fn released(&mut self) {
        if let BreakerState::HalfOpen { candidates_until, is_probing: false, .. } = &mut self.state {
            *candidates_until = None;
        }
    }

    pub(crate) fn access(&self, now: Instant) -> SendAccess {
        match self.state {
            BreakerState::Closed if now < self.pace.not_before() => SendAccess::NotBefore(self.pace.not_before()),
            BreakerState::Closed => SendAccess::Concurrency(self.pace.concurrency_limit()),
            BreakerState::HalfOpen { is_probing: false, .. } => SendAccess::Probe,
            BreakerState::HalfOpen { .. } | BreakerState::Open { .. } => SendAccess::Denied,
        }
    }

    pub(crate) const fn is_open(&self) -> bool {
        matches!(self.state, BreakerState::Open { .. })
    }

    pub(crate) const fn is_closed(&self) -> bool {
        matches!(self.state, BreakerState::Closed)
    }

    pub(crate) fn concurrency_limit(&self) -> usize {
        match self.state {
            BreakerState::Closed => self.pace.concurrency_limit(),
            BreakerState::HalfOpen { .. } => 1,
            BreakerState::Open { .. } => 0,
        }
    }

    /// See [`Pace::lower_to`].
    pub(crate) fn lower_concurrency_to(&mut self, limit: usize) {
        self.pace.lower_to(limit);
    }

    /// Returns whether the request is the probe.
    pub(crate) const fn request_starts(&mut self) -> bool {
        if let BreakerState::HalfOpen { is_probing, .. } = &mut self.state {
            *is_probing = true;
            return true;
        }
        false
    }

    pub(crate) const fn down_since(&self) -> Option<Instant> {
        self.down_since
    }

    pub(crate) fn request_ends(
        &mut self,
        signal: BreakerSignal,
        is_probe: bool,
        started: Instant,
        now: Instant,
    ) -> Option<BreakerTransition> {
        match signal {
            BreakerSignal::Success => self.succeeded(now),
            BreakerSignal::Failure(Trouble::Throttled) => {
                // It is up, but wants fewer requests.
                let transition = self.close(now);
                self.pace.throttled(started, now);
                transition
            }
            BreakerSignal::Failure(trouble) => self.failed(trouble, is_probe, started, now),
            BreakerSignal::Inconclusive => {
                if is_probe && let BreakerState::HalfOpen { candidates_until, is_probing, .. } = &mut self.state {
                    (*candidates_until, *is_probing) = (None, false);
                }
                None
            }
        }
    }

    fn succeeded(&mut self, now: Instant) -> Option<BreakerTransition> {
        self.last_success = Some(now);
        let transition = self.close(now);
        self.pace.succeeded(now);
        transition
    }

    fn close(&mut self, now: Instant) -> Option<BreakerTransition> {
        if self.is_closed() {
            return None;
        }
        self.state = BreakerState::Closed;
        self.down_since = None;
        self.pace = Pace::slow_start(self.max_concurrency, now);
        Some(BreakerTransition::Closed)
    }

    fn failed(
        &mut self,
        trouble: Trouble,
        is_probe: bool,
        started: Instant,
        now: Instant,
    ) -> Option<BreakerTransition> {
        let (probes, transition) = match self.state {
            BreakerState::Closed if self.had_success(trouble, started, now) => return None,
            BreakerState::Closed => (0, BreakerTransition::Opened),
            BreakerState::HalfOpen { probes, .. } if is_probe => {
                (probes.saturating_add(1), BreakerTransition::StaysOpen)
            }
            // The request started before the breaker opened.
            BreakerState::HalfOpen { .. } | BreakerState::Open { .. } => return None,
        };
        self.down_since.get_or_insert(started);
        self.state = BreakerState::Open { until: now + self.pause.full_jitter(probes), probes };
        Some(transition)
    }

    /// Whether another request succeeded while the failed one was in flight.
    fn had_success(&self, trouble: Trouble, started: Instant, now: Instant) -> bool {
        let since = if trouble == Trouble::Timeout { started + (now - started) / 2 } else { started };
        self.last_success.is_some_and(|success| success >= since)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const PAUSE: Backoff = Backoff { base: Duration::from_secs(1), cap: Duration::from_secs(30) };
    const SECOND: Duration = Duration::from_secs(1);
    const DOWN: BreakerSignal = BreakerSignal::Failure(Trouble::Network);

    fn breaker(now: Instant) -> Breaker {
        Breaker::new(PAUSE, 16, now)
    }

    fn opened(now: Instant) -> Breaker {
        let mut breaker = breaker(now);
        assert_eq!(breaker.request_ends(DOWN, false, now, now), Some(BreakerTransition::Opened));
        breaker
    }

    /// Fails the next probe, and returns the new pause.
    fn fail_probe(breaker: &mut Breaker, now: Instant) -> Duration {
        assert!(breaker.admits(now));
        breaker.claimed(now + 60 * SECOND);
        assert_eq!(breaker.access(now), SendAccess::Probe);
        assert!(breaker.request_starts());
        assert_eq!(breaker.access(now), SendAccess::Denied, "one probe at a time");
        assert!(!breaker.admits(now), "nothing more is claimed meanwhile");
        assert_eq!(breaker.request_ends(DOWN, true, now, now), Some(BreakerTransition::StaysOpen));
        breaker.admits_again_at().unwrap() - now
    }

    // P7
    #[tokio::test]
    async fn a_failure_without_successes_opens_it() {
        let start = Instant::now();
        for trouble in Trouble::ALL.into_iter().filter(|trouble| *trouble != Trouble::Throttled) {
            let mut breaker = breaker(start);
            breaker.request_ends(BreakerSignal::Success, false, start, start + SECOND);
            let sent = start + 2 * SECOND;
            assert_eq!(
                breaker.request_ends(BreakerSignal::Failure(trouble), false, sent, sent + SECOND),
                Some(BreakerTransition::Opened)
            );
            assert!(breaker.is_open() && breaker.access(sent + SECOND) == SendAccess::Denied);
        }
    }

    #[tokio::test]
    async fn a_failure_among_successes_keeps_it_closed() {
        let start = Instant::now();
        let mut breaker = breaker(start);
        breaker.request_ends(BreakerSignal::Success, false, start, start + 6 * SECOND);
        assert_eq!(breaker.request_ends(DOWN, false, start + SECOND, start + 9 * SECOND), None);
        let late = BreakerSignal::Failure(Trouble::Timeout);
        assert_eq!(breaker.request_ends(late, false, start + SECOND, start + 11 * SECOND), None);
        assert_eq!(
            breaker.request_ends(late, false, start + 3 * SECOND, start + 13 * SECOND),
            Some(BreakerTransition::Opened)
        );
    }

    #[tokio::test]
    async fn throttling_never_opens_it() {
        let now = Instant::now();
        let mut breaker = breaker(now);
        for nth in 0..100 {
            let now = now + nth * SECOND;
            assert_eq!(breaker.request_ends(BreakerSignal::Failure(Trouble::Throttled), false, now, now), None);
        }
        assert!(breaker.is_closed());
    }

    #[tokio::test]
    async fn throttling_at_one_request_delays_the_next() {
        let now = Instant::now();
        let mut breaker = Breaker::new(PAUSE, 1, now);
        breaker.request_ends(BreakerSignal::Failure(Trouble::Throttled), false, now, now);
        let SendAccess::NotBefore(at) = breaker.access(now) else { panic!("{:?}", breaker.access(now)) };
        assert!(at > now);
        assert_eq!(breaker.access(at), SendAccess::Concurrency(1));
    }

    #[tokio::test]
    async fn the_concurrency_limit_follows_the_state() {
        let now = Instant::now();
        assert_eq!(breaker(now).concurrency_limit(), 16);
        let mut breaker = opened(now);
        assert_eq!(breaker.concurrency_limit(), 0);
        assert!(breaker.admits(now + PAUSE.cap));
        assert_eq!(breaker.concurrency_limit(), 1);
    }

    #[tokio::test]
    async fn pauses_double_with_full_jitter() {
        let (mut longest, mut shortest) = ([Duration::ZERO; 8], [PAUSE.cap; 8]);
        for _ in 0..300 {
            let mut now = Instant::now();
            let mut breaker = opened(now);
            for nth in 0..8 {
                now += PAUSE.cap;
                let pause = fail_probe(&mut breaker, now);
                longest[nth] = longest[nth].max(pause);
                shortest[nth] = shortest[nth].min(pause);
            }
        }
        for (nth, (longest, shortest)) in longest.into_iter().zip(shortest).enumerate() {
            let ceiling = PAUSE.ceiling(nth as u32 + 1);
            assert!(longest <= ceiling && longest > ceiling / 2 && shortest < ceiling / 2, "{nth}: {longest:?}");
        }
    }

    #[tokio::test]
    async fn candidates_are_claimed_once_after_the_pause() {
        let now = Instant::now();
        let mut breaker = opened(now);
        let until = breaker.admits_again_at().unwrap();
        assert!(!breaker.admits(until - Duration::from_nanos(1)) || until == now);
        assert!(breaker.admits(until) && breaker.wants_candidates());
        assert!(breaker.admits(until), "nothing was found");
        breaker.claimed(until + SECOND);
        assert!(!breaker.admits(until) && !breaker.wants_candidates());
        assert!(breaker.admits(until + SECOND), "the candidates were released");
    }

    #[tokio::test]
    async fn a_successful_probe_starts_slowly() {
        let now = Instant::now();
        let mut breaker = opened(now);
        let now = now + PAUSE.cap;
        assert!(breaker.admits(now) && breaker.request_starts());
        assert_eq!(breaker.request_ends(BreakerSignal::Success, true, now, now), Some(BreakerTransition::Closed));
        assert_eq!((breaker.access(now), breaker.down_since()), (SendAccess::Concurrency(2), None));
    }

    #[tokio::test]
    async fn an_earlier_request_can_only_close_it() {
        let now = Instant::now();
        let mut breaker = opened(now);
        assert_eq!(breaker.request_ends(DOWN, false, now, now + SECOND), None);
        assert_eq!(
            breaker.request_ends(BreakerSignal::Success, false, now, now + SECOND),
            Some(BreakerTransition::Closed)
        );
    }

    #[tokio::test]
    async fn an_earlier_failure_does_not_fail_the_probe() {
        let now = Instant::now();
        let mut breaker = opened(now);
        let later = now + PAUSE.cap;
        assert!(breaker.admits(later));
        assert_eq!(breaker.request_ends(DOWN, false, now, later), None);
        assert_eq!(breaker.access(later), SendAccess::Probe);
    }

    #[tokio::test]
    async fn an_inconclusive_probe_is_repeated() {
        let now = Instant::now();
        let mut breaker = opened(now);
        let now = now + PAUSE.cap;
        assert!(breaker.admits(now));
        breaker.claimed(now + SECOND);
        assert!(breaker.request_starts());
        assert_eq!(breaker.request_ends(BreakerSignal::Inconclusive, true, now, now), None);
        assert_eq!(breaker.access(now), SendAccess::Probe);
        assert!(breaker.admits(now) && breaker.wants_candidates());
    }

    #[tokio::test]
    async fn an_outage_keeps_its_start_across_probes() {
        let now = Instant::now();
        let mut breaker = opened(now);
        fail_probe(&mut breaker, now + PAUSE.cap);
        assert_eq!(breaker.down_since(), Some(now));
    }
}

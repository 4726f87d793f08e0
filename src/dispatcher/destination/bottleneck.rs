//! Measures what a handler's messages wait for: the handler, or the database. Also notices calls that
//! all fail. No I/O.

use std::time::Duration;

use tokio::time::Instant;

use crate::model::bottleneck::{Bottleneck, FailingCalls, Shares};
use crate::model::outcome::Outcome;

/// The time constant of the moving averages.
const MEMORY: Duration = Duration::from_secs(5);

/// Fewer calls can fail in a row by chance.
const MIN_FAILED_CALLS: u64 = 3;

/// Without a further failure for this long, the messages were finished elsewhere.
const FORGET_FAILURES_AFTER: Duration = Duration::from_mins(5);

/// The recent shares of time with each bottleneck.
#[derive(Debug)]
pub(super) struct BottleneckMeter {
    current: Option<Bottleneck>,
    since: Instant,
    shares: Shares,
}

impl BottleneckMeter {
    pub(super) fn new(now: Instant) -> Self {
        Self { current: None, since: now, shares: Shares::default() }
    }

    pub(super) fn set(&mut self, bottleneck: Option<Bottleneck>, now: Instant) {
        if bottleneck != self.current {
            *self = Self { current: bottleneck, since: now, shares: self.shares(now) };
        }
    }

    pub(super) fn shares(&self, now: Instant) -> Shares {
        let kept = (-(now - self.since).div_duration_f64(MEMORY)).exp();
        let average = |before: f64, of| before * kept + if self.current == Some(of) { 1.0 - kept } else { 0.0 };
        Shares {
            handler: average(self.shares.handler, Bottleneck::Handler),
            database: average(self.shares.database, Bottleneck::Database),
        }
    }
}

/// The calls since the last success. A provider's outage that the function defers opens no breaker, so only
/// this shows it.
#[derive(Debug, Default)]
pub(super) struct FailureRun {
    calls: u64,
    first_and_last: Option<(Instant, Instant)>,
}

impl FailureRun {
    pub(super) fn note(&mut self, outcomes: &[Outcome], now: Instant) {
        if outcomes.iter().any(Outcome::is_published) {
            *self = Self::default();
        } else if outcomes.iter().any(|outcome| !outcome.is_unsent()) {
            let first = self.first_and_last.map_or(now, |(first, _)| first);
            *self = Self { calls: self.calls + 1, first_and_last: Some((first, now)) };
        }
    }

    pub(super) fn report(&self, now: Instant) -> Option<FailingCalls> {
        let (first, last) = self.first_and_last?;
        let is_current = self.calls >= MIN_FAILED_CALLS && now - last < FORGET_FAILURES_AFTER;
        is_current.then(|| FailingCalls { calls: self.calls, age_seconds: (now - first).as_secs() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bottleneck_is_what_took_most_of_the_recent_time() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut meter = BottleneckMeter::new(start);
        meter.set(Some(Bottleneck::Handler), at(0));
        meter.set(Some(Bottleneck::Database), at(60));
        assert_eq!(meter.shares(at(61)).bottleneck(), Some(Bottleneck::Handler));
        meter.set(None, at(70));
        assert_eq!(meter.shares(at(70)).bottleneck(), Some(Bottleneck::Database));
        assert_eq!(meter.shares(at(80)).bottleneck(), None);
    }
}

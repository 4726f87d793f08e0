//! How long an idle poll waits. A proxy may end requests sooner than SQS would answer them.

use std::time::Duration;

use humantime::format_duration;
use tokio::time::Instant;

/// The maximum of SQS.
const LONG: Duration = Duration::from_secs(20);
pub(super) const SHORT: Duration = Duration::from_secs(1);

/// A shorter wait costs more requests, and its cause may have been a single reset.
const RESTORE_AFTER: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct PollWait {
    /// The wait, and when it was chosen.
    shortened: Option<(Duration, Instant)>,
    /// How long the last poll lasted, if it may have been cut. A short poll then tells a cut from
    /// an outage.
    cut_after: Option<Duration>,
}

impl PollWait {
    pub(super) fn when_idle(&self) -> Duration {
        match self.shortened {
            _ if self.cut_after.is_some() => SHORT,
            Some((wait, since)) if since.elapsed() < RESTORE_AFTER => wait,
            _ => LONG,
        }
    }

    /// Notes a poll that failed after `elapsed`. Returns whether it may only have been too long.
    pub(super) fn excuses(&mut self, wait: Duration, elapsed: Duration) -> bool {
        // A connection that is dropped silently fails only at our timeout.
        self.cut_after = Some(wait.min(elapsed)).filter(|lasted| *lasted >= 2 * SHORT);
        self.cut_after.is_some()
    }

    pub(super) fn succeeded(&mut self) {
        if let Some(lasted) = self.cut_after.take() {
            let wait = Duration::from_secs(lasted.as_secs() / 2);
            self.shortened = Some((wait, Instant::now()));
            tracing::info!(wait = %format_duration(wait), "a long poll was cut, perhaps by a proxy; shortening polls");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_cut_shortens_polls_for_an_hour() {
        let mut wait = PollWait::default();
        assert!(wait.excuses(LONG, Duration::from_secs(15)));
        wait.succeeded();
        assert_eq!(wait.when_idle(), Duration::from_secs(7));
        tokio::time::advance(RESTORE_AFTER).await;
        assert_eq!(wait.when_idle(), LONG);
    }

    #[test]
    fn an_outage_does_not_shorten_polls() {
        let mut wait = PollWait::default();
        assert!(wait.excuses(LONG, 2 * LONG));
        assert!(!wait.excuses(wait.when_idle(), LONG));
        wait.succeeded();
        assert_eq!(wait.when_idle(), LONG);
    }
}

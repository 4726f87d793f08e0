//! How long a stop waits for the polls that are still open.
//!
//! SQS can give messages to a poll that its client has abandoned. They then stay hidden for the visibility
//! timeout, and block their groups. While messages keep arriving, that is likely, and each poll soon responds,
//! so it is worth waiting for. An idle poll lasts up to 20 s, which would delay every deployment.

use std::time::Duration;

use tokio::time::Instant;

/// It leaves 2 s of the stop's grace period to store and delete the last response.
const WAIT_WHEN_BUSY: Duration = Duration::from_secs(3);
/// Enough for a response that is already on its way.
const WAIT_WHEN_IDLE: Duration = Duration::from_millis(250);

/// A receiver is idle once it has had no message for this long.
const IDLE_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct LastPolls {
    last_arrival: Option<Instant>,
}

impl LastPolls {
    /// Notes that a poll has returned messages.
    pub(super) const fn note_arrival(&mut self, now: Instant) {
        self.last_arrival = Some(now);
    }

    /// When the open polls are abandoned.
    pub(super) fn deadline(&self, stopped_at: Instant) -> Instant {
        let is_busy = self.last_arrival.is_some_and(|arrival| stopped_at < arrival + IDLE_AFTER);
        stopped_at + if is_busy { WAIT_WHEN_BUSY } else { WAIT_WHEN_IDLE }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How long a stop waits, if the last message arrived this many seconds before it.
    fn wait_after(quiet_seconds: u64) -> Duration {
        let arrival = Instant::now();
        let mut last_polls = LastPolls::default();
        last_polls.note_arrival(arrival);

        let stopped_at = arrival + Duration::from_secs(quiet_seconds);
        last_polls.deadline(stopped_at) - stopped_at
    }

    #[test]
    fn a_recent_message_makes_a_stop_wait() {
        assert_eq!(wait_after(4), Duration::from_secs(3));
    }

    #[test]
    fn a_receiver_becomes_idle_again() {
        assert_eq!(wait_after(5), Duration::from_millis(250));
    }
}

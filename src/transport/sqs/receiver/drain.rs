//! Decides when a drain has emptied its queue.

use std::time::Duration;

use humantime::format_duration;
use tokio::time::Instant;

use super::queue::QueueCounts;

pub(super) struct Drain {
    counter_lag: Duration,
    /// When the queue first looked empty. Later messages do not reset it, or a drain beside
    /// producers might never end.
    first_empty: Option<Instant>,
}

impl Drain {
    pub(super) const fn new(counter_lag: Duration) -> Self {
        Self { counter_lag, first_empty: None }
    }

    /// Takes the counts after an empty poll. It does not wait for delayed messages.
    pub(super) fn is_complete(&mut self, counts: QueueCounts) -> bool {
        if counts.visible > 0 || counts.in_flight > 0 {
            return false;
        }
        if self.first_empty.is_none() && !self.counter_lag.is_zero() {
            let wait = format_duration(self.counter_lag);
            tracing::info!(%wait, "the queue looks empty; still receiving, because its message counts can lag");
        }
        self.first_empty.get_or_insert_with(Instant::now).elapsed() >= self.counter_lag
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LAG: Duration = Duration::from_mins(1);
    const EMPTY: QueueCounts = QueueCounts { visible: 0, in_flight: 0, delayed: 0 };

    #[test]
    fn exact_counts_end_a_drain_at_once() {
        assert!(Drain::new(Duration::ZERO).is_complete(EMPTY));
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_starts_at_the_first_empty_count() {
        let mut drain = Drain::new(LAG);
        assert!(!drain.is_complete(QueueCounts { visible: 1, ..EMPTY }));
        advance(LAG).await;
        assert!(!drain.is_complete(EMPTY));
        advance(LAG / 2).await;
        assert!(!drain.is_complete(EMPTY));
        advance(LAG / 2).await;
        assert!(drain.is_complete(EMPTY));
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_count_does_not_restart_the_wait() {
        let mut drain = Drain::new(LAG);
        assert!(!drain.is_complete(EMPTY));
        advance(LAG).await;
        assert!(!drain.is_complete(QueueCounts { in_flight: 1, ..EMPTY }));
        assert!(drain.is_complete(EMPTY));
    }
}

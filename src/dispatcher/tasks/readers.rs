//! Tells each SQS queue whether its inbox is [known to wait](crate::registry::readers), so that it gets runs (P2).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Task;
use crate::dispatcher::destination::DestinationState;
use crate::registry::identity::aws_address;
use crate::registry::readers;
use crate::store::{Store, StoreError};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// The pause doubles from the first, since a schedule of the same process looks right after the start.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::dispatcher) struct ReaderWatch {
    store: Store,
    queues: Vec<Arc<DestinationState>>,
    interval: Duration,
}

impl ReaderWatch {
    pub(in crate::dispatcher) const fn new(store: Store, queues: Vec<Arc<DestinationState>>) -> Self {
        Self { store, queues, interval: FIRST_INTERVAL }
    }
}

impl Task for ReaderWatch {
    const NAME: &'static str = "reader watch";
    const JITTER: f64 = 0.2;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        // Counted from before the query (P6).
        let asked_at = Instant::now();
        let readers = readers::recent(&self.store).await?;

        for queue in &self.queues {
            let address = aws_address(&queue.destination);
            let waiting = readers.iter().find(|reader| reader.obstacle.is_none() && reader.address == address);
            queue.set_inbox_waits_until(waiting.map(|reader| asked_at + reader.valid_for));
        }

        let pause = self.interval;
        self.interval = (2 * pause).min(MAX_INTERVAL);
        Ok(pause)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "the readers of the queues are unknown; retrying");
        MAX_INTERVAL
    }
}

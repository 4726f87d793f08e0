//! Keeps the counters in an application's recorder that drops idle series.
//!
//! Alerts read a counter that stands still: `OutboxNotPublishing` needs the one of published messages just when
//! nothing is published. This task never waits for the database, so it also runs during an outage.

use std::sync::Arc;
use std::time::Duration;

use super::Task;
use crate::dispatcher::destination::Destinations;
use crate::store::StoreError;
use crate::telemetry::metrics;
use crate::telemetry::repeated::LogRateLimiter;

const INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::dispatcher) struct CounterKeeper {
    /// `None` in a process that only maintains the table.
    pub(in crate::dispatcher) destinations: Option<Arc<Destinations>>,
}

impl Task for CounterKeeper {
    const NAME: &'static str = "keeper of counters";

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let targets = self.destinations.as_deref().map_or_default(Destinations::all);
        let queues: Vec<_> = targets.iter().map(|target| target.destination.label()).collect();
        metrics::touch_counters(&queues);
        Ok(INTERVAL)
    }

    fn failed(&mut self, _: &LogRateLimiter, _: &StoreError, _: u32) -> Duration {
        INTERVAL
    }
}

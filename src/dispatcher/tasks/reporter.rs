//! Stores this dispatcher's destinations and their outages, for `outbox status` and the console.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::Task;
use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::claim::request::QueueOf;
use crate::dispatcher::destination::outages::{Name, Outage, Outages, REPORT_INTERVAL};
use crate::model::outcome::{MAX_OUTAGE_WAIT, clean};
use crate::model::target::HoldKind;
use crate::registry::{self, FoundTrouble};
use crate::store::{Store, StoreError};
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::inbox::members;

/// How often the names are stored again. One that nobody stores for 30 days is forgotten.
const NAMES_INTERVAL: Duration = Duration::from_hours(1);

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// How long a shutdown waits for the last report.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// A longer name may not fit an index entry, and its failed write would block all other reports.
const MAX_NAME_BYTES: usize = 2_000;

#[derive(Clone, Debug)]
pub(in crate::dispatcher) struct Reporter {
    store: Store,
    outages: Arc<Outages>,
    owner: String,
    /// Destinations, and aggregate types that have a route.
    names: Vec<Name>,
    /// Shared by clones.
    has_stored_names: Arc<AtomicBool>,
    names_due_at: Instant,
    /// An outage that continues is reported again within this time.
    valid_for: Duration,
}

impl Reporter {
    pub(in crate::dispatcher) fn new(
        store: Store,
        config: &DispatcherConfig,
        outages: Arc<Outages>,
        queues: &[QueueOf],
    ) -> Self {
        let names = queues.iter().flat_map(|to| {
            let aggregate_type = to.aggregate_type.clone().map(|name| (HoldKind::AggregateType, name));
            let queues = members(&to.queue).filter(|member| *member != to.queue).chain([to.queue.as_str()]);
            aggregate_type.into_iter().chain(queues.map(|name| (HoldKind::Queue, name.to_owned())))
        });
        Self {
            store,
            outages,
            owner: config.owner.clone(),
            names: names.collect(),
            has_stored_names: Arc::default(),
            names_due_at: Instant::now(),
            valid_for: config.breaker.cap.max(MAX_OUTAGE_WAIT) + config.publish_timeout + 2 * REPORT_INTERVAL,
        }
    }

    /// Stores what is left at shutdown, unless the database is slow.
    pub(in crate::dispatcher) async fn flush(&self) {
        let rest = async {
            self.store_outages().await?;
            // A drain can end before the first step.
            if self.has_stored_names.load(Relaxed) { Ok(()) } else { self.store_names().await }
        };
        let _late = timeout(FLUSH_TIMEOUT, rest).await;
    }

    async fn store_names(&self) -> Result<(), StoreError> {
        if !self.has_stored_names.load(Relaxed) {
            // These types have a route now. A dispatcher that still lacks it reports that again.
            for (kind, name) in self.names.iter().filter(|(kind, _)| *kind == HoldKind::AggregateType) {
                registry::end_outage(&self.store, *kind, name, &self.owner).await?;
            }
        }
        registry::record_names(&self.store, &self.names, &self.owner).await?;
        self.has_stored_names.store(true, Relaxed);
        Ok(())
    }

    async fn store_outages(&self) -> Result<(), StoreError> {
        for (key, outage) in self.outages.unreported() {
            let (kind, name) = (key.0, key.1.as_str());
            if let Some(Outage { trouble, error, since }) = outage.as_ref().filter(|_| name.len() <= MAX_NAME_BYTES) {
                let found =
                    FoundTrouble { kind, name, trouble: *trouble, error: &clean(error), since: since.elapsed() };
                registry::record_outage(&self.store, &found, &self.owner, self.valid_for).await?;
            } else {
                registry::end_outage(&self.store, kind, name, &self.owner).await?;
            }
            self.outages.reported(&key, outage.as_ref());
        }
        Ok(())
    }
}

impl Task for Reporter {
    const NAME: &'static str = "reporter";
    // A step can store a thousand outages.
    const IS_PROMPT: bool = false;

    async fn ready(&mut self) {
        let _names_are_due = timeout_at(self.names_due_at, self.outages.changed()).await;
    }

    async fn step(&mut self) -> Result<Duration, StoreError> {
        self.store_outages().await?;
        if Instant::now() >= self.names_due_at {
            self.store_names().await?;
            self.names_due_at = Instant::now() + NAMES_INTERVAL;
        }
        Ok(Duration::ZERO)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "destination states could not be saved; retrying");
        RETRY_DELAY
    }
}

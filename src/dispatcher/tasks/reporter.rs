//! The reporter: writes down in the database where messages go and what keeps them from it, so that people see it wherever they are.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::stopped;
use crate::dispatcher::claim::request::QueueOf;
use crate::dispatcher::destination::Breakers;
use crate::dispatcher::destination::outages::{Found, Name, REPORT_EVERY};
use crate::model::config::DispatcherConfig;
use crate::model::outcome::{MAX_OUTAGE_WAIT, clean};
use crate::model::target::HoldKind;
use crate::routes;
use crate::routes::FoundTrouble;
use crate::store::{Store, StoreError};
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::upkeep::reporter";

/// How often it is reported where messages go. Who reports nothing for 30 days is forgotten.
const KNOWN_EVERY: Duration = Duration::from_hours(1);

/// How long to wait after the database did not take it.
const AGAIN: Duration = Duration::from_secs(5);

/// How long the end of a dispatcher may wait for the database to take the rest.
const END_WITHIN: Duration = Duration::from_secs(1);

/// A longer name may not fit an index entry, and its failed write would block all other reports.
const MAX_NAME_BYTES: usize = 2_000;

#[derive(Debug)]
pub(crate) struct Reporter {
    store: Store,
    breakers: Arc<Breakers>,
    owner: String,
    /// Queues, and aggregate types that have a route.
    known: Vec<Name>,
    is_known: AtomicBool,
    /// What is reported counts for so long. What lasts is found again within this time.
    lasts: Duration,
}

impl Reporter {
    pub(crate) fn new(store: Store, config: &DispatcherConfig, breakers: Arc<Breakers>, queues: &[QueueOf]) -> Self {
        let known = queues.iter().flat_map(|to| {
            let aggregate_type = to.aggregate_type.clone().map(|name| (HoldKind::AggregateType, name));
            aggregate_type.into_iter().chain([(HoldKind::Queue, to.queue.clone())])
        });
        let lasts = config.breaker.cap.max(MAX_OUTAGE_WAIT) + config.publish_timeout + 2 * REPORT_EVERY;
        Self {
            store,
            breakers,
            owner: config.owner.clone(),
            known: known.collect(),
            is_known: AtomicBool::new(false),
            lasts,
        }
    }

    /// Reports what is found, until asked to stop.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let failed = Repeated::default();
        let mut known_until = Instant::now();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.breakers.troubles.wait() => {}
                () = tokio::time::sleep_until(known_until) => {}
            }
            while let Err(error) = self.report_all(&mut known_until).await {
                repeated!(target: LOG, failed, warn, %error, "destination states could not be saved; retrying");
                if stopped(&stop, AGAIN).await {
                    return;
                }
            }
        }
    }

    /// Reports the rest, unless the database is slow.
    pub(crate) async fn end(&self) {
        let rest = async {
            self.report().await?;
            // a drain may be shorter than the first word of it
            if self.is_known.load(Relaxed) { Ok(()) } else { self.know().await }
        };
        let _late = timeout(END_WITHIN, rest).await;
    }

    async fn report_all(&self, known_until: &mut Instant) -> Result<(), StoreError> {
        self.report().await?;
        if Instant::now() >= *known_until {
            self.know().await?;
            *known_until = Instant::now() + KNOWN_EVERY;
        }
        Ok(())
    }

    async fn know(&self) -> Result<(), StoreError> {
        if !self.is_known.load(Relaxed) {
            // a route was added, as was asked for: a dispatcher that still has none finds its messages again
            for (kind, name) in self.known.iter().filter(|(kind, _)| *kind == HoldKind::AggregateType) {
                routes::end_outage(&self.store, *kind, name, &self.owner).await?;
            }
        }
        routes::record_names(&self.store, &self.known, &self.owner).await?;
        self.is_known.store(true, Relaxed);
        Ok(())
    }

    async fn report(&self) -> Result<(), StoreError> {
        for (name, found) in self.breakers.troubles.news() {
            let (kind, of) = (name.0, name.1.as_str());
            if let Some(Found { trouble, error, since }) = found.as_ref().filter(|_| of.len() <= MAX_NAME_BYTES) {
                let (trouble, since) = (*trouble, since.elapsed());
                let found = FoundTrouble { kind, name: of, trouble, error: &clean(error), since };
                routes::record_outage(&self.store, &found, &self.owner, self.lasts).await?;
            } else {
                routes::end_outage(&self.store, kind, of, &self.owner).await?;
            }
            self.breakers.troubles.reported(&name, found.as_ref());
        }
        Ok(())
    }
}

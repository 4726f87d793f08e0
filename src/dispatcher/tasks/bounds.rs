//! Advances the bounds from which a dispatcher scans.

use std::time::Duration;

use chrono::TimeDelta;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Task;
use crate::message::MessageId;
use crate::store::bounds::{Bounds, Fronts, Horizon};
use crate::store::{Store, StoreError, failed};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

const INTERVAL: Duration = Duration::from_secs(1);

/// A claim can afford a shorter scan from the start of its indexes once a second.
const SLOW_SCAN: Duration = Duration::from_millis(10);

pub(crate) fn survey(store: Store) -> Survey {
    Survey::new(store, SLOW_SCAN)
}

/// A drain must see every due message before it ends, so it always scans from the start.
pub(crate) fn survey_for_drain(store: Store) -> Survey {
    Survey::new(store, Duration::MAX)
}

/// Full scans of the indexes take 1% of the time.
const FULL_SCAN_SHARE: u32 = 100;

/// After hours under one snapshot, a full scan exceeds the usual query timeout.
const FULL_SCAN_TIMEOUT: Duration = Duration::from_mins(2);

/// An UPDATE makes a row due as of the start of its transaction, shortly before it takes its lock.
const MARGIN: TimeDelta = TimeDelta::seconds(2);

/// Finds bounds for the statements of [`store`](Self::store).
#[derive(Debug)]
pub struct Survey {
    store: Store,
    bounds: watch::Sender<Bounds>,
    /// The next horizon, and the transactions that must end first.
    raised: Option<(Horizon, Vec<String>)>,
    slow_scan: Duration,
    last_full_scan: Duration,
    full_scan_at: Instant,
    /// The fronts may not account for messages from this id on.
    unseen: MessageId,
}

impl Survey {
    /// Fronts are used only while a full scan takes at least `slow_scan`.
    #[must_use]
    pub fn new(store: Store, slow_scan: Duration) -> Self {
        let (bounds, receiver) = watch::channel(Bounds::default());
        Self {
            store: Store { bounds: Some(receiver), ..store },
            bounds,
            raised: None,
            slow_scan,
            last_full_scan: Duration::ZERO,
            full_scan_at: Instant::now(),
            unseen: 0,
        }
    }

    /// The store that uses the bounds.
    #[must_use]
    pub fn store(&self) -> Store {
        self.store.clone()
    }

    /// Advances the bounds.
    ///
    /// # Errors
    /// A statement failed. The fronts are then discarded, so that they cannot hide a message.
    pub async fn step(&mut self) -> Result<(), StoreError> {
        let stepped = async {
            self.advance_horizon().await?;
            self.advance_fronts().await
        };
        let stepped = stepped.await;
        if stepped.is_err() {
            self.bounds.send_modify(|bounds| bounds.fronts = Fronts::default());
        }
        stepped.map_err(failed("advance the scan bounds"))
    }

    async fn advance_horizon(&mut self) -> Result<(), sqlx::Error> {
        let raised = sqlx::query_file_as!(Horizon, "src/dispatcher/sql/horizon_raise.sql")
            .fetch_one(self.store.executor())
            .await?;
        let known = self.store.bounds();
        if raised.server != known.horizon.server {
            self.bounds.send_replace(Bounds::default());
        } else if raised.id == known.horizon.id && known.fronts == Fronts::default() {
            return Ok(());
        }
        let writers =
            sqlx::query_file!("src/dispatcher/sql/horizon_writers.sql").fetch_one(self.store.executor()).await?;
        let candidates = self.raised.take().into_iter().chain([(raised, writers.transactions.clone())]);
        for (horizon, awaited) in candidates.filter(|(horizon, _)| horizon.server == writers.server) {
            if awaited.iter().any(|transaction| writers.transactions.contains(transaction)) {
                self.raised = Some((horizon, awaited));
                break;
            }
            self.bounds.send_modify(|bounds| bounds.horizon = horizon);
        }
        Ok(())
    }

    /// Continues from the last fronts. A full scan now and then finds what a manual UPDATE put before them.
    async fn advance_fronts(&mut self) -> Result<(), sqlx::Error> {
        let Bounds { horizon, fronts } = self.store.bounds();
        let is_full = fronts == Fronts::default() || Instant::now() >= self.full_scan_at;
        let (from, unseen) = if is_full { (Fronts::default(), MessageId::MAX) } else { (fronts, self.unseen) };
        let until = horizon.at - MARGIN;
        let store = Store { within: if is_full { Some(FULL_SCAN_TIMEOUT) } else { self.store.within }, ..self.store() };
        let found = sqlx::query_file!("src/dispatcher/sql/fronts.sql", from.due, from.leased, until, unseen)
            .fetch_one(store.executor())
            .await?;
        let mut fronts = Fronts { due: found.due, leased: found.leased };
        if is_full {
            let latest = Duration::try_from_secs_f64(found.seconds).unwrap_or_default();
            // one slow scan may only be a busy server
            let took = std::mem::replace(&mut self.last_full_scan, latest).min(latest);
            self.full_scan_at = Instant::now() + took * FULL_SCAN_SHARE;
            if took < self.slow_scan {
                fronts = Fronts::default();
            }
        }
        self.unseen = horizon.id;
        self.bounds.send_modify(|bounds| bounds.fronts = fronts);
        Ok(())
    }
}

impl Task for Survey {
    const NAME: &'static str = "surveyor";
    const IS_PROMPT: bool = false;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        Self::step(self).await.map(|()| INTERVAL)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "scan bounds are stale; claims may be slower");
        INTERVAL
    }
}

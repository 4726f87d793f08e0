//! Parks waiting messages so that claims do not scan them again, and sweeps for heads left parked.
//!
//! Order depends on neither.
//!
//! A message is parked once it has been due for a second behind another. The transaction that finishes
//! its predecessor unparks it, so the sweep finds only heads that a manual edit has left. Each task
//! rests nine times as long as it worked.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::Task;
use crate::dispatcher::wakeup::{WakeReason, Wakeup};
use crate::message::MessageId;
use crate::store::{Position, Store, StoreError, failed};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// Rows per step of parking, and aggregates per step of a sweep.
const STEP: u32 = 500;

/// A message that has waited this long is parked. Most are sent with their head long before.
const PARK_AFTER: Duration = Duration::from_secs(1);

const MIN_PAUSE: Duration = Duration::from_millis(10);
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// Polling all due messages whenever a claim has seen some that wait.
pub(in crate::dispatcher) struct Parker {
    store: Store,
    saw_waiting: Arc<Notify>,
    from: Option<Position>,
}

impl Parker {
    pub(in crate::dispatcher) const fn new(store: Store, saw_waiting: Arc<Notify>) -> Self {
        Self { store, saw_waiting, from: None }
    }
}

impl Task for Parker {
    const NAME: &'static str = "parker";
    const REST: u32 = 9;

    async fn ready(&mut self) {
        if self.from.is_none() {
            self.saw_waiting.notified().await;
        }
    }

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let parked = park(&self.store, self.from, STEP, PARK_AFTER).await?;
        metrics::parked(parked.rows);
        self.from = (!parked.ended).then_some(parked.reached);
        Ok(if parked.ended { PARK_AFTER } else { MIN_PAUSE })
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "park failed; retrying");
        PARK_AFTER
    }
}

/// Visits every aggregate that has parked messages, again and again.
pub(in crate::dispatcher) struct Sweeper {
    store: Store,
    wakeup: Arc<Wakeup>,
    /// Counts the heads that it unparks.
    stranded: Arc<AtomicU64>,
    after: String,
}

impl Sweeper {
    pub(in crate::dispatcher) const fn new(store: Store, wakeup: Arc<Wakeup>, stranded: Arc<AtomicU64>) -> Self {
        Self { store, wakeup, stranded, after: String::new() }
    }
}

impl Task for Sweeper {
    const NAME: &'static str = "sweeper";
    const JITTER: f64 = 0.5;
    const REST: u32 = 9;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let Swept { stranded, reached } = sweep(&self.store, &self.after, STEP).await?;
        if !stranded.is_empty() {
            self.stranded.fetch_add(stranded.len() as u64, Ordering::Relaxed);
            metrics::stranded(stranded.len());
            tracing::warn!(
                { message.ids = ?stranded },
                "unparked heads that had no predecessor, possibly after a manual change"
            );
            self.wakeup.wake(WakeReason::Unparked);
        }
        let pause = if reached.is_some() { MIN_PAUSE } else { SWEEP_INTERVAL };
        self.after = reached.unwrap_or_default();
        Ok(pause)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "sweep failed; retrying");
        SWEEP_INTERVAL
    }
}

/// The result of one step of parking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parked {
    /// Rows parked.
    pub rows: u64,
    /// No row that has been due long enough follows `reached`.
    pub ended: bool,
    /// Where the next step continues.
    pub reached: Position,
}

/// The result of one step of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swept {
    /// Heads that were parked without a predecessor, and are due now.
    pub stranded: Vec<MessageId>,
    /// The next step continues after this aggregate. `None` at the end, or if another dispatcher sweeps.
    pub reached: Option<String>,
}

/// Polling up to `limit` rows that have been due for `due_for`, and parks those behind a pending or
/// dead one. Waits for no lock.
pub(crate) async fn park(
    store: &Store,
    from: Option<Position>,
    limit: u32,
    due_for: Duration,
) -> Result<Parked, StoreError> {
    let from = from.unwrap_or_else(|| store.bounds().fronts.position());
    let row =
        sqlx::query_file!("src/dispatcher/sql/park.sql", from.at, from.id, i64::from(limit), due_for.as_secs_f64())
            .fetch_one(store.executor())
            .await
            .map_err(failed("park"))?;
    Ok(Parked {
        rows: u64::try_from(row.parked).unwrap_or(0),
        ended: row.ended,
        reached: Position::new(row.reached_at, row.reached_id),
    })
}

/// Unparks the stranded heads of up to `limit` aggregates after `after`. Does nothing while another
/// sweep of this outbox runs.
pub(crate) async fn sweep(store: &Store, after: &str, limit: u32) -> Result<Swept, StoreError> {
    let row = sqlx::query_file!("src/dispatcher/sql/sweep.sql", after, i64::from(limit))
        .fetch_one(store.executor())
        .await
        .map_err(failed("sweep"))?;
    Ok(Swept { stranded: row.unparked, reached: row.reached.filter(|_| !row.ended) })
}

//! The parker: parks rows that wait, so that no claim scans them again, and sweeps for heads that were left parked.
//!
//! Both are for speed and for repair only; order does not depend on either. They take a tenth of one connection's time at
//! the most, because rows that wait cost a claim little and once a second.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::RngExt as _;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::stopped;
use crate::dispatcher::wakeup::{Reason, Wakeup};
use crate::message::MessageId;
use crate::store::{Position, Store, StoreError, failed};
use crate::telemetry::health::Pulse;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::claim::parker";

/// Rows of one step of parking, aggregates of one step of a sweep.
const STEP: u32 = 500;

/// A row that waits this long is parked. Most rows behind others go out with them long before.
const PARK_AFTER: Duration = Duration::from_secs(1);

/// The pause after a step is this many times as long as the step.
const PAUSE_SHARE: u32 = 9;

/// Shortest pause between steps.
const MIN_PAUSE: Duration = Duration::from_millis(10);

/// Longest pause because of a step that took long: it may have been the database that stood still for some seconds, and
/// a head that a change by hand left parked must not wait nine times as long for the next scan.
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// Pause between two sweeps; jittered up to twice as long.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Parker {
    store: Store,
    /// A claim saw rows that wait.
    seen: Notify,
    stranded: AtomicU64,
}

impl Parker {
    pub(crate) fn new(store: Store) -> Self {
        Self { store, seen: Notify::new(), stranded: AtomicU64::new(0) }
    }

    /// There are rows to park. Calls while it parks are coalesced.
    pub(crate) fn wake(&self) {
        self.seen.notify_one();
    }

    /// Stranded heads found so far.
    pub(crate) fn stranded(&self) -> u64 {
        self.stranded.load(Ordering::Relaxed)
    }

    /// Parks from the front to the end whenever a claim saw rows that wait, until asked to stop.
    pub(crate) async fn park(self: Arc<Self>, pulse: Pulse, stop: CancellationToken) {
        let mut from = None;
        let failed = Repeated::default();
        loop {
            if from.is_none() {
                tokio::select! {
                    () = stop.cancelled() => return,
                    () = self.seen.notified() => {}
                }
            }
            let started = Instant::now();
            let mut pause = MIN_PAUSE;
            match pulse.during(self.store.park(from, STEP, PARK_AFTER)).await {
                Ok(parked) => {
                    metrics::parked(parked.rows);
                    from = Some(parked.reached).filter(|_| !parked.ended);
                    if parked.ended {
                        // what waits now was seen, and is parked when it has waited long enough
                        pause = PARK_AFTER;
                    }
                }
                Err(error) => {
                    repeated!(target: LOG, failed, warn, %error, "park failed; retrying");
                    pause = PARK_AFTER;
                }
            }
            if stopped(&stop, after_step(pause, started.elapsed())).await {
                return;
            }
        }
    }

    /// Sweeps over every aggregate with parked rows, again and again, until asked to stop.
    pub(crate) async fn sweep(self: Arc<Self>, wakeup: Arc<Wakeup>, pulse: Pulse, stop: CancellationToken) {
        let mut after = String::new();
        let failed = Repeated::default();
        loop {
            let started = Instant::now();
            let mut pause = SWEEP_INTERVAL.mul_f64(rand::rng().random_range(1.0..=2.0));
            match pulse.during(self.store.sweep(&after, STEP)).await {
                Ok(swept) => {
                    if !swept.stranded.is_empty() {
                        self.stranded.fetch_add(swept.stranded.len() as u64, Ordering::Relaxed);
                        metrics::stranded(swept.stranded.len());
                        tracing::warn!(
                                                    target: LOG,
                        { message.ids = ?swept.stranded },
                        "unparked heads that had no predecessor, possibly after a manual change"
                                                );
                        wakeup.wake(Reason::Unparked);
                    }
                    if swept.reached.is_some() {
                        pause = MIN_PAUSE;
                    }
                    after = swept.reached.unwrap_or_default();
                }
                Err(error) => repeated!(target: LOG, failed, warn, %error, "sweep failed; retrying"),
            }
            if stopped(&stop, after_step(pause, started.elapsed())).await {
                return;
            }
        }
    }
}

/// The pause after a step that took so long.
fn after_step(pause: Duration, took: Duration) -> Duration {
    pause.max((took * PAUSE_SHARE).min(MAX_PAUSE))
}

/// What one step of parking did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parked {
    /// Rows parked.
    pub rows: u64,
    /// No row that has been due so long is left behind `reached`.
    pub ended: bool,
    /// Where the next step continues.
    pub reached: Position,
}

/// What one step of a sweep found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swept {
    /// Heads that were parked with nothing in front of them; they are ready now.
    pub stranded: Vec<MessageId>,
    /// Aggregate after which the next step continues; `None`: no aggregate is left, or another dispatcher sweeps.
    pub reached: Option<String>,
}

/// Scans up to `limit` rows that have been due for `due_for`, from a position on (`None`: from the front), and
/// parks those that wait behind a pending or dead row. Waits for no lock.
///
/// # Errors
/// The statement failed; nothing was parked.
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
        reached: Position { at: row.reached_at, id: row.reached_id },
    })
}

/// Scans the oldest parked row of up to `limit` aggregates after the aggregate `after` (`""`: from the first), and
/// unparks those that nothing is in front of. One sweep at a time in a database: while another one runs, this does
/// nothing.
///
/// # Errors
/// The statement failed; nothing was unparked.
pub(crate) async fn sweep(store: &Store, after: &str, limit: u32) -> Result<Swept, StoreError> {
    let row = sqlx::query_file!("src/dispatcher/sql/sweep.sql", after, i64::from(limit))
        .fetch_one(store.executor())
        .await
        .map_err(failed("sweep"))?;
    Ok(Swept { stranded: row.unparked, reached: row.reached.filter(|_| !row.ended) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_followed_by_nine_times_its_time_but_never_by_more_than_five_seconds_for_that() {
        let ms = Duration::from_millis;
        assert_eq!(after_step(MIN_PAUSE, ms(1)), ms(10));
        assert_eq!(after_step(MIN_PAUSE, ms(20)), ms(180));
        assert_eq!(after_step(MIN_PAUSE, ms(4_000)), ms(5_000));
        assert_eq!(after_step(ms(7_000), ms(4_000)), ms(7_000));
    }
}

//! Deletes messages that have been done for longer than the retention. Dispatchers take turns.
//!
//! A turn lasts a minute, and the task rests four times as long as it worked.

use std::time::Duration;

use tokio::time::Instant;

use super::Task;
use crate::inbox;
use crate::repair::reconcile::retention::{self, Needed};
use crate::repair::resend;
use crate::store::{Position, Store, StoreError, failed};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// Rows per step.
const STEP: u32 = 1_000;

/// How long one dispatcher may purge. What expires meanwhile is left to the next turn.
const TURN: Duration = Duration::from_mins(1);

/// How often a dispatcher asks for the turn.
const INTERVAL: Duration = Duration::from_secs(10);

static UNCOUNTED: LogRateLimiter = LogRateLimiter::new();

pub(in crate::dispatcher) struct Purger {
    store: Store,
    retention: Duration,
    /// When its turn ends.
    turn: Option<Instant>,
    /// Where the next step continues. A pass can need several turns to get past the rows that it keeps.
    position: Option<Position>,
}

impl Purger {
    pub(in crate::dispatcher) const fn new(store: Store, retention: Duration) -> Self {
        Self { store, retention, turn: None, position: None }
    }
}

impl Task for Purger {
    const NAME: &'static str = "purger";
    const JITTER: f64 = 0.5;
    const REST: u32 = 4;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        metrics::set(&metrics::RETENTION, self.retention.as_secs_f64());

        match self.turn.take() {
            None => {
                // Counted from before the request, so that it ends here first.
                let until = Instant::now() + TURN;
                self.turn = purge_turn(&self.store, TURN).await?.then_some(until);
            }
            Some(until) if Instant::now() < until => {
                let purged = purge(&self.store, self.position, STEP, self.retention).await?;
                self.turn = (!purged.ended).then_some(until);
                self.position = (!purged.ended).then_some(purged.reached);
            }
            Some(_) => {}
        }
        Ok(if self.turn.is_some() { Duration::ZERO } else { INTERVAL })
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "done messages could not be purged; retrying");
        INTERVAL
    }
}

/// The result of one step of a purge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purged {
    /// Rows deleted.
    pub rows: u64,
    /// No expired row follows `reached`.
    pub ended: bool,
    /// Where the next step continues.
    pub reached: Position,
}

/// Deletes up to `limit` rows that have been done for `done_for`, and then the expired records of an
/// inbox and of resends. Waits for no lock.
///
/// It keeps a row that overtook an unfinished one, one that an inbox's handler has not applied, and those that a
/// [schedule needs](retention).
pub(crate) async fn purge(
    store: &Store,
    from: Option<Position>,
    limit: u32,
    done_for: Duration,
) -> Result<Purged, StoreError> {
    let needed = retention::needed(store, done_for).await?;
    purge_except(store, from, limit, done_for, &needed).await
}

/// Like [`purge`], but the caller says what to leave for schedules.
pub(crate) async fn purge_except(
    store: &Store,
    from: Option<Position>,
    limit: u32,
    done_for: Duration,
    needed: &Needed,
) -> Result<Purged, StoreError> {
    let from = from.unwrap_or(Position::FRONT);
    let query = sqlx::query_file!(
        "src/dispatcher/sql/purge.sql",
        done_for.as_secs_f64(),
        i64::from(limit),
        from.at,
        from.id,
        &needed.missing,
        needed.uncompared_since
    );
    let row = query.fetch_one(store.executor()).await.map_err(failed("purge"))?;

    let rows = row.purged.len();
    if rows > 0 {
        count_purged(store, rows).await;
    }
    let reached = Position { at: row.reached_at, id: row.reached_id };
    let ended = row.ended
        && inbox::purge_records(store, limit, done_for).await?
        && resend::purge_resends(store, limit, done_for).await?;
    Ok(Purged { rows: rows as u64, ended, reached })
}

/// Takes the turn to purge for this long. `false` while another dispatcher has it.
pub(crate) async fn purge_turn(store: &Store, lasts: Duration) -> Result<bool, StoreError> {
    let taken = sqlx::query_file!("src/dispatcher/sql/purge_turn.sql", lasts.as_secs_f64());
    let taken = taken.fetch_optional(store.executor()).await.map_err(failed("schedule a purge"))?;
    Ok(taken.is_some())
}

/// A failure is only logged: the rows are deleted already.
async fn count_purged(store: &Store, rows: usize) {
    let counted = sqlx::query_file!("src/dispatcher/sql/purge_count.sql", rows as i64).execute(store.executor()).await;
    if let Err(error) = counted {
        repeated!(UNCOUNTED, warn, %error, rows, "purged rows are missing from outbox_purged_total");
    }
}

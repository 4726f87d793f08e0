//! The purger: deletes what has been done for longer than the retention. One dispatcher of a fleet at a time, in small steps.

use std::time::Duration;

use rand::RngExt as _;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::stopped;
use crate::inbox;
use crate::resend;
use crate::store::{Position, Store, StoreError, failed};
use crate::telemetry::health::Pulse;
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::upkeep::purger";
/// The released log target.
const LOG_PURGE: &str = "ordered_outbox::store::maintenance::purge";

/// Rows of one step.
const STEP: u32 = 1_000;

/// The pause after a step is this many times as long as the step; jittered up to a half more.
const PAUSE_SHARE: f64 = 4.0;

/// How long a dispatcher has the turn to purge. What has grown old meanwhile is for the next turn.
const TURN: Duration = Duration::from_mins(1);

/// How often it is asked whose turn it is; jittered down to half.
const ASK_EVERY: Duration = Duration::from_secs(10);

/// Purges whenever it has the turn, until asked to stop.
pub(crate) async fn run(store: Store, retention: Duration, pulse: Pulse, stop: CancellationToken) {
    let failed = Repeated::default();
    loop {
        if let Err(error) = take_turn(&store, retention, &pulse, &stop).await {
            repeated!(target: LOG, failed, warn, %error, "done messages could not be purged; retrying");
        }
        let pause = ASK_EVERY.mul_f64(rand::rng().random_range(0.5..=1.0));
        if stopped(&stop, pause).await {
            return;
        }
    }
}

/// Purges until nothing so old is left, if it is nobody else's turn, and as long as this one lasts.
async fn take_turn(
    store: &Store,
    retention: Duration,
    pulse: &Pulse,
    stop: &CancellationToken,
) -> Result<(), StoreError> {
    // read before the turn is taken: it ends here before it ends there
    let begun = Instant::now();
    if !pulse.during(store.purge_turn(TURN)).await? {
        return Ok(());
    }
    let mut from = None;
    while begun.elapsed() < TURN {
        let started = Instant::now();
        let purged = pulse.during(store.purge(from, STEP, retention)).await?;
        let pause = started.elapsed().mul_f64(PAUSE_SHARE * rand::rng().random_range(1.0..=1.5));
        if purged.ended || stopped(stop, pause).await {
            break;
        }
        from = Some(purged.reached);
    }
    Ok(())
}

/// A purge is many calls.
static UNCOUNTED: Repeated = Repeated::new();

/// What one step of a purge did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purged {
    /// Rows deleted.
    pub rows: u64,
    /// No row that has been done for so long is left behind `reached`.
    pub ended: bool,
    /// Where the next step continues.
    pub reached: Position,
}

/// Scans up to `limit` rows that have been done for `done_for`, from a position on (`None`: from the front), and deletes
/// them. Never a row in another state, nor one that was sent before an earlier row of its aggregate, as long as that is
/// unfinished, nor one that an inbox's handler has not applied. Waits for no lock.
/// Then deletes the expired records of an inbox and of resends.
pub(crate) async fn purge(
    store: &Store,
    from: Option<Position>,
    limit: u32,
    done_for: Duration,
) -> Result<Purged, StoreError> {
    let from = from.unwrap_or(Position::FRONT);
    let row =
        sqlx::query_file!("src/dispatcher/sql/purge.sql", done_for.as_secs_f64(), i64::from(limit), from.at, from.id)
            .fetch_one(store.executor())
            .await
            .map_err(failed("purge"))?;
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

/// Takes the turn to purge, for so long: `false` while it is another dispatcher's. So a fleet purges as much as one of it.
///
/// # Errors
/// The statement failed; it may be nobody's turn until this one would have ended.
pub(crate) async fn purge_turn(store: &Store, lasts: Duration) -> Result<bool, StoreError> {
    let taken = sqlx::query_file!("src/dispatcher/sql/purge_turn.sql", lasts.as_secs_f64());
    let taken = taken.fetch_optional(store.executor()).await.map_err(failed("schedule a purge"))?;
    Ok(taken.is_some())
}

/// The rows are gone, counted or not.
async fn count_purged(store: &Store, rows: usize) {
    let counted = sqlx::query_file!("src/dispatcher/sql/purge_count.sql", rows as i64).execute(store.executor()).await;
    if let Err(error) = counted {
        repeated!(target: LOG_PURGE, UNCOUNTED, warn, %error, rows, "purged rows are missing from outbox_purged_total");
    }
}

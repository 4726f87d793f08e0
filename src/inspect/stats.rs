//! Counts for `outbox status`. They may read the whole table.

use serde::Serialize;
use sqlx::Executor as _;

use crate::message::MessageId;
use crate::model::outcome::{HANDLER_FAILED, without_response};
use crate::store::{Store, StoreError, failed};

/// How many rows have a status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StatusCount {
    /// `pending`, `processing`, `done` or `dead`.
    pub status: String,
    /// Rows.
    pub count: i64,
}

/// How many undelivered rows have spent this many attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct AttemptsCount {
    /// Attempts spent.
    pub attempts: i32,
    /// Rows.
    pub count: i64,
}

/// The state of the outbox.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Stats {
    /// Rows by status, in the order of the state machine; all four, zero included.
    pub depth: Vec<StatusCount>,
    /// Age of the oldest `pending` or `processing` row in seconds, since it first became due; `None` if there is
    /// none. The number to watch: it rises without end when delivery stops.
    pub oldest_undelivered_seconds: Option<f64>,
    /// `processing` rows whose lease ran out and that nobody took over yet.
    pub expired_leases: i64,
    /// `pending` rows that are not due yet: scheduled, in backoff or deferred.
    pub not_yet_due: i64,
    /// Aggregates with a dead row, except one that only waits for a predecessor.
    pub gated_aggregates: i64,
    /// `pending` rows behind the first dead row of those aggregates.
    pub waiting_behind_gates: i64,
    /// `pending` rows behind a row of their aggregate that is not due yet.
    pub waiting_behind_not_yet_due: i64,
    /// `dead` rows that only wait for a predecessor: the one at which an aggregate waits, and those behind it.
    #[serde(skip_serializing_if = "is_zero")]
    pub waiting_for_predecessors: i64,
    /// `pending` rows behind those, in aggregates that are not gated.
    #[serde(skip_serializing_if = "is_zero")]
    pub waiting_behind_waits: i64,
    /// Attempts of undelivered rows, ascending.
    pub attempts: Vec<AttemptsCount>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(crate) const fn is_zero(count: &i64) -> bool {
    *count == 0
}

/// Reads the state of the outbox. Its cost grows with the number of messages.
#[expect(clippy::disallowed_methods, reason = "several statements on one snapshot; nothing is written")]
pub(crate) async fn stats(store: &Store) -> Result<Stats, StoreError> {
    // One snapshot, so that the numbers agree; and plans for what these statements do, which is to read the table.
    let mut tx = store
        .take(|| store.pool.begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"))
        .await
        .map_err(failed("start the status transaction"))?;
    tx.execute(
        "SET LOCAL enable_seqscan = on; SET LOCAL plan_cache_mode = force_custom_plan; SET LOCAL jit = off; \
         SET LOCAL idle_in_transaction_session_timeout = '10s'",
    )
    .await
    .map_err(failed("start the status transaction"))?;

    if let Some(schema) = &store.schema {
        // Through a pooler, the session has no search_path.
        let path = format!("SET LOCAL search_path = {}", crate::store::quoted(schema));
        tx.execute(sqlx::AssertSqlSafe(path)).await.map_err(failed("start the status transaction"))?;
    }

    let depth = sqlx::query_file_as!(StatusCount, "src/inspect/sql/stats_depth.sql")
        .fetch_all(store.within(&mut tx))
        .await
        .map_err(failed("count rows by status"))?;
    let waiting = sqlx::query_file!("src/inspect/sql/stats_waiting.sql")
        .fetch_one(store.within(&mut tx))
        .await
        .map_err(failed("read the backlog"))?;
    let attempts = sqlx::query_file_as!(AttemptsCount, "src/inspect/sql/stats_attempts.sql")
        .fetch_all(store.within(&mut tx))
        .await
        .map_err(failed("count rows by attempts"))?;

    Ok(Stats {
        depth,
        oldest_undelivered_seconds: waiting.oldest_undelivered_seconds,
        expired_leases: waiting.expired_leases,
        not_yet_due: waiting.not_yet_due,
        gated_aggregates: waiting.gated_aggregates,
        waiting_behind_gates: waiting.waiting_behind_gates,
        waiting_behind_not_yet_due: waiting.waiting_behind_not_yet_due,
        waiting_for_predecessors: waiting.waiting_for_predecessors,
        waiting_behind_waits: waiting.waiting_behind_waits,
        attempts,
    })
}

/// Most messages that are counted.
const MOST: i64 = 10_000;

/// Messages that were tried and are neither sent nor skipped, up to 10,000 of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Left {
    /// Dead ones.
    pub(crate) dead: i64,
    /// Those that are stored as dead, but only wait for a predecessor.
    pub(crate) waiting: i64,
    /// Those that wait for another try, or are on their way.
    pub(crate) tried: i64,
}

/// What is left of all that was tried, by whichever dispatcher.
pub(crate) async fn left(store: &Store) -> Result<Left, StoreError> {
    sqlx::query_file_as!(Left, "src/inspect/sql/left.sql", MOST)
        .fetch_one(store.executor())
        .await
        .map_err(failed("search for remaining messages"))
}

/// How many aggregates a move holds on this shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MoveHolds {
    pub(crate) total: i64,
    /// Those with an unfinished message.
    pub(crate) waiting: i64,
}

pub(crate) async fn move_holds(store: &Store) -> Result<MoveHolds, StoreError> {
    let query = sqlx::query_file_as!(MoveHolds, "src/inspect/sql/move_holds.sql");
    query.fetch_one(store.executor()).await.map_err(failed("count the holds of moves"))
}

/// A message that has failed at its handler and is still being retried.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Failing {
    /// The message.
    pub id: MessageId,
    /// The aggregate that it blocks.
    pub aggregate_id: String,
    /// Its event type.
    pub event_type: String,
    /// Seconds since its first try.
    pub age_seconds: f64,
    /// Its last error, without the handler's response.
    pub error: String,
}

/// The ten oldest messages that are failing at a handler. Without `only`, it may read every
/// undelivered row.
pub(crate) async fn failing(store: &Store, only: Option<MessageId>) -> Result<Vec<Failing>, StoreError> {
    let rows = sqlx::query_file_as!(Failing, "src/inspect/sql/failing.sql", only)
        .fetch_all(store.executor())
        .await
        .map_err(failed("list failing messages"))?;
    let cause = |error: &str| without_response(error).trim_start_matches(HANDLER_FAILED).to_owned();
    Ok(rows.into_iter().map(|row| Failing { error: cause(&row.error), ..row }).collect())
}

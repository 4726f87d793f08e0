//! Sample: what the outbox table holds, for metrics. Bounded reads, at most one an interval in a whole fleet.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};

/// How long taking a sample may keep the database busy. And each of its parts has to walk an index from one end: while
/// statistics are old, PostgreSQL expects so few rows that it would collect and sort all of them.
pub(crate) const SETTINGS: &str = "SET LOCAL statement_timeout = '2s'; SET LOCAL enable_bitmapscan = off";

/// What the table held when it was last sampled. Counts are exact up to 10,000 and estimates beyond.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// When it was taken, by the database's clock, since 1970; zero before the first.
    pub taken_at: Duration,
    /// How long taking it took.
    pub took: Duration,
    /// `pending` rows, parked ones among them.
    pub pending: u64,
    /// `processing` rows.
    pub processing: u64,
    /// `done` rows.
    pub done: u64,
    /// `dead` rows.
    pub dead: u64,
    /// Parked `pending` rows.
    pub parked: u64,
    /// `processing` rows whose lease ran out; up to 10,000.
    pub expired_leases: u64,
    /// Aggregates with a `dead` row, except one that only waits for a predecessor; of 10,000 `dead` rows.
    pub gated_aggregates: u64,
    /// Aggregates that an operator holds, by their own hold; up to 10,000.
    pub held_aggregates: u64,
    /// `pending` rows behind gates; up to 10,000.
    pub waiting_behind_gates: u64,
    /// Rows that are ready or `processing` with 0, 1, 2, 3, 4 to 6, 7 to 9, 10 and more attempts; of the first and the last
    /// 1,000 ready ones.
    pub by_attempts: Vec<u64>,
    /// Most attempts of these.
    pub highest_attempts: u64,
    /// Age of the oldest of these since it first became due, now.
    pub oldest_pending: Option<Duration>,
    /// For how long the message that waits longest could have been claimed, now.
    pub oldest_due: Option<Duration>,
    /// Age of the oldest `dead` row of the gated aggregates since it first became due, now.
    pub oldest_gate: Option<Duration>,
    /// Since when the oldest `done` row is done, now.
    pub oldest_done: Option<Duration>,
    /// Rows purged since the table exists.
    pub purged: u64,
    /// Aggregate types without a route that have messages, now.
    pub unrouted_types: u64,
}

/// The last sample of one minute.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PastSample {
    /// When it was taken.
    pub taken_at: DateTime<Utc>,
    /// `pending`, `processing` and `dead` messages; an estimate above 10,000.
    pub waiting: i64,
    /// Capped at 10,001.
    pub gated_aggregates: i64,
    /// As [`Sample::oldest_pending`], or 0.
    pub oldest_pending_seconds: f64,
    /// The mean of the preceding minute, or of the last 10,000 messages.
    pub sent_per_second: f64,
    /// Blocked aggregates whose head is not dead, or waits for a predecessor.
    pub blocked_without_gate: i64,
    /// Failed attempts, averaged like `sent_per_second`.
    pub failures_per_second: f64,
}

/// One sample per minute of the last six hours, oldest first. Read-only.
pub(crate) async fn sample_history(store: &Store) -> Result<Vec<PastSample>, StoreError> {
    let query = sqlx::query_file_as!(PastSample, "src/inspect/sql/sample_history.sql");
    query.fetch_all(store.executor()).await.map_err(failed("read past samples"))
}

/// Takes a sample of the table if the last one is older than `interval` and nobody else takes one just now; returns the
/// last there is. Taking one reads about 70,000 index entries at most, however many rows there are.
///
/// # Errors
/// A statement failed, or took more than 2 s.
pub(crate) async fn sample(store: &Store, interval: Duration, blocked_without_gate: i64) -> Result<Sample, StoreError> {
    take_sample(store, interval, blocked_without_gate).await?;
    let row = sqlx::query_file!("src/inspect/sql/sample_read.sql")
        .fetch_one(store.executor())
        .await
        .map_err(failed("read the sample"))?;

    let count = |count: i64| u64::try_from(count).unwrap_or(0);
    // a clock that was set back must not make an age negative
    let time = |seconds: f64| Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX);
    let age = |seconds: Option<f64>| seconds.map(time);

    Ok(Sample {
        taken_at: time(row.taken_at_seconds),
        took: time(row.took_seconds),
        pending: count(row.pending),
        processing: count(row.processing),
        done: count(row.done),
        dead: count(row.dead),
        parked: count(row.parked),
        expired_leases: count(row.expired_leases),
        gated_aggregates: count(row.gated_aggregates),
        held_aggregates: count(row.held_aggregates),
        waiting_behind_gates: count(row.waiting_behind_gates),
        by_attempts: row.by_attempts.into_iter().map(count).collect(),
        highest_attempts: count(i64::from(row.highest_attempts)),
        oldest_pending: age(row.oldest_pending_seconds),
        oldest_due: age(row.oldest_due_seconds),
        oldest_gate: age(row.oldest_gate_seconds),
        oldest_done: age(row.oldest_done_seconds),
        purged: count(row.purged),
        unrouted_types: count(row.unrouted_types),
    })
}

async fn take_sample(store: &Store, interval: Duration, blocked_without_gate: i64) -> Result<(), StoreError> {
    let fronts = store.bounds().fronts;
    // no row: not our turn
    let taken =
        sqlx::query_file_scalar!("src/inspect/sql/sample_take.sql", interval.as_secs_f64(), fronts.due, fronts.leased)
            .fetch_optional(store.through(To::OwnTransaction(store, Some(SETTINGS))))
            .await
            .map_err(failed("sample the table"))?;
    if taken.is_some() {
        let record = sqlx::query_file!("src/inspect/sql/sample_record.sql", blocked_without_gate);
        let recorded = record.execute(store.through(To::OwnTransaction(store, Some(SETTINGS)))).await;
        // Alerts depend on the sample, and only plots on the ring.
        if let Err(error) = recorded.map_err(failed("record the sample")) {
            tracing::warn!(%error, "the sample is missing from the console's plots");
        }
    }
    Ok(())
}

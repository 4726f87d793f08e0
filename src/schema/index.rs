//! Builds the index of migration 23 on a large table, while producers keep writing.
//!
//! It is a B-tree, because a BRIN Bloom index is slow to update in purged ranges. Its predicate is
//! `status LIKE 'done'`. With `=`, a plan made before any message is done would use the index for
//! purges, and read all of it.

use sqlx::migrate::MigrateError;
use sqlx::{Executor as _, PgPool};

/// Whether the migration declined to build the index under its lock.
pub(super) fn is_needed(error: &MigrateError) -> bool {
    matches!(error, MigrateError::ExecuteMigration(sqlx::Error::Database(error), _) if error.code().as_deref() == Some("OBOX9"))
}

/// Returns `false` if another process is building it. The caller closes `own`, which releases the lock.
pub(super) async fn build(own: &PgPool) -> Result<bool, sqlx::Error> {
    let mut connection = own.acquire().await?;
    if !sqlx::query_file_scalar!("src/schema/sql/index_lock.sql").fetch_one(&mut *connection).await? {
        return Ok(false);
    }
    // No producer queues behind these statements, so they may wait.
    connection.execute("SET lock_timeout = 0; SET statement_timeout = 0").await?;
    match sqlx::query_file_scalar!("src/schema/sql/index_valid.sql").fetch_optional(&mut *connection).await? {
        Some(true) => return Ok(true),
        Some(false) => {
            connection.execute("DROP INDEX CONCURRENTLY outbox_done_by_aggregate").await?;
        }
        None => {}
    }
    tracing::info!("building an index concurrently; this waits for open transactions");
    let create =
        "CREATE INDEX CONCURRENTLY outbox_done_by_aggregate ON outbox (aggregate_id, id) WHERE status LIKE 'done'";
    connection.execute(create).await?;
    Ok(true)
}

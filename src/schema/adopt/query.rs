//! Runs generated statements that return one row.

use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Executor as _, FromRow, PgConnection};

/// SQLSTATE classes that say nothing about rows or expressions: connection, deadlock, resources, lock, cancellation.
const TRANSIENT: [&str; 5] = ["08", "40", "53", "55", "57"];

pub(super) async fn one<T>(tx: &mut PgConnection, sql: String) -> Result<T, sqlx::Error>
where
    T: for<'r> FromRow<'r, PgRow> + Send + Unpin,
{
    sqlx::query_as(AssertSqlSafe(sql)).fetch_one(tx).await
}

/// Returns `None` if an expression or a row's content makes the statement fail. The transaction stays usable.
pub(super) async fn attempt<T>(tx: &mut PgConnection, sql: String) -> Result<Option<T>, sqlx::Error>
where
    T: for<'r> FromRow<'r, PgRow> + Send + Unpin,
{
    tx.execute("SAVEPOINT attempt").await?;
    match one(tx, sql).await {
        Ok(row) => tx.execute("RELEASE attempt").await.map(|_| Some(row)),
        Err(sqlx::Error::Database(error))
            if error.code().is_some_and(|code| !TRANSIENT.iter().any(|class| code.starts_with(class))) =>
        {
            tx.execute("ROLLBACK TO attempt; RELEASE attempt").await.map(|_| None)
        }
        Err(error) => Err(error),
    }
}

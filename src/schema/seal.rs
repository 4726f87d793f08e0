//! Lets `migrate` skip a repeatable script that would change nothing, and so send no DDL.
//!
//! RDS ends a logical blue/green deployment when it sees DDL, even without effect. So a script leaves
//! a *seal* as the comment of a table: a digest of its text, and of the objects and privileges that it
//! has left. If either differs, the script runs again.

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, PgPool};

/// Whether nothing has changed since `script` sealed `table`.
pub(super) async fn is_intact(pool: &PgPool, table: &str, script: &str) -> Result<bool, sqlx::Error> {
    let seal = sqlx::query_file!("src/schema/sql/seal.sql", script, table).fetch_one(pool).await?;
    Ok(seal.stored == Some(seal.current))
}

/// Call it after `script` has run.
pub(super) async fn renew(connection: &mut PgConnection, table: &'static str, script: &str) -> Result<(), sqlx::Error> {
    let seal = sqlx::query_file!("src/schema/sql/seal.sql", script, table).fetch_one(&mut *connection).await?;
    connection.execute(AssertSqlSafe(format!("COMMENT ON TABLE {table} IS '{}'", seal.current))).await.map(drop)
}

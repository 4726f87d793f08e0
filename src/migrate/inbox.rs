//! The mark that makes an installation an inbox.

use sqlx::migrate::MigrateError as SqlxMigrateError;
use sqlx::{AssertSqlSafe, Executor as _, PgExecutor, PgPool};

use super::{MigrateError, Migrated, limited, run};

/// PL/pgSQL that runs before the migrations.
pub(super) const CHECK: &str = include_str!("inbox/check.sql");
/// PL/pgSQL that runs after them.
pub(super) const MARK: &str = include_str!("inbox/mark.sql");

pub(crate) async fn install(pool: &PgPool) -> Result<Migrated, MigrateError> {
    execute(pool, CHECK).await?;
    let migrated = run(pool).await?;
    execute(pool, &format!("LOCK outbox_migrations IN SHARE UPDATE EXCLUSIVE MODE;\n{CHECK}{MARK}")).await?;
    Ok(migrated)
}

async fn execute(pool: &PgPool, steps: &str) -> Result<(), SqlxMigrateError> {
    let own = limited(pool).await?;
    let result = own.execute(AssertSqlSafe(format!("DO $$ BEGIN\n{steps}END $$"))).await;
    own.close().await;
    result?;
    Ok(())
}

pub(crate) async fn is_marked(database: impl PgExecutor<'_>) -> Result<bool, sqlx::Error> {
    sqlx::query_file_scalar!("src/migrate/sql/is_inbox.sql").fetch_one(database).await
}

//! The triggers that make an installation an inbox, and make it require `outbox_apply`.
//!
//! The database enforces that requirement too, for older dispatchers and after a lossy failover. In an
//! outbox that stores messages once, the trigger's argument lists their aggregate types. The record is
//! never optional for those types, so a done message without a record needed none.

use sqlx::migrate::MigrateError as SqlxMigrateError;
use sqlx::{AssertSqlSafe, Executor as _, PgExecutor, PgPool};

use super::{LET_PASS, LOCKED_OUT, MigrateError, Migrated, is_locked_out, limited, run};
use crate::store::literal;
use crate::telemetry::repeated::repeated;

/// The reason in the audit log if a migration declares a queue as taken over.
pub(crate) const TAKEOVER_REASON: &str = "the setting taken-over-queue";

/// PL/pgSQL that runs before the migrations.
pub(super) const CHECK: &str = include_str!("inbox/check.sql");

/// PL/pgSQL that runs after them. A new inbox requires `outbox_apply`, and an existing one keeps its setting.
pub(super) fn mark() -> String {
    format!(include_str!("inbox/complete.sql"), mark = include_str!("inbox/mark.sql"), require = requirement(true))
}

pub(crate) async fn install(pool: &PgPool) -> Result<Migrated, MigrateError> {
    execute(pool, CHECK).await?;
    let migrated = run(pool).await?;
    execute(pool, &format!("LOCK outbox_migrations IN SHARE UPDATE EXCLUSIVE MODE;\n{CHECK}{}", mark())).await?;
    Ok(migrated)
}

/// PL/pgSQL that turns `--require-apply` on or off.
pub(super) const fn requirement(is_required: bool) -> &'static str {
    if is_required { include_str!("inbox/require.sql") } else { include_str!("inbox/waive.sql") }
}

/// PL/pgSQL that does the same for some aggregate types of an outbox.
pub(super) fn requirement_for(aggregate_types: &[String], is_required: bool) -> String {
    let step = |name: &String| format!("PERFORM outbox_require_apply_for({}, {is_required});\n", literal(name));
    aggregate_types.iter().map(step).collect::<Vec<_>>().concat()
}

/// PL/pgSQL that turns `--wait-for-predecessors` on or off.
pub(super) fn waiting(is_waiting: bool) -> String {
    format!(
        "IF EXISTS (SELECT FROM outbox_identity WHERE waits_for_predecessors <> {is_waiting}) THEN
    PERFORM outbox_set_waiting({is_waiting});
END IF;\n"
    )
}

/// PL/pgSQL for one `--taken-over-queue`.
pub(super) fn taking_over(queue: &str) -> String {
    format!("PERFORM outbox_take_over({}, NULL, {});\n", literal(queue), literal(TAKEOVER_REASON))
}

/// Waits for long transactions as [`run`] does.
pub(super) async fn change_requirement(pool: &PgPool, steps: &str) -> Result<(), MigrateError> {
    loop {
        match execute(pool, steps).await {
            Err(error) if is_locked_out(&error) => {
                repeated!(
                    LOCKED_OUT, warn, %error,
                    "blocked by a long transaction or another migration; retrying"
                );
                tokio::time::sleep(LET_PASS).await;
            }
            result => return Ok(result?),
        }
    }
}

async fn execute(pool: &PgPool, steps: &str) -> Result<(), SqlxMigrateError> {
    let own = limited(pool).await?;
    let result = own.execute(AssertSqlSafe(format!("DO $$ BEGIN\n{steps}END $$"))).await;
    own.close().await;
    result?;
    Ok(())
}

pub(crate) async fn is_marked(database: impl PgExecutor<'_>) -> Result<bool, sqlx::Error> {
    sqlx::query_file_scalar!("src/schema/sql/is_inbox.sql").fetch_one(database).await
}

/// The aggregate types of an outbox that a handler applies in its own database.
pub(crate) async fn required_types(database: impl PgExecutor<'_>) -> Result<Vec<String>, sqlx::Error> {
    sqlx::query_file_scalar!("src/schema/sql/required_types.sql").fetch_all(database).await
}

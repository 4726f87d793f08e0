//! Keeps `ALTER DEFAULT PRIVILEGES` and automatic row level security away from new objects.
//!
//! Defaults are meant for an application's tables. Here they would let a role delete messages and
//! call `SECURITY DEFINER` functions, or hide every row from a dispatcher. Privileges are suspended rather
//! than revoked afterwards, so that what a migration grants on purpose stays. Existing objects are never touched.

use sqlx::{AssertSqlSafe, Executor as _, PgPool, Row as _};

/// The table by which an existing installation is found.
pub(crate) const OUTBOX: &str = "outbox_migrations";
pub(super) const CONSUMER: &str = "outbox_consumed";

const HINT: &str = "grant them what they need, such as a role of `outbox migrate --roles`, or EXECUTE on \
                    outbox_enqueue or on outbox_deduplicate and outbox_admitted";

const RESTORE: &str = include_str!("defaults/restore.sql");

/// Wraps statements, which must run in one transaction. Valid as SQL and as PL/pgSQL.
pub(crate) fn suspended(anchor: &str, statements: &str) -> String {
    let suspend = format!(include_str!("defaults/suspend.sql"), anchor = anchor, hint = HINT);
    let end = if statements.trim_end().ends_with(';') { "" } else { ";" };
    format!("{suspend}{statements}\n{end}\n{RESTORE}")
}

/// Runs statements that may create `anchor`. If they do, this logs the roles that were left out.
/// `lock` runs first: migrations take their lock before that of the defaults.
pub(super) async fn install(pool: &PgPool, anchor: &str, lock: &str, statements: &str) -> Result<(), sqlx::Error> {
    // Without parameters, PostgreSQL runs all of it as one transaction.
    let results =
        "SELECT current_setting('outbox.withheld_from'), current_setting('outbox.undid_row_security')::boolean";
    let row = pool.fetch_one(AssertSqlSafe(format!("{lock}{}{results}", suspended(anchor, statements)))).await?;
    let roles: String = row.try_get(0)?;
    if row.try_get(1)? {
        tracing::warn!("row level security was not enabled for the new tables: privileges protect them");
    }
    if !roles.is_empty() {
        tracing::warn!(roles, hint = HINT, "default privileges were not applied");
    }
    Ok(())
}

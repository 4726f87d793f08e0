//! The order guard for inserts that do not come from the library or from `outbox_enqueue`.

use sqlx::{Executor as _, PgPool};

use super::{LET_PASS, LOCKED_OUT, is_lock_timeout, limited};
use crate::telemetry::repeated::repeated;

pub(super) const TRIGGER: &str = "CREATE OR REPLACE TRIGGER outbox_guard BEFORE INSERT ON outbox \
                       FOR EACH ROW WHEN (NEW.ordered) EXECUTE FUNCTION outbox_guard_insert()";

/// Extends the order guard to plain `INSERT`s: each waits for other transactions that write to the
/// same aggregate before it gets its id. Requires a migrated outbox, and waits for long
/// transactions as [`run`](super::run) does.
///
/// # Errors
/// The role does not own the table, or the database is unavailable.
pub async fn guard_inserts(pool: &PgPool) -> Result<(), sqlx::Error> {
    let own = limited(pool).await?;
    let guarded = loop {
        match own.execute(TRIGGER).await {
            Err(error) if is_lock_timeout(&error) => {
                repeated!(LOCKED_OUT, warn, %error, "blocked by a long transaction or another migration; retrying");
                tokio::time::sleep(LET_PASS).await;
            }
            done => break done.map(|_| ()),
        }
    };
    own.close().await;
    guarded
}

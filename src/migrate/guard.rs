//! The order guard for inserts that do not come from the library or from `outbox_enqueue`.

use sqlx::{Executor as _, PgPool};

use super::{LET_PASS, LOCKED_OUT, is_lock_timeout, limited};
use crate::telemetry::repeated::repeated;

const TRIGGER: &str = "CREATE OR REPLACE TRIGGER outbox_guard BEFORE INSERT ON outbox \
                       FOR EACH ROW WHEN (NEW.ordered) EXECUTE FUNCTION outbox_guard_insert()";

/// From now on every INSERT into a migrated outbox waits for other transactions that write for the same aggregate, until they
/// end, and gets its id after that. Waits for long transactions as [`run`](super::run) does.
///
/// # Errors
/// This role does not own the table, or the database did not answer.
pub async fn guard_inserts(pool: &PgPool) -> Result<(), sqlx::Error> {
    let own = limited(pool).await?;
    let guarded = loop {
        match own.execute(TRIGGER).await {
            Err(error) if is_lock_timeout(&error) => {
                repeated!(LOCKED_OUT, warn, %error, "a long transaction or another migration is in the way; trying again");
                tokio::time::sleep(LET_PASS).await;
            }
            done => break done.map(|_| ()),
        }
    };
    own.close().await;
    guarded
}

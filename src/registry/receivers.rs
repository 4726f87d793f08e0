//! Whether an inbox's receivers are down, so that the messages which it lacks may only be waiting in its queue.
//!
//! This is advice, and never proof that no commit was lost: after a failover, the leases are old too.

use std::time::Duration;

use crate::store::{Store, StoreError, failed, is_refusal};

/// After this long, the inbox counts as one that is filled in another way. SQS keeps no message for half of that.
const FORGOTTEN_AFTER: Duration = Duration::from_hours(30 * 24);

/// False for an inbox that has never had a receiver, as behind Lambda, and for a login that may not see the leases.
pub(crate) async fn have_stopped(inbox: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/sql/receivers_stopped.sql", FORGOTTEN_AFTER.as_secs_f64());
    match query.fetch_optional(inbox.executor()).await {
        Err(error) if is_refusal(&error) => Ok(false),
        result => Ok(result.map_err(failed("search for the inbox's receivers"))? == Some(true)),
    }
}

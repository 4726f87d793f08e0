//! Tells an inbox, or an outbox with a handler, that its database has lost commits.
//!
//! The traces of calls to a provider are lost with them. So every message that is unfinished then, or comes back,
//! counts as called, and the lifetime of its idempotency key runs.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::store::{Store, StoreError, failed};

/// Notes that the commits since `backup_time`, or since an unknown time, are lost. Their messages come back within
/// `duration`. Returns the time of the note.
pub(crate) async fn begin(
    store: &Store,
    backup_time: Option<DateTime<Utc>>,
    duration: Duration,
) -> Result<DateTime<Utc>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/begin_restore.sql", backup_time, duration.as_secs_f64());
    query.fetch_one(store.executor()).await.map_err(failed("note that commits are lost"))
}

/// Notes that the lost messages of all notes since this time have come back.
#[cfg(feature = "cli")]
pub(crate) async fn end(store: &Store, since: DateTime<Utc>) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/inbox/sql/end_restore.sql", since);
    query.fetch_one(store.executor()).await.map(drop).map_err(failed("note that the lost messages are back"))
}

/// The time since which it has had the same server, and so cannot have lost a commit.
#[cfg(feature = "cli")]
pub(crate) async fn intact_since(store: &Store) -> Result<DateTime<Utc>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/intact_since.sql");
    query.fetch_one(store.executor()).await.map_err(failed("read since when the inbox has had its server"))
}

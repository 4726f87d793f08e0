//! Records that left a Kafka topic before this inbox had read them.

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::store::{Store, StoreError, failed};

/// The gaps of one topic that have one cause.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Gap {
    /// `kafka:TOPIC`.
    pub(crate) source: String,
    /// `expired`, `replaced` or `unconfirmed`.
    pub(crate) cause: String,
    pub(crate) partitions: Vec<i32>,
    /// How many offsets were passed, if that is known. Not every offset holds a record.
    pub(crate) offsets: Option<i64>,
    pub(crate) found_at: DateTime<Utc>,
}

/// Those that no operator has acknowledged. An outbox has none.
pub(crate) async fn gaps(store: &Store) -> Result<Vec<Gap>, StoreError> {
    let query = sqlx::query_file_as!(Gap, "src/inbox/sql/gaps.sql");
    query.fetch_all(store.executor()).await.map_err(failed("search for gaps"))
}

/// Deletes and returns the gaps of a topic. Audited.
#[cfg(feature = "cli")]
pub(crate) async fn acknowledge(store: &Store, source: &str, by: &str, reason: &str) -> Result<Vec<Gap>, StoreError> {
    let query = sqlx::query_file_as!(Gap, "src/inbox/sql/acknowledge.sql", source, by, reason);
    query.fetch_all(store.executor()).await.map_err(failed("acknowledge gaps"))
}

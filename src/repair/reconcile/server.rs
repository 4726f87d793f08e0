//! How a reconciliation queries: in short read-only transactions of bounded cost.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::store::executor::{StoreExecutor, To};
use crate::store::{Store, StoreError, failed};

/// Rows per query.
pub(crate) const PAGE: usize = 4_000;

/// A bitmap scan would read the whole rest of an index before it applies the limit.
const SETTINGS: &str = "SET TRANSACTION READ ONLY; SET LOCAL enable_bitmapscan = off; \
                        SET LOCAL max_parallel_workers_per_gather = 0; SET LOCAL statement_timeout = '50s'";
/// Allows for a page whose rows are all read from disk.
const TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) now: DateTime<Utc>,
    pub(crate) is_standby: bool,
    pub(crate) has_legacy_marks: bool,
    /// The schemas with an inbox or marks.
    pub(crate) consumer_schemas: Vec<String>,
}

pub(super) async fn server(store: &Store) -> Result<Server, StoreError> {
    let query = sqlx::query_file_as!(Server, "src/repair/reconcile/sql/server.sql");
    query.fetch_one(read_only(store)).await.map_err(failed("read the server's clock"))
}

pub(super) fn read_only(store: &Store) -> StoreExecutor<'_> {
    StoreExecutor { within: Some(TIMEOUT), ..store.through(To::OwnTransaction(store, Some(SETTINGS))) }
}

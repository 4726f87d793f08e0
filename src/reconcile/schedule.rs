//! The last result of each scheduled reconciliation, kept in the producer's database for the console.

use std::time::Duration;

use chrono::{DateTime, Utc};

use super::report::{Parties, Totals};
use crate::store::{Store, StoreError, failed};

#[derive(Debug)]
pub(crate) struct Recorded {
    pub(crate) consumer: String,
    pub(crate) finished_at: DateTime<Utc>,
    next_at: DateTime<Utc>,
    pub(crate) compared: i64,
    pub(crate) differences: i64,
}

impl Recorded {
    /// Whether two more results should have come by now.
    pub(crate) fn is_overdue(&self, now: DateTime<Utc>) -> bool {
        now - self.next_at > (self.next_at - self.finished_at) * 2
    }
}

pub(crate) async fn record(
    store: &Store,
    parties: &Parties,
    totals: &Totals,
    every: Duration,
) -> Result<(), StoreError> {
    let consumer = format!("{}.{}", parties.consumer_database, parties.consumer);
    let [compared, differences] = [totals.compared, totals.differences()].map(u64::cast_signed);
    let query = sqlx::query_file!("src/reconcile/sql/record.sql", consumer, every.as_secs_f64(), compared, differences);
    query.execute(store.executor()).await.map(drop).map_err(failed("record the reconciliation"))
}

pub(crate) async fn recorded(store: &Store) -> Result<Vec<Recorded>, StoreError> {
    let query = sqlx::query_file_as!(Recorded, "src/reconcile/sql/recorded.sql");
    query.fetch_all(store.executor()).await.map_err(failed("read scheduled reconciliations"))
}

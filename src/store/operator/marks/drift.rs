//! Changes to a consumer's tables and functions that can lose marks or hide late messages.

use crate::consumer::SCHEMA;
use crate::model::check::{Check, DRIFT, State};
use crate::store::{Store, StoreError, failed};

impl Store {
    /// A warning for each such change, in the consumer schemas that this role may use.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn consumer_drift(&self) -> Result<Vec<Check>, StoreError> {
        sqlx::query_file!("src/store/operator/marks/sql/drift.sql", SCHEMA)
            .map(|row| {
                Check::new(if row.is_broken { DRIFT } else { "consumer functions" }, State::Warning, row.finding)
            })
            .fetch_all(self.executor())
            .await
            .map_err(failed("compare the consumer schema"))
    }
}

//! Left: what is not sent although it was tried, for whoever has to know that all is.

use crate::store::{Store, StoreError, failed};

/// Most messages that are counted.
const MOST: i64 = 10_000;

/// Messages that were tried and are neither sent nor skipped, up to 10,000 of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Left {
    /// Dead ones.
    pub dead: i64,
    /// Those that wait for another try, or are on their way.
    pub tried: i64,
}

impl Store {
    /// What is left of all that was tried, by whichever dispatcher.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn left(&self) -> Result<Left, StoreError> {
        sqlx::query_file_as!(Left, "src/store/inspection/sql/left.sql", MOST)
            .fetch_one(self.executor())
            .await
            .map_err(failed("search for remaining messages"))
    }
}

//! Reap: a message that never reaches a finalize must not be claimed for ever.

use std::time::Duration;

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

impl Store {
    /// Declares dead up to `limit` rows whose lease ran out after their last attempt; returns their ids.
    ///
    /// The last attempt is the exception to "an expired lease that nobody took over still finalizes": its holder may
    /// find the row dead although the message was sent. Keep the publish timeout well under the lease.
    ///
    /// # Errors
    /// The statement failed; nothing changed.
    #[doc(hidden)]
    pub async fn reap(&self, max_attempts: u32, limit: u32) -> Result<Vec<MessageId>, StoreError> {
        sqlx::query_file_scalar!(
            "src/store/maintenance/sql/reap.sql",
            i32::try_from(max_attempts).unwrap_or(i32::MAX),
            i64::from(limit),
            self.bounds().fronts.leased
        )
        .fetch_all(self.executor())
        .await
        .map_err(failed("reap"))
    }

    /// Hands back what claims of these owners took and nobody got to see, since the answer was lost; returns the ids. Each claim must have
    /// had an owner of its own, and this `lease`.
    ///
    /// # Errors
    /// The statement failed; nothing changed.
    #[doc(hidden)]
    pub async fn give_back(&self, owners: &[String], lease: Duration) -> Result<Vec<MessageId>, StoreError> {
        sqlx::query_file_scalar!("src/store/maintenance/sql/give_back.sql", owners, lease.as_secs_f64())
            .fetch_all(self.executor())
            .await
            .map_err(failed("release lost claims"))
    }
}

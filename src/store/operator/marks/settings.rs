//! What operators set for consumers, and the audit trail.

use std::time::Duration;

use crate::consumer::{Assignment, AuditRecord};
use crate::store::{Store, StoreError, failed};

impl Store {
    /// Says whether the legacy marks in `outbox_consumed` are this consumer's. Audited, and safe to repeat.
    ///
    /// # Errors
    /// A name is empty, or the statement failed.
    #[doc(hidden)]
    pub async fn assign_marks(
        &self,
        consumer: &str,
        assignment: Assignment<'_>,
        by: &str,
        reason: &str,
    ) -> Result<(), StoreError> {
        let (source, has_marks) = match assignment {
            Assignment::Source(source) => (source, true),
            Assignment::NotSource(source) => (source, false),
            Assignment::Nothing => ("", false),
        };
        let query = sqlx::query_file_scalar!(
            "src/store/operator/marks/sql/assign.sql",
            consumer,
            source,
            has_marks,
            by,
            reason
        );
        query.fetch_one(self.executor()).await.map(drop).map_err(failed("assign the legacy marks"))
    }

    /// How long the consumers of this schema keep single ids.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn consumer_retention(&self) -> Result<Duration, StoreError> {
        let seconds =
            sqlx::query_file_scalar!("src/store/operator/marks/sql/retention.sql").fetch_one(self.executor()).await;
        Ok(Duration::from_secs(seconds.map_err(failed("read the retention of ids"))?.max(0) as u64))
    }

    /// Changes [`consumer_retention`](Self::consumer_retention), also for ids that are recorded already. Audited.
    ///
    /// # Errors
    /// The duration is out of PostgreSQL's range, or the statement failed.
    #[doc(hidden)]
    pub async fn set_consumer_retention(&self, retention: Duration, by: &str, reason: &str) -> Result<(), StoreError> {
        let query =
            sqlx::query_file!("src/store/operator/marks/sql/set_retention.sql", retention.as_secs_f64(), by, reason);
        query.execute(self.executor()).await.map(drop).map_err(failed("set the retention of ids"))
    }

    /// What operators did before the record `before`, newest first.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn consumer_audit(&self, before: Option<i64>, limit: u32) -> Result<Vec<AuditRecord>, StoreError> {
        sqlx::query_file_as!(
            AuditRecord,
            "src/store/operator/marks/sql/audit.sql",
            before.unwrap_or(i64::MAX),
            i64::from(limit)
        )
        .fetch_all(self.executor())
        .await
        .map_err(failed("read the consumer audit log"))
    }
}

//! Late messages: list, resolve and check for them.

use sqlx::AssertSqlSafe;
use tokio::time::Instant;

use crate::consumer::{LateMessage, Refusal, Resolution};
use crate::database_error::describe;
use crate::migrate::quoted;
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::store::connection::pool::with_timeout;
use crate::store::{Store, StoreError, failed};

impl Store {
    /// Unresolved late and unknown messages after the entry `after`, oldest first.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn late_messages(&self, after: Option<i64>, limit: u32) -> Result<Vec<LateMessage>, StoreError> {
        sqlx::query_file_as!(LateMessage, "src/store/operator/marks/sql/late.sql", after.unwrap_or(0), i64::from(limit))
            .fetch_all(self.executor())
            .await
            .map_err(failed("list late messages"))
    }

    /// Resolves and audits all of these entries, or returns a [`Refusal`] and changes none.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn resolve_late(
        &self,
        entries: &[i64],
        resolution: Resolution,
        by: &str,
        reason: &str,
    ) -> Result<Result<(), Refusal>, StoreError> {
        let (admits, allows_unknown) = (resolution != Resolution::Dismiss, resolution == Resolution::AdmitUnknown);
        let refused =
            sqlx::query_file!("src/store/operator/marks/sql/resolve.sql", entries, admits, allows_unknown, by, reason)
                .fetch_optional(self.executor())
                .await
                .map_err(failed("resolve late messages"))?;
        Ok(refused.map_or(Ok(()), |refused| match refused.is_stored {
            None => Err(Refusal::NotListed(refused.entry)),
            Some(false) => Err(Refusal::NotStored(refused.entry)),
            Some(true) => Err(Refusal::Unknown(refused.entry)),
        }))
    }

    /// A warning for each schema that has unresolved late messages, among those that this role may use.
    ///
    /// Never worse than a warning: a consumer's backlog must not keep a dispatcher from starting.
    #[doc(hidden)]
    pub async fn late_checks(&self) -> Vec<Check> {
        self.late_checks_until(Instant::now() + CHECK_TIMEOUT).await
    }

    pub(in crate::store) async fn late_checks_until(&self, deadline: Instant) -> Vec<Check> {
        let findings = with_timeout(deadline - Instant::now(), self.late_findings()).await.unwrap_or_else(|error| {
            vec![format!("cannot count late messages ({}): run `outbox consumer late`", describe(&error))]
        });
        findings.into_iter().map(|finding| Check::new("late messages", State::Warning, finding)).collect()
    }

    async fn late_findings(&self) -> Result<Vec<String>, sqlx::Error> {
        let mut findings = Vec::new();
        for schema in
            sqlx::query_file_scalar!("src/store/operator/marks/sql/schemas.sql").fetch_all(self.executor()).await?
        {
            let count = AssertSqlSafe(format!("SELECT {}.outbox_late_count()", quoted(&schema)));
            let count: i64 = sqlx::query_scalar(count).fetch_one(self.executor()).await?;
            if count > 0 {
                findings
                    .push(format!("{count} not applied by a consumer: see `outbox consumer late --schema={schema:?}`"));
            }
        }
        Ok(findings)
    }
}

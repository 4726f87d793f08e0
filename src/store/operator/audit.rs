//! Audit: every answer a person gave, as it was recorded with it.

use chrono::{DateTime, Utc};
use serde::Serialize;
use serde_json::Value;

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// One answer by a person.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Answered {
    /// Identity, and order.
    pub id: i64,
    /// When its transaction began.
    pub answered_at: DateTime<Utc>,
    /// Who, by the name given with the answer.
    pub answered_by: String,
    /// The role that was logged in to PostgreSQL; `None` for answers from before this was kept.
    pub login: Option<String>,
    /// `retry`, `replace`, `skip`, `hold`, `unhold`, `recover` or `source`.
    pub action: String,
    /// What was answered: `message`, `aggregate`, `aggregate_type`, `queue` or `outbox`.
    pub kind: String,
    /// Which one.
    pub name: String,
    /// Its aggregate, if it is a message or an aggregate.
    pub aggregate_id: Option<String>,
    /// Why.
    pub reason: Option<String>,
    /// As it was; neither payload nor headers.
    pub before: Value,
    /// As it was made.
    pub after: Value,
}

/// Which answers to list: all that are set apply.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuditFilter<'a> {
    /// Older than the answer with this id.
    pub before: Option<i64>,
    /// About this message.
    pub message: Option<MessageId>,
    /// About this aggregate and its messages.
    pub aggregate: Option<&'a str>,
}

impl Store {
    /// Up to `limit` answers, newest first.
    ///
    /// # Errors
    /// The statement failed.
    pub async fn audit(&self, filter: AuditFilter<'_>, limit: u32) -> Result<Vec<Answered>, StoreError> {
        let message = filter.message.map(|id| id.to_string());
        sqlx::query_file_as!(
            Answered,
            "src/store/operator/sql/audit.sql",
            filter.before.unwrap_or(i64::MAX),
            i64::from(limit),
            message,
            filter.aggregate
        )
        .fetch_all(self.executor())
        .await
        .map_err(failed("list answers"))
    }
}

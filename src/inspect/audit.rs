//! Audit: every answer an operator gave, as it was recorded with it.

use chrono::{DateTime, Utc};
use serde::Serialize;
use serde_json::Value;

use crate::message::MessageId;
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};

/// An audit log entry: one operator action.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[allow(clippy::struct_field_names, reason = "they are the columns of the audit log")]
pub struct Answered {
    /// Increases with each entry.
    pub id: i64,
    /// When its transaction began.
    pub answered_at: DateTime<Utc>,
    /// The name that the operator gave.
    pub answered_by: String,
    /// The PostgreSQL login role. `None` for entries that predate this column.
    pub login: Option<String>,
    /// `retry`, `replace`, `skip`, `erase`, `hold`, `unhold`, `recover`, `source`, `resend`, `cancel`,
    /// `view`, `reapply`, `reschedule`, `repartition` or `acknowledge`. For the consumer of a direct
    /// route: `add`, `remove` or `rename`.
    pub action: String,
    /// The kind of target: `message`, `aggregate`, `aggregate_type`, `queue`, `outbox` or `payload`.
    pub kind: String,
    /// The target's name.
    pub name: String,
    /// Its aggregate, if it is a message or an aggregate.
    pub aggregate_id: Option<String>,
    /// The reason given.
    pub reason: Option<String>,
    /// The state before the action, without payload or headers.
    pub before: Value,
    /// The state after the action.
    pub after: Value,
}

/// Selects audit log entries. All fields that are set must match.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuditFilter<'a> {
    /// Older than the entry with this id.
    pub before: Option<i64>,
    /// About this message.
    pub message: Option<MessageId>,
    /// About this aggregate and its messages, or a resend or a repair that included one of them.
    pub aggregate: Option<&'a str>,
}

/// Up to `limit` audit log entries, newest first.
pub(crate) async fn audit(store: &Store, filter: AuditFilter<'_>, limit: u32) -> Result<Vec<Answered>, StoreError> {
    let message = filter.message.map(|id| id.to_string());
    sqlx::query_file_as!(
        Answered,
        "src/inspect/sql/audit.sql",
        filter.before.unwrap_or(i64::MAX),
        i64::from(limit),
        message,
        filter.aggregate
    )
    // Without statistics, a bitmap scan would sort all of a message's entries.
    .fetch_all(store.through(To::OwnTransaction(store, Some("SET LOCAL enable_bitmapscan = off"))))
    .await
    .map_err(failed("list answers"))
}

//! Show: one whole row, and what it waits for.

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::withheld::Withheld;
use crate::message::{MessageId, Status, UnknownStatus};
use crate::model::target::HoldKind;
use crate::store::{Store, StoreError, failed};

/// One row of the outbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// Identity and order.
    pub id: MessageId,
    /// The aggregate type.
    pub aggregate_type: String,
    /// Order key.
    pub aggregate_id: String,
    /// The event type.
    pub event_type: String,
    /// Its status.
    pub status: Status,
    /// Attempts spent.
    pub attempts: i32,
    /// When its producer's transaction began.
    pub created_at: DateTime<Utc>,
    /// Not claimed before.
    pub available_at: DateTime<Utc>,
    /// When it was first claimed to be sent; `None` if never, or handed back untried.
    pub first_tried_at: Option<DateTime<Utc>>,
    /// Who holds the lease.
    pub lease_owner: Option<String>,
    /// When the lease ends.
    pub lease_until: Option<DateTime<Utc>>,
    /// Fencing token.
    pub lease_version: i64,
    /// Why the last attempt did not succeed. It has a handler's text only if the login may read payloads.
    pub last_error: Option<String>,
    /// The kind of that failure, or the kinds with which it was stored as a gate.
    #[serde(skip)]
    pub error_code: Option<String>,
    /// When it became dead; `None` unless it is, or an operator set its status by hand.
    pub died_at: Option<DateTime<Utc>>,
    /// When it became done.
    pub done_at: Option<DateTime<Utc>>,
    /// Why an operator skipped it.
    pub skip_reason: Option<String>,
    /// The broker's id of the accepted send.
    pub broker_message_id: Option<String>,
    /// The broker's sequence number of the accepted send.
    pub broker_sequence: Option<String>,
    /// The queue that accepted it; `None` if an earlier release sent it.
    pub queue: Option<String>,
    /// The head of its aggregate, if this row waits behind one.
    pub waits_behind: Option<Head>,
    /// Who holds its aggregate or, if nobody does, its aggregate type. A hold of its queue is not known here.
    pub held: Option<HeldBy>,
}

/// What a row says. It may be personal data, and not everybody who may see the row may read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    /// Headers as JSON text.
    pub headers: String,
    /// Body as JSON text.
    pub payload: String,
}

/// An invalid message as its producer wrote it. `None` is SQL NULL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Original {
    /// The aggregate type.
    pub aggregate_type: Option<String>,
    /// The aggregate id.
    pub aggregate_id: Option<String>,
    /// The event type.
    pub event_type: Option<String>,
    /// As text, since it may be infinite.
    pub available_at: Option<String>,
    /// Not necessarily JSON.
    pub headers: Option<String>,
    /// Not necessarily JSON.
    pub payload: Option<String>,
}

/// The oldest unfinished row of an aggregate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Head {
    /// The head's id.
    pub id: MessageId,
    /// Its status.
    pub status: Status,
    /// Not claimed before.
    pub available_at: DateTime<Utc>,
}

/// The hold that blocks a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HeldBy {
    /// What is held.
    pub kind: HoldKind,
    /// The reason given.
    pub reason: String,
    /// Who holds it.
    pub held_by: String,
    /// When it was placed.
    pub held_at: DateTime<Utc>,
}

/// What an aggregate waits for: its oldest unfinished row, or `None`.
///
/// # Errors
/// The statement failed, or the row has a status this version does not know.
pub(crate) async fn head(store: &Store, aggregate_id: &str) -> Result<Option<Head>, StoreError> {
    let head = sqlx::query_file!("src/inspect/sql/head.sql", aggregate_id).fetch_optional(store.executor()).await;
    let Some(row) = head.map_err(failed("search for the head"))? else { return Ok(None) };
    let unknown = |error: UnknownStatus| StoreError::Row { step: "head", id: row.id, reason: error.to_string() };
    let status = row.status.parse().map_err(unknown)?;
    Ok(Some(Head { id: row.id, status, available_at: row.available_at }))
}

/// The row with this id, or `None`.
///
/// # Errors
/// The statement failed, or the row has a status this version does not know.
pub(crate) async fn show(store: &Store, id: MessageId) -> Result<Option<Row>, StoreError> {
    Ok(rows(store, &[id]).await?.pop())
}

/// Those of these rows that are there, by rising id.
///
/// # Errors
/// As `show`.
pub(crate) async fn rows(store: &Store, ids: &[MessageId]) -> Result<Vec<Row>, StoreError> {
    let rows =
        sqlx::query_file!("src/inspect/sql/show.sql", ids).fetch_all(store.executor()).await.map_err(failed("show"))?;
    let errors: Vec<_> = rows.iter().map(|row| (row.id, row.last_error.as_deref())).collect();
    let withheld = Withheld::of_last_errors(store, &errors).await?;

    let rows = rows.into_iter().map(|row| {
        let unknown = |error: UnknownStatus| StoreError::Row { step: "show", id: row.id, reason: error.to_string() };
        let waits_behind = match (row.head_id, row.head_status, row.head_available_at) {
            (Some(id), Some(status), Some(available_at)) => {
                Some(Head { id, status: status.parse().map_err(unknown)?, available_at })
            }
            _ => None,
        };
        let kind = row.hold_kind.as_deref().and_then(HoldKind::parse);
        let held = match (kind, row.hold_reason, row.hold_by, row.hold_at) {
            (Some(kind), Some(reason), Some(held_by), Some(held_at)) => Some(HeldBy { kind, reason, held_by, held_at }),
            _ => None,
        };

        Ok(Row {
            id: row.id,
            aggregate_type: row.aggregate_type,
            aggregate_id: row.aggregate_id,
            event_type: row.event_type,
            status: row.status.parse().map_err(unknown)?,
            attempts: row.attempts,
            created_at: row.created_at,
            available_at: row.available_at,
            first_tried_at: row.first_tried_at,
            lease_owner: row.lease_owner,
            lease_until: row.lease_until,
            lease_version: row.lease_version,
            last_error: withheld.last_error(row.id, row.last_error),
            error_code: row.error_code,
            died_at: row.died_at,
            done_at: row.done_at,
            skip_reason: row.skip_reason,
            broker_message_id: row.broker_message_id,
            broker_sequence: row.broker_sequence,
            queue: row.queue,
            waits_behind,
            held,
        })
    });
    rows.collect()
}

/// One failed attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Failure {
    /// Counts every failure of the message from 1, whether or not it spent an attempt.
    pub(crate) number: i64,
    pub(crate) failed_at: DateTime<Utc>,
    pub(crate) error_code: Option<String>,
    pub(crate) error: String,
}

/// The first and the last 19 failures of a message, oldest first.
pub(crate) async fn failures(store: &Store, id: MessageId) -> Result<Vec<Failure>, StoreError> {
    let query = sqlx::query_file_as!(Failure, "src/inspect/sql/failures.sql", id);
    let failures = query.fetch_all(store.executor()).await.map_err(failed("list failed attempts"))?;

    let withheld = Withheld::of_failures(store, id).await?;
    let with_text =
        |failure: Failure| Failure { error: withheld.failure(id, failure.number, failure.error), ..failure };
    Ok(failures.into_iter().map(with_text).collect())
}

/// What the producer wrote, if the message became a gate when it was enqueued.
pub(crate) async fn original(store: &Store, id: MessageId) -> Result<Option<Original>, StoreError> {
    sqlx::query_file_as!(Original, "src/inspect/sql/original.sql", id)
        .fetch_optional(store.executor())
        .await
        .map_err(failed("show the original"))
}

/// The contents of the row with this id, or `None`.
pub(crate) async fn contents(store: &Store, id: MessageId) -> Result<Option<Contents>, StoreError> {
    sqlx::query_file_as!(Contents, "src/inspect/sql/contents.sql", id)
        .fetch_optional(store.executor())
        .await
        .map_err(failed("show the contents"))
}

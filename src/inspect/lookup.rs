//! Bounded lookups for a front end that stays open.

use chrono::{DateTime, Utc};

use super::sample;
use super::show;
use super::show::Row;
use crate::inbox::{self, Receipt};
use crate::message::MessageId;
use crate::schema;
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};

/// What a connection may do, and facts that rarely change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "each is a privilege of its own")]
pub struct Access {
    /// The database clock.
    pub now: DateTime<Utc>,
    /// Whether the role may read headers.
    pub can_read_headers: bool,
    /// Whether the role may perform audited actions, and the server accepts writes.
    pub can_operate: bool,
    /// Whether the role may skip a message or read its payload, which a responder may not.
    pub(crate) exceeds_responder: bool,
    /// Whether the role may store messages in an inbox, as a repair does.
    pub(crate) can_receive: bool,
    /// The sources that dispatchers have used, newest first, and the stored one.
    pub sources: Vec<String>,
}

/// Reads the privileges of this connection's role.
pub(crate) async fn access(store: &Store) -> Result<Access, StoreError> {
    let query = sqlx::query_file_as!(Access, "src/inspect/sql/access.sql");
    let mut access = query.fetch_one(store.executor()).await.map_err(failed("read the role's privileges"))?;
    let stored = schema::source(store).await?;
    if !access.sources.contains(&stored) {
        access.sources.push(stored);
    }
    Ok(access)
}

/// An undelivered message, and when it first became due.
pub(crate) struct Waiting {
    pub(crate) row: Row,
    pub(crate) due_at: DateTime<Utc>,
}

/// The oldest messages that are due, in backoff or leased, oldest first. Reads up to 3,000 rows.
///
/// # Errors
/// A statement failed, or took more than 2 s.
pub(crate) async fn oldest_waiting(store: &Store, limit: u32) -> Result<Vec<Waiting>, StoreError> {
    let oldest = sqlx::query_file!("src/inspect/sql/oldest_waiting.sql", i64::from(limit))
        .fetch_all(store.through(To::OwnTransaction(store, Some(sample::SETTINGS))))
        .await
        .map_err(failed("search for the oldest waiting messages"))?;
    let rows = show::rows(store, &oldest.iter().map(|it| it.id).collect::<Vec<_>>()).await?;
    let row = |id| rows.iter().find(|row| row.id == id).cloned();
    Ok(oldest.iter().filter_map(|it| Some(Waiting { row: row(it.id)?, due_at: it.due_at })).collect())
}

/// The first gates by id. [`oldest_waiting`] leaves dead messages out.
#[cfg(feature = "console")]
pub(crate) async fn first_gates(store: &Store, limit: u32) -> Result<Vec<Waiting>, StoreError> {
    use super::gates::{GateFilter, dead_heads};

    let heads = dead_heads(store, &GateFilter::default(), false, limit, &mut 0).await?.unwrap_or_default();
    let rows = show::rows(store, &heads.iter().map(|head| head.death.id).collect::<Vec<_>>()).await?;
    let row = |id| rows.iter().find(|row| row.id == id).cloned();
    Ok(heads.iter().filter_map(|head| Some(Waiting { row: row(head.death.id)?, due_at: head.due_at })).collect())
}

/// The newest unordered messages that were written for this key, by ascending id.
pub(crate) async fn unordered(store: &Store, key: &str, limit: u32) -> Result<Vec<Row>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/unordered.sql", key, i64::from(limit));
    show::rows(store, &query.fetch_all(store.executor()).await.map_err(failed("list unordered messages"))?).await
}

/// The aggregate ids of a few unsent, unordered messages that were written for these keys.
#[cfg(feature = "cli")]
pub(crate) async fn unsent_unordered(store: &Store, keys: &[String]) -> Result<Vec<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/unsent_unordered.sql", keys);
    query.fetch_all(store.executor()).await.map_err(failed("search for unordered messages"))
}

/// A message's `traceparent` header, unvalidated.
pub(crate) async fn traceparent(store: &Store, id: MessageId) -> Result<Option<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/traceparent.sql", id);
    Ok(query.fetch_optional(store.executor()).await.map_err(failed("read the trace context"))?.flatten())
}

/// The records of these messages of an outbox that has used these sources.
pub(crate) async fn arrivals(store: &Store, sent: &[Row], sources: &[String]) -> Result<Vec<Receipt>, StoreError> {
    let (ids, groups): (Vec<_>, Vec<_>) = sent.iter().map(|row| (row.id, row.aggregate_id.clone())).unzip();
    let query = sqlx::query_file_scalar!("src/inspect/sql/arrivals.sql", &ids, &groups, sources);
    let ids = query.fetch_all(store.executor()).await.map_err(failed("search for received messages"))?;
    Ok(inbox::receipts(store, &ids).await?.into_values().collect())
}

/// For each of these messages of an outbox: the next of its aggregate that this inbox has received.
pub(crate) async fn received_successors(
    store: &Store,
    sent: &[&Row],
    sources: &[String],
) -> Result<Vec<(MessageId, MessageId)>, StoreError> {
    let (ids, groups): (Vec<_>, Vec<_>) = sent.iter().map(|row| (row.id, row.aggregate_id.clone())).unzip();
    let query = sqlx::query_file!("src/inspect/sql/successors.sql", &ids, &groups, sources);
    let query = query.map(|row| (row.id, row.successor));
    query.fetch_all(store.executor()).await.map_err(failed("search for later messages"))
}

/// The aggregates of the newest messages.
pub(crate) async fn recent_aggregates(store: &Store) -> Result<Vec<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/recent_aggregates.sql");
    query.fetch_all(store.executor()).await.map_err(failed("list recent aggregates"))
}

/// Each pair of aggregate type and event type among the newest messages.
pub(crate) async fn recent_types(store: &Store) -> Result<Vec<(String, String)>, StoreError> {
    let query = sqlx::query_file!("src/inspect/sql/recent_types.sql").map(|row| (row.aggregate_type, row.event_type));
    query.fetch_all(store.executor()).await.map_err(failed("read the types of recent messages"))
}

//! What an outbox has.
//!
//! An id that the outbox lacks is `unknown` only if it is above every purged id. A trigger keeps that
//! bound in `outbox_purge_bound`, so the purges of released programs raise it too.

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::server;
use super::server::PAGE;
use crate::config::dispatcher::MAX_GROUP_BATCHING;
use crate::inbox;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};
use crate::transport::Kind;

/// A message, without its contents.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) aggregate_id: String,
    pub(crate) id: MessageId,
    pub(crate) aggregate_type: String,
    pub(crate) event_type: String,
    pub(crate) created_at: DateTime<Utc>,
    pub(crate) done_at: Option<DateTime<Utc>>,
    pub(crate) is_skipped: bool,
    pub(crate) is_processing: bool,
    /// The outbox's own handler has applied it.
    pub(crate) is_applied: bool,
    pub(crate) first_tried_at: Option<DateTime<Utc>>,
    /// The label of the destination that accepted it. Older versions recorded none.
    pub(crate) queue: Option<String>,
}

/// A place in the order in which messages were sent: a `done_at`, and the id that breaks ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SendPosition(pub(crate) DateTime<Utc>, pub(crate) MessageId);

impl Written {
    /// `None` unless it is done.
    pub(super) fn position(&self) -> Option<SendPosition> {
        Some(SendPosition(self.done_at?, self.id))
    }
}

/// The first message at or above an id, if there is one.
pub(crate) struct Nearest {
    pub(crate) id: Option<MessageId>,
    pub(crate) aggregate_id: Option<String>,
    pub(crate) created_at: Option<DateTime<Utc>>,
}

/// No purged message has a higher id or was done later.
pub(crate) struct PurgeBound {
    pub(crate) id: MessageId,
    pub(crate) done_at: DateTime<Utc>,
}

/// The next page of messages, by aggregate and id.
pub(super) async fn written_after(
    store: &Store,
    aggregate_id: &str,
    id: MessageId,
    page_size: usize,
) -> Result<Vec<Written>, StoreError> {
    let limit = page_size as i64;
    let query = sqlx::query_file_as!(Written, "src/repair/reconcile/sql/written.sql", aggregate_id, id, limit);
    let page = query.fetch_all(server::read_only(store)).await.map_err(failed("read messages"))?;
    mark_applied(store, page).await
}

/// The next page of messages that were sent no later than `until`, in the order of sending.
pub(super) async fn sent_after(
    store: &Store,
    SendPosition(done_at, id): SendPosition,
    until: DateTime<Utc>,
) -> Result<Vec<Written>, StoreError> {
    let query =
        sqlx::query_file_as!(Written, "src/repair/reconcile/sql/sent_after.sql", done_at, id, until, PAGE as i64);
    let page = query.fetch_all(server::read_only(store)).await.map_err(failed("read messages"))?;
    mark_applied(store, page).await
}

/// The next page of the messages of these aggregates, each after its id in `after_ids`.
#[cfg(feature = "cli")]
pub(super) async fn written_of(
    store: &Store,
    aggregates: &[String],
    after_ids: &[MessageId],
) -> Result<Vec<Written>, StoreError> {
    let query =
        sqlx::query_file_as!(Written, "src/repair/reconcile/sql/written_of.sql", aggregates, after_ids, PAGE as i64);
    let page = query.fetch_all(server::read_only(store)).await.map_err(failed("read messages"))?;
    mark_applied(store, page).await
}

/// Those of these messages that the outbox still has.
pub(super) async fn listed(store: &Store, ids: &[MessageId]) -> Result<Vec<Written>, StoreError> {
    let query = sqlx::query_file_as!(Written, "src/repair/reconcile/sql/listed.sql", ids);
    let page = query.fetch_all(server::read_only(store)).await.map_err(failed("look up messages"))?;
    mark_applied(store, page).await
}

/// A login with grants of its own may be unable to read the records. Then each message that went to a
/// handler counts as applied, which errs against a second application.
async fn mark_applied(store: &Store, mut page: Vec<Written>) -> Result<Vec<Written>, StoreError> {
    const INSUFFICIENT_PRIVILEGE: &str = "42501";

    // A separate statement, so that only an outbox with records needs the privilege to read them.
    if !inbox::has_records(store).await? {
        return Ok(page);
    }

    let ids: Vec<_> = page.iter().map(|message| message.id).collect();
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/applied_here.sql", &ids);
    let applied = match query.fetch_all(server::read_only(store)).await {
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(INSUFFICIENT_PRIVILEGE) => None,
        result => Some(result.map_err(failed("read records"))?),
    };

    for message in &mut page {
        message.is_applied = match &applied {
            Some(applied) => applied.binary_search(&message.id).is_ok(),
            None => message
                .queue
                .as_deref()
                .is_some_and(|queue| queue == inbox::handler::DESTINATION || Kind::Webhook.matches(queue)),
        };
    }
    Ok(page)
}

/// One result per id, in order.
pub(super) async fn nearest(store: &Store, ids: &[MessageId]) -> Result<Vec<Nearest>, StoreError> {
    let query = sqlx::query_file_as!(Nearest, "src/repair/reconcile/sql/nearest.sql", ids);
    query.fetch_all(server::read_only(store)).await.map_err(failed("look up messages"))
}

/// Those of the messages whose contents were erased.
pub(super) async fn erased(store: &Store, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/erased.sql", ids);
    query.fetch_all(server::read_only(store)).await.map_err(failed("look up erasures"))
}

/// Those of the messages that a successor can overtake without a loss. The broker had refused them within a run, or
/// their aggregate has moved to another queue since.
pub(super) async fn sent_late(store: &Store, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/sent_late.sql", ids, i64::from(MAX_GROUP_BATCHING));
    query.fetch_all(server::read_only(store)).await.map_err(failed("look up overtaken messages"))
}

/// When this source replaced another one, if it has.
pub(super) async fn source_since(store: &Store, source: &str) -> Result<Option<DateTime<Utc>>, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/source_since.sql", source);
    query.fetch_one(server::read_only(store)).await.map_err(failed("read the history of the source"))
}

/// `None` if no message was ever purged.
pub(super) async fn purged_below(store: &Store) -> Result<Option<PurgeBound>, StoreError> {
    let query = sqlx::query_file_as!(PurgeBound, "src/repair/reconcile/sql/purged_below.sql");
    query.fetch_optional(server::read_only(store)).await.map_err(failed("find the range of purged ids"))
}

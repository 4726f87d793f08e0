//! Finds the messages of a resend, and stores that selection.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde_json::Value;

use super::holds;
use crate::message::{Message, MessageId};
use crate::store::{Store, StoreError, failed};
use crate::transport::Kind;

/// For a request that arrived after its retry was recorded.
const DEDUPLICATION_MARGIN: Duration = Duration::from_secs(10);

/// A message of a resend. The default sorts before all of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Item {
    pub(crate) aggregate_id: String,
    pub(crate) id: MessageId,
}

pub(super) fn columns<'a>(items: impl IntoIterator<Item = &'a Item>) -> (Vec<String>, Vec<MessageId>) {
    items.into_iter().map(|item| (item.aggregate_id.clone(), item.id)).unzip()
}

pub(crate) struct NewResend<'a> {
    pub(crate) queue_url: Option<&'a str>,
    pub(crate) queue: Option<&'a str>,
    pub(crate) source: Option<&'a str>,
    pub(crate) holds: bool,
    pub(crate) rate: NonZeroU32,
    pub(crate) by: &'a str,
    pub(crate) reason: &'a str,
}

/// What decides whether and when a message is resent.
#[expect(clippy::struct_excessive_bools, reason = "independent columns")]
pub(crate) struct Candidate {
    /// The sources in use when it was sent. Empty if no dispatcher recorded one.
    pub(crate) sources: Vec<String>,
    /// `None` if it was purged.
    pub(crate) aggregate_id: Option<String>,
    /// Its first destination.
    pub(crate) queue: Option<String>,
    /// `None` if it was purged.
    pub(crate) event_type: Option<String>,
    /// Whether its type has had a function that calls a provider.
    pub(crate) calls_provider: bool,
    pub(crate) is_unfinished: bool,
    pub(crate) is_skipped: bool,
    pub(crate) is_copy: bool,
    pub(crate) is_repeated: bool,
    /// Its result, if it cannot be resent.
    pub(crate) obstacle: Option<String>,
    /// The source of the shard that its aggregate moved to after it.
    pub(crate) moved_to: Option<String>,
    /// The source of the shard that had its aggregate before.
    pub(crate) moved_from: Option<String>,
    /// Whether it can carry `moved_to` as an attribute.
    pub(crate) has_room: bool,
    last_sent_at: Option<DateTime<Utc>>,
    pub(crate) now: DateTime<Utc>,
}

impl Candidate {
    /// Until when the destination with this label might confirm the message and drop it.
    pub(crate) fn deduplicated_until(&self, label: &str) -> Option<DateTime<Utc>> {
        let window = Kind::of(label).unwrap_or(Kind::Sqs).traits().deduplication_window?;
        Some(self.last_sent_at? + window + DEDUPLICATION_MARGIN).filter(|until| *until > self.now)
    }
}

pub(super) async fn draft_resend(store: &Store, new: NewResend<'_>) -> Result<i64, StoreError> {
    let (failed, rate) = (failed("create the resend"), i64::from(new.rate.get()));
    let NewResend { queue_url, queue, source, holds, by, reason, .. } = new;
    let mut tx = holds::begin_resending(store).await.map_err(&failed)?;
    let query =
        sqlx::query_file_scalar!("src/repair/resend/sql/create.sql", queue_url, queue, source, holds, rate, by, reason);
    let id = query.fetch_one(store.within(&mut tx)).await.map_err(&failed)?;
    tx.commit().await.map_err(failed)?;
    Ok(id)
}

/// The time, and after a purge, since when all sent messages remain.
pub(super) async fn retained(store: &Store) -> Result<(DateTime<Utc>, Option<DateTime<Utc>>), StoreError> {
    let row = sqlx::query_file!("src/repair/resend/sql/retained.sql").fetch_one(store.executor()).await;
    row.map(|row| (row.now, row.since)).map_err(failed("read what was purged"))
}

/// One for each id, in order.
pub(super) async fn resend_candidates(
    store: &Store,
    ids: &[MessageId],
    queue: Option<&str>,
) -> Result<Vec<Candidate>, StoreError> {
    let query = sqlx::query_file_as!(Candidate, "src/repair/resend/sql/candidates.sql", ids, queue);
    query.fetch_all(store.executor()).await.map_err(failed("inspect the selected messages"))
}

pub(super) async fn add_to_draft(store: &Store, draft: i64, items: &[Item]) -> Result<(), StoreError> {
    let (aggregates, ids) = columns(items);
    let query = sqlx::query_file_scalar!("src/repair/resend/sql/add.sql", draft, &aggregates, &ids);
    query.fetch_one(store.executor()).await.map(drop).map_err(failed("store the selection"))
}

/// Returns whether it was started.
pub(super) async fn start_resend(
    store: &Store,
    draft: i64,
    selection: &Value,
    purged_before: Option<DateTime<Utc>>,
) -> Result<bool, StoreError> {
    let failed = failed("start the resend");
    let mut tx = holds::begin_resending(store).await.map_err(&failed)?;
    let query = sqlx::query_file!("src/repair/resend/sql/start.sql", draft, selection, purged_before);
    let started = query.execute(store.within(&mut tx)).await.map_err(&failed)?;
    tx.commit().await.map_err(failed)?;
    Ok(started.rows_affected() == 1)
}

pub(super) async fn resend_items(
    store: &Store,
    resend: i64,
    result: &str,
    after: &Item,
    limit: usize,
) -> Result<Vec<Item>, StoreError> {
    let Item { aggregate_id, id } = after;
    let query =
        sqlx::query_file_as!(Item, "src/repair/resend/sql/items.sql", resend, result, aggregate_id, id, limit as i64);
    query.fetch_all(store.executor()).await.map_err(failed("read the selection"))
}

/// The messages as they were first published.
pub(super) async fn sent_messages(
    store: &Store,
    ids: &[MessageId],
) -> Result<BTreeMap<MessageId, Message>, StoreError> {
    let rows = sqlx::query_file!("src/repair/resend/sql/messages.sql", ids).fetch_all(store.executor()).await;
    let messages = rows.map_err(failed("read the messages"))?.into_iter().map(|row| Message {
        id: row.id,
        lease_version: 0,
        attempts: 1,
        aggregate_type: row.aggregate_type,
        aggregate_id: row.aggregate_id,
        event_type: row.event_type,
        payload: row.payload,
        headers_json: row.headers,
        first_tried: None,
        created_at: row.created_at,
        age: Duration::ZERO,
        ..Message::default()
    });
    Ok(messages.map(|message| (message.id, message.decoded())).collect())
}

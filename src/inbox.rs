//! The inbox: its records of what was received and applied.
//!
//! An inbox is the outbox table under the same dispatcher. A second engine would repeat leases, gates,
//! holds, commands and alerts. Storing and applying are SQL functions, so that no language's package
//! needs ordering logic.
//!
//! # Storing
//!
//! A message is stored and deleted from its queue before it is handled. Left in the queue, a failing
//! message would block its group until it expires, or be overtaken once it is in a dead-letter queue.
//!
//! `outbox_store` is the one way in. `outbox_receive` parses a broker's records for it, and a direct
//! route passes its columns itself, unless the inbox has an older schema. Storing has six steps:
//!
//! 1. `outbox_store_discards` counts the messages whose type the inbox does not take, and waits for no
//!    lock.
//! 2. `outbox_store_lock` locks the groups in sorted order.
//! 3. `outbox_classify_ordinary` finds, in one query, the messages that resemble nothing known.
//! 4. `outbox_store_admit` asks `outbox_classify` whether to store, drop or gate each other message. It
//!    draws the ids and records the receipts.
//! 5. `outbox_store_insert` inserts the rows in arrival order, in one statement.
//! 6. `outbox_store_waits` stops an aggregate that lacks a predecessor, and puts late messages in their places.
//!
//! Every received id is recorded, since neither a high-water mark nor the links can tell a late message from a
//! duplicate. A copy that may have lost its identity becomes a gate, because it could be another outbox's
//! message that only looks the same.
//!
//! The body is stored as text, since `jsonb` rejects other formats and NUL, and reorders keys. Hashes
//! of bodies have their own table, because indexing `outbox_received` would have blocked receivers
//! during the migration.
//!
//! Four indexes have random keys. They find late messages, copies without attributes, stale requests
//! and an aggregate's history. Each of the three that were measured causes a sixth of the WAL. A
//! `fillfactor` of 50 saves 8%, and needs half as much storage again.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use self::effects::Effect;
use crate::message::MessageId;
use crate::schema;
use crate::store::{Store, StoreError, failed};

pub(crate) mod discards;
pub(crate) mod effects;
pub(crate) mod external;
pub(crate) mod gaps;
pub mod handler;
#[cfg_attr(not(feature = "sqs"), expect(unreachable_pub, reason = "only that feature exports its error"))]
pub(crate) mod receiving;
pub(crate) mod restores;
pub(crate) mod rollback;
pub(crate) mod subscription;
pub(crate) mod takeover;

pub(crate) use effects::{
    after_grace, all_contradictions, blockers, compare, compare_done, confirmed, contradictions, is_unverified,
    requires_apply,
};

/// The record of a message in an inbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Receipt {
    /// The row id in the inbox.
    #[serde(skip)]
    pub message_id: MessageId,
    /// The source of the outbox that sent it, or else the queue or topic.
    pub source: String,
    /// The id that its producer knows.
    pub producer_id: String,
    /// When it was stored.
    pub received_at: DateTime<Utc>,
    /// When a handler called `outbox_apply`, if that transaction has committed.
    pub applied_at: Option<DateTime<Utc>>,
    /// Whether it was applied.
    pub(crate) effect: Effect,
}

/// Whether this installation is an inbox.
pub(crate) async fn is_inbox(store: &Store) -> Result<bool, StoreError> {
    schema::inbox::is_marked(store.executor()).await.map_err(failed("search for the inbox"))
}

/// The aggregate types of an outbox whose messages are done only with their record.
pub(crate) async fn required_types(store: &Store) -> Result<Vec<String>, StoreError> {
    schema::inbox::required_types(store.executor()).await.map_err(failed("read whether outbox_apply is required"))
}

/// Whether handlers' responses are compared with records here (P10).
pub(crate) async fn expects_records(store: &Store) -> Result<bool, StoreError> {
    Ok(is_inbox(store).await? || !required_types(store).await?.is_empty())
}

/// Whether any dispatcher has a route lease.
pub(crate) async fn has_dispatcher(store: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/has_dispatcher.sql");
    query.fetch_one(store.executor()).await.map_err(failed("read route leases"))
}

/// Call it before the first receive from a queue. The inbox awaits no message that was sent earlier.
#[cfg(feature = "sqs")]
pub(crate) async fn start_reading(store: &Store, queue: &str) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/inbox/sql/start_reading.sql", queue);
    query.execute(store.executor()).await.map(drop).map_err(failed("store received messages"))
}

/// Up to 100 sources of the inbox's messages. It reads all records.
#[cfg(feature = "cli")]
pub(crate) async fn sources(store: &Store) -> Result<Vec<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/sources.sql");
    query.fetch_all(store.executor()).await.map_err(failed("list the inbox's sources"))
}

/// The records of these messages. An outbox has none.
pub(crate) async fn receipts(store: &Store, ids: &[MessageId]) -> Result<BTreeMap<MessageId, Receipt>, StoreError> {
    if !has_records(store).await? {
        return Ok(BTreeMap::new());
    }
    let query = sqlx::query_file_as!(Receipt, "src/inbox/sql/receipts.sql", ids);
    let receipts = query.fetch_all(store.executor()).await.map_err(failed("read the producers' ids"))?;
    Ok(receipts.into_iter().map(|receipt| (receipt.message_id, receipt)).collect())
}

/// The records of up to 100 messages with this producer's id, oldest first.
pub(crate) async fn find_received(
    store: &Store,
    source: Option<&str>,
    producer_id: &str,
) -> Result<Vec<Receipt>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/find.sql", producer_id, source);
    let ids = query.fetch_all(store.executor()).await.map_err(failed("search for the producer's id"))?;
    Ok(receipts(store, &ids).await?.into_values().collect())
}

/// The id of the message that has or had this one. They differ once a late message has moved it.
pub(crate) async fn current_id(store: &Store, id: MessageId) -> Result<MessageId, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/current_id.sql", id);
    let moved_to = query.fetch_optional(store.executor()).await.map_err(failed("search for a moved message"))?;
    Ok(moved_to.unwrap_or(id))
}

/// A message that a second handling of its cause enqueued.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replay {
    /// The row id of what the other handling enqueued.
    pub(crate) original_id: MessageId,
    /// Whether it equals the original, and so has a record but no row.
    pub(crate) is_dropped: bool,
}

/// Those of these messages that are replays. An outbox has none.
pub(crate) async fn replays(store: &Store, ids: &[MessageId]) -> Result<BTreeMap<MessageId, Replay>, StoreError> {
    let query = sqlx::query_file!("src/inbox/sql/replays.sql", ids);
    let query = query.map(|row| (row.id, Replay { original_id: row.original_id, is_dropped: row.is_dropped }));
    Ok(query.fetch_all(store.executor()).await.map_err(failed("search for replays"))?.into_iter().collect())
}

/// Deletes one batch of expired records. Returns whether none are left.
pub(crate) async fn purge_records(store: &Store, limit: u32, retention: Duration) -> Result<bool, StoreError> {
    if !has_records(store).await? {
        return Ok(true);
    }
    sqlx::query_file_scalar!("src/inbox/sql/purge.sql", retention.as_secs_f64(), i64::from(limit))
        .fetch_one(store.executor())
        .await
        .map_err(failed("purge the records of received and applied messages"))
}

/// Spares the roles of a plain outbox the privileges on the records.
pub(crate) async fn has_records(store: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/has_records.sql");
    query.fetch_one(store.executor()).await.map_err(failed("search for received messages"))
}

pub(crate) const UNTRANSLATABLE_CHARACTER: &str = "22P05";

/// What became of the messages that a receiver took from its queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Received {
    /// Stored as pending.
    pub stored: u64,
    /// Dropped, because exactly this message was stored before.
    pub duplicates: u64,
    /// Stored as gates, for an operator to retry or skip.
    pub gated: u64,
    /// Still in the queue at the end of a drain, because their delivery delay had not passed.
    #[serde(skip)]
    pub delayed: u64,
}

/// `records` is the argument of `outbox_receive`. The messages are committed when this returns.
pub(crate) async fn receive(store: &Store, records: &str) -> Result<Received, StoreError> {
    let mut result = store_records(store, records).await;
    if let Some(records) = result.as_ref().err().and_then(|error| escaped(error, records)) {
        result = store_records(store, &records).await;
    }
    result.map_err(failed("store received messages"))
}

/// The records to try instead, if the database's encoding lacks a character. As an escape, it
/// reaches the function.
pub(crate) fn escaped(error: &sqlx::Error, records: &str) -> Option<String> {
    (error.as_database_error()?.code()? == UNTRANSLATABLE_CHARACTER).then(|| as_ascii(records))
}

async fn store_records(store: &Store, records: &str) -> Result<Received, sqlx::Error> {
    let row = sqlx::query_file!("src/inbox/sql/receive.sql", records).fetch_one(store.executor()).await?;
    Ok(Received { stored: row.stored as u64, duplicates: row.duplicates as u64, gated: row.gated as u64, delayed: 0 })
}

fn as_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match unit {
            ..0x80 => ascii.push(char::from(unit as u8)),
            _ => write!(ascii, "\\u{unit:04x}").expect("writing to a String succeeds"),
        }
    }
    ascii
}

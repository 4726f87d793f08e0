//! Stores an outbox's messages in an inbox, with the identity and digest that a queue would give them.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use chrono::{DateTime, Datelike as _, SecondsFormat, Timelike as _};
use serde_json::{Map, Value, json};
use sqlx::error::DatabaseError;
use tokio::time::Instant;

use super::watermark;
use crate::inbox::{UNTRANSLATABLE_CHARACTER, receive};
use crate::message::validation::preflight::CREATED_AT;
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE, OUTBOX_ID};
use crate::message::{MOVED_TO_HEADER, Message};
use crate::model::server::{ServerFence, ServerKey};
use crate::publisher::entry::Entry;
use crate::store::executor::StoreExecutor;
use crate::store::{Store, StoreError, failed};

pub(super) const UNDEFINED_FUNCTION: &str = "42883";
pub(super) const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// How soon `outbox_store` is tried again where it was missing.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// Chooses the function of one inbox.
#[derive(Debug, Default)]
pub(super) struct Storing {
    /// An inbox is migrated by its own team, and a login may have been granted only `outbox_receive`.
    lacks_store_until: Mutex<Option<Instant>>,
}

impl Storing {
    /// Returns how many became gates. The messages are committed when this returns. It stores nothing
    /// and returns `None` if the fence excludes the inbox's server.
    pub(super) async fn store(
        &self,
        inbox: &Store,
        source: &str,
        messages: &[(&Message, Entry)],
        fence: ServerFence<'_>,
    ) -> Result<Option<u64>, StoreError> {
        let lacks_store_until = || self.lacks_store_until.lock().unwrap_or_else(PoisonError::into_inner);

        if lacks_store_until().is_none_or(|until| Instant::now() >= until) {
            let error = match store_columns(inbox.executor(), source, messages, fence).await {
                Ok(gated) => return Ok(gated),
                Err(error) => error,
            };
            match error.as_database_error().and_then(DatabaseError::code).as_deref() {
                Some(UNDEFINED_FUNCTION | INSUFFICIENT_PRIVILEGE) => {
                    *lacks_store_until() = Some(Instant::now() + RETRY_INTERVAL);
                }
                // Only JSON can escape a character that the database's encoding lacks.
                Some(UNTRANSLATABLE_CHARACTER) => {}
                _ => return Err(failed("store received messages")(error)),
            }
        }

        if fence.outbox.is_some() || fence.inbox.is_some() {
            let server = watermark::server(inbox).await?;
            if fence.outbox.is_some_and(|started_at| started_at != server.started_at)
                || fence.inbox.is_some_and(|key| Some(key) != server.key.as_ref())
            {
                return Ok(None);
            }
        }

        let records: Value = messages.iter().map(|(_, entry)| record(entry)).collect();
        Ok(Some(receive(inbox, &records.to_string()).await?.gated))
    }
}

/// Stores messages in several inboxes of one database, in one transaction, and returns how many became
/// gates. `None` if the server has rejected that, for example because one of them is broken, hangs, or
/// needs `outbox_receive`. Then nothing was stored, and each must be tried alone.
pub(super) async fn store_together(
    database: &Store,
    schemas: &[(&str, ServerFence<'_>)],
    source: &str,
    messages: &[(&Message, Entry)],
) -> Result<Option<u64>, StoreError> {
    let storing = async {
        let mut tx = database.transaction().await?;
        let mut gated = 0;
        for &(schema, fence) in schemas {
            sqlx::query_file!("src/transport/inbox/sql/enter.sql", schema).fetch_one(database.within(&mut tx)).await?;
            let Some(more) = store_columns(database.within(&mut tx), source, messages, fence).await? else {
                return Ok(None);
            };
            gated += more;
        }
        tx.commit().await.map(|()| Some(gated))
    };
    match storing.await {
        Ok(gated) => Ok(gated),
        Err(sqlx::Error::Database(_)) => Ok(None),
        Err(error) => Err(failed("store received messages")(error)),
    }
}

async fn store_columns(
    inbox: StoreExecutor<'_>,
    source: &str,
    messages: &[(&Message, Entry)],
    fence: ServerFence<'_>,
) -> Result<Option<u64>, sqlx::Error> {
    let column = |field: fn(&Message) -> &str| messages.iter().map(|(message, _)| field(message)).collect::<Vec<_>>();
    let (ids, headers): (Vec<_>, Vec<_>) = messages.iter().map(|(message, entry)| (message.id, headers(entry))).unzip();
    let query = sqlx::query_file_scalar!(
        "src/transport/inbox/sql/store.sql",
        source,
        &ids,
        &column(|it| &it.aggregate_type) as &[&str],
        &column(|it| &it.aggregate_id) as &[&str],
        &column(|it| &it.event_type) as &[&str],
        &column(|it| &it.payload) as &[&str],
        &headers,
        fence.outbox,
        fence.inbox.map(ServerKey::as_str),
    );
    Ok(query.fetch_optional(inbox).await?.map(|gated| gated as u64))
}

/// The headers that `outbox_receive_parse` makes of these attributes.
fn headers(entry: &Entry) -> Value {
    let headers = entry.attributes.iter().filter_map(|attribute| {
        let name = match attribute.name.as_str() {
            OUTBOX_ID | AGGREGATE_TYPE | EVENT_TYPE => return None,
            MOVED_TO_HEADER => "outbox:moved-to",
            // A producer may have a header of this name.
            CREATED_AT if is_timestamp(&attribute.value) => "outbox:time",
            name => name,
        };
        Some((name.to_owned(), Value::from(attribute.value.as_str())))
    });
    headers.collect::<Map<_, _>>().into()
}

/// PostgreSQL has no year 0, and no leap seconds.
fn is_timestamp(text: &str) -> bool {
    DateTime::parse_from_rfc3339(text).is_ok_and(|time| {
        time.year() > 0
            && time.nanosecond() < 1_000_000_000
            && time.to_utc().to_rfc3339_opts(SecondsFormat::Micros, true) == text
    })
}

/// An element of the argument of `outbox_receive`.
fn record(entry: &Entry) -> Value {
    let attributes = entry.attributes.iter().map(|it| (&it.name, json!({ "stringValue": it.value })));
    json!({
        "messageId": entry.deduplication_id,
        "body": entry.body,
        "attributes": { "MessageGroupId": entry.group, "MessageDeduplicationId": entry.deduplication_id },
        "messageAttributes": attributes.collect::<Value>(),
    })
}

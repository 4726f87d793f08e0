//! What an inbox can tell a producer about lost commits (P13).
//!
//! A *watermark* says until when the inbox has all of one producer's messages. It is a row of the
//! inbox, so it goes back with the data, and dates a backup.
//!
//! Under traffic, a dispatcher raises the watermark every 5 s, unless the inbox is behind. The row also
//! has the event types that the inbox took at that time.

use chrono::{DateTime, Utc};

use crate::inbox::subscription::Subscription;
use crate::message::MessageId;
use crate::model::server::{ServerKey, ServerStart};
use crate::store::{Store, StoreError, failed};

/// The server of an inbox.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) started_at: ServerStart,
    /// `None` if the inbox's schema is older than version 46.
    pub(crate) key: Option<ServerKey>,
    /// Whether the inbox has the functions for watermarks, and this login may call them.
    pub(crate) may_heal: bool,
    /// False if it is read-only, or the inbox does not exist or is still being restored.
    pub(crate) is_ready: bool,
}

/// One producer's watermark, with what was read in the same snapshot. Times are by the producer's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Watermark {
    pub(crate) key: ServerKey,
    /// The first watermark. Nothing is known about earlier messages.
    pub(crate) tracked_since: DateTime<Utc>,
    pub(crate) complete_until: DateTime<Utc>,
    /// Whatever the inbox has lost was stored after this time.
    pub(crate) written_at: DateTime<Utc>,
    /// Whether `outbox restore` has let the route resume on this server.
    pub(crate) is_approved: bool,
    pub(crate) subscription: Subscription,
}

/// What a new watermark says about earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, sqlx::Type)]
#[sqlx(type_name = "text", rename_all = "lowercase")]
pub(crate) enum Tracking {
    /// The inbox may lack earlier messages on purpose.
    Begins,
    Continues,
    /// The inbox is owed messages, so only the time of writing advances.
    Pauses,
}

pub(crate) async fn server(inbox: &Store) -> Result<Server, StoreError> {
    let query = sqlx::query_file_as!(Server, "src/transport/inbox/sql/server.sql");
    query.fetch_one(inbox.executor()).await.map_err(failed("identify the server of an inbox"))
}

/// `None` if this producer has written none, or a test cleaner has deleted it.
pub(crate) async fn read(inbox: &Store, id: &str) -> Result<Option<Watermark>, StoreError> {
    let query = sqlx::query_file!("src/transport/inbox/sql/watermark.sql", id);
    let row = query.fetch_one(inbox.executor()).await.map_err(failed("read the watermark of an inbox"))?;
    Ok(row.tracked_since.zip(row.complete_until).map(|(tracked_since, complete_until)| Watermark {
        key: row.key,
        tracked_since,
        complete_until,
        written_at: row.written_at.unwrap_or(complete_until),
        is_approved: row.is_approved,
        subscription: Subscription::new(&row.event_types),
    }))
}

/// Returns false, and writes nothing, if the inbox has another key.
pub(crate) async fn write(
    inbox: &Store,
    id: &str,
    key: &ServerKey,
    complete_until: DateTime<Utc>,
    tracking: Tracking,
) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!(
        "src/transport/inbox/sql/watermark_write.sql",
        id,
        key.as_str(),
        complete_until,
        tracking as Tracking
    );
    query.fetch_one(inbox.executor()).await.map_err(failed("write the watermark of an inbox"))
}

/// Lets the producer's dispatchers accept the inbox's present server, whatever it has lost. Returns false, and
/// writes nothing, if the inbox has another key.
#[cfg(feature = "cli")]
pub(crate) async fn approve(inbox: &Store, id: &str, key: &ServerKey) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/transport/inbox/sql/watermark_approve.sql", id, key.as_str());
    let approved = query.fetch_optional(inbox.executor()).await.map_err(failed("let a direct route resume"))?;
    Ok(approved.is_some())
}

/// Those of these messages, given by aggregate and id, that the inbox has from none of these sources.
/// `None` if the inbox has another key.
pub(crate) async fn lacking(
    inbox: &Store,
    key: &ServerKey,
    sources: &[String],
    messages: &[(&str, MessageId)],
) -> Result<Option<Vec<MessageId>>, StoreError> {
    let (aggregates, ids): (Vec<_>, Vec<_>) = messages.iter().copied().unzip();
    let query = sqlx::query_file_scalar!(
        "src/transport/inbox/sql/lacking.sql",
        key.as_str(),
        sources,
        &aggregates as &[&str],
        &ids
    );
    query.fetch_one(inbox.executor()).await.map_err(failed("search an inbox for lost messages"))
}

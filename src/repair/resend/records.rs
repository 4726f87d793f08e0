//! What is known of past and unfinished resends.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// Stands between the schema and the inbox's source in the destination of a backfill.
#[cfg(feature = "cli")]
pub(crate) const BACKFILL_MARK: &str = "@restored-";

/// A resend and its progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Resend {
    /// Increases with each resend.
    pub id: i64,
    /// `running` (even while interrupted), `done` or `cancelled`.
    pub state: String,
    /// Where it sends the originals. `None` if it makes copies.
    pub queue_url: Option<String>,
    /// That queue's name.
    pub queue: Option<String>,
    /// The prefix of its deduplication ids.
    pub source: Option<String>,
    /// Whether it holds aggregates until their messages are resent.
    pub holds: bool,
    /// Maximum messages per second.
    pub rate: i64,
    /// The reason given.
    pub reason: String,
    /// The operator who started it.
    pub started_by: String,
    /// When it was started.
    pub started_at: DateTime<Utc>,
    /// When it was done or cancelled.
    pub finished_at: Option<DateTime<Utc>>,
    /// Purges may have deleted matching messages that were sent before this.
    pub purged_before: Option<DateTime<Utc>>,
    /// `None` unless a process is running it.
    pub lease_until: Option<DateTime<Utc>>,
    /// All its messages.
    pub selected: i64,
    /// Those that the queue accepted, or that were copied.
    pub resent: i64,
    /// Those that no longer exist.
    pub purged: i64,
    /// Those whose contents were erased.
    pub erased: i64,
    /// Those whose copy would exceed a header or size limit.
    pub unsendable: i64,
}

impl Resend {
    /// Messages without a result.
    #[must_use]
    pub const fn pending(&self) -> i64 {
        self.selected - self.resent - self.purged - self.erased - self.unsendable
    }

    /// Whether a repair or a restore began it. Only those can continue it: they compare first, and so notice what a
    /// failover of the inbox has undone (P10).
    #[cfg(feature = "cli")]
    pub(crate) fn is_backfill(&self) -> bool {
        self.queue_url.as_ref().is_some_and(|destination| destination.contains(BACKFILL_MARK))
    }
}

/// One message was resent or copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::struct_field_names, reason = "they are the keys of the JSON output")]
pub(crate) struct Resent {
    /// The original.
    pub(crate) message_id: MessageId,
    /// The resend.
    pub(crate) resend_id: i64,
    /// When that was recorded.
    pub(crate) resent_at: DateTime<Utc>,
    /// The copy, if one was made.
    pub(crate) copy_id: Option<MessageId>,
    /// Otherwise, the queue that accepted it.
    pub(crate) queue: Option<String>,
    /// The operator.
    pub(crate) by: String,
    /// The reason given.
    pub(crate) reason: String,
}

/// Up to 100 resends: unfinished ones first, then the newest.
pub(crate) async fn resends(store: &Store) -> Result<Vec<Resend>, StoreError> {
    if has_resends(store).await? { read_resends(store, None).await } else { Ok(Vec::new()) }
}

pub(super) async fn read_resends(store: &Store, id: Option<i64>) -> Result<Vec<Resend>, StoreError> {
    let query = sqlx::query_file_as!(Resend, "src/repair/resend/sql/list.sql", id);
    query.fetch_all(store.executor()).await.map_err(failed("list resends"))
}

/// When these messages were resent, oldest first.
pub(crate) async fn resent(store: &Store, ids: &[MessageId]) -> Result<Vec<Resent>, StoreError> {
    if !has_resends(store).await? {
        return Ok(Vec::new());
    }
    let query = sqlx::query_file_as!(Resent, "src/repair/resend/sql/of_messages.sql", ids);
    query.fetch_all(store.executor()).await.map_err(failed("search for resent messages"))
}

/// Deletes one batch of expired items. Returns whether none are left.
pub(crate) async fn purge_resends(store: &Store, limit: u32, retention: Duration) -> Result<bool, StoreError> {
    if !has_resends(store).await? {
        return Ok(true);
    }
    let query = sqlx::query_file_scalar!("src/repair/resend/sql/purge.sql", retention.as_secs_f64(), i64::from(limit));
    query.fetch_one(store.executor()).await.map_err(failed("purge the records of resends"))
}

/// Spares roles the privileges on resends until there is one.
pub(crate) async fn has_resends(store: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/resend/sql/any.sql");
    query.fetch_one(store.executor()).await.map_err(failed("search for resends"))
}

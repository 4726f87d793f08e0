//! What an outbox has.

use chrono::{DateTime, Utc};

use super::PAGE;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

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

impl Store {
    /// The next page of messages, by aggregate and id.
    pub(crate) async fn written_after(&self, aggregate_id: &str, id: MessageId) -> Result<Vec<Written>, StoreError> {
        let query = sqlx::query_file_as!(Written, "src/store/reconcile/sql/written.sql", aggregate_id, id, PAGE as i64);
        query.fetch_all(self.read_only()).await.map_err(failed("read messages"))
    }

    /// One result per id, in order.
    pub(crate) async fn nearest(&self, ids: &[MessageId]) -> Result<Vec<Nearest>, StoreError> {
        let query = sqlx::query_file_as!(Nearest, "src/store/reconcile/sql/nearest.sql", ids);
        query.fetch_all(self.read_only()).await.map_err(failed("look up messages"))
    }

    /// Those of the messages whose contents were erased.
    pub(crate) async fn erased(&self, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
        let query = sqlx::query_file_scalar!("src/store/reconcile/sql/erased.sql", ids);
        query.fetch_all(self.read_only()).await.map_err(failed("look up erasures"))
    }

    /// `None` if no message was ever purged.
    pub(crate) async fn purged_below(&self) -> Result<Option<PurgeBound>, StoreError> {
        let query = sqlx::query_file_as!(PurgeBound, "src/store/reconcile/sql/purged_below.sql");
        query.fetch_optional(self.read_only()).await.map_err(failed("find the range of purged ids"))
    }
}

//! Reads the done messages that a selection may match, a page at a time. The selection itself decides.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};

use super::items::Item;
use crate::message::MessageId;
use crate::model::unordered;
use crate::store::{Store, StoreError, failed};

/// What a selection can ask of a done message.
pub(super) struct Scanned {
    pub(super) id: MessageId,
    pub(super) aggregate_id: String,
    /// The aggregate id without the suffix of an unordered message.
    pub(super) key: String,
    pub(super) aggregate_type: String,
    pub(super) event_type: String,
    pub(super) created_at: DateTime<Utc>,
    /// Without a record of that, when it was sent.
    pub(super) applied_at: DateTime<Utc>,
}

pub(super) struct Page {
    /// Also counts the messages that were passed over.
    pub(super) rows_read: u64,
    pub(super) messages: Vec<Scanned>,
}

/// Each kind has its position, which is `None` at the end.
pub(super) enum Scan<'a> {
    Aggregates { keys: &'a BTreeSet<String>, after: Option<Item> },
    Period { since: Option<DateTime<Utc>>, until: Option<DateTime<Utc>>, after: Option<MessageId> },
}

impl<'a> Scan<'a> {
    /// It reads the aggregates `keys`, or else the whole period.
    pub(super) fn new(keys: &'a BTreeSet<String>, since: Option<DateTime<Utc>>, until: Option<DateTime<Utc>>) -> Self {
        if keys.is_empty() {
            Self::Period { since, until, after: Some(0) }
        } else {
            Self::Aggregates { keys, after: next_position(keys, Item::default()) }
        }
    }

    pub(super) async fn next_page(&mut self, store: &Store) -> Result<Option<Page>, StoreError> {
        let (rows_read, ids) = match self {
            Self::Aggregates { keys, after } => {
                let Some(Item { aggregate_id, id }) = after.take() else { return Ok(None) };
                let query = sqlx::query_file_as!(Item, "src/repair/resend/sql/scan_aggregates.sql", aggregate_id, id);
                let mut items = query.fetch_all(store.executor()).await.map_err(failed("select messages"))?;

                let ids: Vec<_> = items.iter().map(|item| item.id).collect();
                *after = items.pop().and_then(|last| next_position(keys, last));
                (ids.len() as u64, ids)
            }
            Self::Period { since, until, after } => {
                let Some(id) = *after else { return Ok(None) };
                let query = sqlx::query_file!("src/repair/resend/sql/scan_period.sql", id, *since, *until);
                let step = query.fetch_one(store.executor()).await.map_err(failed("select messages"))?;

                *after = step.reached;
                (step.rows.unsigned_abs(), step.ids)
            }
        };

        let query = sqlx::query_file_as!(Scanned, "src/repair/resend/sql/scan.sql", &ids);
        let messages = query.fetch_all(store.executor()).await.map_err(failed("read the selected messages"))?;
        Ok(Some(Page { rows_read, messages }))
    }
}

/// Where a scan of aggregates continues: it jumps to the next of `keys`.
fn next_position(keys: &BTreeSet<String>, reached: Item) -> Option<Item> {
    if keys.iter().any(|key| unordered::is_in_range(key, &reached.aggregate_id)) {
        return Some(reached);
    }
    keys.range(reached.aggregate_id..).next().map(|next| Item { aggregate_id: next.clone(), id: 0 })
}

//! The aggregates of an inbox that wait for a predecessor (P10), and the messages that they lack.

use std::fmt;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// How many missing messages are read for one aggregate.
const MAX_MISSING: usize = 5;

/// One aggregate's wait.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Wait {
    pub(crate) aggregate_id: String,
    /// The gate that holds the aggregate's later messages back.
    pub(crate) message_id: MessageId,
    pub(crate) since: DateTime<Utc>,
    pub(crate) age_seconds: f64,
    /// The first few. Empty if all have arrived, and the dispatcher has yet to put them in their places.
    pub(crate) missing: Vec<Missing>,
    pub(crate) has_more_missing: bool,
    /// The inbox has read more than one queue, so a route may be moving.
    #[serde(skip)]
    pub(crate) reads_several_queues: bool,
}

/// A producer's message that a later one has named, and that the inbox lacks.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Missing {
    pub(crate) source: String,
    /// Text, as in a receipt.
    pub(crate) producer_id: String,
    /// `None` if the link had no room for it.
    pub(crate) event_type: Option<String>,
    pub(crate) is_from_topic: bool,
    /// It shared a request with its successor, so its queue may have refused it.
    pub(crate) is_from_run: bool,
    /// Its queue, if it was sent before the inbox first read that. An earlier consumer may have handled it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unread_queue: Option<String>,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.source, self.producer_id)?;
        self.event_type.as_ref().map_or(Ok(()), |event_type| write!(f, " ({event_type})"))
    }
}

impl Wait {
    /// Whether this message of the aggregate is the wait's gate, or behind it.
    pub(crate) const fn holds_back(&self, id: MessageId) -> bool {
        id >= self.message_id
    }
}

/// All waits of an inbox.
#[derive(Clone, Debug, Default)]
pub(crate) struct WaitSummary {
    pub(crate) aggregates: u64,
    /// 0 if none waits.
    pub(crate) oldest_seconds: f64,
    /// Oldest first.
    pub(crate) oldest: Vec<Wait>,
}

/// The waits of those of these aggregates that have one, oldest first.
pub(crate) async fn of_aggregates(store: &Store, aggregates: &[&str]) -> Result<Vec<Wait>, StoreError> {
    if aggregates.is_empty() {
        return Ok(Vec::new());
    }
    let query = sqlx::query_file!("src/inspect/sql/waits.sql", aggregates as &[&str], MAX_MISSING as i64 + 1);
    let rows = query.fetch_all(store.executor()).await.map_err(failed("read the waits for predecessors"))?;

    let waits = rows.chunk_by(|one, other| one.aggregate_id == other.aggregate_id).map(|rows| {
        let missing = rows.iter().take(MAX_MISSING).filter_map(|row| {
            Some(Missing {
                source: row.source.clone()?,
                producer_id: row.outbox_id?.to_string(),
                event_type: row.event_type.clone(),
                is_from_topic: row.is_from_topic?,
                is_from_run: row.is_from_run?,
                unread_queue: row.unread_queue.clone(),
            })
        });
        Wait {
            aggregate_id: rows[0].aggregate_id.clone(),
            message_id: rows[0].message_id,
            since: rows[0].since,
            age_seconds: rows[0].age_seconds,
            missing: missing.collect(),
            has_more_missing: rows.len() > MAX_MISSING,
            reads_several_queues: rows[0].reads_several_queues,
        }
    });
    Ok(waits.collect())
}

/// The aggregate's wait, if it has one.
pub(crate) async fn of_aggregate(store: &Store, aggregate: &str) -> Result<Option<Wait>, StoreError> {
    Ok(of_aggregates(store, &[aggregate]).await?.pop())
}

/// Counts all waits, and reads the `listed` oldest.
pub(crate) async fn summary(store: &Store, listed: u32) -> Result<WaitSummary, StoreError> {
    let query = sqlx::query_file!("src/inspect/sql/waits_oldest.sql", i64::from(listed));
    let row = query.fetch_one(store.executor()).await.map_err(failed("count the waits for predecessors"))?;
    let oldest = of_aggregates(store, &row.oldest.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    Ok(WaitSummary { aggregates: row.aggregates as u64, oldest_seconds: row.oldest_seconds, oldest })
}

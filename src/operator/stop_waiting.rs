//! Ends an inbox's wait for predecessors that are gone for good, which overrides P10.
//!
//! The SQL function `outbox_stop_waiting` writes and audits it. Each aggregate has a transaction of its own, so that
//! one guard is never held during the wait for another.

use serde::Serialize;

use super::resolution;
use crate::inspect::waits::Missing;
use crate::store::{Store, StoreError, failed};

/// What an operator must know before ending a wait.
pub(crate) const CONSEQUENCE: &str = "Later messages are then applied without the missing ones, and no comparison or \
                                      repair looks for those any more. This cannot be undone";

/// A link names only the nearest predecessor, so the inbox cannot list what is missing before that.
pub(crate) const EARLIER_LOSSES: &str = "Earlier messages of the same aggregate may be missing too";

/// An aggregate and all messages that it awaits, whether or not a successor is held back yet.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Awaited {
    pub(crate) aggregate_id: String,
    /// By source and id, and never empty.
    pub(crate) missing: Vec<Missing>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stopped {
    Ended,
    /// The messages have arrived, or another operator has ended the wait.
    AlreadyOver,
    /// It now awaits a message that the operator has not seen, so it is unchanged.
    AwaitsAnother,
}

/// Those of these aggregates that await a message, by id. `None` selects all.
pub(crate) async fn awaited(store: &Store, aggregates: Option<&[String]>) -> Result<Vec<Awaited>, StoreError> {
    let query = sqlx::query_file!("src/operator/sql/awaited.sql", aggregates as Option<&[String]>);
    let rows = query.fetch_all(store.executor()).await.map_err(failed("list the awaited messages"))?;

    let mut waits: Vec<Awaited> = Vec::new();
    for row in rows {
        let missing = Missing {
            source: row.source,
            producer_id: row.outbox_id.to_string(),
            event_type: row.event_type,
            is_from_topic: row.is_from_topic,
            is_from_run: row.is_from_run,
            unread_queue: row.unread_queue,
        };
        match waits.last_mut().filter(|wait| wait.aggregate_id == row.aggregate_id) {
            Some(wait) => wait.missing.push(missing),
            None => waits.push(Awaited { aggregate_id: row.aggregate_id, missing: vec![missing] }),
        }
    }
    Ok(waits)
}

/// Gives up the messages of this wait, and no other.
pub(crate) async fn stop_waiting(store: &Store, wait: &Awaited, by: &str, reason: &str) -> Result<Stopped, StoreError> {
    let failed = failed("stop waiting");

    // Read committed, whatever the default is: it must see what a receiver commits while it waits for the guard.
    let mut tx = store.begin().await.map_err(&failed)?;
    let query = sqlx::query_file!("src/operator/sql/stop_waiting.sql", wait.aggregate_id, by, reason);
    let abandoned = query.fetch_all(store.within(&mut tx)).await.map_err(&failed)?;

    let was_seen =
        |source: &str, id: i64| wait.missing.iter().any(|it| it.source == source && it.producer_id == id.to_string());
    if !abandoned.iter().all(|row| was_seen(&row.source, row.outbox_id)) {
        return tx.rollback().await.map(|()| Stopped::AwaitsAnother).map_err(&failed);
    }

    resolution::commit(store, tx).await.map_err(&failed)?;
    Ok(if abandoned.is_empty() { Stopped::AlreadyOver } else { Stopped::Ended })
}

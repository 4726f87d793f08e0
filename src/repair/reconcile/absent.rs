//! The messages that an inbox knows of and does not have, because a successor has named them or it has discarded them.

use std::collections::{BTreeMap, HashMap, HashSet};

use chrono::{DateTime, Utc};

use super::producer::Written;
use super::server;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// Why an inbox does not have a message that it knows of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, sqlx::Type)]
#[sqlx(type_name = "text", rename_all = "snake_case")]
pub(super) enum Absence {
    Awaited,
    Discarded,
    /// A repair has left it out.
    Excluded,
    /// An operator has ended the wait.
    Abandoned,
}

/// Call this first. An inbox with an older schema lacks the tables.
pub(super) async fn is_readable(inbox: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/absent_readable.sql");
    query.fetch_one(server::read_only(inbox)).await.map_err(failed("search for awaited messages"))
}

/// What the inbox has noted of these messages of one source.
pub(super) async fn absences(
    inbox: &Store,
    source: &str,
    messages: &[Written],
) -> Result<HashMap<MessageId, Absence>, StoreError> {
    let (aggregates, ids): (Vec<_>, Vec<_>) = messages.iter().map(|it| (it.aggregate_id.as_str(), it.id)).unzip();
    let query = sqlx::query_file!("src/repair/reconcile/sql/absent_states.sql", &aggregates as &[&str], &ids, source);
    let rows = query.map(|row| (row.id, row.absence)).fetch_all(server::read_only(inbox)).await;
    rows.map(HashMap::from_iter).map_err(failed("look up awaited messages"))
}

/// Those of these gates that need no operator, since they take their place when their aggregate's wait ends.
pub(super) async fn waiting_gates(inbox: &Store, gates: &[MessageId]) -> Result<HashSet<MessageId>, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/waiting_gates.sql", gates);
    query.fetch_all(server::read_only(inbox)).await.map(HashSet::from_iter).map_err(failed("look up waits"))
}

/// The number of awaited messages by source. With `since`, only those that were awaited by then.
pub(crate) async fn awaited_counts(
    inbox: &Store,
    since: Option<DateTime<Utc>>,
) -> Result<BTreeMap<String, u64>, StoreError> {
    let query = sqlx::query_file!("src/repair/reconcile/sql/awaited_counts.sql", since);
    let rows = query.map(|row| (row.source, row.messages.unsigned_abs())).fetch_all(server::read_only(inbox)).await;
    rows.map(BTreeMap::from_iter).map_err(failed("count awaited messages"))
}

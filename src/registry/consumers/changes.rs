//! An operator adds, removes or renames a consumer. Each change is audited.

use chrono::{DateTime, Utc};

use super::MAX_COUNT;
use crate::inbox;
use crate::model::moment::Moment;
use crate::store::{Store, StoreError, failed};

/// How many debts of a removed consumer one statement deletes.
const DELETED_PER_STATEMENT: i64 = 10_000;

/// The aggregate type that stands for all.
pub(crate) const ALL_TYPES: &str = "";

/// The first messages that a new consumer gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// Those that were sent from this moment on.
    Since(Moment),
    /// All that are not purged.
    All,
}

impl Start {
    fn time(self) -> Option<DateTime<Utc>> {
        if let Self::Since(Moment::At(time)) = self { Some(time) } else { None }
    }

    fn seconds_ago(self) -> Option<f64> {
        if let Self::Since(Moment::Ago(age)) = self { Some(age.as_secs_f64()) } else { None }
    }
}

/// The sent messages that a new consumer would get.
#[derive(Clone, Copy, Debug)]
pub(crate) struct History {
    pub(crate) messages: i64,
    /// There may be more.
    pub(crate) is_capped: bool,
    /// When the first message of that period was sent, whatever its type.
    pub(crate) first_sent_at: Option<DateTime<Utc>>,
    pub(crate) now: DateTime<Utc>,
}

/// Whether a history would include messages that the outbox's own handler has applied.
pub(crate) async fn has_stored_once(
    store: &Store,
    aggregate_types: &[String],
    since: Option<DateTime<Utc>>,
) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/consumers/sql/stored_once.sql", aggregate_types, since);
    Ok(inbox::has_records(store).await? && query.fetch_one(store.executor()).await.map_err(failed("read records"))?)
}

pub(crate) async fn history(store: &Store, aggregate_types: &[String], start: Start) -> Result<History, StoreError> {
    let (time, seconds_ago) = (start.time(), start.seconds_ago());
    let query = sqlx::query_file_as!(
        History,
        "src/registry/consumers/sql/history.sql",
        aggregate_types,
        time,
        seconds_ago,
        MAX_COUNT
    );
    query.fetch_one(store.executor()).await.map_err(failed("count the sent messages"))
}

/// Returns the aggregate types that it did not take since then already.
pub(crate) async fn add(
    store: &Store,
    inbox: &str,
    aggregate_types: &[String],
    start: Start,
    by: &str,
    reason: &str,
) -> Result<Vec<String>, StoreError> {
    let (time, seconds_ago) = (start.time(), start.seconds_ago());
    let query = sqlx::query_file_scalar!(
        "src/registry/consumers/sql/add.sql",
        inbox,
        aggregate_types,
        time,
        seconds_ago,
        by,
        reason
    );
    query.fetch_one(store.executor()).await.map_err(failed("add the consumer"))
}

/// Returns the aggregate types that were recorded.
///
/// Fails while a running dispatcher sends one of them to the inbox.
pub(crate) async fn remove(
    store: &Store,
    inbox: &str,
    aggregate_types: &[String],
    by: &str,
    reason: &str,
) -> Result<Vec<String>, StoreError> {
    let failed = failed("remove the consumer");
    let query = sqlx::query_file_scalar!("src/registry/consumers/sql/remove.sql", inbox, aggregate_types, by, reason);
    let removed = query.fetch_one(store.executor()).await.map_err(&failed)?;
    loop {
        let query = sqlx::query_file!("src/registry/consumers/sql/orphans.sql", DELETED_PER_STATEMENT);
        if query.execute(store.executor()).await.map_err(&failed)?.rows_affected() == 0 {
            return Ok(removed);
        }
    }
}

/// The record takes the new name once a dispatcher has that on its route.
pub(crate) async fn rename(store: &Store, old: &str, new: &str, by: &str, reason: &str) -> Result<(), StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/consumers/sql/rename.sql", old, new, by, reason);
    query.fetch_one(store.executor()).await.map(drop).map_err(failed("rename the consumer"))
}

//! The pause of a database that may be a copy.
//!
//! A database has moved if its cluster, its oid or its table differs from those stored with its
//! [source](super::source). It may then be the original after a restore or an upgrade, or a copy beside
//! an original that continues. A copy would take the original's messages from its queues, and send its own
//! there. So it waits for an operator, and a declared copy stays away from the queues that it has inherited.
//!
//! The SQL function `outbox_pause` has the rule. A physical copy cannot be told from a failover.

use crate::model::check::{Check, PAUSE, State};
use crate::store::{Store, StoreError, failed};

/// What decides whether a copy of the database lets a dispatcher send.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sender {
    pub(crate) source: Option<String>,
    /// Those of its destinations.
    pub(crate) addresses: Vec<String>,
}

/// Call it before sending to these queues or reading them, and again from time to time: a connection
/// string can come to lead to another database. `source` is the one that the caller sends under.
///
/// # Errors
/// The database is [paused](StoreError::is_pause), or the statement failed.
pub(crate) async fn admit(store: &Store, source: Option<&str>, addresses: &[String]) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/schema/sql/admit.sql", source, addresses);
    query.execute(store.executor()).await.map(drop).map_err(failed("ask whether to send and receive"))
}

/// Why [`admit`] would fail, with the remedy. Read-only.
pub(crate) async fn reason(
    store: &Store,
    source: Option<&str>,
    addresses: &[String],
) -> Result<Option<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/schema/sql/pause.sql", source, addresses);
    query.fetch_one(store.executor()).await.map_err(failed("check whether the database has moved"))
}

/// A pause does not prevent a start, since the process resumes once an operator has answered.
pub(crate) async fn check(store: &Store, source: Option<&str>, addresses: &[String]) -> Option<Check> {
    match reason(store, source, addresses).await {
        Ok(reason) => reason.map(|reason| Check::new(PAUSE, State::Warning, reason)),
        Err(error) => Some(Check::new(PAUSE, State::Unknown, error.to_string())),
    }
}

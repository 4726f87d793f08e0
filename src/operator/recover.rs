//! Recover: after a restore, ids that were used must not come again.

use serde::Serialize;

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// What a recovery did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Recovered {
    /// The id of the next message, or a little less.
    pub next_id: MessageId,
    /// Messages that were never tried, and keep the ids they have.
    pub untried: Untried,
}

/// Messages that wait and were never tried. Any of them that was written after a restore, and before the recovery, may have an id
/// that was used before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Untried {
    /// How many.
    pub messages: i64,
    /// The first of them.
    pub first_id: Option<MessageId>,
    /// The last of them.
    pub last_id: Option<MessageId>,
}

/// Makes message ids jump ahead of all that were ever used, also of those that a restore has lost. Safe to repeat, and beside
/// producers and dispatchers. `by` names an operator and is not empty.
pub(crate) async fn recover(store: &Store, by: &str, reason: Option<&str>) -> Result<Recovered, StoreError> {
    let next_id = sqlx::query_file_scalar!("src/operator/sql/recover.sql", by, reason)
        .fetch_one(store.executor())
        .await
        .map_err(failed("recover"))?;
    // A message that was sent before may be among them, its claim lost: with another id, its consumer would apply it twice. So
    // they keep the ids they have.
    let untried = sqlx::query_file_as!(Untried, "src/operator/sql/untried.sql", next_id)
        .fetch_one(store.executor())
        .await
        .map_err(failed("recover, count messages that were never tried"))?;
    Ok(Recovered { next_id, untried })
}

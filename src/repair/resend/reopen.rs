//! Takes an interrupted resend back to the messages that its destination has lost since.

use super::error::ResendError;
use super::holds::begin_resending;
use crate::message::MessageId;
use crate::store::{Store, failed};

/// A message that the destination of a resend lacks.
#[derive(Debug)]
pub(crate) struct Lacking {
    pub(crate) aggregate_id: String,
    pub(crate) id: MessageId,
    /// Whether the resend may send it although it has not selected it.
    pub(crate) may_add: bool,
}

/// Makes the resend send those of these messages again that its remaining ones would otherwise overtake (P10).
pub(crate) async fn reopen(store: &Store, resend: i64, messages: &[Lacking]) -> Result<(), ResendError> {
    let (aggregates, ids, may_add): (Vec<_>, Vec<_>, Vec<_>) =
        messages.iter().map(|it| (it.aggregate_id.as_str(), it.id, it.may_add)).collect();
    let failed = failed("add lost messages to the resend");

    let mut tx = begin_resending(store).await.map_err(&failed)?;
    let query =
        sqlx::query_file_scalar!("src/repair/resend/sql/reopen.sql", resend, &aggregates as &[&str], &ids, &may_add);
    let is_running = query.fetch_optional(store.within(&mut tx)).await.map_err(&failed)?.is_some();
    if !is_running {
        return Err(ResendError::NotRunning(resend));
    }
    Ok(tx.commit().await.map_err(failed)?)
}

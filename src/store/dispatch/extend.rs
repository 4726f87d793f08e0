//! Extend: claims the next messages of lanes that are still being sent.

use super::claimed::message;
use crate::message::{Message, MessageId};
use crate::store::{ClaimRequest, Session, StoreError, failed};

/// A request for more messages of one lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extension {
    /// The lane's last message.
    pub after: MessageId,
    /// The owner of the claim that started the lane. No other claim's owner may start with it.
    pub owner: String,
    /// Maximum rows to claim.
    pub rows: u32,
}

impl Session {
    /// Returns the messages in (aggregate id, id) order. The caller must send them only after all
    /// earlier messages of their lane were published (P2), and name an aggregate at most once.
    ///
    /// `request` supplies the lease, the byte limit and the routes. Its owner is appended to the lane's.
    ///
    /// # Errors
    /// As [`Session::claim`].
    pub async fn extend(&mut self, request: &ClaimRequest, lanes: &[Extension]) -> Result<Vec<Message>, StoreError> {
        let (after, owners, rows): (Vec<_>, Vec<_>, Vec<_>) =
            lanes.iter().map(|lane| (lane.after, lane.owner.clone(), i64::from(lane.rows))).collect();
        let horizon = self.store.bounds().horizon;
        let mut connection = self.connection("claim").await?;
        let rows = sqlx::query_file!(
            "src/store/dispatch/sql/extend.sql",
            request.owner,
            request.lease.as_secs_f64(),
            request.routes(),
            &after,
            &owners,
            &rows,
            i64::from(request.batch_bytes),
            horizon.id,
            horizon.server
        )
        .fetch_all(self.executor(&mut connection))
        .await
        .map_err(failed("claim"))?;
        self.keep(connection);
        let mut messages: Vec<_> = rows.into_iter().filter_map(|row| message!(row)).collect();
        messages.sort_by(|one, other| (&one.aggregate_id, one.id).cmp(&(&other.aggregate_id, other.id)));
        Ok(messages)
    }
}

//! The connection of one call, which returns to the pool only if it is fit for the next.

use super::Failure;
use super::error::HandlerError;
use super::pool_share::PoolPlace;
use super::transaction::APPLY_FAILED;
use sqlx::pool::PoolConnection;
use sqlx::{Connection as _, Postgres};
use std::sync::Arc;

/// Closes the connection if a call is cancelled. A rollback would wait for the running statement.
pub(super) struct CallConnection {
    pub(super) connection: PoolConnection<Postgres>,
    pub(super) is_reusable: bool,
    _call: Arc<()>,
    _place: Option<PoolPlace>,
}

impl CallConnection {
    pub(super) fn new(connection: PoolConnection<Postgres>, calls: &Arc<()>, place: Option<PoolPlace>) -> Self {
        Self { connection, is_reusable: false, _call: Arc::clone(calls), _place: place }
    }

    /// Asks the connection whose failure this is, and keeps it only if it is fit for the next call.
    pub(super) async fn attribute(mut self, error: HandlerError) -> Failure {
        // sqlx no longer knows whether a transaction is open there.
        if error.is_transaction_ended() {
            return error.into_outcome(false);
        }
        if error.is_read_only_in(APPLY_FAILED) {
            return error.into_outcome(true);
        }

        let is_connected = self.roll_back().await;
        error.into_outcome(!is_connected)
    }

    /// Ends a transaction that was dropped. Returns whether the connection still responds.
    pub(super) async fn roll_back(&mut self) -> bool {
        // The ping also sends the rollback.
        let is_connected = self.connection.ping().await.is_ok();
        self.is_reusable = is_connected && !self.connection.is_in_transaction();
        is_connected
    }
}

impl Drop for CallConnection {
    fn drop(&mut self) {
        if !self.is_reusable {
            self.connection.close_on_drop();
        }
    }
}

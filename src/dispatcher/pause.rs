//! How the loops of a dispatcher wait.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::model::backoff::Backoff;

/// Waits between tries while the database does not answer.
pub(super) const DATABASE_BACKOFF: Backoff = Backoff { base: Duration::from_millis(50), cap: Duration::from_secs(5) };

/// Waits; `true` if it is time to stop.
pub(super) async fn stopped(stop: &CancellationToken, pause: Duration) -> bool {
    tokio::select! {
        () = stop.cancelled() => true,
        () = tokio::time::sleep(pause) => false,
    }
}

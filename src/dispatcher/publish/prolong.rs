//! Lets a lease outlast both steps of a remote function (P6).
//!
//! A claim leaves every request the publish timeout, but two steps can take longer. A longer lease for all messages
//! would delay their recovery after a crash, and SQS limits it (P9). So only such a message's lease is prolonged, and
//! only if the rest of it is too short. With the default settings, it rarely is.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::config::dispatcher::FINALIZE_MARGIN;
use crate::message::Message;
use crate::store::{Store, failed};

/// Returns whether the message's lease lasts for a request of `duration` that starts now. `start_by` is the last
/// moment at which it lasts for `publish_timeout`.
pub(super) async fn lease_lasts(
    store: &Store,
    message: &Message,
    duration: Duration,
    start_by: Instant,
    publish_timeout: Duration,
) -> bool {
    if Instant::now() + duration <= start_by + publish_timeout {
        return true;
    }

    // The lease also covers the wait for this statement's response.
    let seconds = (publish_timeout + duration + FINALIZE_MARGIN).as_secs_f64();
    let prolong = sqlx::query_file!("src/dispatcher/sql/prolong.sql", message.id, message.lease_version, seconds);
    match timeout(publish_timeout, prolong.execute(store.executor())).await {
        Ok(Ok(prolonged)) => prolonged.rows_affected() == 1,
        Ok(Err(error)) => {
            let error = failed("prolong a lease")(error);
            tracing::warn!(message.id = message.id, %error, "a lease was not prolonged; its message is released");
            false
        }
        Err(_elapsed) => false,
    }
}

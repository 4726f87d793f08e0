//! The listener: wakes the claimer when there are new messages, and when a person has answered.
//!
//! For speed only: what is not heard is found by the next poll.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use crate::dispatcher::pause::DATABASE_BACKOFF;
use crate::dispatcher::wakeup::{Reason, Wakeup};
use crate::store::{News, Store, StoreError};
use crate::telemetry::repeated::{Repeated, repeated};

/// Listens until asked to stop.
pub(crate) async fn run(store: Store, wakeup: Arc<Wakeup>, stop: CancellationToken) {
    let failed = Repeated::default();
    let mut failures = 0;
    loop {
        let Err(error) = tokio::select! {
            () = stop.cancelled() => return,
            ended = listen(&store, &wakeup, &mut failures) => ended,
        };
        wakeup.is_notified(false);
        failures += 1;
        repeated!(failed, warn, %error, failures, "listen failed; polling for new messages and resolutions");
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(DATABASE_BACKOFF.full_jitter(failures)) => {}
        }
    }
}

async fn listen(store: &Store, wakeup: &Wakeup, failures: &mut u32) -> Result<std::convert::Infallible, StoreError> {
    let mut listener = store.listen().await?;
    *failures = 0;
    wakeup.is_notified(true);
    // something may have come before
    wakeup.wake(Reason::Answered);
    loop {
        wakeup.wake(match listener.next().await? {
            News::Enqueued => Reason::Enqueued,
            News::Answered => Reason::Answered,
        });
    }
}

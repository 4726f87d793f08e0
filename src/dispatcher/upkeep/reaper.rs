//! The reaper: reaps what never reached a finalize. Somebody must from time to time, and any dispatcher may. And it gives back what its
//! own dispatcher claimed without getting to know of it.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use tokio_util::sync::CancellationToken;

use crate::dispatcher::claim::lost::LostClaims;
use crate::store::{Store, TypeSet};
use crate::telemetry::health::Pulse;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

/// How often spent leases are searched for; jittered up to twice as long.
const INTERVAL: Duration = Duration::from_secs(1);

/// Most rows of one reap.
const REAP_LIMIT: u32 = 100;

/// Reaps until asked to stop. Several dispatchers share the work: rows another one holds are skipped.
pub(crate) async fn run(
    store: Store,
    max_attempts: u32,
    handlers: TypeSet,
    lost: Arc<LostClaims>,
    pulse: Pulse,
    stop: CancellationToken,
) {
    let failed = Repeated::default();
    loop {
        match pulse.during(store.reap_except(&handlers, max_attempts, REAP_LIMIT)).await {
            Ok(ids) if ids.is_empty() => {}
            Ok(ids) => {
                metrics::reaped(ids.len());
                tracing::error!(
                    message.ids = ?ids,
                    "lease expired after the last attempt; these messages are dead and gate their aggregates"
                );
            }
            Err(error) => repeated!(failed, warn, %error, "reap failed; retrying"),
        }
        let owners = lost.recent();
        if !owners.is_empty() {
            match pulse.during(store.give_back(&owners, lost.lease())).await {
                Ok(ids) if ids.is_empty() => {}
                Ok(ids) => {
                    metrics::released(ids.len());
                    tracing::info!(messages = ids.len(), "released messages from claims whose response was lost");
                }
                Err(error) => {
                    repeated!(failed, warn, %error, "could not release claims whose response was lost; retrying");
                }
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(INTERVAL.mul_f64(rand::rng().random_range(1.0..=2.0))) => {}
        }
    }
}

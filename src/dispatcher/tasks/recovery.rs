//! The reaper: reaps what never reached a finalize. Somebody must from time to time, and any dispatcher may. And it gives back what its
//! own dispatcher claimed without getting to know of it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rand::RngExt as _;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::dispatcher::destination::policy::TypeSet;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::health::Pulse;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::upkeep::reaper";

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
        match pulse.during(reap_except(&store, &handlers, max_attempts, REAP_LIMIT)).await {
            Ok(ids) if ids.is_empty() => {}
            Ok(ids) => {
                metrics::reaped(ids.len());
                tracing::error!(
                                    target: LOG,
                { message.ids = ?ids },
                "lease expired after the last attempt; these messages are dead and gate their aggregates"
                                );
            }
            Err(error) => repeated!(target: LOG, failed, warn, %error, "reap failed; retrying"),
        }
        let owners = lost.recent();
        if !owners.is_empty() {
            match pulse.during(store.give_back(&owners, lost.lease())).await {
                Ok(ids) if ids.is_empty() => {}
                Ok(ids) => {
                    metrics::released(ids.len());
                    tracing::info!(target: LOG, messages = ids.len(), "released messages from claims whose response was lost");
                }
                Err(error) => {
                    repeated!(target: LOG, failed, warn, %error, "could not release claims whose response was lost; retrying");
                }
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(INTERVAL.mul_f64(rand::rng().random_range(1.0..=2.0))) => {}
        }
    }
}

/// The leases that this dispatcher may have without knowing. The reaper gives them back.
#[derive(Debug)]
pub(crate) struct LostClaims {
    lease: Duration,
    owners: Mutex<Vec<(String, Instant)>>,
}

impl LostClaims {
    pub(crate) const fn new(lease: Duration) -> Self {
        Self { lease, owners: Mutex::new(Vec::new()) }
    }

    /// The lease that claims ask for.
    pub(crate) const fn lease(&self) -> Duration {
        self.lease
    }

    /// A name for the lease of one claim, in which people find the dispatcher's.
    pub(crate) fn name(dispatcher: &str) -> String {
        format!("{dispatcher}#{:08x}", rand::random::<u32>())
    }

    /// Nobody knows what became of this one.
    pub(crate) fn add(&self, owner: String) {
        self.owners.lock().unwrap_or_else(PoisonError::into_inner).push((owner, Instant::now()));
    }

    /// Those whose lease may still run. A statement can come to its end long after its client went away, so each is asked for again
    /// and again.
    pub(crate) fn recent(&self) -> Vec<String> {
        let mut owners = self.owners.lock().unwrap_or_else(PoisonError::into_inner);
        owners.retain(|(_, since)| since.elapsed() < self.lease);
        owners.iter().map(|(owner, _)| owner.clone()).collect()
    }
}

/// Declares dead up to `limit` rows whose lease ran out after their last attempt; returns their ids.
///
/// The last attempt is the exception to "an expired lease that nobody took over still finalizes": its holder may
/// find the row dead although the message was sent. Keep the publish timeout well under the lease.
///
/// # Errors
/// The statement failed; nothing changed.
pub(crate) async fn reap(store: &Store, max_attempts: u32, limit: u32) -> Result<Vec<MessageId>, StoreError> {
    sqlx::query_file_scalar!(
        "src/dispatcher/sql/reap.sql",
        i32::try_from(max_attempts).unwrap_or(i32::MAX),
        i64::from(limit),
        store.bounds().fronts.leased
    )
    .fetch_all(store.executor())
    .await
    .map_err(failed("reap"))
}

/// Hands back what claims of these owners took and nobody got to see, since the answer was lost; returns the ids. Each claim must have
/// had an owner of its own, and this `lease`.
///
/// # Errors
/// The statement failed; nothing changed.
pub(crate) async fn give_back(store: &Store, owners: &[String], lease: Duration) -> Result<Vec<MessageId>, StoreError> {
    sqlx::query_file_scalar!("src/dispatcher/sql/give_back.sql", owners, lease.as_secs_f64())
        .fetch_all(store.executor())
        .await
        .map_err(failed("release lost claims"))
}

/// Like `reap`, but spares the messages of handlers. A claim releases those.
async fn reap_except(
    store: &Store,
    handlers: &TypeSet,
    max_attempts: u32,
    limit: u32,
) -> Result<Vec<MessageId>, StoreError> {
    if handlers.is_empty() {
        return store.reap(max_attempts, limit).await;
    }
    sqlx::query_file_scalar!(
        "src/dispatcher/sql/reap_except.sql",
        i32::try_from(max_attempts).unwrap_or(i32::MAX),
        i64::from(limit),
        store.bounds().fronts.leased,
        handlers.names()
    )
    .fetch_all(store.executor())
    .await
    .map_err(failed("reap"))
}

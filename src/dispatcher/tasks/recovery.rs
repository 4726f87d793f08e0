//! Recovers leased messages that no dispatcher will finalize.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::Task;
use crate::dispatcher::destination::policy::TypeSet;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

const INTERVAL: Duration = Duration::from_secs(2);

/// Maximum rows of one reap.
const REAP_LIMIT: u32 = 100;

/// Marks messages dead whose last lease expired. Any dispatcher may do it.
pub(in crate::dispatcher) struct Reaper {
    pub(in crate::dispatcher) store: Store,
    pub(in crate::dispatcher) max_attempts: u32,
    /// A claim releases the expired messages of these types instead.
    pub(in crate::dispatcher) refunded: TypeSet,
}

impl Task for Reaper {
    const NAME: &'static str = "reaper";
    const JITTER: f64 = 0.5;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let ids = reap(&self.store, &self.refunded, self.max_attempts, REAP_LIMIT).await?;
        if !ids.is_empty() {
            metrics::reaped(ids.len());
            tracing::error!(
                { message.ids = ?ids },
                "lease expired after the last attempt; these messages are dead and gate their aggregates"
            );
        }
        Ok(INTERVAL)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "reap failed; retrying");
        INTERVAL
    }
}

/// The claims of this dispatcher whose response was lost. They may have leased messages, which
/// this task releases before their lease expires. Clones share the list.
#[derive(Clone, Debug)]
pub(in crate::dispatcher) struct LostClaims {
    store: Store,
    lease: Duration,
    owners: Arc<Mutex<Vec<(String, Instant)>>>,
}

impl LostClaims {
    pub(in crate::dispatcher) fn new(store: Store, lease: Duration) -> Self {
        Self { store, lease, owners: Arc::default() }
    }

    /// A lease owner that is unique to one claim, and starts with the dispatcher's name.
    pub(in crate::dispatcher) fn owner(dispatcher: &str) -> String {
        dispatcher.to_owned() + &Self::unique_suffix()
    }

    /// The part of a lease owner that identifies one statement.
    pub(in crate::dispatcher) fn unique_suffix() -> String {
        format!("#{:08x}", rand::random::<u32>())
    }

    pub(in crate::dispatcher) fn add(&self, owner: String) {
        self.owners.lock().unwrap_or_else(PoisonError::into_inner).push((owner, Instant::now()));
    }

    /// A statement can commit long after its client left, so each is retried for a whole lease.
    fn recent(&self) -> Vec<String> {
        let mut owners = self.owners.lock().unwrap_or_else(PoisonError::into_inner);
        owners.retain(|(_, since)| since.elapsed() < self.lease);
        owners.iter().map(|(owner, _)| owner.clone()).collect()
    }
}

impl Task for LostClaims {
    const NAME: &'static str = "recovery of lost claims";
    const JITTER: f64 = 0.5;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let owners = self.recent();
        let ids = if owners.is_empty() { Vec::new() } else { release_lost(&self.store, &owners, self.lease).await? };
        if !ids.is_empty() {
            metrics::released(ids.len());
            tracing::info!(messages = ids.len(), "released messages from claims whose response was lost");
        }
        Ok(INTERVAL)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "could not release claims whose response was lost; retrying");
        INTERVAL
    }
}

/// Marks up to `limit` messages dead whose lease expired after their last attempt.
pub(crate) async fn reap(
    store: &Store,
    except: &TypeSet,
    max_attempts: u32,
    limit: u32,
) -> Result<Vec<MessageId>, StoreError> {
    sqlx::query_file_scalar!(
        "src/dispatcher/sql/reap.sql",
        i32::try_from(max_attempts).unwrap_or(i32::MAX),
        i64::from(limit),
        store.bounds().fronts.leased,
        except.names()
    )
    .fetch_all(store.executor())
    .await
    .map_err(failed("reap"))
}

/// Releases what these claims took. Each must have had its own owner, and this `lease`.
pub(crate) async fn release_lost(
    store: &Store,
    owners: &[String],
    lease: Duration,
) -> Result<Vec<MessageId>, StoreError> {
    sqlx::query_file_scalar!("src/dispatcher/sql/release_lost.sql", owners, lease.as_secs_f64())
        .fetch_all(store.executor())
        .await
        .map_err(failed("release lost claims"))
}

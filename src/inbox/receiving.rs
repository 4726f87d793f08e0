//! What the receivers of all transports share: their errors, their counts, and the pause after a failure.

use std::time::Duration;

use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use super::{Received, receive};
use crate::model::backoff::Backoff;
use crate::model::check::Check;
use crate::store::{Store, StoreError};
use crate::telemetry::health::{Obstacle, Pulse};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// How long a queue hides a received message by default.
pub(crate) const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(15);

/// The step that uses the database. Every other step is a request to the broker.
pub(crate) const STORE_STEP: &str = "store";

const BACKOFF: Backoff = Backoff { base: Duration::from_millis(100), cap: Duration::from_secs(5) };

/// A failed request.
pub(crate) struct InboundError {
    /// The cause and its remedy.
    pub(crate) text: String,
    /// It may end without an operator.
    pub(crate) is_transient: bool,
}

/// Reports failures, and waits before the next attempt.
pub(crate) struct Pause {
    pulse: Pulse,
    is_drain: bool,
    stop: CancellationToken,
    /// The step that fails, and how often it was retried.
    failing: Option<(&'static str, u32)>,
    logged: LogRateLimiter,
}

impl Pause {
    pub(crate) const fn new(pulse: Pulse, is_drain: bool, stop: CancellationToken) -> Self {
        Self { pulse, is_drain, stop, failing: None, logged: LogRateLimiter::new() }
    }

    pub(crate) const fn is_active(&self) -> bool {
        self.failing.is_some()
    }

    /// Waits after a failure. Returns whether to retry, which a stopping receiver does not.
    pub(crate) async fn after(&mut self, step: &'static str, error: InboundError) -> Result<bool, ReceiverError> {
        let retries = self.report(step, error)?;
        Ok(self.wait(retries).await)
    }

    /// Reports a failed request to the broker without waiting. Returns how often it was retried.
    pub(crate) fn report(&mut self, step: &'static str, error: InboundError) -> Result<u32, ReceiverError> {
        let retries = self.count(step, &error)?;
        self.pulse.report_of_broker(if error.is_transient { Obstacle::Outage } else { Obstacle::Rejected(error.text) });
        Ok(retries)
    }

    /// Like [`after`](Self::after), for a failed statement.
    pub(crate) async fn after_store(&mut self, error: StoreError) -> Result<bool, ReceiverError> {
        let obstacle = Obstacle::from(&error);
        let error = InboundError { text: error.to_string(), is_transient: matches!(obstacle, Obstacle::Outage) };
        let retries = self.count(STORE_STEP, &error)?;
        self.pulse.report(Some(obstacle));
        Ok(self.wait(retries).await)
    }

    fn count(&mut self, step: &'static str, error: &InboundError) -> Result<u32, ReceiverError> {
        metrics::receive_failed(step);
        if self.is_drain && !error.is_transient {
            return Err(ReceiverError::Blocked(error.text.clone()));
        }

        let retries = self.failing.map_or(0, |(_, retries)| retries.saturating_add(1));
        if self.failing.replace((step, retries)).is_none() {
            metrics::receivers_paused().increment(1);
        }
        repeated!(self.logged, warn, step, error = error.text, "receiving is paused; retrying");
        Ok(retries)
    }

    async fn wait(&self, retries: u32) -> bool {
        self.stop.run_until_cancelled(tokio::time::sleep(BACKOFF.full_jitter(retries))).await.is_some()
    }

    /// Ends the pause if this step caused it.
    pub(crate) fn succeeded(&mut self, step: &'static str) {
        if let Some((_, retries)) = self.failing.take_if(|(failing, _)| *failing == step) {
            metrics::receivers_paused().decrement(1);
            self.pulse.report(None);
            if retries > 0 {
                tracing::info!(step, "receiving has resumed");
            }
        }
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        metrics::receivers_paused().decrement(u8::from(self.is_active()));
    }
}

/// Reports what one statement has committed: to this process's claimer, the total and the metrics.
pub(crate) fn committed(store: &Store, total: &mut Received, Received { stored, duplicates, gated, .. }: Received) {
    static GATED: LogRateLimiter = LogRateLimiter::new();

    if stored > 0 {
        store.announce_arrival();
    }

    total.stored += stored;
    total.duplicates += duplicates;
    total.gated += gated;
    metrics::received(stored, duplicates, gated);
    if gated > 0 {
        repeated!(GATED, error, messages = gated, "received messages were stored as gates");
    }
}

pub(crate) async fn check_storing(store: &Store) -> Check {
    match receive(&store.clone().with_query_timeout(), "[]").await {
        Ok(_) => Check::ok("receiving", "the role can store messages in this inbox"),
        Err(error) => Check::problem("receiving", &error),
    }
}

/// A receiver failed. Messages that it has not stored remain in the queue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiverError {
    /// The store is an outbox, or is not migrated.
    #[error(
        "this schema is not an inbox, or is not migrated yet: if outbox.toml lists the inbox, run `outbox migrate`. \
         Otherwise select it with --schema, or create one with `outbox migrate --inbox --schema NAME`"
    )]
    NotAnInbox,
    /// The visibility timeout is out of range.
    #[error("the visibility timeout is invalid: use whole seconds from 1s to 12h")]
    VisibilityTimeout,
    /// A drain met a failure that needs an operator.
    #[error("the drain cannot finish: {0}")]
    Blocked(String),
    /// A task panicked.
    #[error("a task of the receiver failed, which is a bug: {0}")]
    Panicked(#[from] JoinError),
}

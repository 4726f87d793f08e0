//! Reports failures, and waits before the next attempt.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::ReceiverError;
use super::queue::InboundError;
use crate::model::backoff::Backoff;
use crate::store::StoreError;
use crate::telemetry::health::{Obstacle, Pulse};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::receiver::pause";

const BACKOFF: Backoff = Backoff { base: Duration::from_millis(100), cap: Duration::from_secs(5) };

pub(crate) struct Pause {
    pulse: Pulse,
    is_drain: bool,
    stop: CancellationToken,
    /// The step that fails, and how often it was retried.
    failing: Option<(&'static str, u32)>,
    logged: Repeated,
}

impl Pause {
    pub(crate) const fn new(pulse: Pulse, is_drain: bool, stop: CancellationToken) -> Self {
        Self { pulse, is_drain, stop, failing: None, logged: Repeated::new() }
    }

    pub(super) const fn is_active(&self) -> bool {
        self.failing.is_some()
    }

    /// Waits after a failure. Returns whether to retry, which a stopping receiver does not.
    pub(crate) async fn after(&mut self, step: &'static str, error: InboundError) -> Result<bool, ReceiverError> {
        let retries = self.report(step, error)?;
        let wait = tokio::time::sleep(BACKOFF.full_jitter(retries));
        Ok(self.stop.run_until_cancelled(wait).await.is_some())
    }

    /// Reports a failure without waiting. Returns how often it was retried.
    pub(crate) fn report(&mut self, step: &'static str, error: InboundError) -> Result<u32, ReceiverError> {
        metrics::receive_failed(step);
        if self.is_drain && !error.is_transient {
            return Err(ReceiverError::Blocked(error.text));
        }
        let retries = self.failing.map_or(0, |(_, retries)| retries.saturating_add(1));
        if self.failing.replace((step, retries)).is_none() {
            metrics::receivers_paused().increment(1);
        }
        repeated!(target: LOG, self.logged, warn, step, error = error.text, "receiving is paused; retrying");
        self.pulse.report(Some(if error.is_transient { Obstacle::Outage } else { Obstacle::Rejected(error.text) }));
        Ok(retries)
    }

    pub(crate) async fn after_store(&mut self, error: StoreError) -> Result<bool, ReceiverError> {
        let is_transient = matches!(Obstacle::from(&error), Obstacle::Outage);
        self.after("store", InboundError { text: error.to_string(), is_transient }).await
    }

    /// Ends the pause if this step caused it.
    pub(crate) fn succeeded(&mut self, step: &'static str) {
        if let Some((_, retries)) = self.failing.take_if(|(failing, _)| *failing == step) {
            metrics::receivers_paused().decrement(1);
            self.pulse.report(None);
            if retries > 0 {
                tracing::info!(target: LOG, step, "receiving has resumed");
            }
        }
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        metrics::receivers_paused().decrement(u8::from(self.is_active()));
    }
}

//! Ends the waits of an inbox's aggregates that lack nothing any more (P10).
//!
//! A receiver does that itself when the last missing message arrives, unless many messages would have to move.
//! Moving those could outlast its query timeout, and it would then never store that message.

use std::sync::Arc;
use std::time::Duration;

use super::Task;
use crate::dispatcher::wakeup::{WakeReason, Wakeup};
use crate::inbox::is_inbox;
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

const INTERVAL: Duration = Duration::from_secs(2);

/// Enough for the moves of more than a million messages.
const TIMEOUT: Duration = Duration::from_mins(30);
const SETTINGS: &str = "SET LOCAL statement_timeout = '30min'";

pub(in crate::dispatcher) struct Placer {
    store: Store,
    wakeup: Arc<Wakeup>,
    /// `None` until the database has said.
    is_inbox: Option<bool>,
}

impl Placer {
    pub(in crate::dispatcher) const fn new(store: Store, wakeup: Arc<Wakeup>) -> Self {
        Self { store, wakeup, is_inbox: None }
    }
}

impl Task for Placer {
    const NAME: &'static str = "placer";
    const JITTER: f64 = 0.5;
    const IS_PROMPT: bool = false;

    async fn ready(&mut self) {
        if self.is_inbox == Some(false) {
            std::future::pending::<()>().await;
        }
    }

    async fn step(&mut self) -> Result<Duration, StoreError> {
        if self.is_inbox.is_none() {
            self.is_inbox = Some(is_inbox(&self.store).await?);
            return Ok(Duration::ZERO);
        }

        // An idle inbox only asks this, under the usual timeout.
        let query = sqlx::query_file_scalar!("src/dispatcher/sql/has_placeable.sql");
        if !query.fetch_one(self.store.executor()).await.map_err(failed("find ended waits"))? {
            return Ok(INTERVAL);
        }

        let patient = Store { within: Some(TIMEOUT), shared: None, ..self.store.clone() };
        let query = sqlx::query_file_scalar!("src/dispatcher/sql/place.sql");
        let executor = patient.through(To::OwnTransaction(&patient, Some(SETTINGS)));
        if !query.fetch_one(executor).await.map_err(failed("place late messages"))? {
            return Ok(INTERVAL);
        }
        self.wakeup.wake(WakeReason::Unparked);
        Ok(Duration::ZERO)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "late messages were not put in their places; retrying");
        INTERVAL
    }
}

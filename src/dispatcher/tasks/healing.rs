//! Decides when a dispatcher looks at the server of one inbox (P13).

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::route_lease::InboxRoutes;
use super::{DATABASE_BACKOFF, Task};
use crate::dispatcher::lag::Lag;
use crate::registry::consumers::catch_up::{PayError, Payer};
use crate::registry::consumers::healing::{Healer, Progress};
use crate::store::StoreError;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// The interval under traffic, and while any inbox is behind.
const BUSY_INTERVAL: Duration = Duration::from_secs(5);

/// The interval otherwise. Without it, the last messages before a quiet night would stay lost until morning.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// The shortest pause between two looks, however many requests are refused.
const MIN_PAUSE: Duration = Duration::from_millis(100);

pub(in crate::dispatcher) struct Healing {
    healer: Healer,
    routes: InboxRoutes,
    lag: Lag,
    /// `None` while the next step is due at once.
    settled_at: Option<Instant>,
    /// How many messages the inbox had been sent at the last look.
    offered: u64,
    /// Whether it had got any since the look before that.
    was_busy: bool,
    failed: LogRateLimiter,
}

impl Healing {
    pub(in crate::dispatcher) fn new(healer: Healer, routes: InboxRoutes, lag: Lag) -> Self {
        Self { healer, routes, lag, settled_at: None, offered: 0, was_busy: false, failed: LogRateLimiter::default() }
    }

    /// For a drain: takes steps until nothing is left to do, or one fails.
    pub(in crate::dispatcher) async fn finish(mut self) {
        self.count_traffic();
        while self.settled_at.is_none() && self.routes.are_leased().await.unwrap_or(false) {
            match self.step().await {
                Ok(pause) if self.settled_at.is_none() => sleep(pause).await,
                Ok(_) => {}
                Err(error) => return self.log(&self.failed, &error),
            }
        }
        // A debt that another task has recorded since the last claim must be paid too.
        self.lag.raise();
    }

    /// A message becomes done a moment after its store, so one more watermark follows the last traffic.
    fn count_traffic(&mut self) {
        let Payer { inboxes, inbox, .. } = &self.healer.payer;
        let offered = inboxes.offered(inbox);
        let is_busy = offered != self.offered;
        self.healer.has_traffic |= is_busy || self.was_busy;
        self.offered = offered;
        self.was_busy = is_busy;
    }

    fn log(&self, log: &LogRateLimiter, error: &dyn std::error::Error) {
        let inbox = &self.healer.payer.inbox;
        repeated!(log, warn, queue = %inbox, %error, "an inbox cannot be checked for lost messages yet; retrying");
    }
}

impl Task for Healing {
    const NAME: &'static str = "healing";
    // It waits for the inbox, whose failure no restart would cure.
    const IS_PROMPT: bool = false;

    async fn ready(&mut self) {
        let Some(settled_at) = self.settled_at else { return };
        loop {
            let Payer { inboxes, inbox, .. } = &self.healer.payer;
            tokio::select! {
                () = inboxes.refusal(inbox) => return,
                () = sleep(BUSY_INTERVAL) => {}
            }
            self.count_traffic();
            if self.healer.has_traffic || self.lag.is_raised() || settled_at.elapsed() >= IDLE_INTERVAL {
                return;
            }
        }
    }

    async fn step(&mut self) -> Result<Duration, StoreError> {
        self.settled_at = None;
        if !self.routes.are_leased().await? {
            return Ok(MIN_PAUSE);
        }
        match self.healer.step().await {
            Ok(Progress::Continues) => {
                // The inbox is behind, and its catching up need not wait for a claim to see that.
                self.lag.raise();
                return Ok(Duration::ZERO);
            }
            Ok(Progress::Settled) => {}
            Err(PayError::OtherServer) => return Ok(MIN_PAUSE),
            Err(error @ PayError::Inbox(_)) => self.log(&self.failed, &error),
            Err(PayError::Outbox(error)) => return Err(error),
        }
        self.settled_at = Some(Instant::now());
        Ok(MIN_PAUSE)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, failures: u32) -> Duration {
        self.log(log, error);
        DATABASE_BACKOFF.full_jitter(failures)
    }
}

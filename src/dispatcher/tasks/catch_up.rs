//! Lets one inbox of a direct route catch up (P12), and probes it while its circuit breaker is open.

use std::time::Duration;

use futures::future::OptionFuture;
use tokio::time::{Instant, sleep, sleep_until};

use super::route_lease::InboxRoutes;
use super::{DATABASE_BACKOFF, Task};
use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::fan_out::slow;
use crate::dispatcher::lag::Lag;
use crate::model::backoff::Backoff;
use crate::registry::consumers;
use crate::registry::consumers::catch_up::{CatchUp, Paid, PayError, Payer, Step};
use crate::registry::consumers::debts::ConsumerId;
use crate::registry::consumers::standing::{self, ConsumerStanding};
use crate::schema;
use crate::store::{Store, StoreError};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// The pause while this inbox needs nothing of this dispatcher.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// The pause while it is behind and no debt is due, for example until a message is done.
const IDLE_BACKOFF: Backoff = Backoff { base: Duration::from_millis(25), cap: Duration::from_secs(1) };

/// After a slow response, its circuit breaker stays open this long, unless a prompt one follows. A probe
/// stores nothing, and so may be prompt where a message is not.
const SLOW_FOR: Duration = Duration::from_secs(5);

/// How soon the inbox's source is read again after a failure.
const IDENTIFY_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::dispatcher) struct CatchingUp {
    store: Store,
    catch_up: CatchUp,
    routes: InboxRoutes,
    lag: Lag,
    owner: String,
    breaker: Backoff,
    /// `None` once the inbox's source is recorded.
    identify_at: Option<Instant>,
    slow_until: Instant,
    idle_steps: u32,
    failures: u32,
    failed: LogRateLimiter,
}

impl CatchingUp {
    pub(in crate::dispatcher) fn new(payer: Payer, routes: InboxRoutes, lag: Lag, config: &DispatcherConfig) -> Self {
        Self {
            store: payer.store.clone(),
            catch_up: CatchUp::new(payer),
            routes,
            lag,
            owner: config.owner.clone(),
            breaker: config.breaker,
            identify_at: Some(Instant::now()),
            slow_until: Instant::now(),
            idle_steps: 0,
            failures: 0,
            failed: LogRateLimiter::default(),
        }
    }

    /// For a drain: pays until no debt is due, whoever has the turn. It waits for an inbox that is down.
    pub(in crate::dispatcher) async fn finish(mut self) {
        let log = LogRateLimiter::default();
        for failures in 1.. {
            match self.pay_all().await {
                Ok(()) => return,
                Err(error) => sleep(self.failed(&log, &error, failures)).await,
            }
        }
    }

    async fn pay_all(&mut self) -> Result<(), StoreError> {
        while let Some((consumer, standing)) = self.work().await? {
            match self.catch_up.step(consumer, &standing).await {
                Ok(Step::Idle) if self.stays_behind(consumer).await? => break,
                // This is repeated, since it skips a consumer that another task has locked.
                Ok(Step::Idle) => {
                    self.end(consumer).await?;
                    sleep(IDLE_BACKOFF.base).await;
                }
                Err(PayError::OtherServer) if self.record(consumer).await?.waits_for.is_some() => break,
                Ok(Step::Paid(_) | Step::Searched) => {}
                Err(error) => sleep(self.pause_after(consumer, error).await?).await,
            }
        }
        Ok(())
    }

    /// Whether the consumer needs more than a payer, once no debt is due.
    async fn stays_behind(&self, consumer: ConsumerId) -> Result<bool, StoreError> {
        let record = self.record(consumer).await?;
        let needs_operator = record.waits_for.is_some() || record.unrouted().next().is_some();
        Ok(needs_operator || consumers::backlog(&self.store, &record).await?.messages > 0)
    }

    /// That of a removed consumer is empty.
    async fn record(&self, consumer: ConsumerId) -> Result<consumers::Consumer, StoreError> {
        Ok(consumers::recorded(&self.store).await?.into_iter().find(|it| it.id == consumer).unwrap_or_default())
    }

    /// The consumer, if it is behind and may be paid.
    async fn work(&mut self) -> Result<Option<(ConsumerId, ConsumerStanding)>, StoreError> {
        if !self.routes.are_leased().await? {
            return Ok(None);
        }
        if self.identify_at.is_some_and(|at| at <= Instant::now()) {
            self.identify().await?;
        }
        if !self.lag.is_raised() {
            return Ok(None);
        }
        let standings = standing::standings(&self.store, &[self.catch_up.payer.inbox.as_str()], &[]).await?;
        let standing = standings.into_iter().find(|it| it.is_behind && !it.is_held && !it.is_suspended);
        Ok(standing.and_then(|standing| Some((standing.id?, standing))))
    }

    async fn identify(&mut self) -> Result<(), StoreError> {
        let payer = &self.catch_up.payer;
        // An unused copy would otherwise change its source with its first message, after this has recorded it.
        let source = payer.query(schema::own_source).await;
        self.identify_at = Some(Instant::now() + IDENTIFY_INTERVAL);
        if let Ok(source) = source {
            consumers::identify(&self.store, payer.inbox.as_str(), &source).await?;
            self.identify_at = None;
        }
        Ok(())
    }

    /// Returns the pause before the next step.
    async fn advance(&mut self, consumer: ConsumerId, standing: &ConsumerStanding) -> Result<Duration, PayError> {
        match self.catch_up.step(consumer, standing).await? {
            Step::Searched => return Ok(Duration::ZERO),
            Step::Paid(paid) => {
                self.idle_steps = 0;
                self.responded(consumer, standing, paid).await?;
                return Ok(Duration::ZERO);
            }
            Step::Idle if !standing.has_trouble => self.end(consumer).await?,
            Step::Idle if Instant::now() < self.slow_until => {}
            Step::Idle => {
                let paid = self.catch_up.payer.probe(standing.fence()).await?;
                self.responded(consumer, standing, paid).await?;
            }
        }
        let pause = IDLE_BACKOFF.ceiling(self.idle_steps);
        self.idle_steps = self.idle_steps.saturating_add(1);
        Ok(pause)
    }

    /// A prompt response closes the circuit breaker.
    async fn responded(
        &mut self,
        consumer: ConsumerId,
        standing: &ConsumerStanding,
        paid: Paid,
    ) -> Result<(), StoreError> {
        self.failures = 0;
        self.slow_until = Instant::now() + if paid.was_slow { SLOW_FOR } else { Duration::ZERO };
        if !standing.has_trouble {
            return Ok(());
        }
        let trouble = paid.was_slow.then(|| slow(&self.catch_up.payer.inbox));
        standing::set_trouble(&self.store, consumer, trouble.as_deref()).await
    }

    /// Opens the circuit breaker if the inbox has failed, and returns the pause before the next probe.
    async fn pause_after(&mut self, consumer: ConsumerId, error: PayError) -> Result<Duration, StoreError> {
        let error = match error {
            PayError::Inbox(error) => error,
            // Healing takes over. If only this dispatcher reaches the wrong server, another can pay.
            PayError::OtherServer => {
                standing::end_turn(&self.store, consumer, &self.owner).await?;
                return Ok(WATCH_INTERVAL);
            }
            PayError::Outbox(error) => return Err(error),
        };
        let inbox = &self.catch_up.payer.inbox;
        repeated!(self.failed, warn, queue = %inbox, error, "an inbox cannot catch up yet; retrying");
        standing::set_trouble(&self.store, consumer, Some(&error)).await?;
        standing::end_turn(&self.store, consumer, &self.owner).await?;
        let pause = self.breaker.full_jitter(self.failures);
        self.failures = self.failures.saturating_add(1);
        Ok(pause)
    }

    async fn end(&mut self, consumer: ConsumerId) -> Result<(), StoreError> {
        if standing::end_catch_up(&self.store, consumer).await? {
            self.idle_steps = 0;
            tracing::info!(queue = %self.catch_up.payer.inbox, "an inbox has caught up");
        }
        Ok(())
    }
}

impl Task for CatchingUp {
    const NAME: &'static str = "catch-up";
    // It waits for the inbox, whose failure no restart would cure.
    const IS_PROMPT: bool = false;

    async fn ready(&mut self) {
        tokio::select! {
            () = self.lag.wait_until_raised() => {}
            Some(()) = OptionFuture::from(self.identify_at.map(sleep_until)) => {}
        }
    }

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let Some((consumer, standing)) = self.work().await? else { return Ok(WATCH_INTERVAL) };
        if !standing::take_turn(&self.store, consumer, &self.owner).await? {
            return Ok(WATCH_INTERVAL);
        }
        match self.advance(consumer, &standing).await {
            Ok(pause) => Ok(pause),
            Err(error) => self.pause_after(consumer, error).await,
        }
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, failures: u32) -> Duration {
        let inbox = &self.catch_up.payer.inbox;
        repeated!(log, warn, queue = %inbox, %error, "an inbox cannot catch up yet; retrying");
        DATABASE_BACKOFF.full_jitter(failures)
    }
}

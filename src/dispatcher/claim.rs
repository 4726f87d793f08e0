//! The claimer: leases due messages, and passes them on as lanes, within the dispatcher's capacity.
//!
//! A claim leases only an aggregate's oldest unfinished message, its *head*, and an unbroken run of
//! its successors: see `sql/rules.sql`. This file checks the routes first, ends extensions after a
//! failover, and gives each lane a deadline within its lease (P6). `docs/internals/architecture.md`
//! lists all that keeps the order, and `docs/reference/guarantees.md` has the promises P1 to P13.
//!
//! [`tuning`] decides where a claim looks, how much it takes and when the next one starts. A mistake
//! there can delay a message, but cannot reorder it.
//!
//! To *extend* a lane is to lease its aggregate's next messages while the lane is still being sent.
//! That saves a hot aggregate the wait for a new claim. It does not renew any lease.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::extender::{Extender, ExtensionPlan};
use self::polling::NextStep;
use self::prefetch::ClaimBudget;
use self::request::{Claim, ClaimRequest, Look, QueueOf};
use self::statements::ClaimFindings;
use self::tuning::{ClaimTuning, FinishedClaim};
use super::capacity::{Capacity, PublishLoad, ReservedCapacity};
use super::destination::{Admission, DestinationState, Destinations, PROBE_ROWS};
use super::lane::Lane;
use super::shared::SharedState;
use super::tasks::recovery::LostClaims;
use super::tasks::route_lease::{ClaimableTypes, RoutePermit};
use super::tasks::{DATABASE_BACKOFF, listener};
use super::wakeup::WakeReason;
use crate::message::Message;
use crate::publisher::link::Linker;
use crate::store::{Session, StoreError};
use crate::telemetry::health::Pulse;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

mod contention;
pub(crate) mod cursor;
mod extender;
mod polling;
mod prefetch;
pub(crate) mod request;
pub(crate) mod runs;
pub(crate) mod statements;
mod tuning;
mod turns;

/// The maximum pause after a claim that saw only blocked rows. The pause is as long as that claim took.
const MAX_PAUSE: Duration = Duration::from_millis(10);

/// The first stage. It claims until it is stopped or, in a drain, until no due message is left.
pub(super) struct Claimer {
    shared: SharedState,
    session: Session,
    pulse: Pulse,
    capacity: Capacity,
    load: watch::Receiver<PublishLoad>,
    to_publish_stage: mpsc::Sender<Vec<Lane>>,
    /// The route of each event type that has a destination of its own.
    event_type_queues: Vec<QueueOf>,

    tuning: ClaimTuning,
    extender: Extender,
    linker: Linker,
    /// The last statement was an extension, so the next one claims new heads.
    has_just_extended: bool,
    /// Changes when a receiver in this process has stored messages since the last claim.
    arrivals: watch::Receiver<()>,

    claimed_total: u64,
    consecutive_failures: u32,
    failure_log: LogRateLimiter,
    subscription_log: LogRateLimiter,
}

/// What may be claimed now, according to the routes, the circuit breakers and the handlers' free slots.
struct Clearance {
    route: RoutePermit,
    admission: Admission,
    budget: ClaimBudget,
}

impl Claimer {
    /// `may_delay_results` tells the finalizer when no claim waits for its results.
    pub(super) fn new(
        shared: &SharedState,
        pulse: Pulse,
        capacity: Capacity,
        load: watch::Receiver<PublishLoad>,
        to_publish_stage: mpsc::Sender<Vec<Lane>>,
        may_delay_results: watch::Sender<bool>,
    ) -> Self {
        Self {
            tuning: ClaimTuning::new(shared, capacity.claim_rows(), may_delay_results),
            shared: shared.clone(),
            session: shared.store.session(),
            pulse,
            capacity,
            load,
            to_publish_stage,
            event_type_queues: event_type_queues(&shared.destinations),
            extender: Extender::new(&shared.config, shared.destinations.shares_transactions()),
            linker: shared.linker.clone(),
            has_just_extended: false,
            arrivals: shared.store.watch_arrivals(),
            claimed_total: 0,
            consecutive_failures: 0,
            failure_log: LogRateLimiter::default(),
            subscription_log: LogRateLimiter::default(),
        }
    }

    /// Returns how many messages were claimed. Its end closes the channel, which ends the publish stage.
    pub(super) async fn run(mut self, stop: CancellationToken) -> u64 {
        while let Some(reserved) = self.reserve_capacity(&stop).await {
            let started = Instant::now();

            // `stop` does not cancel a claim, since that could leave messages leased to nobody.
            match self.claim_or_extend(reserved, &stop).await {
                Ok(NextStep::End) => break,
                Ok(next) => self.wait_for_next_claim(next, started, &stop).await,
                Err(error) => self.back_off(&error, started, &stop).await,
            }
        }

        self.shared.health.stops();
        if stop.is_cancelled() {
            tracing::info!(held = self.capacity.claimed_count().count(), "stopping: no longer claiming");
        }
        self.claimed_total
    }

    /// Waits for the capacity of at least one row. Returns `None` at shutdown.
    async fn reserve_capacity(&mut self, stop: &CancellationToken) -> Option<ReservedCapacity> {
        let reserving = async {
            self.load.wait_for(|load| !self.capacity.is_saturated(*load)).await.ok()?;
            Some(self.capacity.reserve().await)
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => None,
            reserved = reserving => reserved,
        }
    }

    /// Leases either new heads or more messages for long lanes, and sends the lanes to the publish stage.
    async fn claim_or_extend(
        &mut self,
        reserved: ReservedCapacity,
        stop: &CancellationToken,
    ) -> Result<NextStep, StoreError> {
        let Some(clearance) = self.clearance_or_wait(stop).await? else { return Ok(NextStep::Scan) };

        let look = self.tuning.next_look(&clearance.admission, &clearance.budget, self.capacity.claim_rows());
        let request = self.request(&reserved, look, &clearance);

        let extension = self.plan_extension(&clearance.admission, reserved.rows());
        self.has_just_extended = extension.is_some();

        let (mut lanes, next) = match extension {
            Some(plan) => (self.extend(plan, &request, reserved, &clearance.route).await?, NextStep::Scan),
            None => self.claim(request, reserved, &clearance).await?,
        };
        self.tuning.count_until_they_end(&mut lanes);
        self.linker.retain(|aggregate| self.extender.may_extend(aggregate));
        self.end_failures();

        // The lanes are sent together, so that requests fill up.
        let has_publish_stage_ended = !lanes.is_empty() && self.to_publish_stage.send(lanes).await.is_err();
        Ok(if has_publish_stage_ended { NextStep::End } else { next })
    }

    /// The lanes to extend now, if any. Extensions take turns with claims of new heads.
    fn plan_extension(&mut self, admission: &Admission, room: u32) -> Option<ExtensionPlan> {
        if self.has_just_extended || admission.probes || self.tuning.is_own_claim() {
            return None;
        }
        let load = self.load();
        self.extender.follow_group_batching(load.group_batching);
        self.extender.plan(load.per_message, room)
    }

    /// Finds what may be claimed. If that is nothing, it waits for a change, and returns `None`.
    async fn clearance_or_wait(&mut self, stop: &CancellationToken) -> Result<Option<Clearance>, StoreError> {
        // Dispatchers with different routes must not send one aggregate to two destinations (P2).
        let route = self.shared.routes.permit().await?;
        let ClaimableTypes::AllExcept(types_in_conflict) = &route.types else {
            self.pulse.report(None);
            self.session.rest();
            self.tuning.suspend();
            wait(&self.shared, stop, self.shared.wakeup.wait_until(route.until)).await;
            return Ok(None);
        };

        // Nothing is claimed for a destination that is down, except for a probe (P7).
        let mut admission = match self.shared.destinations.admission(Instant::now()) {
            Ok(admission) => admission,
            Err(next_probe) => {
                self.wait_for_probe(next_probe, stop).await;
                return Ok(None);
            }
        };
        admission.except.extend(self.shared.destinations.with_event_types(types_in_conflict));

        // A handler gets only what it can start soon.
        let Some(budget) = self.tuning.budget() else {
            wait(&self.shared, stop, self.shared.wakeup.pause(self.shared.config.poll_interval)).await;
            return Ok(None);
        };

        Ok(Some(Clearance { route, admission, budget }))
    }

    fn request(&self, reserved: &ReservedCapacity, look: Look, clearance: &Clearance) -> ClaimRequest {
        let Clearance { route, admission, budget } = clearance;
        let config = &self.shared.config;

        ClaimRequest {
            owner: LostClaims::owner(&config.owner),
            lease: config.lease,
            max_attempts: config.patience.max_attempts,
            batch_size: if admission.probes { reserved.rows().min(PROBE_ROWS) } else { reserved.rows() },
            batch_bytes: reserved.bytes(),
            run_length: if admission.probes { 1 } else { config.run_length },
            fill_up_to: reserved.fill_up_to(),
            look,
            except: [&admission.except, &route.left_to_others, budget.excluded.full.names()].concat(),
            queues: [self.shared.queues.as_slice(), &self.event_type_queues].concat(),
        }
    }

    /// Leases the next heads and their successors, and returns one lane for each aggregate.
    async fn claim(
        &mut self,
        request: ClaimRequest,
        reserved: ReservedCapacity,
        Clearance { route, budget, .. }: &Clearance,
    ) -> Result<(Vec<Lane>, NextStep), StoreError> {
        let request = self.tuning.fit_to_budget(request, budget);

        // A drain ends only after a claim that could have found every message. A claim that has just
        // failed may still lock its rows, so this one could skip them.
        let could_find_all =
            self.capacity.is_all_in(&reserved) && budget.excluded.is_empty() && self.consecutive_failures == 0;

        // Read the clock first, because the lease starts before the response arrives (P6).
        let sent_at = Instant::now();
        let (claim, findings) = self.run_claim_statements(&request, sent_at).await?;

        // No lane may continue behind messages that a failover can have lost (P12).
        if let Some(server) = findings.server {
            self.extender.end_extensions_unless_on(server);
        }

        // This only decides how to claim next. It cannot affect the order.
        let load = self.load();
        let finished =
            FinishedClaim { request: &request, budget, claim: &claim, findings, could_find_all, sent_at, load };
        let advice = self.tuning.learn_from(finished, &mut self.capacity);

        let mut messages = reserved.assign_to(claim.messages, self.extender.server());
        for message in &mut messages {
            message.permit.urgency = advice.urgency;
        }
        let mut lanes = Lane::split(messages, self.start_by(sent_at, route));
        self.extender.claimed(&mut lanes, &advice.heads_to_extend, &request.owner);

        Ok((lanes, advice.next))
    }

    async fn run_claim_statements(
        &mut self,
        request: &ClaimRequest,
        sent_at: Instant,
    ) -> Result<(Claim, ClaimFindings), StoreError> {
        self.arrivals.mark_unchanged();
        let claiming = async {
            let (mut claim, findings) = statements::claim(&mut self.session, request, self.tuning.options()).await?;
            self.linker.restart(&claim.messages);
            statements::link(&mut self.session, &mut self.linker, &mut claim.messages).await?;
            Ok::<_, StoreError>((claim, findings))
        };

        // After an error, messages may be leased anyway. A background task releases those.
        let claimed = self.pulse.during(claiming).await;
        let (claim, findings) = claimed.inspect_err(|_| self.shared.lost.add(request.owner.clone()))?;

        self.shared.destinations.claimed(&claim.messages, sent_at + request.lease);
        self.count(&claim.messages, if claim.window.ended { "empty" } else { "window_exhausted" }, sent_at);
        Ok((claim, findings))
    }

    /// Leases the messages that follow the lanes of `plan`, and appends them there. Returns new lanes
    /// for the messages whose lane has ended meanwhile.
    async fn extend(
        &mut self,
        plan: ExtensionPlan,
        request: &ClaimRequest,
        reserved: ReservedCapacity,
        route: &RoutePermit,
    ) -> Result<Vec<Lane>, StoreError> {
        let owner_suffix = LostClaims::unique_suffix();
        let options = self.tuning.options();

        let sent_at = Instant::now();
        let extending = async {
            let session = &mut self.session;
            let mut messages = statements::extend(session, request, &owner_suffix, &plan.extensions, options).await?;
            statements::link(session, &mut self.linker, &mut messages).await?;
            Ok::<_, StoreError>(messages)
        };

        // After an error, messages may be leased anyway, each to its lane's owner with that suffix.
        let messages = self.pulse.during(extending).await.inspect_err(|_| {
            let owners: HashSet<_> = plan.extensions.iter().map(|lane| lane.owner.clone() + &owner_suffix).collect();
            for owner in owners {
                self.shared.lost.add(owner);
            }
        })?;
        self.count(&messages, "empty", sent_at);

        let runs = Lane::split(reserved.assign_to(messages, self.extender.server()), self.start_by(sent_at, route));
        Ok(self.extender.extended(plan, runs))
    }

    /// The last moment at which a request may start, so that it ends within the lease (P6).
    ///
    /// If the route lease has expired during the claim, it returns a moment in the past, so that the
    /// lanes are released untried.
    fn start_by(&self, sent_at: Instant, route: &RoutePermit) -> Instant {
        if self.shared.routes.covers(route) { sent_at + self.shared.config.start_within() } else { sent_at }
    }

    /// Counts a statement's messages. `if_empty` is the label `result` of one without any.
    fn count(&mut self, messages: &[Message], if_empty: &'static str, sent_at: Instant) {
        self.claimed_total += messages.len() as u64;
        metrics::claim(if messages.is_empty() { if_empty } else { "rows" }, sent_at.elapsed(), messages.len());
    }

    fn load(&self) -> PublishLoad {
        *self.load.borrow()
    }

    /// Waits as long as `next` asks, after a claim that began at `started`.
    async fn wait_for_next_claim(&mut self, next: NextStep, started: Instant, stop: &CancellationToken) {
        let load = self.load();

        // No wait may keep a lane from getting more messages.
        if next.is_wait() && self.extender.plan(load.per_message, 1).is_some() {
            return;
        }

        let wakeup = &self.shared.wakeup;
        match next {
            NextStep::Scan | NextStep::End => {}
            NextStep::Rewind => self.tuning.rewind(),
            NextStep::Pause => _ = wait(&self.shared, stop, wakeup.pause(started.elapsed().min(MAX_PAUSE))).await,
            NextStep::Gather => _ = wait(&self.shared, stop, wakeup.gather(load.gather.unwrap_or(MAX_PAUSE))).await,
            NextStep::Wait { idle, subscribes, frees_connection } => {
                // A message may have come just before the subscription, so a new one is followed by a scan.
                if subscribes && self.subscribe().await {
                    return;
                }
                if frees_connection {
                    self.session.rest();
                }

                let woken = self.shared.wakeup.wait_or_arrival(idle, &mut self.arrivals);
                if wait(&self.shared, stop, woken).await == WakeReason::Enqueued {
                    self.tuning.notified();
                }
            }
        }
    }

    /// Asks producers for a notification. Returns whether to scan once more before waiting.
    async fn subscribe(&mut self) -> bool {
        if !self.shared.wakeup.is_listening() {
            return false;
        }
        listener::request_notification(&mut self.session).await.unwrap_or_else(|error| {
            repeated!(self.subscription_log, warn, %error, "cannot request notifications; falling back to polling");
            false
        })
    }

    /// Waits while every circuit breaker is open.
    async fn wait_for_probe(&mut self, until: Instant, stop: &CancellationToken) {
        self.session.rest();
        let woken = self.shared.wakeup.wait_until(until);
        let woken = woken.map(|reason| if reason == WakeReason::Poll { WakeReason::ProbeDue } else { reason });
        wait(&self.shared, stop, woken).await;
    }

    /// Reports a failed claim, and waits before the next one.
    async fn back_off(&mut self, error: &StoreError, started: Instant, stop: &CancellationToken) {
        self.extender.clear();
        self.consecutive_failures += 1;
        let failures = self.consecutive_failures;

        metrics::claim("failed", started.elapsed(), 0);
        self.pulse.report(Some(error.into()));
        repeated!(self.failure_log, warn, %error, failures, "claim failed; retrying");

        let pause = tokio::time::sleep(DATABASE_BACKOFF.full_jitter(failures));
        wait(&self.shared, stop, pause.map(|()| WakeReason::Poll)).await;
    }

    /// Reports the first success after failed claims.
    fn end_failures(&mut self) {
        if self.consecutive_failures > 0 {
            tracing::info!(failures = self.consecutive_failures, "claims succeed again");
            self.pulse.report(None);
            self.consecutive_failures = 0;
        }
    }
}

fn event_type_queues(destinations: &Destinations) -> Vec<QueueOf> {
    let selected = destinations.all().into_iter().filter(|target| target.is_for_event_type());
    let queue_of = |target: Arc<DestinationState>| QueueOf {
        aggregate_type: target.types.names().first().cloned(),
        queue: target.destination.route().label().to_owned(),
    };
    selected.map(queue_of).collect()
}

/// Waits for `until`, for the shutdown, or for the end of a destination's pause.
async fn wait(shared: &SharedState, stop: &CancellationToken, until: impl Future<Output = WakeReason>) -> WakeReason {
    let admits_more_at = shared.destinations.admits_more_at();
    let reason = tokio::select! {
        () = stop.cancelled() => return WakeReason::Poll,
        reason = until => reason,
        () = tokio::time::sleep_until(admits_more_at.unwrap_or_else(Instant::now)), if admits_more_at.is_some() => {
            WakeReason::ProbeDue
        }
    };

    metrics::woke_up(reason.as_str());
    reason
}

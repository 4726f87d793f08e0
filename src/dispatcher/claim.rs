//! The claimer: turns due messages into lanes, within the dispatcher's capacity.
//!
//! The batch size is a maximum. A claim takes up to 100 rows, and doubles while there is a backlog and
//! the destinations keep up. Claims pause while a batch of lanes, or at least 300, waits for a request.
//! So the work in flight follows the round trip.
//!
//! Each set of full destinations and excluded retries has its own cursor, so that a busy handler's
//! backlog is not scanned again.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::cursor::Cursor;
use self::extender::{Extender, ExtensionPlan};
use self::polling::{ClaimObservation, NextStep, Polling};
use self::prefetch::{ClaimBudget, Exclusion, PrefetchLimiter};
use self::request::{Claim, ClaimRequest, Look};
use self::runs::RunShare;
use self::statements::{ClaimFindings, ClaimOptions};
use super::capacity::{Capacity, PublishLoad, ReservedCapacity, WriteUrgency};
use super::destination::policy::{Expiry, Identity, Packing};
use super::destination::{Admission, PROBE_ROWS};
use super::lane::Lane;
use super::shared::{RunMode, SharedState};
use super::tasks::recovery::LostClaims;
use super::tasks::route_lease::RoutePermit;
use super::tasks::{DATABASE_BACKOFF, listener};
use super::wakeup::WakeReason;
use crate::message::{Message, MessageId};
use crate::model::server::ServerStart;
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

/// The maximum pause after a claim that saw only blocked rows. The pause is as long as that claim took.
const MAX_PAUSE: Duration = Duration::from_millis(10);

/// Maximum cursors kept: one for each combination of eight full destinations.
const MAX_CURSORS: usize = 256;

/// Claims until it is stopped or, in a drain, until no due message is left.
pub(super) struct Claimer {
    pub(super) shared: SharedState,
    pub(super) session: Session,
    pub(super) pulse: Pulse,
    pub(super) capacity: Capacity,
    pub(super) load: watch::Receiver<PublishLoad>,
    /// Tells the finalizer that no claim waits for its results.
    pub(super) may_delay_results: watch::Sender<bool>,
    pub(super) lanes: mpsc::Sender<Vec<Lane>>,
}

fn first_tries(messages: &[Message]) -> Vec<MessageId> {
    messages.iter().filter(|message| message.first_tried.is_none()).map(|message| message.id).collect()
}

/// `if_empty` is the label `result` of a claim without messages.
fn record_metrics(messages: &[Message], if_empty: &'static str, sent: Instant) {
    metrics::claim(if messages.is_empty() { if_empty } else { "rows" }, sent.elapsed(), messages.len());
}

/// What the claimer remembers between statements.
struct ClaimerState {
    polling: Polling,
    cursor: Cursor,
    /// What `cursor` passes over, and the cursors for other exclusions.
    excluded: Exclusion,
    other_cursors: HashMap<Exclusion, Cursor>,
    extender: Extender,
    /// Where the lanes of `extender` were claimed. Their extensions count as claimed there too.
    server: ServerStart,
    limiter: PrefetchLimiter,
    options: ClaimOptions,
    run_share: RunShare,
    /// Changes when a receiver in this process has stored messages since the last claim.
    arrivals: watch::Receiver<()>,
    /// Extensions and claims of new heads take turns.
    may_extend: bool,
    claimed: u64,
    /// Consecutive failed statements.
    failures: u32,
    failed: LogRateLimiter,
    sleep_failed: LogRateLimiter,
}

impl ClaimerState {
    /// A slow destination is full after every claim. A single cursor would rewind each time that it has
    /// room again, and never reach the messages behind its backlog.
    fn switch_cursor(&mut self, wanted: &Exclusion, rows: u32) {
        if *wanted == self.excluded {
            return;
        }
        let cursor = self.other_cursors.remove(wanted).unwrap_or_else(|| Cursor::new(rows, Instant::now()));
        if self.other_cursors.len() >= MAX_CURSORS {
            self.other_cursors.clear();
        }
        let excluded = std::mem::replace(&mut self.excluded, wanted.clone());
        self.other_cursors.insert(excluded, std::mem::replace(&mut self.cursor, cursor));
    }
}

impl Claimer {
    /// Returns how many messages were claimed. Dropping `lanes` then ends the publish stage.
    pub(super) async fn run(mut self, stop: CancellationToken) -> u64 {
        let mut state = ClaimerState {
            polling: Polling::new(self.shared.mode == RunMode::Drain),
            cursor: Cursor::new(self.capacity.claim_rows(), Instant::now()),
            excluded: Exclusion::default(),
            other_cursors: HashMap::new(),
            extender: Extender::new(&self.shared.config),
            server: ServerStart::default(),
            limiter: PrefetchLimiter::new(&self.shared.destinations),
            options: ClaimOptions {
                refunded: self.shared.destinations.types_where(|policy| policy.expiry == Expiry::Refunds),
                recorded: self.shared.destinations.types_where(|policy| policy.identity == Identity::Recorded),
                lag: self.shared.lag.clone(),
                ..ClaimOptions::default()
            },
            run_share: RunShare::new(
                self.shared.destinations.types_where(|policy| policy.packing.has_runs()),
                self.shared.destinations.types_where(|policy| policy.packing == Packing::Heads),
            ),
            arrivals: self.shared.store.watch_arrivals(),
            may_extend: false,
            claimed: 0,
            failures: 0,
            failed: LogRateLimiter::default(),
            sleep_failed: LogRateLimiter::default(),
        };
        while let Some(room) = self.room(&stop).await {
            let started = Instant::now();
            // `stop` does not cancel a claim, since that could leave messages leased to nobody.
            let next = self.step(room, &mut state, &stop).await;
            state.limiter.set_claiming(matches!(next, Ok(NextStep::Scan | NextStep::Rewind) | Err(_)));
            match next {
                Ok(NextStep::Scan) => {}
                Ok(NextStep::Rewind) => state.cursor.rewind(),
                Ok(NextStep::End) => break,
                Ok(NextStep::Pause) if state.cursor.avoids_contention() => {}
                Ok(_) if state.extender.plan(self.load().per_message, 1).is_some() => {}
                Ok(NextStep::Pause) => {
                    self.wait(&stop, self.shared.wakeup.pause(started.elapsed().min(MAX_PAUSE))).await;
                }
                Ok(NextStep::Gather) => {
                    self.wait(&stop, self.shared.wakeup.gather(self.load().gather.unwrap_or(MAX_PAUSE))).await;
                }
                Ok(NextStep::Wait { subscribes: true, .. }) if self.sleep(&state.sleep_failed).await => {}
                Ok(NextStep::Wait { idle, frees_connection, .. }) => {
                    if frees_connection {
                        self.session.rest();
                    }
                    let woken = self.shared.wakeup.wait_or_arrival(idle, &mut state.arrivals);
                    if self.wait(&stop, woken).await == WakeReason::Enqueued {
                        state.polling.notified();
                    }
                }
                Err(error) => self.back_off(&error, started, &mut state, &stop).await,
            }
        }
        self.shared.health.stops();
        if stop.is_cancelled() {
            tracing::info!(held = self.capacity.claimed_count().count(), "stopping: no longer claiming");
        }
        state.claimed
    }

    /// Claims or extends once, or waits until routes and breakers allow it.
    async fn step(
        &mut self,
        room: ReservedCapacity,
        state: &mut ClaimerState,
        stop: &CancellationToken,
    ) -> Result<NextStep, StoreError> {
        let permit = self.shared.routes.permit().await?;
        let Some(in_conflict) = &permit.except else {
            self.pulse.report(None);
            self.session.rest();
            state.limiter.set_claiming(false);
            self.wait(stop, self.shared.wakeup.wait_until(permit.until)).await;
            return Ok(NextStep::Scan);
        };
        let mut admission = match self.shared.destinations.admission(Instant::now()) {
            Ok(admission) => admission,
            Err(until) => {
                self.wait_for_probe(until, stop).await;
                return Ok(NextStep::Scan);
            }
        };
        state.limiter.set_claiming(true);
        let budget = state.limiter.budget(&self.shared.config);
        if budget.excluded.full.is_all() {
            self.wait(stop, self.shared.wakeup.pause(self.shared.config.poll_interval)).await;
            return Ok(NextStep::Scan);
        }
        state.switch_cursor(&budget.excluded, self.capacity.claim_rows());
        admission.except.extend_from_slice(in_conflict);
        if state.polling.except(&admission.except) || admission.probes {
            // The excluded rows are behind the cursor.
            state.cursor.rewind();
        }
        admission.except.extend_from_slice(&permit.left_to_others);
        admission.except.extend_from_slice(budget.excluded.full.names());
        let may_extend = state.may_extend && !admission.probes;
        let plan = may_extend.then(|| state.extender.plan(self.load().per_message, room.rows())).flatten();
        state.may_extend = plan.is_none();
        state.cursor.resize(self.capacity.claim_rows());
        let request = self.request(&room, state.cursor.next(Instant::now()), admission);
        let (mut lanes, next) = match plan {
            Some(plan) => (self.extend(plan, request, room, &permit, state).await?, NextStep::Scan),
            None => self.claim(request, &budget, room, &permit, state).await?,
        };
        state.limiter.count(&mut lanes);
        if state.failures > 0 {
            tracing::info!(failures = state.failures, "claims succeed again");
            self.pulse.report(None);
            state.failures = 0;
        }
        // The lanes are sent together, so that requests fill up.
        Ok(if lanes.is_empty() || self.lanes.send(lanes).await.is_ok() { next } else { NextStep::End })
    }

    async fn claim(
        &mut self,
        mut request: ClaimRequest,
        budget: &ClaimBudget,
        room: ReservedCapacity,
        permit: &RoutePermit,
        state: &mut ClaimerState,
    ) -> Result<(Vec<Lane>, NextStep), StoreError> {
        request.batch_size = request.batch_size.min(budget.rows);
        request.run_length = request.run_length.min(budget.run_length);
        // A claim that has just failed may still lock its rows, so this one could skip them.
        let nothing_held = self.capacity.is_all_in(&room) && budget.excluded.is_empty() && state.failures == 0;
        // The clock is read first, because the lease starts before the response arrives (P6).
        let sent = Instant::now();
        state.options.untried_first.clone_from(&budget.untried_first);
        state.options.excluded_retries.clone_from(&budget.excluded.retries);
        state.options.successors_per_head = state.run_share.successors_per_head(&request);
        state.arrivals.mark_unchanged();
        let claim = statements::claim(&mut self.session, &request, &state.options);
        let claim = self.pulse.during(claim).await;
        let (Claim { messages, window }, ClaimFindings { mut continued, all_lone, server }) =
            claim.inspect_err(|_| self.shared.lost.add(request.owner.clone()))?;
        if let Some(server) = server.filter(|server| *server != state.server) {
            state.extender.clear();
            state.server = server;
        }
        state.claimed += messages.len() as u64;
        record_metrics(&messages, if window.ended { "empty" } else { "window_exhausted" }, sent);
        let heads = messages.chunk_by(|one, next| one.aggregate_id == next.aggregate_id).count();
        let is_filled = state.run_share.learn(&request, &messages, &continued);
        self.capacity.adapt(is_filled && request.batch_size < budget.rows, self.load());
        let at_end = state.cursor.saw(&window, is_filled, sent.elapsed(), Instant::now());
        let found = !messages.is_empty();
        let is_live_traffic = all_lone && state.polling.is_steady(messages.len(), Instant::now());
        let seen =
            ClaimObservation { found, is_live_traffic, at_end, from_front: request.look.from.is_none(), nothing_held };
        if window.waiting > window.excepted {
            self.shared.saw_waiting.notify_one();
        }
        if state.polling.may_be_late(seen) {
            // These ids are dropped if the inversion check is behind.
            let _queued = self.shared.tried.try_send(first_tries(&messages));
        }
        self.shared.destinations.claimed(&messages, sent + self.shared.config.lease);
        state.limiter.claimed(&messages, &request.except);
        let is_caught_up = at_end && window.waiting == 0 && continued.is_empty() && budget.excluded.is_empty();
        state.options.expects_lone = is_caught_up;
        let may_delay_results = is_caught_up && self.shared.mode == RunMode::Continuous;
        self.may_delay_results.send_if_modified(|was| std::mem::replace(was, may_delay_results) != may_delay_results);
        for message in messages.iter().filter(|message| !state.limiter.may_extend(message, heads)) {
            continued.remove(&message.id);
        }
        let mut held = room.assign_to(messages, state.server);
        for held in &mut held {
            held.permit.urgency = if all_lone { WriteUrgency::None } else { WriteUrgency::Successor };
        }
        let mut lanes = Lane::split(held, self.start_by(sent, permit));
        state.extender.claimed(&mut lanes, &continued, &request.owner);

        let next = state.polling.next(seen);
        let may_have_retries = state.limiter.pass_turn(budget, at_end);
        Ok((lanes, if may_have_retries { NextStep::Scan } else { next }))
    }

    /// Returns the runs that no lane took.
    async fn extend(
        &mut self,
        plan: ExtensionPlan,
        request: ClaimRequest,
        room: ReservedCapacity,
        permit: &RoutePermit,
        state: &mut ClaimerState,
    ) -> Result<Vec<Lane>, StoreError> {
        let request = ClaimRequest { owner: LostClaims::owner(""), ..request };
        let sent = Instant::now();
        let extend = statements::extend(&mut self.session, &request, &plan.extensions, &state.options);
        let messages = self.pulse.during(extend).await.inspect_err(|_| {
            let owners: HashSet<_> = plan.extensions.iter().map(|lane| lane.owner.clone() + &request.owner).collect();
            for owner in owners {
                self.shared.lost.add(owner);
            }
        })?;
        state.claimed += messages.len() as u64;
        record_metrics(&messages, "empty", sent);
        Ok(state
            .extender
            .extended(plan, Lane::split(room.assign_to(messages, state.server), self.start_by(sent, permit))))
    }

    /// A claim that outlasted the route lease is released untried.
    fn start_by(&self, sent: Instant, permit: &RoutePermit) -> Instant {
        if self.shared.routes.covers(permit) { sent + self.shared.config.start_within() } else { sent }
    }

    fn load(&self) -> PublishLoad {
        *self.load.borrow()
    }

    /// Reports a failed claim, and waits before the next one.
    async fn back_off(&self, error: &StoreError, sent: Instant, state: &mut ClaimerState, stop: &CancellationToken) {
        state.extender.clear();
        state.failures += 1;
        let failures = state.failures;
        metrics::claim("failed", sent.elapsed(), 0);
        self.pulse.report(Some(error.into()));
        repeated!(state.failed, warn, %error, failures, "claim failed; retrying");
        let pause = tokio::time::sleep(DATABASE_BACKOFF.full_jitter(failures));
        self.wait(stop, pause.map(|()| WakeReason::Poll)).await;
    }

    /// Waits while every breaker is open.
    async fn wait_for_probe(&mut self, until: Instant, stop: &CancellationToken) {
        self.session.rest();
        let woken = self.shared.wakeup.wait_until(until);
        self.wait(stop, woken.map(|reason| if reason == WakeReason::Poll { WakeReason::ProbeDue } else { reason }))
            .await;
    }

    /// Capacity for at least one row; `None` at shutdown.
    async fn room(&mut self, stop: &CancellationToken) -> Option<ReservedCapacity> {
        let room = async {
            self.load.wait_for(|load| !self.capacity.is_saturated(*load)).await.ok()?;
            Some(self.capacity.reserve().await)
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => None,
            room = room => room,
        }
    }

    fn request(&self, room: &ReservedCapacity, look: Look, Admission { except, probes }: Admission) -> ClaimRequest {
        ClaimRequest {
            owner: LostClaims::owner(&self.shared.config.owner),
            lease: self.shared.config.lease,
            max_attempts: self.shared.config.patience.max_attempts,
            batch_size: if probes { room.rows().min(PROBE_ROWS) } else { room.rows() },
            batch_bytes: room.bytes(),
            run_length: if probes { 1 } else { self.shared.config.run_length },
            fill_up_to: room.fill_up_to(),
            look,
            except,
            queues: self.shared.queues.clone(),
        }
    }

    /// Requests a notification. Returns whether to scan once more before waiting.
    async fn sleep(&mut self, failed: &LogRateLimiter) -> bool {
        if !self.shared.wakeup.is_listening() {
            return false;
        }
        listener::sleep(&mut self.session).await.unwrap_or_else(|error| {
            repeated!(failed, warn, %error, "cannot request notifications; falling back to polling");
            false
        })
    }

    /// Waits for `until`, for the shutdown, or for the end of a destination's pause.
    async fn wait(&self, stop: &CancellationToken, until: impl Future<Output = WakeReason>) -> WakeReason {
        let admits_more_at = self.shared.destinations.admits_more_at();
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
}

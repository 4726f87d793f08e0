//! The claimer: turns due rows into lanes, as many as this dispatcher may hold.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::cursor::Cursor;
use self::extender::{Extender, Plan};
use self::polling::{Next, Scans, Seen};
use self::prefetch::{Budget, Handlers};
use self::request::{Claim, ClaimRequest, Look, QueueOf};
use super::capacity::{Capacity, Load, Room};
use super::destination::policy::TypeSet;
use super::destination::{Admission, Breakers, PROBE_ROWS};
use super::lane::Lane;
use super::tasks::DATABASE_BACKOFF;
use super::tasks::parking::Parker;
use super::tasks::recovery::LostClaims;
use super::tasks::route_lease::{Permit, RouteKeeper};
use super::wakeup::{Reason, Wakeup};
use crate::dispatcher::wakeup::listener;
use crate::message::{Message, MessageId};
use crate::model::config::DispatcherConfig;
use crate::store::{Session, StoreError};
use crate::telemetry::health::{Health, Pulse};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

mod aside;
pub(crate) mod cursor;
mod extender;
mod polling;
pub(super) mod prefetch;
pub(crate) mod request;
pub(crate) mod statements;

/// Longest pause after a claim that only saw rows that wait. It is as long as the claim, which leaves half of the time to those
/// who finish what is in front of them.
const MAX_PAUSE: Duration = Duration::from_millis(10);

/// Maximum cursors kept: one for each combination of eight full handlers.
const MAX_CURSORS: usize = 256;

/// Claims until asked to stop, or, when draining, until nothing due is left.
pub(super) struct Claimer {
    pub(super) session: Session,
    pub(super) pulse: Pulse,
    pub(super) health: Health,
    pub(super) config: DispatcherConfig,
    pub(super) capacity: Capacity,
    pub(super) load: watch::Receiver<Load>,
    pub(super) wakeup: Arc<Wakeup>,
    pub(super) parker: Arc<Parker>,
    pub(super) lost: Arc<LostClaims>,
    pub(super) breakers: Arc<Breakers>,
    pub(super) lanes: mpsc::Sender<Vec<Lane>>,
    /// Messages that are tried for the first time, and may have been committed late.
    pub(super) tried: mpsc::Sender<Vec<MessageId>>,
    /// So that a queue can be held.
    pub(super) queues: Vec<QueueOf>,
    pub(super) handlers: Handlers,
    pub(super) routes: Arc<RouteKeeper>,
    pub(super) drain: bool,
}

fn first_tries(messages: &[Message]) -> Vec<MessageId> {
    messages.iter().filter(|message| message.first_tried.is_none()).map(|message| message.id).collect()
}

/// Counts what came of a claim.
fn count(messages: &[Message], ended: bool, sent: Instant) {
    let result = match messages.len() {
        0 if ended => "empty",
        0 => "window_exhausted",
        _ => "rows",
    };
    metrics::claim(result, sent.elapsed(), messages.len());
}

/// What the claimer remembers between statements.
struct State {
    scans: Scans,
    cursor: Cursor,
    /// The types of full handlers that `cursor` passes over, and the cursors for other such sets.
    passes_over: TypeSet,
    other_cursors: HashMap<TypeSet, Cursor>,
    extender: Extender,
    /// Extensions and claims of new heads take turns.
    may_extend: bool,
    claimed: u64,
    /// Consecutive failed statements.
    failures: u32,
    failed: Repeated,
    sleepless: Repeated,
}

impl State {
    /// A busy handler is full after every claim. A single cursor would rewind each time that it has
    /// room again, and never reach the messages behind its backlog.
    fn pass_over(&mut self, full: &TypeSet, rows: u32) {
        if *full == self.passes_over {
            return;
        }
        let cursor = self.other_cursors.remove(full).unwrap_or_else(|| Cursor::new(rows, Instant::now()));
        if self.other_cursors.len() >= MAX_CURSORS {
            self.other_cursors.clear();
        }
        let passed_over = std::mem::replace(&mut self.passes_over, full.clone());
        self.other_cursors.insert(passed_over, std::mem::replace(&mut self.cursor, cursor));
    }
}

impl Claimer {
    /// Returns how many rows were claimed. Dropping `lanes` shows the next stage that no more will come.
    pub(super) async fn run(mut self, stop: CancellationToken) -> u64 {
        let mut state = State {
            scans: Scans::new(self.drain),
            cursor: Cursor::new(self.capacity.claim_rows(), Instant::now()),
            passes_over: TypeSet::default(),
            other_cursors: HashMap::new(),
            extender: Extender::new(&self.config),
            may_extend: false,
            claimed: 0,
            failures: 0,
            failed: Repeated::default(),
            sleepless: Repeated::default(),
        };
        while let Some(room) = self.room(&stop).await {
            let started = Instant::now();
            // Not raced against `stop`: a claim dropped half-way would leave rows leased and forgotten.
            match self.step(room, &mut state, &stop).await {
                Ok(Next::Scan) => {}
                Ok(Next::Rewind) => state.cursor.rewind(),
                Ok(Next::End) => break,
                Ok(Next::Pause) if state.cursor.steps_aside() => {}
                Ok(_) if state.extender.plan(self.load().round_trip, 1).is_some() => {}
                Ok(Next::Pause) => {
                    self.wait(&stop, self.wakeup.pause(started.elapsed().min(MAX_PAUSE))).await;
                }
                Ok(Next::Wait { asks: true, .. }) if self.sleep(&state.sleepless).await => {}
                Ok(Next::Wait { idle, rests, .. }) => {
                    if rests {
                        self.session.rest();
                    }
                    if self.wait(&stop, self.wakeup.wait(idle)).await == Reason::Enqueued {
                        state.scans.got_news();
                    }
                }
                Err(error) => self.back_off(&error, started, &mut state, &stop).await,
            }
        }
        self.health.stops();
        if stop.is_cancelled() {
            tracing::info!(held = self.capacity.held().count(), "stopping: no longer claiming");
        }
        state.claimed
    }

    /// Claims or extends once, or waits until routes and breakers allow it.
    async fn step(&mut self, room: Room, state: &mut State, stop: &CancellationToken) -> Result<Next, StoreError> {
        let permit = self.routes.permit().await?;
        let Some(in_conflict) = &permit.except else {
            self.pulse.report(None);
            self.session.rest();
            self.wait(stop, self.wakeup.wait_until(permit.until)).await;
            return Ok(Next::Scan);
        };
        let mut admission = match self.breakers.admission(Instant::now()) {
            Ok(admission) => admission,
            Err(until) => {
                self.wait_for_probe(until, stop).await;
                return Ok(Next::Scan);
            }
        };
        let budget = self.handlers.budget(&self.breakers, &self.config);
        if budget.full.is_all() {
            self.wait(stop, self.wakeup.pause(self.config.poll_interval)).await;
            return Ok(Next::Scan);
        }
        state.pass_over(&budget.full, self.capacity.claim_rows());
        admission.except.extend_from_slice(in_conflict);
        if state.scans.except(&admission.except) || admission.probes {
            // what was passed over is behind the position
            state.cursor.rewind();
        }
        admission.except.extend_from_slice(budget.full.names());
        let may_extend = state.may_extend && !admission.probes;
        let plan = may_extend.then(|| state.extender.plan(self.load().round_trip, room.rows())).flatten();
        state.may_extend = plan.is_none();
        state.cursor.resize(self.capacity.claim_rows());
        let request = self.request(&room, state.cursor.next(Instant::now()), admission);
        let (mut lanes, next) = match plan {
            Some(plan) => (self.extend(plan, request, room, &permit, state).await?, Next::Scan),
            None => self.claim(request, &budget, room, &permit, state).await?,
        };
        self.handlers.count(&mut lanes);
        if state.failures > 0 {
            tracing::info!(failures = state.failures, "claims succeed again");
            self.pulse.report(None);
            state.failures = 0;
        }
        // all at once, so that requests fill up instead of leaving with the first of them
        Ok(if lanes.is_empty() || self.lanes.send(lanes).await.is_ok() { next } else { Next::End })
    }

    async fn claim(
        &mut self,
        mut request: ClaimRequest,
        budget: &Budget,
        room: Room,
        permit: &Permit,
        state: &mut State,
    ) -> Result<(Vec<Lane>, Next), StoreError> {
        request.batch_size = request.batch_size.min(budget.rows);
        request.run_length = request.run_length.min(budget.run_length);
        let nothing_held = self.capacity.is_all_in(&room) && budget.full.is_empty();
        // Before the claim is sent: the lease begins at the database while the reply is still on its way (P6).
        let sent = Instant::now();
        let claim = statements::claim_lanes(&mut self.session, &request, &self.handlers.types, &budget.untried_first);
        let claim = self.pulse.during(claim).await;
        let (Claim { messages, window }, mut continued) =
            claim.inspect_err(|_| self.lost.add(request.owner.clone()))?;
        state.claimed += messages.len() as u64;
        count(&messages, window.ended, sent);
        let is_filled = messages.len() == request.batch_size as usize;
        self.capacity.adapt(is_filled && request.batch_size < budget.rows, self.load());
        let at_end = state.cursor.saw(&window, is_filled, sent.elapsed(), Instant::now());
        let seen = Seen { found: !messages.is_empty(), at_end, from_front: request.look.from.is_none(), nothing_held };
        if window.waiting > window.excepted {
            self.parker.wake();
        }
        if state.scans.may_be_late(seen) {
            // a full channel: nobody waits for this
            let _looked_at = self.tried.try_send(first_tries(&messages));
        }
        self.breakers.claimed(&messages, sent + self.config.lease);
        self.handlers.claimed(&messages, &request.except);
        for message in messages.iter().filter(|message| self.handlers.is_slow(message)) {
            continued.remove(&message.id);
        }
        let mut lanes = Lane::split(room.hold(messages), self.start_by(sent, permit));
        state.extender.claimed(&mut lanes, &continued, &request.owner);
        Ok((lanes, state.scans.next(seen)))
    }

    /// Returns the runs that no lane took.
    async fn extend(
        &mut self,
        plan: Plan,
        request: ClaimRequest,
        room: Room,
        permit: &Permit,
        state: &mut State,
    ) -> Result<Vec<Lane>, StoreError> {
        let request = ClaimRequest { owner: LostClaims::name(""), ..request };
        let sent = Instant::now();
        let extend = async {
            let mut messages = statements::extend(&mut self.session, &request, &plan.extensions).await?;
            statements::add_revisions(&mut self.session, &mut messages, &self.handlers.types).await.map(|()| messages)
        };
        let messages = self.pulse.during(extend).await.inspect_err(|_| {
            let owners: HashSet<_> = plan.extensions.iter().map(|lane| lane.owner.clone() + &request.owner).collect();
            for owner in owners {
                self.lost.add(owner);
            }
        })?;
        state.claimed += messages.len() as u64;
        count(&messages, true, sent);
        Ok(state.extender.extended(plan, Lane::split(room.hold(messages), self.start_by(sent, permit))))
    }

    /// A claim that outlasted the route lease is released untried.
    fn start_by(&self, sent: Instant, permit: &Permit) -> Instant {
        if self.routes.covers(permit) { sent + self.config.start_within() } else { sent }
    }

    fn load(&self) -> Load {
        *self.load.borrow()
    }

    /// Reports a failed claim, and waits before the next one.
    async fn back_off(&self, error: &StoreError, sent: Instant, state: &mut State, stop: &CancellationToken) {
        state.extender.clear();
        state.failures += 1;
        let failures = state.failures;
        metrics::claim("failed", sent.elapsed(), 0);
        self.pulse.report(Some(error.into()));
        repeated!(state.failed, warn, %error, failures, "claim failed; retrying");
        let pause = tokio::time::sleep(DATABASE_BACKOFF.full_jitter(failures));
        self.wait(stop, pause.map(|()| Reason::Poll)).await;
    }

    /// Until then nothing may be claimed for any queue.
    async fn wait_for_probe(&mut self, until: Instant, stop: &CancellationToken) {
        self.session.rest();
        let woken = self.wakeup.wait_until(until);
        self.wait(stop, woken.map(|reason| if reason == Reason::Poll { Reason::ProbeDue } else { reason })).await;
    }

    /// Room for at least one row; `None` when it is time to stop.
    async fn room(&mut self, stop: &CancellationToken) -> Option<Room> {
        let room = async {
            self.load.wait_for(|load| !self.capacity.is_saturated(*load)).await.ok()?;
            Some(self.capacity.room().await)
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => None,
            room = room => room,
        }
    }

    fn request(&self, room: &Room, look: Look, Admission { except, probes }: Admission) -> ClaimRequest {
        ClaimRequest {
            owner: LostClaims::name(&self.config.owner),
            lease: self.config.lease,
            max_attempts: self.config.patience.max_attempts,
            batch_size: if probes { room.rows().min(PROBE_ROWS) } else { room.rows() },
            batch_bytes: room.bytes(),
            run_length: if probes { 1 } else { self.config.run_length },
            fill_up_to: room.fill_up_to(),
            look,
            except,
            queues: self.queues.clone(),
        }
    }

    /// Asks to be notified of new messages; `false` if that was asked before and there were none.
    async fn sleep(&mut self, failed: &Repeated) -> bool {
        if !self.wakeup.may_sleep() {
            return false;
        }
        listener::sleep(&mut self.session).await.unwrap_or_else(|error| {
            repeated!(failed, warn, %error, "cannot request notifications; falling back to polling");
            false
        })
    }

    /// Ends early when more may be claimed again. What ended it.
    async fn wait(&self, stop: &CancellationToken, until: impl Future<Output = Reason>) -> Reason {
        let admits_more_at = self.breakers.admits_more_at();
        let reason = tokio::select! {
            () = stop.cancelled() => return Reason::Poll,
            reason = until => reason,
            () = tokio::time::sleep_until(admits_more_at.unwrap_or_else(Instant::now)), if admits_more_at.is_some() => {
                Reason::ProbeDue
            }
        };
        metrics::woke_up(reason.as_str());
        reason
    }
}

//! The claimer: turns due rows into lanes, as many as this dispatcher may hold.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::cursor::Cursor;
use self::lost::LostClaims;
use self::parker::Parker;
use self::scans::{Next, Scans, Seen};
use super::capacity::{Capacity, Room};
use super::destinations::{Admission, Breakers, PROBE_ROWS};
use super::lane::Lane;
use super::pause::DATABASE_BACKOFF;
use super::routes::RouteKeeper;
use super::wakeup::{Reason, Wakeup};
use crate::message::{Message, MessageId};
use crate::model::config::DispatcherConfig;
use crate::store::{Claim, ClaimRequest, Look, QueueOf, Session, StoreError, Window};
use crate::telemetry::health::{Health, Pulse};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

mod aside;
pub(super) mod cursor;
pub(super) mod listener;
pub(super) mod lost;
pub(super) mod parker;
mod scans;

/// Longest pause after a claim that only saw rows that wait. It is as long as the claim, which leaves half of the time to those
/// who finish what is in front of them.
const MAX_PAUSE: Duration = Duration::from_millis(10);

/// Claims until asked to stop, or, when draining, until nothing due is left.
pub(super) struct Claimer {
    pub(super) session: Session,
    pub(super) pulse: Pulse,
    pub(super) health: Health,
    pub(super) config: DispatcherConfig,
    pub(super) capacity: Capacity,
    pub(super) wakeup: Arc<Wakeup>,
    pub(super) parker: Arc<Parker>,
    pub(super) lost: Arc<LostClaims>,
    pub(super) breakers: Arc<Breakers>,
    pub(super) lanes: mpsc::Sender<Vec<Lane>>,
    /// Messages that are tried for the first time, and may have been committed late.
    pub(super) tried: mpsc::Sender<Vec<MessageId>>,
    /// So that a queue can be held.
    pub(super) queues: Vec<QueueOf>,
    pub(super) routes: Arc<RouteKeeper>,
    pub(super) drain: bool,
}

fn first_tries(messages: &[Message]) -> Vec<MessageId> {
    messages.iter().filter(|message| message.first_tried.is_none()).map(|message| message.id).collect()
}

/// Counts what came of a claim.
fn count(messages: &[Message], window: &Window, sent: Instant) {
    let result = match messages.len() {
        0 if window.ended => "empty",
        0 => "window_exhausted",
        _ => "rows",
    };
    metrics::claim(result, sent.elapsed(), messages.len());
}

impl Claimer {
    /// Returns how many rows were claimed. Dropping `lanes` shows the next stage that no more will come.
    pub(super) async fn run(mut self, stop: CancellationToken) -> u64 {
        let mut claimed = 0;
        let mut failures = 0;
        let (failed, sleepless) = (Repeated::default(), Repeated::default());
        let mut scans = Scans::new(self.drain);
        let mut cursor = Cursor::new(self.config.batch_size, Instant::now());
        while let Some(room) = self.room(&stop).await {
            let asked = Instant::now();
            let permit = match self.routes.permit().await {
                Ok(permit) => permit,
                Err(error) => {
                    drop(room);
                    failures += 1;
                    self.back_off(&error, asked, failures, &failed, &stop).await;
                    continue;
                }
            };
            let Some(in_conflict) = &permit.except else {
                drop(room);
                self.pulse.report(None);
                self.session.rest();
                self.wait(&stop, self.wakeup.wait_until(permit.until)).await;
                continue;
            };
            let mut admission = match self.breakers.admission(Instant::now()) {
                Ok(admission) => admission,
                Err(until) => {
                    drop(room);
                    self.wait_for_probe(until, &stop).await;
                    continue;
                }
            };
            admission.except.extend_from_slice(in_conflict);
            if scans.except(&admission.except) || admission.probes {
                // what was passed over is behind the position
                cursor.rewind();
            }
            let nothing_held = self.capacity.is_all_in(&room);
            // Before the claim is sent: the lease begins at the database while the reply is still on its way (P6).
            let sent = Instant::now();
            let look = cursor.next(sent);
            // Not raced against `stop`: a claim dropped half-way would leave rows leased and forgotten.
            let request = self.request(&room, look, admission);
            let Claim { messages, window } = match self.pulse.during(self.session.claim(&request)).await {
                Ok(claim) => claim,
                Err(error) => {
                    drop(room);
                    self.lost.add(request.owner);
                    failures += 1;
                    self.back_off(&error, sent, failures, &failed, &stop).await;
                    continue;
                }
            };
            if failures > 0 {
                tracing::info!(failures, "claims succeed again");
                self.pulse.report(None);
                failures = 0;
            }
            claimed += messages.len() as u64;
            count(&messages, &window, sent);
            let is_filled = messages.len() == request.batch_size as usize;
            let at_end = cursor.saw(&window, is_filled, sent.elapsed(), Instant::now());
            let seen = Seen { found: !messages.is_empty(), at_end, from_front: look.from.is_none(), nothing_held };
            if window.waiting > window.excepted {
                self.parker.wake();
            }
            if scans.may_be_late(seen) {
                // a full channel: nobody waits for this
                let _looked_at = self.tried.try_send(first_tries(&messages));
            }
            // a claim that outlasted the route lease is released untried
            let start_by = if self.routes.covers(&permit) { sent + self.config.start_within() } else { sent };
            if !self.hand_on(messages, room, sent, start_by).await {
                return claimed;
            }
            match scans.next(seen) {
                Next::Scan => {}
                Next::Rewind => cursor.rewind(),
                Next::Pause if cursor.steps_aside() => {}
                Next::Pause => {
                    self.wait(&stop, self.wakeup.pause(sent.elapsed().min(MAX_PAUSE))).await;
                }
                Next::Wait { asks: true, .. } if self.sleep(&sleepless).await => {}
                Next::Wait { idle, rests, .. } => {
                    if rests {
                        self.session.rest();
                    }
                    if self.wait(&stop, self.wakeup.wait(idle)).await == Reason::Enqueued {
                        scans.got_news();
                    }
                }
                Next::End => break,
            }
        }
        self.health.stops();
        if stop.is_cancelled() {
            tracing::info!(held = self.capacity.held().count(), "stopping: no longer claiming");
        }
        claimed
    }

    /// Reports a failed claim, and waits before the next one.
    async fn back_off(
        &self,
        error: &StoreError,
        sent: Instant,
        failures: u32,
        log: &Repeated,
        stop: &CancellationToken,
    ) {
        metrics::claim("failed", sent.elapsed(), 0);
        self.pulse.report(Some(error.into()));
        repeated!(log, warn, %error, failures, "claim failed; retrying");
        let pause = tokio::time::sleep(DATABASE_BACKOFF.full_jitter(failures));
        self.wait(stop, pause.map(|()| Reason::Poll)).await;
    }

    /// Gives what was claimed to the next stage; `false` if that has ended.
    async fn hand_on(&self, messages: Vec<Message>, room: Room, sent: Instant, start_by: Instant) -> bool {
        self.breakers.claimed(&messages, sent + self.config.lease);
        // all at once, so that requests fill up instead of leaving with the first of them
        let lanes = Lane::split(room.hold(messages), start_by);
        lanes.is_empty() || self.lanes.send(lanes).await.is_ok()
    }

    /// Until then nothing may be claimed for any queue.
    async fn wait_for_probe(&mut self, until: Instant, stop: &CancellationToken) {
        self.session.rest();
        let woken = self.wakeup.wait_until(until);
        self.wait(stop, woken.map(|reason| if reason == Reason::Poll { Reason::ProbeDue } else { reason })).await;
    }

    /// Room for at least one row; `None` when it is time to stop.
    async fn room(&self, stop: &CancellationToken) -> Option<Room> {
        tokio::select! {
            biased;
            () = stop.cancelled() => None,
            room = self.capacity.room() => Some(room),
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
        self.session.sleep().await.unwrap_or_else(|error| {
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

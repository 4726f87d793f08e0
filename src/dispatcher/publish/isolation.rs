//! Finds the message whose Rust function kills this process, as a stack overflow does.
//!
//! A crash takes every claimed message with it, so an expired lease proves nothing. A message whose
//! last two leases have expired is a *suspect*, and is called while no other function of the process
//! runs. Its neighbours are suspects too, and each passes in its turn. Only a death during such a call
//! counts, and the third makes a gate: five crashes in all. This is the exception to P7.
//!
//! As with any failure, a death counts only if the handler has applied another message since the
//! suspect's last try. So a release that crashes on every message makes no gates. A crash erases this
//! process's memory, so that evidence comes from the records, and the lease is marked before the call.
//! A supervisor's pause can outlast the lease, so a new dispatcher lets other messages go first. Otherwise
//! the suspect could end every process before its first success.
//!
//! A shutdown marks the leases of the calls in flight, and their expiry then counts for nothing. Otherwise
//! a healthy call that outlasts the grace period would become a gate after five deployments.
//!
//! Requests wait here and not in the handler, where the wait would use up their publish timeout. The
//! ordinary way of a message has only uncontended locks, and no statement.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Mutex, RwLock, oneshot};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::dispatcher::{DispatcherConfig, FINALIZE_MARGIN};
use crate::dispatcher::destination::DestinationState;
use crate::dispatcher::shared::SharedState;
use crate::message::{Message, MessageId};
use crate::model::outcome::{MAX_CRASHES, Outcome};
use crate::model::publish_error::Origin;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::telemetry::scope;

/// Each call of a function holds this: a suspect's exclusively. It is static, because the handlers of a
/// process die together.
static CALLS: RwLock<()> = RwLock::const_new(());

/// Suspects queue here, so that other calls get a turn between any two of them.
static SUSPECTS: Mutex<()> = Mutex::const_new(());

/// A message is a suspect once so many of its leases have expired in a row.
const SUSPECT_AFTER_EXPIRIES: i16 = 2;

const CRASHED: &str = "Crashed: the process died five times, the last three while only this message's function was \
    running, and other messages succeeded in between: look for a stack overflow, an abort or a lack of memory";

/// A new dispatcher calls no suspect for this long, unless it has applied a message.
const HEAD_START: Duration = Duration::from_secs(5);

/// Meanwhile, a suspect gives up its request slot after this, and is claimed again.
const YIELD_AFTER: Duration = Duration::from_millis(250);

/// Decides when the requests of one dispatcher may call a function.
pub(super) struct Isolation {
    store: Store,
    config: DispatcherConfig,
    longest_request: Duration,
    /// Their success is no evidence, since it calls no function.
    ignored_types: Vec<String>,
    started: Instant,
    has_applied: AtomicBool,
    in_flight: LeasesInFlight,
    stopping: CancellationToken,
    failed: LogRateLimiter,
}

/// The id and the lease version of each message whose request has not ended.
#[derive(Default)]
struct LeasesInFlight(std::sync::Mutex<BTreeSet<(MessageId, i64)>>);

impl LeasesInFlight {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<(MessageId, i64)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Isolation {
    pub(super) fn new(shared: &SharedState) -> Self {
        Self {
            store: shared.store.clone(),
            config: shared.config.clone(),
            longest_request: shared.destinations.longest_request(),
            ignored_types: shared.application.ignored_types.clone(),
            started: Instant::now(),
            has_applied: AtomicBool::new(false),
            in_flight: LeasesInFlight::default(),
            stopping: CancellationToken::new(),
            failed: LogRateLimiter::default(),
        }
    }

    /// Withholds the requests that wait for their turn, now or later, and marks the leases of those in flight.
    pub(super) async fn stop(&self) {
        self.stopping.cancel();

        let (ids, lease_versions): (Vec<_>, Vec<_>) = self.in_flight.lock().iter().copied().unzip();
        if ids.is_empty() {
            return;
        }
        let mark = sqlx::query_file!("src/dispatcher/sql/mark_stopping.sql", &ids, &lease_versions);
        if let Err(error) = mark.execute(self.store.executor()).await.map_err(failed("mark a shutdown")) {
            self.report(&error);
        }
    }

    /// Runs `request` in its turn, or withholds its messages if that does not come by `start_by` (P6).
    pub(super) async fn run(
        &self,
        target: &DestinationState,
        messages: &[Message],
        start_by: Instant,
        request: impl Future<Output = Vec<Outcome>>,
    ) -> Vec<Outcome> {
        if !target.policy.is_in_process() {
            return request.await;
        }

        let leases = || messages.iter().map(|message| (message.id, message.lease_version));
        self.in_flight.lock().extend(leases());
        // A shutdown that has just begun may have missed these leases.
        let results = if self.stopping.is_cancelled() {
            withheld(messages.len())
        } else {
            self.call_in_turn(target, messages, start_by, request).await
        };

        let mut in_flight = self.in_flight.lock();
        for lease in leases() {
            in_flight.remove(&lease);
        }
        results
    }

    async fn call_in_turn(
        &self,
        target: &DestinationState,
        messages: &[Message],
        start_by: Instant,
        request: impl Future<Output = Vec<Outcome>>,
    ) -> Vec<Outcome> {
        // A message that was tried before has a request of its own.
        if let [message] = messages
            && message.first_tried.is_some()
            && message.lease_version > i64::from(SUSPECT_AFTER_EXPIRIES)
        {
            match self.deaths(message).await {
                Some(MAX_CRASHES) => return vec![Outcome::Permanent { error: Origin::Crashed.error(CRASHED) }],
                Some(_) if self.lets_others_go_first() => {
                    tokio::time::sleep(YIELD_AFTER).await;
                    return withheld(1);
                }
                Some(deaths) => return self.run_alone(target, message, deaths, start_by, Box::pin(request)).await,
                None if Instant::now() > start_by => return withheld(1),
                None => {}
            }
        }

        let shared = match CALLS.try_read() {
            Ok(shared) => Some(shared),
            Err(_suspect) => self.wait_until(start_by, CALLS.read()).await,
        };
        let Some(_shared) = shared else { return withheld(messages.len()) };
        let results = request.await;

        let mut recorded = messages.iter().zip(&results).filter(|(_, outcome)| **outcome == Outcome::Applied);
        if recorded.any(|(message, _)| !self.ignored_types.contains(&message.event_type)) {
            self.has_applied.store(true, Ordering::Relaxed);
        }
        results
    }

    fn lets_others_go_first(&self) -> bool {
        !self.has_applied.load(Ordering::Relaxed) && self.started.elapsed() < HEAD_START
    }

    async fn run_alone(
        &self,
        target: &DestinationState,
        suspect: &Message,
        deaths: i16,
        start_by: Instant,
        request: impl Future<Output = Vec<Outcome>>,
    ) -> Vec<Outcome> {
        let Some(turn) = self.wait_until(start_by, SUSPECTS.lock()).await else { return withheld(1) };

        // A function that blocks its thread outlasts its timeout. The suspect then runs beside it, unmarked.
        let longest_call = self.longest_request.saturating_add(FINALIZE_MARGIN);
        let exclusive = self.wait_until(Instant::now() + longest_call, CALLS.write()).await;
        if self.stopping.is_cancelled() {
            return withheld(1);
        }

        // The wait may have used up the lease. The clock is read before its renewal (P6).
        let is_alone = exclusive.is_some();
        let renewed_at = Instant::now();
        let start_by = match self.begin_call(target, suspect, is_alone).await {
            Ok(true) => renewed_at + self.config.start_within(),
            Ok(false) => return withheld(1),
            Err(error) => {
                self.report(&error);
                start_by
            }
        };

        // The mark goes before the locks, or the next suspect's crash would count against this one. A
        // task of its own does that, so that it also happens if this function blocks its thread.
        let (calling, call_ended) = oneshot::channel::<()>();
        let ending = end_call(self.store.clone(), suspect.id, suspect.lease_version, longest_call, call_ended);
        let ended = tokio::spawn(scope::inherited(async move {
            let _locks = (exclusive, turn);
            ending.await
        }));

        let results = if Instant::now() > start_by {
            withheld(1)
        } else {
            tracing::warn!(
                { message.id = suspect.id,
                  aggregate.id = suspect.aggregate_id,
                  event.type = suspect.event_type,
                  deaths,
                  is_alone },
                "calling a function alone; this message's leases keep expiring, so it may be crashing the process"
            );
            request.await
        };

        drop(calling);
        if let Ok(Err(error)) = ended.await {
            self.report(&error);
        }
        results
    }

    /// `None` after the deadline, or at a shutdown.
    async fn wait_until<T>(&self, deadline: Instant, lock: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stopping.cancelled() => None,
            () = tokio::time::sleep_until(deadline) => None,
            guard = lock => Some(guard),
        }
    }

    /// The deaths that count against a suspect. `None` for any other message, and if that is unknown.
    async fn deaths(&self, message: &Message) -> Option<i16> {
        let query = sqlx::query_file_scalar!("src/dispatcher/sql/crashes.sql", message.id, SUSPECT_AFTER_EXPIRIES);
        let crashes = query.fetch_optional(self.store.executor()).await.map_err(failed("read a message's crashes"));
        crashes.inspect_err(|error| self.report(error)).ok()?
    }

    /// Renews the suspect's lease, and marks it if a death would count. Returns `false` if it is lost.
    async fn begin_call(
        &self,
        target: &DestinationState,
        suspect: &Message,
        is_alone: bool,
    ) -> Result<bool, StoreError> {
        let renewed = sqlx::query_file!(
            "src/dispatcher/sql/alone_begin.sql",
            suspect.id,
            suspect.lease_version,
            self.config.lease.as_secs_f64(),
            target.route_types.names(),
            is_alone,
            &self.ignored_types
        );
        let renewed = renewed.execute(self.store.executor()).await.map_err(failed("begin a call alone"))?;
        Ok(renewed.rows_affected() == 1)
    }

    fn report(&self, error: &StoreError) {
        repeated!(self.failed, warn, %error, "crashes could not be counted; the function is called anyway");
    }
}

/// Removes the mark once the call has ended, or has outlasted its timeout.
async fn end_call(
    store: Store,
    id: MessageId,
    lease_version: i64,
    longest_call: Duration,
    call_ended: oneshot::Receiver<()>,
) -> Result<(), StoreError> {
    let _either = timeout(longest_call, call_ended).await;
    let unmark = sqlx::query_file!("src/dispatcher/sql/alone_end.sql", id, lease_version);
    unmark.execute(store.executor()).await.map(drop).map_err(failed("end a call alone"))
}

/// These messages are released, which keeps their count.
fn withheld(messages: usize) -> Vec<Outcome> {
    vec![Outcome::Withheld; messages]
}

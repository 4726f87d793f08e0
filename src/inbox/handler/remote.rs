//! A function in two steps: a call that holds no connection (P5), and a transaction that records its result.
//!
//! | step | may take | the message then is |
//! |---|---|---|
//! | a retry reads what [earlier tries](super::calls) have left | a quarter of the timeout | done if it is recorded, and a gate if its key has expired |
//! | the call, unless its result is stored | the type's own timeout | failed or deferred, if the call says so |
//! | the wait for a connection | half of the timeout | retried with its result stored, if none comes |
//! | the second step, which is an ordinary function | the timeout | applied once and in order (P10), or failed with its result stored |
//!
//! Only the lease and the provider's idempotency key protect the call, so it can be repeated. Each such event type is
//! a destination of its own: the adaptive limit would take a slow provider for a queue, and under one shared limit, a
//! provider's backlog would delay every other event.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use humantime::format_duration;
use sqlx::Connection as _;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::Instrument as _;

use super::calls::{EarlierTries, TryEnding};
use super::error::{FailureKind, HandlerError};
use super::pool_share::PoolShare;
use super::transaction::OVERTIME;
use super::{CallConnection, Event, Failure, Handler, TimeLimits, TransactionFn, report};
use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::publish_error::Origin;
use crate::publisher::{Destination, SelectedEventType};
use crate::store::StoreError;

/// Between two tries to get a connection from a pool that has given up.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// While a result has waited this long for a connection, its type starts no call.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// How soon the dispatcher asks again whether a result is still overdue.
const OVERDUE_PAUSE: Duration = Duration::from_millis(500);

/// The longest pause that a provider gets for one response.
const MAX_THROTTLE_PAUSE: Duration = Duration::from_mins(5);

/// Makes the call for an event, and returns its result as JSON. `None` if the event needs no call.
pub(crate) type FirstStep =
    Arc<dyn Fn(Event) -> BoxFuture<'static, Result<Option<String>, HandlerError>> + Send + Sync>;

/// How the application wants the calls of one event type to be made.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallSettings {
    /// `None`: the dispatcher's `concurrency`.
    pub(crate) concurrency: Option<u32>,
    /// `None`: the timeout of any function.
    pub(crate) timeout: Option<Duration>,
    pub(crate) key_lifetime: KeyLifetime,
}

/// What the application has said about how long its provider keeps an idempotency key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyLifetime {
    #[default]
    Unstated,
    Stated(Duration),
    SafeToRepeat,
}

impl KeyLifetime {
    pub(crate) const DEFAULT: Duration = Duration::from_hours(23);

    /// For how long a call may be repeated. `None` if there is no limit.
    pub(crate) const fn limit(self) -> Option<Duration> {
        match self {
            Self::Unstated => Some(Self::DEFAULT),
            Self::Stated(lifetime) => Some(lifetime),
            Self::SafeToRepeat => None,
        }
    }
}

/// An event type that the application has registered with two steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemoteFunction {
    pub(crate) aggregate_type: &'static str,
    pub(crate) event_type: &'static str,
    pub(crate) settings: CallSettings,
}

/// The state of such a type in one handler.
pub(super) struct RemoteType {
    pub(super) destination: Destination,
    first_step: FirstStep,
    call_timeout: Duration,
    key_lifetime: Option<Duration>,
    pool_share: PoolShare,
    /// The provider has asked for no call before this.
    throttled_until: Mutex<Instant>,
    /// Each result that is overdue holds a clone.
    overdue_results: Arc<()>,
}

impl RemoteType {
    /// How long no call may start, if at all.
    pub(super) fn pause(&self) -> Option<Duration> {
        let throttled_until = *self.throttled_until.lock().unwrap_or_else(PoisonError::into_inner);
        let for_provider = throttled_until.checked_duration_since(Instant::now()).filter(|pause| !pause.is_zero());
        let for_results = (Arc::strong_count(&self.overdue_results) > 1).then_some(OVERDUE_PAUSE);
        for_provider.max(for_results)
    }

    fn throttle(&self, pause: Duration) {
        let mut until = self.throttled_until.lock().unwrap_or_else(PoisonError::into_inner);
        *until = (Instant::now() + pause.min(MAX_THROTTLE_PAUSE)).max(*until);
    }
}

/// `function`, for an event whose call has returned this result.
pub(crate) fn with_result(function: &TransactionFn, result: Option<String>) -> TransactionFn {
    let function = Arc::clone(function);
    Arc::new(move |event, tx| function(Event { call_result: result.clone(), ..event }, tx))
}

impl<F> Handler<F> {
    /// Gives each of these event types a destination, whose messages begin with `first_step`.
    pub(crate) async fn calling_remotely(
        self,
        functions: Vec<RemoteFunction>,
        first_step: &FirstStep,
    ) -> Result<Self, StoreError> {
        self.call_records.declare(functions.iter().map(|it| (it.aggregate_type, it.event_type)).collect()).await?;

        let shares = PoolShare::divide(self.pool.options().get_max_connections(), functions.len());
        let remote_types = functions.into_iter().zip(shares).map(|(function, pool_share)| {
            let call_timeout = function.settings.timeout.unwrap_or(self.publish_timeout);
            let selected = SelectedEventType {
                aggregate_type: function.aggregate_type.to_owned(),
                event_type: function.event_type.to_owned(),
                concurrency: function.settings.concurrency,
                max_duration: self.connection_wait() + call_timeout + self.result_wait() + self.publish_timeout,
            };

            RemoteType {
                destination: self.destination.for_event_type(selected),
                first_step: Arc::clone(first_step),
                call_timeout,
                key_lifetime: function.settings.key_lifetime.limit(),
                pool_share,
                throttled_until: Mutex::new(Instant::now()),
                overdue_results: Arc::default(),
            }
        });
        Ok(Self { remote_types: remote_types.collect(), ..self })
    }

    /// How long the steps of one message can take, for the slowest type.
    pub(crate) fn longest_remote_function(&self) -> Duration {
        let types = self.remote_types.iter().filter_map(|remote| remote.destination.event_type());
        types.map(|selected| selected.max_duration).max().unwrap_or_default()
    }

    pub(super) fn remote_type(&self, message: &Message) -> Option<&RemoteType> {
        let takes_it = |selected: &SelectedEventType| selected.has(message);
        self.remote_types.iter().find(|remote| remote.destination.event_type().is_some_and(takes_it))
    }

    /// Runs the steps that this message still needs.
    pub(super) async fn call_and_record(&self, remote: &RemoteType, message: &Message) -> Result<Outcome, Failure> {
        let event = Event::new(message, &self.source).map_err(|error| error.into_outcome(false))?;
        let span = report::span(message, &event);

        let steps = async {
            if !message.may_have_been_tried() {
                return self.run_both_steps(remote, message, event).await;
            }

            let outcome = self.retry(remote, message, event).await?;
            if outcome != Outcome::Applied {
                self.note(message, TryEnding::Recorded).await;
            }
            Ok(outcome)
        };
        steps.instrument(span).await
    }

    /// Repeats no call that has succeeded, or whose key the provider may have forgotten.
    async fn retry(&self, remote: &RemoteType, message: &Message, event: Event) -> Result<Outcome, Failure> {
        let earlier = match self.look_back(remote, message).await {
            Ok(Some(earlier)) => earlier,
            Ok(None) => return Ok(Outcome::published()),
            Err(failure) => {
                self.note(message, TryEnding::NotExecuted).await;
                return Err(failure);
            }
        };

        match earlier {
            EarlierTries::MayCall => self.run_both_steps(remote, message, event).await,
            EarlierTries::Answered(result) => self.run_second_step(remote, message, Some(result)).await,
            EarlierTries::KeyExpired(called_at) => Err(self.reported(message, HandlerError::key_expired(called_at))),
            EarlierTries::LeaseLost => Err(Outcome::Withheld),
        }
    }

    /// What earlier tries have left, or `None` if one of them has committed.
    async fn look_back(&self, remote: &RemoteType, message: &Message) -> Result<Option<EarlierTries>, Failure> {
        let deadline = Instant::now() + self.connection_wait();
        let unavailable = |problem: String| {
            let error = format!("the database is unavailable: {problem}");
            Outcome::Unavailable { trouble: Trouble::Network, error: Origin::NoConnection.error(error) }
        };
        let too_slow = |_elapsed| unavailable("a retry could not read its earlier tries in time".to_owned());

        let reading = timeout_at(deadline, self.call_records.begin_try(message, remote.key_lifetime));
        let earlier = reading.await.map_err(too_slow)?.map_err(|error| unavailable(error.to_string()))?;
        // The second step finds out by itself whether it has committed before.
        if matches!(earlier, EarlierTries::Answered(_) | EarlierTries::LeaseLost) {
            return Ok(Some(earlier));
        }

        let checkout = self.connect(remote, message, deadline).await?;
        let is_recorded = timeout_at(deadline, self.is_recorded(checkout, message)).await.map_err(too_slow)??;
        Ok((!is_recorded).then_some(earlier))
    }

    /// Whether an earlier try has committed. It also rejects a stale request before the provider hears of it.
    async fn is_recorded(&self, mut checkout: CallConnection, message: &Message) -> Result<bool, Failure> {
        let key = message.idempotency_key(&self.source);

        let asking = self.applier.is_recorded(&mut checkout.connection, &key);
        match report::errors(asking, self.error_hook.as_ref(), message, &self.source).await {
            Ok(is_recorded) => {
                checkout.is_reusable = true;
                Ok(is_recorded)
            }
            Err(error) => Err(checkout.attribute(error).await),
        }
    }

    async fn run_both_steps(&self, remote: &RemoteType, message: &Message, event: Event) -> Result<Outcome, Failure> {
        // The pause may have begun since the dispatcher started this request.
        if remote.pause().is_some() {
            return Err(Outcome::Withheld);
        }

        let result = self.call(remote, message, event).await?;
        let failure = match self.run_second_step(remote, message, result.clone()).await {
            Ok(outcome) => return Ok(outcome),
            Err(failure) => failure,
        };

        match result {
            None => self.note(message, TryEnding::NotExecuted).await,
            Some(_) if remote.key_lifetime.is_none() => {}
            Some(result) => {
                let stored = self.call_records.end_try(message, TryEnding::Answered(&result)).await;
                let rejected = |_| {
                    HandlerError::unstorable_result("the database's encoding lacks one of its characters")
                        .in_own_words()
                };
                stored.map_err(|error| self.reported(message, rejected(error)))?;
            }
        }
        Err(failure)
    }

    async fn call(&self, remote: &RemoteType, message: &Message, event: Event) -> Result<Option<String>, Failure> {
        let call = AssertUnwindSafe(async { (remote.first_step)(event).await }).catch_unwind();
        let call = call.map(|ended| ended.unwrap_or_else(|panic| Err(HandlerError::panicked(&*panic))));
        let call = report::errors(call, self.error_hook.as_ref(), message, &self.source);

        let error = match timeout(remote.call_timeout, call).await {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => error,
            Err(_elapsed) => {
                let error =
                    format!("no response within the call's timeout of {}", format_duration(remote.call_timeout));
                return Err(Outcome::TimedOut { error: error.into() });
            }
        };

        let throttle_pause = error.throttle_pause();
        if let Some(pause) = throttle_pause {
            remote.throttle(pause);
        }
        if error.is_not_executed() {
            self.note(message, TryEnding::NotExecuted).await;
        }

        Err(match error.kind() {
            _ if throttle_pause.is_some() => error.into_throttling(),
            // These spend no attempt in any case.
            FailureKind::Deferred | FailureKind::InvalidPayload => error.into_outcome(false),
            // The call may have read through the pool. Only a connection can tell whether that is down (P7).
            _ => error.into_outcome(!self.is_connected(remote).await),
        })
    }

    async fn is_connected(&self, remote: &RemoteType) -> bool {
        let deadline = Instant::now() + self.connection_wait();
        let Ok(mut checkout) = self.wait_for_connection(remote, deadline).await else { return false };

        checkout.is_reusable = matches!(timeout(self.connection_wait(), checkout.connection.ping()).await, Ok(Ok(())));
        checkout.is_reusable
    }

    /// Applies the message. The timeout starts once it has a connection.
    async fn run_second_step(
        &self,
        remote: &RemoteType,
        message: &Message,
        result: Option<String>,
    ) -> Result<Outcome, Failure> {
        let mut first_connection = Some(self.connect_for_result(remote, message).await?);
        let deadline = Instant::now() + self.publish_timeout;
        let connect = || {
            let first = first_connection.take();
            async move {
                match first {
                    Some(checkout) => Ok(checkout),
                    None => self.connect(remote, message, deadline).await,
                }
            }
        };

        let (function, mut applied) = (with_result(&self.function, result), Vec::new());
        let messages = std::slice::from_ref(message);
        let limits = TimeLimits { start_by: deadline, end_by: deadline, is_rerun: false };
        let applying = self.apply_on_one_connection(messages, &function, limits, connect, &mut applied);

        match timeout_at(deadline + OVERTIME, applying).await {
            Ok(Ok(())) => Ok(applied.pop().unwrap_or(Outcome::published())),
            Ok(Err(Outcome::TimedOut { .. })) | Err(_) => {
                let error =
                    format!("the second step exceeded its timeout of {}", format_duration(self.publish_timeout));
                Err(Outcome::TimedOut { error: Origin::SecondStep.error(error) })
            }
            Ok(Err(mut failure)) => {
                if let Some(error) = failure.error_mut().filter(|error| error.origin() == Origin::Handler) {
                    *error = Origin::SecondStep.error(error.to_string());
                }
                Err(failure)
            }
        }
    }

    /// Further calls would only add to the results that wait, so an overdue one pauses them.
    async fn connect_for_result(&self, remote: &RemoteType, message: &Message) -> Result<CallConnection, Failure> {
        let mut connecting = pin!(self.connect(remote, message, Instant::now() + self.result_wait()));
        if let Ok(connected) = timeout(OVERDUE_AFTER, &mut connecting).await {
            return connected;
        }

        let _overdue = Arc::clone(&remote.overdue_results);
        connecting.await
    }

    /// How long a result waits for its connection. With the default timeout, all steps fit into the grace period
    /// of a shutdown.
    fn result_wait(&self) -> Duration {
        self.publish_timeout / 2
    }

    /// A lack of connections spends no attempt (P7).
    async fn connect(
        &self,
        remote: &RemoteType,
        message: &Message,
        deadline: Instant,
    ) -> Result<CallConnection, Failure> {
        let waiting = self.wait_for_connection(remote, deadline).map(|waited| waited.map_err(HandlerError::from));
        report::errors(waiting, self.error_hook.as_ref(), message, &self.source).await.map_err(|error| {
            let error = format!("no connection: {error}; check the database and the pool size");
            Outcome::Unavailable { trouble: Trouble::Network, error: Origin::NoConnection.error(error) }
        })
    }

    /// Outlasts the pool's own timeout, and a short outage.
    async fn wait_for_connection(&self, remote: &RemoteType, deadline: Instant) -> sqlx::Result<CallConnection> {
        let mut last_error = sqlx::Error::PoolTimedOut;
        let waiting = async {
            let place = remote.pool_share.acquire().await;
            loop {
                match self.pool.acquire().await {
                    Ok(connection) => return Ok(CallConnection::new(connection, &self.calls, place)),
                    Err(error @ sqlx::Error::PoolClosed) => return Err(error),
                    Err(error) => last_error = error,
                }
                sleep(RECONNECT_PAUSE).await;
            }
        };

        let waited = timeout_at(deadline, waiting).await;
        waited.unwrap_or(Err(last_error))
    }

    /// A failed try of an event without a function has called nobody. So the event's key does not age while it waits
    /// for the release that has its function. An earlier call, as before a rollback, still counts.
    pub(super) async fn note_if_without_function(&self, message: &Message, deadline: Instant) {
        let own_type = (message.aggregate_type.as_str(), message.event_type.as_str());
        if self.types_with_function.as_ref().is_none_or(|types| types.contains(&own_type)) {
            return;
        }

        if let Err(error) = timeout_at(deadline, self.note(message, TryEnding::NotExecuted)).await {
            tracing::warn!(%error, "the end of a call was not stored");
        }
    }

    /// Stores an ending without a result. If that fails, the try counts as a call, which is the safe side.
    async fn note(&self, message: &Message, ending: TryEnding<'_>) {
        if let Err(error) = self.call_records.end_try(message, ending).await {
            tracing::warn!(%error, "the end of a call was not stored");
        }
    }

    /// The failure for an error that no function has returned, but of which the application should learn.
    fn reported(&self, message: &Message, error: HandlerError) -> Failure {
        report::error(&error, self.error_hook.as_ref(), message, &self.source);
        error.into_outcome(false)
    }
}

//! A handler's error, and the outcome that it causes.
//!
//! An error of sqlx does not say which database it came from, and a function may use several. So the
//! first of these rules that applies decides whether a failure is an outage of ours (P7):
//!
//! | after the failure | it is |
//! |---|---|
//! | the call's connection is gone | an outage |
//! | the function has deferred the message | a deferral |
//! | the error is a [`Symptom::Refusal`] | an outage |
//! | the error is a [`Symptom::Disconnection`] | the function's own, and never permanent |

use std::any::Any;
use std::error::Error;
use std::time::Duration;
use std::{fmt, io};

use chrono::{DateTime, SecondsFormat, Utc};
use sqlx::error::DatabaseError;

use crate::database_error::describe;
use crate::model::outcome::{INVALID_PAYLOAD, MIN_DEFER, NOT_READY, Outcome, RESPONSE, Trouble, without_response};
use crate::model::publish_error::Origin;

type BoxedError = Box<dyn Error + Send + Sync>;

const THROTTLED: &str = "the provider asks for fewer calls";

const TIMED_OUT: &str = "the function timed out";

const TRANSACTION_ENDED: &str = "TransactionEnded: the transaction ended before its commit, so some of the function's \
    writes may have committed without the event's record";

const KEY_EXPIRED: &str =
    "KeyExpired: the provider may have executed an earlier call, and forgotten its idempotency key";

const READ_ONLY: &str = "25006";

/// SQLSTATEs for a lock timeout, a deadlock and a serialization failure.
const LOCK_CONFLICTS: [&str; 3] = ["55P03", "40P01", "40001"];

/// SQLSTATEs for a read-only server, exhausted resources and a shutdown.
const REFUSALS: [&str; 3] = [READ_ONLY, "53", "57P"];

/// The SQLSTATE class of a broken connection. A query that lacks a parameter has it too.
const CONNECTION_EXCEPTION: &str = "08";

/// Why a message was not applied. `?` converts any error into one that is retried.
///
/// Its text is stored for those who may read payloads, and is not logged. A service's application can log it with
/// [`on_error`](crate::service::Service::on_error).
#[derive(Debug)]
pub struct HandlerError {
    summary: &'static str,
    cause: BoxedError,
    retry: Retry,
    is_not_executed: bool,
    /// The cause is a text of this crate or of its SQL functions, which quotes no payload.
    is_own_text: bool,
}

#[derive(Clone, Copy, Debug)]
enum Retry {
    WithBackoff,
    After(Duration),
    /// As `After`, and a call's whole event type pauses that long.
    AfterThrottling(Duration),
    WithNextRelease,
    Never,
}

/// How an error of sqlx says that a database is unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Symptom {
    /// A pool is full or closed, or a server takes no more work. Ours can do that while the call's
    /// connection still responds.
    Refusal,
    /// A connection is broken, or could not be opened.
    Disconnection,
}

/// The cause of a [`HandlerError::transaction_ended`]. Its source is the function's own error, if it had one.
#[derive(Debug, thiserror::Error)]
#[error(
    "the function's transaction has ended: remove its ROLLBACK or COMMIT, and never cancel `begin`, after which sqlx \
     sends a ROLLBACK"
)]
struct TransactionEnded(#[source] Option<BoxedError>);

/// What becomes of a message after a [`HandlerError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureKind {
    /// It is retried with backoff, and becomes a gate after its last attempt.
    Retryable,
    /// It is [deferred](HandlerError::deferred) or [throttled](HandlerError::throttled), and spends no attempt.
    Deferred,
    /// It [waits for a release](HandlerError::invalid_payload) that can read it.
    InvalidPayload,
    /// It [becomes a gate](HandlerError::permanent).
    Permanent,
    /// The error says that a database is unavailable. If that is the service's own, the message is retried
    /// and spends no attempt. A broken connection to any other counts as [`Retryable`](Self::Retryable).
    Outage,
}

impl HandlerError {
    /// What becomes of the message.
    #[must_use]
    pub fn kind(&self) -> FailureKind {
        match self.retry {
            _ if self.is_transaction_ended() => FailureKind::Permanent,
            Retry::After(_) | Retry::AfterThrottling(_) => FailureKind::Deferred,
            _ if self.symptom().is_some() => FailureKind::Outage,
            Retry::WithBackoff => FailureKind::Retryable,
            Retry::WithNextRelease => FailureKind::InvalidPayload,
            Retry::Never => FailureKind::Permanent,
        }
    }

    /// The function's own error or one of its sources, if that has the type `E`.
    #[must_use]
    pub fn downcast_ref<E: Error + 'static>(&self) -> Option<&E> {
        self.chain().find_map(|error| error.downcast_ref())
    }

    /// An error that no retry can fix. The message becomes a gate immediately.
    pub fn permanent(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::new("the function rejected the message", error, Retry::Never)
    }

    /// The function cannot read the payload, but its next release may. The message is listed as
    /// failing, and is retried without spending an attempt until
    /// [`max_defer_age`](crate::config::Patience::max_defer_age).
    pub fn invalid_payload(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::new(INVALID_PAYLOAD, error, Retry::WithNextRelease)
    }

    /// The message must wait, for example for a provider or for another aggregate. It is retried after
    /// `delay` and up to a fifth more, without spending an attempt. No wait goes beyond
    /// [`max_defer_age`](crate::config::Patience::max_defer_age), after which a deferral is an ordinary error.
    pub fn deferred(reason: impl Into<Box<dyn Error + Send + Sync>>, delay: Duration) -> Self {
        Self::new(NOT_READY, reason, Retry::After(delay.max(MIN_DEFER)))
    }

    /// The provider has refused a [remote call](crate::service::Functions::on_remote) because of its rate limit, as
    /// with status 429. The call was [not executed](Self::not_executed), and spends no attempt.
    ///
    /// This process then makes no call of that event type for `retry_after`, which counts as at least a second and
    /// at most five minutes. The calls resume at one per second, and approach the rate that the provider accepts.
    ///
    /// From any other function, it is a [deferral](Self::deferred).
    pub fn throttled(reason: impl Into<Box<dyn Error + Send + Sync>>, retry_after: Duration) -> Self {
        Self::new(THROTTLED, reason, Retry::AfterThrottling(retry_after.max(MIN_DEFER))).not_executed()
    }

    /// Says that the provider has certainly not executed this try of a
    /// [remote call](crate::service::Functions::on_remote), as after a refused connection or status 401. The try
    /// then does not start the [lifetime of the idempotency key](crate::service::Functions::key_lifetime).
    ///
    /// **Never say that of a timeout, a broken connection or status 5xx**, after which the provider may have acted.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use ordered_outbox::service::HandlerError;
    /// let error = HandlerError::deferred("the connection was refused", Duration::from_secs(15)).not_executed();
    /// assert!(error.is_not_executed());
    /// ```
    #[must_use]
    pub fn not_executed(self) -> Self {
        Self { is_not_executed: true, ..self }
    }

    /// Whether it says that the call was [not executed](Self::not_executed).
    #[must_use]
    pub const fn is_not_executed(&self) -> bool {
        self.is_not_executed
    }

    fn new(summary: &'static str, cause: impl Into<BoxedError>, retry: Retry) -> Self {
        Self { summary, cause: cause.into(), retry, is_not_executed: false, is_own_text: false }
    }

    /// Lets everybody see the text, also in the log.
    pub(crate) fn in_own_words(self) -> Self {
        Self { is_own_text: true, ..self }
    }

    /// The failure of a step that sends nothing of the message to the database.
    pub(crate) fn of_own_step<E: Into<BoxedError>>(summary: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::of(summary)(error).in_own_words()
    }

    pub(crate) fn of<E: Into<BoxedError>>(summary: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::new(summary, error, Retry::WithBackoff)
    }

    /// A call that began at this time may have been executed, and another could be too. This is an exception to P7.
    pub(super) fn key_expired(called_at: DateTime<Utc>) -> Self {
        let called_at = called_at.to_rfc3339_opts(SecondsFormat::Secs, true);
        Self::new(KEY_EXPIRED, format!("look at the provider for a call since {called_at}"), Retry::Never)
            .in_own_words()
    }

    /// A call has succeeded, but a retry of its second step would have to repeat it.
    pub(crate) fn unstorable_result(problem: impl Into<BoxedError>) -> Self {
        Self::new("the call has succeeded, but its result cannot be stored", problem, Retry::Never)
    }

    pub(super) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
        Self::of("the function panicked")(text.unwrap_or("no message"))
    }

    /// The function's transaction was rolled back under it. Each later statement has committed by itself,
    /// and a retry would repeat that (P10). So this replaces whatever the function has returned.
    pub(super) fn transaction_ended(returned: Option<Self>) -> Self {
        let is_own_text = returned.as_ref().is_none_or(|error| error.is_own_text);
        let cause = TransactionEnded(returned.map(|error| error.cause));
        Self { is_own_text, ..Self::new(TRANSACTION_ENDED, cause, Retry::Never) }
    }

    pub(super) fn timed_out() -> Self {
        Self::of_own_step(TIMED_OUT)("the call was cancelled, because it exceeded its timeout")
    }

    pub(super) fn is_timed_out(&self) -> bool {
        self.summary == TIMED_OUT
    }

    pub(super) fn is_transaction_ended(&self) -> bool {
        self.summary == TRANSACTION_ENDED
    }

    /// Whether another transaction's lock or commit has caused it.
    pub(super) fn is_lock_conflict(&self) -> bool {
        let code = self.downcast_ref::<Box<dyn DatabaseError>>().and_then(|cause| cause.code());
        code.is_some_and(|code| LOCK_CONFLICTS.contains(&&*code))
    }

    /// What a log may say of it.
    pub(super) fn public_text(&self) -> String {
        without_response(&self.stored_as(self.summary)).to_owned()
    }

    /// Whether the step with this summary has failed because its connection cannot write.
    pub(super) fn is_read_only_in(&self, summary: &str) -> bool {
        let cause = self.downcast_ref().and_then(sqlx::Error::as_database_error);
        self.summary == summary && cause.is_some_and(|cause| cause.code().as_deref() == Some(READ_ONLY))
    }

    /// Applies the rules in this module's header.
    pub(super) fn into_outcome(self, is_disconnected: bool) -> Outcome {
        let retry = match (self.retry, self.symptom()) {
            _ if self.is_transaction_ended() => Retry::Never,
            _ if is_disconnected => return self.into_outage(),
            (deferral @ (Retry::After(_) | Retry::AfterThrottling(_)), _) => deferral,
            (_, Some(Symptom::Refusal)) => return self.into_outage(),
            // It may have been a second connection to our own database.
            (Retry::Never, Some(Symptom::Disconnection)) => Retry::WithBackoff,
            (chosen, _) => chosen,
        };

        let text = self.stored_as(self.summary);
        match retry {
            Retry::WithBackoff => Outcome::Backoff { error: Origin::Handler.error(text) },
            Retry::After(delay) | Retry::AfterThrottling(delay) => {
                Outcome::Defer { delay, reason: Origin::Deferral.error(text) }
            }
            Retry::WithNextRelease => Outcome::Defer { delay: MIN_DEFER, reason: Origin::InvalidPayload.error(text) },
            Retry::Never if self.is_transaction_ended() => {
                Outcome::Permanent { error: Origin::TransactionEnded.error(text) }
            }
            Retry::Never => Outcome::Permanent { error: Origin::Handler.error(text) },
        }
    }

    /// The pause that the provider has asked for, if it has throttled the call.
    pub(super) const fn throttle_pause(&self) -> Option<Duration> {
        if let Retry::AfterThrottling(pause) = self.retry { Some(pause) } else { None }
    }

    /// The outcome of a throttled call. Unlike a deferral, it never spends an attempt (P7).
    pub(super) fn into_throttling(self) -> Outcome {
        Outcome::Unavailable { trouble: Trouble::Throttled, error: Origin::Pause.error(self.stored_as(self.summary)) }
    }

    fn into_outage(self) -> Outcome {
        Outcome::Unavailable { trouble: Trouble::Internal, error: self.stored_as("the database is unavailable").into() }
    }

    /// The error for `last_error`. Only what precedes [`RESPONSE`] is shown to every reader.
    fn stored_as(&self, summary: &str) -> String {
        if self.is_own_text {
            return format!("{summary}: {self}");
        }

        let server_error = self.downcast_ref::<Box<dyn DatabaseError>>();
        let facts = match server_error.map(|error| (error.code(), error.constraint())) {
            Some((Some(code), Some(constraint))) => format!(" (SQLSTATE {code}, constraint {constraint})"),
            Some((Some(code), None)) => format!(" (SQLSTATE {code})"),
            _ => String::new(),
        };
        format!("{summary}{facts}{RESPONSE}{self}")
    }

    fn symptom(&self) -> Option<Symptom> {
        self.chain().find_map(symptom_of)
    }

    fn chain(&self) -> impl Iterator<Item = &(dyn Error + 'static)> {
        std::iter::successors(Some(&*self.cause as &(dyn Error + 'static)), |&error| error.source())
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self::of("the function returned an error")(error)
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for error in self.chain() {
            if let Some(error) = error.downcast_ref() {
                return write!(f, "{separator}{}", describe(error));
            }
            if let Some(error) = wrapped_server_error(error) {
                return write!(f, "{separator}{}", error.message());
            }
            write!(f, "{separator}{error}")?;
            separator = ": ";
        }
        Ok(())
    }
}

/// The symptom of this link of a chain, if it is an error of sqlx.
///
/// `anyhow::Error` and `#[error(transparent)]` take the place of the error that they wrap. They show
/// its text and its source, but not its type. So it is recognized by those two.
fn symptom_of(error: &(dyn Error + 'static)) -> Option<Symptom> {
    if let Some(cause) = error.downcast_ref::<Box<dyn DatabaseError>>() {
        let code = cause.code()?;
        if code.starts_with(CONNECTION_EXCEPTION) {
            return Some(Symptom::Disconnection);
        }
        return REFUSALS.iter().any(|refusal| code.starts_with(refusal)).then_some(Symptom::Refusal);
    }

    let text = error.to_string();
    let has_text_of = |known: sqlx::Error| text == known.to_string();
    if let Some(cause) = error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
        return has_text_of(sqlx::Error::Io(io::Error::other(cause.to_string()))).then_some(Symptom::Disconnection);
    }
    (has_text_of(sqlx::Error::PoolTimedOut) || has_text_of(sqlx::Error::PoolClosed)).then_some(Symptom::Refusal)
}

/// The server's error, if this link only repeats it, as a wrapped error of sqlx does.
fn wrapped_server_error<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e dyn DatabaseError> {
    let cause = error.source()?.downcast_ref::<Box<dyn DatabaseError>>()?;
    error.to_string().ends_with(&cause.to_string()).then_some(&**cause)
}

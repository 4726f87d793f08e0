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

use sqlx::error::DatabaseError;

use crate::database_error::describe;
use crate::model::outcome::{MIN_DEFER, Outcome, RESPONSE, Trouble};
use crate::model::reply::{INVALID_PAYLOAD, NOT_READY, Reply, TRANSACTION_ENDED};

type Cause = Box<dyn Error + Send + Sync>;

const READ_ONLY: &str = "25006";

/// SQLSTATEs for a read-only server, exhausted resources and a shutdown.
const REFUSALS: [&str; 3] = [READ_ONLY, "53", "57P"];

/// The SQLSTATE class of a broken connection. A query that lacks a parameter has it too.
const CONNECTION_EXCEPTION: &str = "08";

/// Why a message was not applied. `?` converts any error into one that is retried.
///
/// Its text is stored in `last_error`, and is not logged. A service's application can log it with
/// [`on_error`](crate::service::Service::on_error).
#[derive(Debug)]
pub struct HandlerError {
    summary: &'static str,
    cause: Cause,
    retry: Retry,
}

#[derive(Clone, Copy, Debug)]
enum Retry {
    WithBackoff,
    After(Duration),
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
#[error("a ROLLBACK ended the function's transaction, as sqlx sends one if `begin` is cancelled")]
struct TransactionEnded(#[source] Option<Cause>);

/// What becomes of a message after a [`HandlerError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureKind {
    /// It is retried with backoff, and becomes a gate after its last attempt.
    Retryable,
    /// It is [retried after a delay](HandlerError::deferred), and spends no attempt.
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
            Retry::After(_) => FailureKind::Deferred,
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
        Self { summary: "the function rejected the message", cause: error.into(), retry: Retry::Never }
    }

    /// The function cannot read the payload, but its next release may. The message is listed as
    /// failing, and is retried without spending an attempt until
    /// [`max_defer_age`](crate::config::Patience::max_defer_age).
    pub fn invalid_payload(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self { summary: INVALID_PAYLOAD, cause: error.into(), retry: Retry::WithNextRelease }
    }

    /// The message must wait, for example for a provider or for another aggregate. It is retried after
    /// `delay` without spending an attempt, until [`max_defer_age`](crate::config::Patience::max_defer_age).
    pub fn deferred(reason: impl Into<Box<dyn Error + Send + Sync>>, delay: Duration) -> Self {
        Self { summary: NOT_READY, cause: reason.into(), retry: Retry::After(delay.max(MIN_DEFER)) }
    }

    pub(crate) fn of<E: Into<Cause>>(summary: &'static str) -> impl Fn(E) -> Self {
        move |error| Self { summary, cause: error.into(), retry: Retry::WithBackoff }
    }

    pub(super) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
        Self::of("the function panicked")(text.unwrap_or("no message"))
    }

    /// The function's transaction was rolled back under it. Each later statement has committed by itself,
    /// and a retry would repeat that (P10). So this replaces whatever the function has returned.
    pub(super) fn transaction_ended(returned: Option<Self>) -> Self {
        let cause = Box::new(TransactionEnded(returned.map(|error| error.cause)));
        Self { summary: TRANSACTION_ENDED, cause, retry: Retry::Never }
    }

    pub(super) fn is_transaction_ended(&self) -> bool {
        self.summary == TRANSACTION_ENDED
    }

    /// Whether the step with this summary has failed because its connection cannot write.
    pub(super) fn is_read_only_in(&self, summary: &str) -> bool {
        let cause = self.downcast_ref().and_then(sqlx::Error::as_database_error);
        self.summary == summary && cause.is_some_and(|cause| cause.code().as_deref() == Some(READ_ONLY))
    }

    /// Applies the rules in this module's header.
    pub(super) fn into_outcome(self, is_disconnected: bool) -> (Outcome, Reply) {
        let retry = match (self.retry, self.symptom()) {
            _ if self.is_transaction_ended() => Retry::Never,
            _ if is_disconnected => return self.into_outage(),
            (deferral @ Retry::After(_), _) => deferral,
            (_, Some(Symptom::Refusal)) => return self.into_outage(),
            // It may have been a second connection to our own database.
            (Retry::Never, Some(Symptom::Disconnection)) => Retry::WithBackoff,
            (chosen, _) => chosen,
        };

        let error = format!("{}{RESPONSE}{self}", self.summary);
        match retry {
            Retry::WithBackoff => (Outcome::Backoff { error }, Reply::FromHandler),
            Retry::After(delay) => (Outcome::Defer { delay, reason: error }, Reply::Deferral),
            Retry::WithNextRelease => (Outcome::Defer { delay: MIN_DEFER, reason: error }, Reply::InvalidPayload),
            Retry::Never => (Outcome::Permanent { error }, Reply::FromHandler),
        }
    }

    fn into_outage(self) -> (Outcome, Reply) {
        let error = format!("the database is unavailable{RESPONSE}{self}");
        (Outcome::Unavailable { trouble: Trouble::Internal, error }, Reply::None)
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

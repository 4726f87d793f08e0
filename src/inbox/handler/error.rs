//! A handler's error, and the outcome that it causes.

use std::any::Any;
use std::error::Error;
use std::time::Duration;
use std::{fmt, io};

use sqlx::error::DatabaseError;

use crate::database_error::describe;
use crate::model::outcome::{MIN_DEFER, Outcome, RESPONSE, Trouble};
use crate::model::reply::{INVALID_PAYLOAD, NOT_READY, Reply};

type Cause = Box<dyn Error + Send + Sync>;

const READ_ONLY: &str = "25006";

/// SQLSTATEs for a broken connection, a read-only server, exhausted resources and a shutdown.
const OUTAGES: [&str; 4] = ["08", READ_ONLY, "53", "57P"];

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
    /// The database is unavailable, so it is retried and spends no attempt.
    Outage,
}

impl HandlerError {
    /// What becomes of the message.
    #[must_use]
    pub fn kind(&self) -> FailureKind {
        match self.retry {
            _ if self.chain().any(is_outage) => FailureKind::Outage,
            Retry::WithBackoff => FailureKind::Retryable,
            Retry::After(_) => FailureKind::Deferred,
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

    /// Whether the step with this summary has failed because its connection cannot write.
    pub(super) fn is_read_only_in(&self, summary: &str) -> bool {
        let cause = self.downcast_ref().and_then(sqlx::Error::as_database_error);
        self.summary == summary && cause.is_some_and(|cause| cause.code().as_deref() == Some(READ_ONLY))
    }

    /// An outage takes precedence over the permanent marker (P7).
    pub(super) fn into_outcome(self, is_disconnected: bool) -> (Outcome, Reply) {
        if is_disconnected || self.kind() == FailureKind::Outage {
            let error = format!("the database is unavailable{RESPONSE}{self}");
            return (Outcome::Unavailable { trouble: Trouble::Internal, error }, Reply::None);
        }
        let error = format!("{}{RESPONSE}{self}", self.summary);
        match self.retry {
            Retry::WithBackoff => (Outcome::Backoff { error }, Reply::FromHandler),
            Retry::After(delay) => (Outcome::Defer { delay, reason: error }, Reply::Deferral),
            Retry::WithNextRelease => (Outcome::Defer { delay: MIN_DEFER, reason: error }, Reply::InvalidPayload),
            Retry::Never => (Outcome::Permanent { error }, Reply::FromHandler),
        }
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

/// Whether this link of a chain is an error of sqlx that says the database is unavailable.
///
/// `anyhow::Error` and `#[error(transparent)]` take the place of the error that they wrap. They show
/// its text and its source, but not its type. So it is recognized by those two.
fn is_outage(error: &(dyn Error + 'static)) -> bool {
    if let Some(cause) = error.downcast_ref::<Box<dyn DatabaseError>>() {
        return cause.code().is_some_and(|code| OUTAGES.iter().any(|class| code.starts_with(class)));
    }

    let text = error.to_string();
    match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
        Some(cause) => text == sqlx::Error::Io(io::Error::other(cause.to_string())).to_string(),
        None => [sqlx::Error::PoolTimedOut, sqlx::Error::PoolClosed].iter().any(|outage| text == outage.to_string()),
    }
}

/// The server's error, if this link only repeats it, as a wrapped error of sqlx does.
fn wrapped_server_error<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e dyn DatabaseError> {
    let cause = error.source()?.downcast_ref::<Box<dyn DatabaseError>>()?;
    error.to_string().ends_with(&cause.to_string()).then_some(&**cause)
}

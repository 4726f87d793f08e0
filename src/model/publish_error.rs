//! The error in an [`Outcome`](crate::Outcome): a text for people, and its origin for the dispatcher.

use std::fmt;
use std::ops::Deref;

/// Why a message was not published. Make one from a `String` or a `&str` with `into()`.
///
/// It dereferences to its text. An error of this crate's publishers also says who has reported the failure, and
/// the dispatcher decides on that (P7, P10). So a publisher that wraps one of them must pass its errors on as they
/// are, or [change only their text](Self::with_text).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishError {
    text: String,
    origin: Origin,
}

/// Who has reported a failure, and how.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// No response has arrived, or the publisher does not say.
    #[default]
    Unknown,
    /// A broker, or the validation before sending, has rejected the message's contents.
    Rejection,
    /// The handler reported a failure that is none of the following.
    Handler,
    /// The second step of a remote function has failed or timed out, which says nothing about its provider.
    SecondStep,
    /// A function's transaction was rolled back under it, so its later writes may have committed.
    TransactionEnded,
    /// The message's function keeps killing its process.
    Crashed,
    /// A gateway got no response, so the handler may have committed anything.
    Gateway,
    /// A plain 503. It may stand for a lost response too, or come from a server that sheds load.
    ServiceUnavailable,
    /// A gateway gave up waiting, so the handler may still be running.
    GatewayTimeout,
    /// A 503 with `Retry-After`, or a throttled call. Gateways use that status too, but not for a lost response.
    Pause,
    /// The handler waited in vain for a database connection.
    NoConnection,
    /// The handler's function chose to defer the message. An unmarked 409 may instead come from a
    /// request that waited for another one.
    Deferral,
    /// The handler cannot read the payload. During a rolling deployment its next release can, so the
    /// message is deferred. But nobody chose this wait, so it is stored and reported as a failure.
    InvalidPayload,
}

impl Origin {
    /// For an HTTP status other than 2xx, without any marker.
    pub(crate) const fn of_status(status: u16) -> Self {
        match status {
            408 | 504 | 524 => Self::GatewayTimeout,
            503 => Self::ServiceUnavailable,
            // Cloudflare reports a lost connection with 520 to 529.
            502 | 520..=529 => Self::Gateway,
            _ => Self::Handler,
        }
    }

    /// An error of this origin.
    #[must_use]
    pub fn error(self, text: impl Into<String>) -> PublishError {
        PublishError { text: text.into(), origin: self }
    }
}

impl PublishError {
    /// The same failure in other words.
    #[must_use]
    pub fn with_text(&self, text: impl Into<String>) -> Self {
        self.origin.error(text)
    }

    pub(crate) const fn origin(&self) -> Origin {
        self.origin
    }
}

impl<T: Into<String>> From<T> for PublishError {
    fn from(text: T) -> Self {
        Origin::Unknown.error(text)
    }
}

impl Deref for PublishError {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for PublishError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

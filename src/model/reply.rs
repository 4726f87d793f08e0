//! What a handler's response says beyond its [`Outcome`], which is released and cannot grow.

use crate::model::outcome::{Outcome, RESPONSE, Trouble, without_response};

/// Starts the reason of a [`Reply::Deferral`].
pub(crate) const NOT_READY: &str = "the handler is not ready for it";

/// Starts the reason of a [`Reply::InvalidPayload`].
pub(crate) const INVALID_PAYLOAD: &str = "InvalidPayload";

/// Starts the error of a gate of that kind. Any other error of a handler starts with its own summary or status.
pub(crate) const TRANSACTION_ENDED: &str = "TransactionEnded: the transaction ended before its commit, so some \
    of the function's writes may have committed without the event's record";

/// Follows the status of a [`Reply::Pause`].
pub(crate) const WITH_RETRY_AFTER: &str = " with Retry-After";

/// Follows the status of a [`Reply::NoConnection`].
pub(crate) const NO_CONNECTION: &str = " for lack of a database connection";

/// Who reported a failure, and how. P7 and P10 are decided on this, and never on an error's wording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// No failure was reported: there is none, or no response arrived.
    None,
    /// A success whose record this process has committed itself, so that it need not be read.
    Recorded,
    /// The handler reported a failure that is none of the following.
    FromHandler,
    /// The second step of a remote function has failed or timed out, which says nothing about its provider.
    FromSecondStep,
    /// A gateway got no response, so the handler may have committed anything.
    FromGateway,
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
    /// The dispatcher did not send the request, whose turn did not come in time. Its messages are released.
    Withheld,
}

impl Reply {
    /// For an HTTP status other than 2xx, without any marker.
    pub(crate) const fn of_status(status: u16) -> Self {
        match status {
            408 | 504 | 524 => Self::GatewayTimeout,
            503 => Self::ServiceUnavailable,
            // Cloudflare reports a lost connection with 520 to 529.
            502 | 520..=529 => Self::FromGateway,
            _ => Self::FromHandler,
        }
    }

    /// Reads it from an outcome's text, for a publisher that reports only outcomes. That may be a
    /// wrapper of one of ours, which must keep its gates.
    pub(crate) fn parse(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Defer { reason, .. } if reason.starts_with(INVALID_PAYLOAD) => Self::InvalidPayload,
            Outcome::Defer { reason, .. } if reason.starts_with(NOT_READY) => Self::Deferral,
            Outcome::Defer { .. } | Outcome::Permanent { .. } => Self::FromHandler,
            Outcome::Unavailable { error, .. } if without_response(error).ends_with(WITH_RETRY_AFTER) => Self::Pause,
            Outcome::Unavailable { error, .. } if without_response(error).ends_with(NO_CONNECTION) => {
                Self::NoConnection
            }
            Outcome::Unavailable { trouble: Trouble::Internal, error } if error.starts_with("HTTP 503") => {
                Self::ServiceUnavailable
            }
            Outcome::Unavailable { trouble: Trouble::Internal, .. } => Self::FromGateway,
            Outcome::Unavailable { error, .. } | Outcome::Backoff { error } => {
                let status = error.strip_prefix("HTTP ").and_then(|rest| rest.get(..3)?.parse().ok());
                match status {
                    Some(status @ (408 | 504 | 520..=529)) => Self::of_status(status),
                    _ if error.contains(RESPONSE) => Self::FromHandler,
                    _ => Self::None,
                }
            }
            Outcome::Published { .. } | Outcome::TimedOut { .. } | Outcome::Unclassified { .. } | Outcome::Untried => {
                Self::None
            }
        }
    }
}

/// For a publisher that reports only outcomes.
pub(crate) fn with_parsed_reply(outcome: Outcome) -> (Outcome, Reply) {
    let reply = Reply::parse(&outcome);
    (outcome, reply)
}

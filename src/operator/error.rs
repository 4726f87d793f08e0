//! Why an action was rejected or failed.

use super::hold::HoldError;
use super::reorder::OrderRefused;
use super::resolution::AnswerError;
use crate::message::{MessageId, Status};
use crate::model::target::HoldKind;
use crate::store::StoreError;

/// Why the gate of a waiting aggregate takes no retry, replacement or skip.
pub(super) const WAITING: &str = "its aggregate waits for an earlier message, which `outbox blocked` names. Bring that \
                                  back with the command `reconcile --repair` or, if it is gone for good, end the wait \
                                  with the command `stop-waiting`";

/// An operator's action was rejected, or the database failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OperatorError {
    /// PostgreSQL would reject the replacement, or silently drop part of it.
    #[error("the new {part} {reason}")]
    #[non_exhaustive]
    InvalidJson {
        /// `payload`, `headers object` or `result`.
        part: &'static str,
        /// The cause and its remedy.
        reason: String,
    },
    /// The message would still be invalid, could be dropped as a duplicate or be applied twice, or a new
    /// aggregate id would break the order.
    #[error("message {id} is unchanged: {reason}")]
    #[non_exhaustive]
    Unsendable {
        /// The message.
        id: MessageId,
        /// The cause and its remedy.
        reason: String,
    },
    /// The message is the gate at which its aggregate waits for a predecessor.
    #[error("message {0} is unchanged: {WAITING}")]
    Waiting(MessageId),
    /// The message is late, and cannot take its place.
    #[error(transparent)]
    Late(#[from] OrderRefused),
    /// The message is done, although its handler's response and record disagree.
    #[error(
        "message {id} is done, and listed as \"{effect}\": check your data, then use \
         `outbox retry row:{id} --apply-again --reason TEXT` if the effect is missing, or \
         `outbox skip row:{id} --reason TEXT` if it is there"
    )]
    #[non_exhaustive]
    Contradicted {
        /// The message.
        id: MessageId,
        /// How they disagree.
        effect: &'static str,
    },
    /// The message is done, and nothing contradicts that.
    #[error(
        "message {0} is done, and is not listed as a contradiction: see `outbox show {0}`; to process it a second \
         time, use `outbox resend again`, or `outbox unskip` if it was skipped"
    )]
    NotContradicted(MessageId),
    /// A bulk action with a new aggregate id would merge aggregates.
    #[error("a new aggregate id applies to one message: pass its id instead of filters")]
    BulkMove,
    /// A bulk action with a call's result would record one charge for many messages.
    #[error("a call's result belongs to one message: pass its id instead of filters")]
    BulkResult,
    /// The aggregate to erase has no message.
    #[error("no message of this aggregate is stored: check its id; purged messages need no erasure")]
    NothingToErase,
    /// Erasing this message would lose it.
    #[error("message {id} is {status} and not sent: erase it after it is sent, or discard it with --skip-unsent")]
    #[non_exhaustive]
    Unsent {
        /// The message.
        id: MessageId,
        /// Pending or dead.
        status: Status,
    },
    /// Erasing this message would keep it from an inbox that is behind.
    #[error("{inbox} is still owed message {id}: erase it once that has caught up, or discard it with --skip-unsent")]
    #[non_exhaustive]
    Owed {
        /// The message.
        id: MessageId,
        /// The inbox, as its route names it.
        inbox: String,
    },
    /// A message to erase or resolve is leased to a dispatcher.
    #[error("message {0} is leased and may be in flight: repeat this once a dispatcher has finished it")]
    InFlight(MessageId),
    /// A bulk action without a filter would resolve every gate.
    #[error("a bulk action needs at least one filter")]
    NoFilter,
    /// The filter matches no gate.
    #[error("no gate matches: see `outbox blocked`")]
    NoMatch,
    /// The name of a hold's target is empty.
    #[error("the name must not be empty")]
    EmptyName,
    /// A hold on this name would have no effect.
    #[error(
        "no {kind} {} is known: {}, or add --in-advance if it does not exist yet",
        quoted(name),
        correction(suggestions)
    )]
    #[non_exhaustive]
    UnknownName {
        /// The kind of target.
        kind: HoldKind,
        /// The name that was not found.
        name: String,
        /// Similar known names, best match first.
        suggestions: Vec<String>,
    },
    /// The destination is one event type of a handler, which no hold can name.
    #[error(
        "the event type `{}` cannot be held alone: hold its aggregate type, or the destination `handler`",
        event_type.escape_debug()
    )]
    #[non_exhaustive]
    HoldOfEventType {
        /// The event type, after its aggregate type and a dot.
        event_type: String,
    },
    /// Releasing the hold could reorder the aggregate's messages.
    #[error(
        "a move between shards holds this aggregate, and releasing it could reorder its messages: use `outbox move`, or \
         add `--abandon-move --reason TEXT` to `outbox unhold` if the move cannot be completed"
    )]
    Moving,
    /// The message cannot be resolved this way.
    #[error(transparent)]
    Resolve(AnswerError),
    /// The target is already held, or is not held.
    #[error(transparent)]
    Hold(HoldError),
    /// The database failed. No other variant contains a [`StoreError`].
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Stray whitespace may be the only mistake, so it stays visible.
fn quoted(name: &str) -> String {
    format!("`{}`", name.escape_debug())
}

fn correction(suggestions: &[String]) -> String {
    let names: Vec<_> = suggestions.iter().map(|name| quoted(name)).collect();
    if names.is_empty() { "correct it".to_owned() } else { format!("use {}", names.join(" or ")) }
}

impl From<AnswerError> for OperatorError {
    fn from(error: AnswerError) -> Self {
        match error {
            AnswerError::Store(error) => Self::Store(error),
            rejection => Self::Resolve(rejection),
        }
    }
}

impl From<HoldError> for OperatorError {
    fn from(error: HoldError) -> Self {
        match error {
            HoldError::Store(error) => Self::Store(error),
            rejection => Self::Hold(rejection),
        }
    }
}

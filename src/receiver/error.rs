//! Why a receiver does not start, or stops.

use tokio::task::JoinError;

/// A receiver failed. Messages that it has not stored remain in the queue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiverError {
    /// The store is an outbox, or is not migrated.
    #[error(
        "this schema is not an inbox, and an outbox would send received messages again: select the inbox with \
         --schema, or create one with `outbox migrate --inbox --schema NAME`"
    )]
    NotAnInbox,
    /// The visibility timeout is out of range.
    #[error("the visibility timeout is invalid: use whole seconds from 1s to 12h")]
    VisibilityTimeout,
    /// A drain met a failure that needs an operator.
    #[error("the drain cannot finish: {0}")]
    Blocked(String),
    /// A task panicked.
    #[error("a task of the receiver failed, which is a bug: {0}")]
    Panicked(#[from] JoinError),
}

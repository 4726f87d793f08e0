//! Why a resend failed or was rejected.

use std::collections::{BTreeMap, BTreeSet};

use super::lease::LeaseError;
use crate::message::MessageId;
use crate::store::StoreError;

/// A resend failed or was rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResendError {
    /// The selection has no condition.
    #[error("no messages selected: select by aggregate, type or time")]
    NoCondition,
    /// The selection, or one of its names, matches nothing.
    #[error(
        "no sent message matches {0}, so nothing was resent: check names and times; purged messages cannot be resent"
    )]
    NoMatch(String),
    /// A listed message is unfinished, or belongs to another aggregate.
    #[error("message {0} was not sent under the reported aggregate: run `outbox reconcile` again on this database")]
    Mismatch(MessageId),
    /// A message was first sent under this source, which is part of its identity.
    #[error(
        "message {0} was sent under source {1}, and a consumer would apply it twice under another: pass that name as \
         --source, also to `outbox reconcile`; if the source has changed, resend each period with --since and --until"
    )]
    OtherSource(MessageId, String),
    /// Only an outbox can send to a queue.
    #[error("an inbox cannot be sent to a queue: run this on the producer's outbox, or use `outbox resend again`")]
    Inbox,
    /// Two resends would repeat or reorder each other's messages.
    #[error(
        "resend {0} to the same destination is unfinished: wait for it, continue it with `outbox resend resume {0}`, \
         or end it with `outbox resend cancel {0} --reason TEXT`"
    )]
    Unfinished(i64),
    /// A repeated command would have these messages processed once more.
    #[error(
        "an earlier resend has already copied {0} of these messages: see `outbox resend list`, then pass \
         --skip-copied to leave them out, or pass --repeat to have them processed once more"
    )]
    Repeated(u64),
    /// The draft cannot be started.
    #[error(
        "the selection is a dry run, or older than 12 hours or another resend: see `outbox resend list`, then select again"
    )]
    Stale,
    /// There is no such resend, or it has ended.
    #[error("resend {0} is unknown, done or cancelled: see `outbox resend list`")]
    NotRunning(i64),
    /// Another process keeps renewing the lease.
    #[error("another process is running resend {0}: see `outbox resend list`")]
    Leased(i64),
    /// This process was fenced.
    #[error("resend {0} was cancelled, or resumed by another process: see `outbox resend list`")]
    Lost(i64),
    /// The wrong method of a run was called.
    #[error("resend {0} has another purpose: publish it if it has a queue, otherwise copy it")]
    OtherPurpose(i64),
    /// A database query failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The inbox is owed this message, which precedes a selected one of its aggregate.
    #[error(
        "the inbox is still owed message {0}, which this resend would overtake: wait until `outbox consumer list` \
         shows that it has caught up, or select whole aggregates"
    )]
    Owed(MessageId),
    /// The copies of an event type that was not named would call a provider, and so could charge or pay out again.
    #[error(
        "a copy of {} calls its provider again, which can charge or pay out twice: name each type that you want with \
         --event-type. The selection has {}",
        listed(event_types.iter().map(|name| format!("{name:?}"))),
        listed(copies.iter().map(|(name, count)| format!("{count} of {name:?}")))
    )]
    #[non_exhaustive]
    CallsProvider {
        /// Those types.
        event_types: BTreeSet<String>,
        /// The selected messages of each type.
        copies: BTreeMap<String, u64>,
    },
}

fn listed(texts: impl Iterator<Item = String>) -> String {
    texts.collect::<Vec<_>>().join(", ")
}

impl From<LeaseError> for ResendError {
    fn from(error: LeaseError) -> Self {
        match error {
            LeaseError::Lost(id) => Self::Lost(id),
            LeaseError::Store(error) => Self::Store(error),
        }
    }
}

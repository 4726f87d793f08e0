//! What can keep a resolved message from its consumer.

use std::collections::BTreeSet;
use std::fmt;

use crate::inspect::audit::Answered;
use crate::inspect::blocked;
use crate::inspect::show::{Head, HeldBy, Row};
use crate::message::{MessageId, Status};
use crate::model::error_code::ErrorCode;
use crate::store::{Store, StoreError};
use crate::{inbox, inspect, registry};

/// Messages per statement.
const PAGE: usize = 1_000;

/// Why no dispatcher can claim a message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// After a skip, the aggregate's new head is also dead.
    NextDead(MessageId),
    /// An earlier message of the aggregate is unfinished.
    Behind(Head),
    /// A hold applies.
    Held(HeldBy),
    /// This aggregate type has no route.
    NoRoute(String),
    /// This head is scheduled for later, and blocks due messages. A replacement keeps the delay.
    Scheduled(Head),
}

impl Obstacle {
    pub(super) async fn find(store: &Store, id: MessageId) -> Result<Option<Self>, StoreError> {
        let Some(row) = inspect::show(store, id).await? else { return Ok(None) };
        if let Some(obstacle) = row.waits_behind.map(Self::Behind).or(row.held.map(Self::Held)) {
            return Ok(Some(obstacle));
        }
        if let Some(available_at) = blocked::of(store, id).await?.and_then(|head| head.scheduled_for) {
            return Ok(Some(Self::Scheduled(Head { id, status: row.status, available_at })));
        }
        Ok(registry::is_unrouted(store, &row.aggregate_type).await?.then_some(Self::NoRoute(row.aggregate_type)))
    }

    pub(super) async fn after_skip(store: &Store, skipped: MessageId) -> Result<Option<Self>, StoreError> {
        let Some(row) = inspect::show(store, skipped).await? else { return Ok(None) };
        match inspect::head(store, &row.aggregate_id).await? {
            Some(head) if head.status == Status::Dead => Ok(Some(Self::NextDead(head.id))),
            Some(head) => Self::find(store, head.id).await,
            None => Ok(None),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NextDead(id) => write!(f, "message {id} of its aggregate is dead, too: see `outbox show {id}`"),
            Self::Behind(Head { id, status, .. }) => {
                write!(f, "it waits behind message {id}, which is {status}: see `outbox show {id}`")
            }
            Self::Held(hold) => write!(f, "its {} is held by {}: see `outbox holds`", hold.kind, hold.held_by),
            Self::NoRoute(name) => write!(f, "its aggregate type `{name}` has no route: see `outbox status`"),
            Self::Scheduled(Head { id, available_at, .. }) => write!(
                f,
                "message {id} is scheduled for {}, and blocks its aggregate until then: `outbox retry` sends it now",
                available_at.format("%F %T UTC")
            ),
        }
    }
}

/// Why a message's contents may not reach the consumer, judging by its earlier failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Risk {
    /// A retry sends the same contents that the destination rejected.
    RejectedAgain,
    /// A skip never runs the second step, although the provider has executed the call.
    CallSucceeded,
}

impl Risk {
    /// [`CallSucceeded`](Self::CallSucceeded), for any number of messages.
    pub(crate) const CALL_SUCCEEDED: &str = "the call to the provider has succeeded, and a skip leaves it out of your \
        data: record or reverse it yourself. `outbox show ID --payload` prints its result";

    pub(super) async fn after_retry(store: &Store, id: MessageId) -> Result<Option<Self>, StoreError> {
        let last = inspect::resolutions(store, &[id]).await?.iter().rev().find_map(Failure::before);
        Ok((last == Some(Failure::Rejected)).then_some(Self::RejectedAgain))
    }
}

/// Those of these blocked messages whose replacement a consumer may drop as a duplicate, by ascending id. It
/// judges their current failure, and those that operators have resolved.
pub(crate) async fn may_have_arrived(store: &Store, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    // `outbox_apply` raises an error instead of dropping a replacement.
    if inbox::is_inbox(store).await? {
        return Ok(Vec::new());
    }
    let required_types = inbox::required_types(store).await?;
    let mut found = BTreeSet::new();
    let mut recorded = BTreeSet::new();
    for ids in ids.chunks(PAGE) {
        for row in inspect::rows(store, ids).await? {
            recorded.extend(required_types.contains(&row.aggregate_type).then_some(row.id));
            let failure =
                Failure::of(row.status == Status::Pending, row.last_error.is_some(), row.error_code.as_deref());
            found.extend((failure == Some(Failure::Unconfirmed) && !is_only_try_refused(&row)).then_some(row.id));
        }
        let entries = inspect::resolutions(store, ids).await?;
        let unconfirmed = entries.iter().filter(|entry| Failure::before(entry) == Some(Failure::Unconfirmed));
        found.extend(unconfirmed.filter_map(|entry| entry.name.parse::<MessageId>().ok()));
    }
    Ok(found.difference(&recorded).copied().collect())
}

/// Whether it was claimed once, and its destination refused it for good, as a webhook does with status 422.
fn is_only_try_refused(row: &Row) -> bool {
    let code = ErrorCode::parse(row.error_code.as_deref());
    let is_refusal = matches!(code, Some(ErrorCode::Permanent | ErrorCode::Deferred));
    row.status == Status::Dead && row.lease_version == 1 && is_refusal
}

/// How an attempt to send a message ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// Its contents were definitely rejected.
    Rejected,
    /// It may have been delivered.
    Unconfirmed,
}

impl Failure {
    /// `None` if the message was never sent.
    fn of(is_pending: bool, has_error: bool, error_code: Option<&str>) -> Option<Self> {
        match ErrorCode::parse(error_code) {
            // It was only held or scheduled.
            _ if is_pending && !has_error => None,
            // It was stored as a gate.
            None if error_code.is_some() => None,
            Some(ErrorCode::Rejected) if !is_pending => Some(Self::Rejected),
            _ => Some(Self::Unconfirmed),
        }
    }

    /// The failure that this audit entry resolved. An entry of an earlier release has no code, and counts as unconfirmed.
    fn before(Answered { action, before, .. }: &Answered) -> Option<Self> {
        Self::of(before["status"] == "pending", before["last_error"].is_string(), before["error_code"].as_str())
            .filter(|_| action != "reapply")
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RejectedAgain => f.write_str(
                "its contents were rejected, and will be again unless the destination has changed: \
                 correct them with `outbox replace`",
            ),
            Self::CallSucceeded => f.write_str(Self::CALL_SUCCEEDED),
        }
    }
}

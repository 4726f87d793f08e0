//! Puts an inbox's late messages before their successors, if none of those has taken effect (P10).
//!
//! The SQL function `outbox_reorder` decides and writes. Each aggregate has a transaction of its own, so
//! that one guard is never held during the wait for another.

use std::time::Duration;

use serde::Serialize;
use sqlx::{Executor as _, PgConnection};

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// A failing successor is in flight for a moment with every try, so a transient obstacle is checked for this long.
pub(super) const TRANSIENT_TIMEOUT: Duration = Duration::from_secs(3);

/// The audit log needs a reason for a move, but none for a retry.
const DEFAULT_REASON: &str = "a late message was retried";

const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// Why the order of an aggregate is not restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum OrderObstacle {
    /// A successor has or had an apply record, or is done.
    #[error(
        "a later message has taken effect, or may have. Add --out-of-order to apply the late one anyway, or skip it"
    )]
    Applied,
    /// A successor may have had an effect without an apply record.
    #[error(
        "a later message may have had an effect that has no apply record. Look in your data, then add \
         --out-of-order to apply the late one anyway, or skip it"
    )]
    Unrecorded,
    /// The handler keeps no apply records.
    #[error(
        "its handler keeps no apply records, so a later message may have taken effect. Add --out-of-order to apply \
         the late one anyway, or skip it. If the handler does call outbox_apply, migrate with --require-apply, and \
         repeat this"
    )]
    NoRecords,
    /// The aggregate has moved between shards, or has a message without a source.
    #[error(
        "it has moved between shards, or has a message without a source, so the right order is unknown. Add \
         --out-of-order to apply the late one anyway, or skip it"
    )]
    UnknownOrder,
    /// A successor has a lease.
    #[error("a later message is in flight. Repeat this, and hold the aggregate first if that happens again")]
    InFlight,
    /// A handler has called `outbox_apply` for the aggregate, and has not ended its transaction.
    #[error("a handler's transaction is still open. Repeat this once it has ended; `outbox status` names it")]
    OpenTransaction,
    /// The aggregate still waits for a predecessor.
    #[error(
        "it still waits for a missing message. Bring that back with the command `reconcile --repair`, or end the \
         wait with the command `stop-waiting`"
    )]
    Waiting,
    /// The login lacks the operator role.
    #[error("that needs the operator role. Connect with a login that has it, see docs/operations/security.md")]
    NeedsOperator,
    /// A newer schema has a rule that this version does not know.
    #[error("this schema has a newer rule against it. Use the newer program")]
    Unknown,
}

impl OrderObstacle {
    fn of(code: &str) -> Self {
        match code {
            "applied" => Self::Applied,
            "unrecorded" => Self::Unrecorded,
            "no_records" => Self::NoRecords,
            "unknown_order" => Self::UnknownOrder,
            "in_flight" => Self::InFlight,
            "open_transaction" => Self::OpenTransaction,
            "waiting" => Self::Waiting,
            _ => Self::Unknown,
        }
    }

    pub(super) const fn is_transient(self) -> bool {
        matches!(self, Self::InFlight | Self::OpenTransaction)
    }

    /// Whether the late message can only be applied out of order, or skipped.
    pub(super) const fn is_final(self) -> bool {
        matches!(self, Self::Applied | Self::Unrecorded | Self::NoRecords | Self::UnknownOrder)
    }
}

/// A message that is unchanged, because its aggregate has a late message that cannot take its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "message {id} is unchanged, and the order of its aggregate is not restored: {obstacle}{}",
    successor.map_or_default(|id| format!("; see `outbox show row:{id}`"))
)]
#[non_exhaustive]
pub struct OrderRefused {
    /// The message that was to be retried or replaced.
    pub id: MessageId,
    /// The cause and its remedy.
    pub obstacle: OrderObstacle,
    /// The later message that is the reason.
    pub successor: Option<MessageId>,
}

/// What keeps a whole aggregate as it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal {
    pub(super) obstacle: OrderObstacle,
    successor: Option<MessageId>,
}

impl Refusal {
    pub(super) const fn of(self, id: MessageId) -> OrderRefused {
        OrderRefused { id, obstacle: self.obstacle, successor: self.successor }
    }
}

/// An aggregate whose order is restored, or would be. Its messages are named by the ids that they had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Reordered {
    /// The aggregate.
    pub aggregate_id: String,
    /// Its late messages that are no longer gates, whether or not they were selected.
    pub admitted: Vec<MessageId>,
    /// The messages that get new ids, in their new order.
    pub moved: Vec<Moved>,
    /// The moved messages that a handler has been called with. Their calls to a provider may have taken effect.
    pub tried: Vec<MessageId>,
}

/// A message that moves to the end of its aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Moved {
    /// The id that it had.
    pub id: MessageId,
    /// A preview has none.
    pub new_id: Option<MessageId>,
}

impl Reordered {
    /// False if the late message is in its place already, and is a gate for another reason too.
    pub(crate) const fn changes_anything(&self) -> bool {
        !self.admitted.is_empty() || !self.moved.is_empty()
    }

    /// Whether `successor` moves behind the message `id`.
    pub(super) fn puts_before(&self, id: MessageId, successor: MessageId) -> bool {
        // What does not move stays before all that does.
        let place = |id| self.moved.iter().position(|it| it.id == id);
        place(id) < place(successor)
    }

    /// The id that this message has now.
    pub(crate) fn new_id(&self, id: MessageId) -> MessageId {
        self.moved.iter().find(|it| it.id == id).and_then(|it| it.new_id).unwrap_or(id)
    }
}

/// What [`restore`] would do. A transient obstacle does not count, since it may be gone by then.
pub(super) async fn preview(store: &Store, aggregate_id: &str) -> Result<Result<Reordered, Refusal>, StoreError> {
    let failed = failed("look for the right order");
    let mut tx = store.begin().await.map_err(&failed)?;
    let (reordered, refusal) = call(store, &mut tx, aggregate_id, ("", ""), true).await.map_err(&failed)?;
    tx.rollback().await.map_err(&failed)?;

    Ok(refusal.filter(|it| !it.obstacle.is_transient()).map_or(Ok(reordered), Err))
}

/// Restores the order, and locks the aggregate until the transaction ends. That must be read committed: it has to see
/// what others commit while it waits for their locks.
pub(super) async fn restore(
    store: &Store,
    tx: &mut PgConnection,
    aggregate_id: &str,
    by: &str,
    reason: Option<&str>,
) -> Result<Result<Reordered, Refusal>, StoreError> {
    let audit = (by, reason.filter(|reason| !reason.is_empty()).unwrap_or(DEFAULT_REASON));
    let (reordered, refusal) =
        call(store, tx, aggregate_id, audit, false).await.map_err(failed("restore the order"))?;
    Ok(refusal.map_or(Ok(reordered), Err))
}

async fn call(
    store: &Store,
    tx: &mut PgConnection,
    aggregate_id: &str,
    (by, reason): (&str, &str),
    is_dry_run: bool,
) -> Result<(Reordered, Option<Refusal>), sqlx::Error> {
    // Any number of messages may have to move, and each takes about a millisecond.
    tx.execute("SET LOCAL statement_timeout = 0").await?;

    let query = sqlx::query_file!("src/operator/sql/reorder.sql", aggregate_id, by, reason, is_dry_run);
    let aggregate_id = aggregate_id.to_owned();
    let row = match query.fetch_one(store.within(tx)).await {
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(INSUFFICIENT_PRIVILEGE) => {
            let nothing = Reordered { aggregate_id, admitted: Vec::new(), moved: Vec::new(), tried: Vec::new() };
            return Ok((nothing, Some(Refusal { obstacle: OrderObstacle::NeedsOperator, successor: None })));
        }
        row => row?,
    };

    let refusal = row.obstacle.map(|code| Refusal { obstacle: OrderObstacle::of(&code), successor: row.obstacle_id });
    let mut new_ids = row.new_ids.into_iter();
    let moved = row.moved.into_iter().map(|id| Moved { id, new_id: new_ids.next() }).collect();
    Ok((Reordered { aggregate_id, admitted: row.admitted, moved, tried: row.tried }, refusal))
}

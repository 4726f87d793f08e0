//! An action on one message.
//!
//! A head that is still retried gets a new `lease_version` with every try. So an action identifies such
//! a head by its cause, reads its current version, and is fenced by that version.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::action::{Action, MAY_HAVE_ARRIVED, RECORDED, Seen};
use super::calls;
use super::error::OperatorError;
use super::late::InOrder;
use super::obstacle::{Obstacle, Risk};
use super::reorder::{Reordered, TRANSIENT_TIMEOUT};
use super::replacement::Replacement;
use super::resolution::{self, Answer, AnswerError};
use crate::inbox::effects::Contradiction;
use crate::inspect::{self, blocked};
use crate::message::{MessageId, Status};
use crate::model::gate_kind::GateKind;
use crate::model::target::Death;
use crate::store::Store;

/// How long an action waits for a blocked head that is in flight. This is the default lease.
pub(super) const FLIGHT_TIMEOUT: Duration = Duration::from_mins(1);

/// Short enough to meet a message between two tries.
const FLIGHT_POLL: Duration = Duration::from_millis(50);

/// The result of an action on one message.
///
/// `obstacle`, and the `risk` of a retry, are best effort. The action is already committed when they
/// are queried, so a failed query leaves them empty.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// The status that the action set.
    pub status: Status,
    /// What still blocks the message or, after a skip, its aggregate.
    pub obstacle: Option<Obstacle>,
    /// Why the contents may still not reach the consumer.
    pub risk: Option<Risk>,
    /// Later messages that moved with it to a new aggregate.
    pub moved: Vec<MessageId>,
    /// The copy that is delivered instead, if a done message is [applied again](Action::applying_again).
    pub copy: Option<MessageId>,
    /// How a late message took its place.
    pub reordered: Option<Reordered>,
}

/// What an action would do to other messages than its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Preview {
    /// Later messages that would move with it to a new aggregate.
    pub moved: Vec<MessageId>,
    /// How a late message would take its place. Have the operator confirm that.
    pub reordered: Option<Reordered>,
}

impl Applied {
    const fn new(status: Status, obstacle: Option<Obstacle>) -> Self {
        Self { status, obstacle, risk: None, moved: Vec::new(), copy: None, reordered: None }
    }
}

impl Action<'_> {
    /// Checks that [`apply`](Self::apply) would accept the message, and returns the later messages
    /// that would move with it. Read-only.
    ///
    /// # Errors
    /// As for [`apply`](Self::apply).
    pub async fn dry_run(&self, store: &Store, id: MessageId) -> Result<Vec<MessageId>, OperatorError> {
        Ok(self.preview(store, id).await?.moved)
    }

    /// Like [`dry_run`](Self::dry_run), and also says how a late message would take its place. Read-only.
    ///
    /// # Errors
    /// As for [`apply`](Self::apply).
    pub async fn preview(&self, store: &Store, id: MessageId) -> Result<Preview, OperatorError> {
        let deadline = Instant::now() + FLIGHT_TIMEOUT;
        loop {
            let (death, status) = self.settled_target(store, id, deadline).await?;
            if status == Status::Done {
                return Ok(Preview::default());
            }
            match self.replace_if_needed(store, (&death, status), true).await {
                Err(error) if was_claimed_meanwhile(&error, status) && Instant::now() < deadline => {}
                moved => {
                    let moved = moved?.unwrap_or_default();
                    return Ok(Preview { moved, reordered: self.reordering(store, id).await? });
                }
            }
        }
    }

    /// Resolves one message that is dead, or a head that has failed, is scheduled and blocks due
    /// messages, is held or has no route. If that is in flight, it waits for up to a minute. A retry
    /// accepts only the first three. A skip also accepts a done message whose response and record disagree.
    ///
    /// # Errors
    /// The message is unknown, has another status, would be invalid or out of order, waits for a predecessor, needs
    /// a decision that the action does not state, or was resolved concurrently; or the database failed.
    pub async fn apply(&self, store: &Store, id: MessageId) -> Result<Applied, OperatorError> {
        let started = Instant::now();
        let deadline = started + FLIGHT_TIMEOUT;
        loop {
            let (death, status) = self.settled_target(store, id, deadline).await?;
            match Box::pin(self.apply_to(store, death, status)).await {
                Err(OperatorError::Late(it)) if it.obstacle.is_transient() && started.elapsed() < TRANSIENT_TIMEOUT => {
                    sleep(FLIGHT_POLL).await;
                }
                Err(error) if was_claimed_meanwhile(&error, status) && Instant::now() < deadline => {}
                result => return result,
            }
        }
    }

    async fn apply_to(&self, store: &Store, death: Death, status: Status) -> Result<Applied, OperatorError> {
        let id = death.id;
        if status == Status::Done && self.applies_again {
            let copy = resolution::copy_contradicted(store, death, self.by, self.reason())
                .await?
                .ok_or(AnswerError::Changed(id))?;
            let obstacle = Obstacle::find(store, copy).await.ok().flatten();
            return Ok(Applied { copy: Some(copy), ..Applied::new(Status::Pending, obstacle) });
        }
        if let Some(applied) = self.apply_if_late(store, &death, status).await? {
            return Ok(applied);
        }

        let risk = self.foreseen_risk(store, id).await?;
        let moved = self.replace_if_needed(store, (&death, status), false).await?;
        if moved.is_none() && self.resolve(store, &[death], status).await?.is_empty() {
            return Err(AnswerError::Changed(id).into());
        }
        if self.resolution() == Answer::Skip {
            let obstacle = Obstacle::after_skip(store, id).await.ok().flatten();
            return Ok(Applied { risk, ..Applied::new(Status::Done, obstacle) });
        }
        let risk =
            if self.resolution() == Answer::Retry { Risk::after_retry(store, id).await.ok().flatten() } else { risk };
        let obstacle = Obstacle::find(store, id).await.ok().flatten();
        Ok(Applied { risk, moved: moved.unwrap_or_default(), ..Applied::new(Status::Pending, obstacle) })
    }

    /// Gives a late message its place, and resolves it. `None` if it is resolved where it is.
    async fn apply_if_late(
        &self,
        store: &Store,
        death: &Death,
        status: Status,
    ) -> Result<Option<Applied>, OperatorError> {
        let id = death.id;
        let Some(order) = self.reordering(store, id).await.transpose() else { return Ok(None) };
        // Invalid contents are reported first, since no option helps against those.
        let moved = self.replace_if_needed(store, (death, status), true).await?;
        order?;

        let needs_replacement = moved.iter().map(|_| id).collect();
        match self.resolve_in_order(store, std::slice::from_ref(death), status, &needs_replacement).await? {
            InOrder::Restored { reordered, .. } => {
                let obstacle = Obstacle::find(store, reordered.new_id(id)).await.ok().flatten();
                let moved = moved.unwrap_or_default();
                Ok(Some(Applied { moved, reordered: Some(reordered), ..Applied::new(Status::Pending, obstacle) }))
            }
            InOrder::Refused(refusal) => Err(refusal.of(id).into()),
            InOrder::Changed => Err(AnswerError::Changed(id).into()),
        }
    }

    /// As [`target`](Self::target), once a blocked head is no longer in flight.
    async fn settled_target(
        &self,
        store: &Store,
        id: MessageId,
        deadline: Instant,
    ) -> Result<(Death, Status), OperatorError> {
        loop {
            let target = self.target(store, id).await;
            let is_leased =
                matches!(target, Err(OperatorError::Resolve(AnswerError::NotDead { status: Status::Processing, .. })));
            if !is_leased || blocked::of(store, id).await?.is_none() {
                return target;
            }
            if Instant::now() >= deadline {
                return Err(OperatorError::InFlight(id));
            }
            sleep(FLIGHT_POLL).await;
        }
    }

    /// The failure to resolve. The write is fenced by the same status and lease version (P4).
    async fn target(&self, store: &Store, id: MessageId) -> Result<(Death, Status), OperatorError> {
        if inspect::gate_kinds(store, &[id]).await?.main(id) == GateKind::MissingPredecessor {
            return Err(OperatorError::Waiting(id));
        }

        let (death, status) = match self.inapplicable(store, &[id]).await?.pop() {
            Some(Contradiction { status: Status::Done, aggregate_id, lease_version, effect, .. }) => {
                if !self.applies_again || self.resolution() != Answer::Retry {
                    return Err(OperatorError::Contradicted { id, effect: effect.label() });
                }
                (Death { id, aggregate_id, lease_version }, Status::Done)
            }
            Some(_) if !self.applies_again => {
                return Err(OperatorError::Unsendable { id, reason: RECORDED.to_owned() });
            }
            _ => match resolution::resolvable(store, id, self.resolution()).await {
                Err(AnswerError::NotDead { status: Status::Done, .. }) if self.applies_again => {
                    return Err(OperatorError::NotContradicted(id));
                }
                Err(AnswerError::NotDead { status: Status::Pending, .. })
                    if self.reordering(store, id).await?.is_some() =>
                {
                    let row = inspect::show(store, id).await?.ok_or(AnswerError::Changed(id))?;
                    (Death { id, aggregate_id: row.aggregate_id, lease_version: row.lease_version }, Status::Pending)
                }
                resolvable => resolvable?,
            },
        };

        if let Some((_, reason)) = calls::refusals(store, &[id], self.resolution(), self.call_decision).await?.pop() {
            return Err(OperatorError::Unsendable { id, reason: reason.to_owned() });
        }

        let is_as_seen = match self.seen {
            None => true,
            Some(Seen::Version(seen, lease_version)) => (seen, lease_version) == (status, death.lease_version),
            Some(Seen::Cause(key)) => blocked::of(store, id).await?.is_some_and(|head| head.cause.is(key)),
        };
        if !is_as_seen {
            return Err(AnswerError::Changed(id).into());
        }

        // These are read after the lease version, so that the write's fence covers them.
        if let Some(reason) = self.unnamed_override(&inspect::gate_kinds(store, &[id]).await?, id) {
            return Err(OperatorError::Unsendable { id, reason });
        }
        if !self.may_be_deduplicated(store, &[id]).await?.is_empty() {
            return Err(OperatorError::Unsendable { id, reason: MAY_HAVE_ARRIVED.to_owned() });
        }
        Ok((death, status))
    }

    /// Returns the messages that moved, or `None` if the plain resolution applies instead.
    async fn replace_if_needed(
        &self,
        store: &Store,
        (death, status): (&Death, Status),
        is_dry_run: bool,
    ) -> Result<Option<Vec<MessageId>>, OperatorError> {
        let id = death.id;
        if !self.needs_replacement(store, std::slice::from_ref(death)).await?.contains(&id) {
            return Ok(None);
        }
        match self.replace_one(store, (death, status), is_dry_run).await? {
            Replacement::Done { moved } => Ok(Some(moved)),
            Replacement::Rejected(reason) => Err(OperatorError::Unsendable { id, reason }),
            Replacement::Changed => Err(AnswerError::Changed(id).into()),
        }
    }
}

/// Whether a dispatcher has begun another try since the message was read with this status.
fn was_claimed_meanwhile(error: &OperatorError, status: Status) -> bool {
    status == Status::Pending && matches!(error, OperatorError::Resolve(AnswerError::Changed(_)))
}

//! A retry or replacement of a late message, which first gives it its place (P10).
//!
//! Both happen in one transaction. Otherwise a dispatcher could claim the admitted message before it is replaced.

use std::collections::{HashMap, HashSet};

use sqlx::PgConnection;

use super::action::Action;
use super::error::OperatorError;
use super::reorder::{self, Refusal, Reordered};
use super::replacement::Replacement;
use super::resolution::{self, Answer};
use crate::inspect;
use crate::message::{MessageId, Status};
use crate::model::gate_kind::GateKind;
use crate::model::target::Death;
use crate::store::{Store, StoreError, failed};

/// What an action does about an aggregate with a late message.
pub(super) enum Order {
    Restorable(Reordered),
    /// It cannot be restored, and the operator has accepted that.
    Overridden,
    Refused(Refusal),
}

/// The result of an action on messages of one aggregate, among them a late one.
pub(super) enum InOrder {
    /// `resolved` has the ids from before the move. The other messages have changed.
    Restored {
        reordered: Reordered,
        resolved: Vec<MessageId>,
    },
    Refused(Refusal),
    /// All of them were resolved concurrently.
    Changed,
}

impl Action<'_> {
    pub(super) async fn order_of(&self, store: &Store, aggregate_id: &str) -> Result<Order, StoreError> {
        Ok(match reorder::preview(store, aggregate_id).await? {
            Ok(reordered) => Order::Restorable(reordered),
            Err(refusal) if self.allows_out_of_order && refusal.obstacle.is_final() => Order::Overridden,
            Err(refusal) => Order::Refused(refusal),
        })
    }

    /// How the action on this message would reorder its aggregate. `None` if it is resolved where it is.
    pub(super) async fn reordering(&self, store: &Store, id: MessageId) -> Result<Option<Reordered>, OperatorError> {
        if self.resolution() == Answer::Skip {
            return Ok(None);
        }
        let Some(row) = inspect::show(store, id).await? else { return Ok(None) };

        if inspect::gate_kinds(store, &[id]).await?.all(id).contains(&GateKind::LateArrival) {
            return match self.order_of(store, &row.aggregate_id).await? {
                Order::Restorable(reordered) => Ok(Some(reordered)),
                Order::Overridden => Ok(None),
                Order::Refused(refusal) => Err(refusal.of(id).into()),
            };
        }

        // A message that was admitted out of order can still wait behind its failing successor.
        let is_retry = self.resolution() == Answer::Retry;
        let Some(head) = row.waits_behind.filter(|_| is_retry && row.status == Status::Pending) else {
            return Ok(None);
        };
        Ok(reorder::preview(store, &row.aggregate_id).await?.ok().filter(|it| it.puts_before(id, head.id)))
    }

    /// Restores the order of the aggregate that these messages share, and resolves them.
    pub(super) async fn resolve_in_order(
        &self,
        store: &Store,
        deaths: &[Death],
        status: Status,
        needs_replacement: &HashSet<MessageId>,
    ) -> Result<InOrder, StoreError> {
        let Some(Death { aggregate_id, .. }) = deaths.first() else { return Ok(InOrder::Changed) };
        let failed = failed("restore the order");

        let mut tx = store.begin().await.map_err(&failed)?;
        let reordered = match reorder::restore(store, &mut tx, aggregate_id, self.by, self.reason()).await? {
            Ok(reordered) => reordered,
            Err(refusal) => return tx.rollback().await.map(|()| InOrder::Refused(refusal)).map_err(&failed),
        };

        let new_ids: HashMap<_, _> = reordered.moved.iter().filter_map(|it| Some((it.id, it.new_id?))).collect();
        let admitted: HashSet<_> = reordered.admitted.iter().collect();
        let mut resolved = Vec::new();
        for death in deaths {
            let placed = Death { id: new_ids.get(&death.id).copied().unwrap_or(death.id), ..death.clone() };
            let is_replacement = needs_replacement.contains(&death.id);

            let is_admitted = admitted.contains(&death.id);
            let mut is_resolved = !is_admitted && self.write(store, &mut tx, (&placed, status), is_replacement).await?;
            // The move has made the late messages pending, and their failed successors. That is all that a retry does.
            if !is_resolved && (is_admitted || new_ids.contains_key(&death.id)) {
                is_resolved = self.resolution() == Answer::Retry
                    || self.write(store, &mut tx, (&placed, Status::Pending), is_replacement).await?;
            }
            resolved.extend(is_resolved.then_some(death.id));
        }

        if resolved.is_empty() {
            return tx.rollback().await.map(|()| InOrder::Changed).map_err(&failed);
        }
        resolution::commit(store, tx).await.map_err(&failed)?;
        Ok(InOrder::Restored { reordered, resolved })
    }

    /// Resolves one message in the transaction. Returns whether it still had this status and lease version.
    async fn write(
        &self,
        store: &Store,
        tx: &mut PgConnection,
        (death, status): (&Death, Status),
        is_replacement: bool,
    ) -> Result<bool, StoreError> {
        let deaths = std::slice::from_ref(death);
        if let Some(decision) = self.call_decision {
            decision.write(store, tx, (deaths, status), (self.by, self.reason())).await?;
        }

        if is_replacement {
            let replaced = self.replace_within(store, tx, (death, status), false).await?;
            return Ok(matches!(replaced, Replacement::Done { .. }));
        }
        Ok(!resolution::write(store, tx, deaths, status, self.resolution(), self.by, self.reason()).await?.is_empty())
    }
}

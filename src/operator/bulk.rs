//! Bulk actions: select the gates first, then resolve them at a limited rate.

use std::collections::HashSet;
use std::num::NonZeroU32;
use std::pin::pin;
use std::time::Duration;

use tokio::time::MissedTickBehavior;

use super::action::{Action, RECORDED};
use super::error::OperatorError;
use super::repair::Repaired;
use super::resolution;
use super::resolution::{Answer, Overtaken};
use crate::inspect;
use crate::inspect::gates::GateFilter;
use crate::message::{MessageId, Status};
use crate::model::target::Death;
use crate::store::{Store, StoreError};

/// Maximum messages per transaction.
const MAX_BATCH: u32 = 500;

/// Target transaction rate: high enough to spread the messages evenly.
const BATCHES_PER_SECOND: u32 = 10;

/// The gates that a bulk action will resolve.
///
/// The selection is fixed, so an operator confirms exactly what is executed. Gates that appear
/// later are left alone, and so are messages that have since failed again.
#[derive(Debug)]
pub struct Plan<'a> {
    action: Action<'a>,
    /// That of the accepted messages.
    status: Status,
    accepted: Vec<Death>,
    rejected: Vec<Overtaken>,
    unsendable: Vec<(MessageId, String)>,
    needs_repair: HashSet<MessageId>,
}

/// What a bulk action has committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Messages that it resolved.
    pub resolved: Vec<MessageId>,
    /// Messages left alone because they were resolved, or failed again, after planning.
    pub changed: Vec<MessageId>,
}

/// A bulk action stopped early. Plan it again to resolve the remaining gates.
#[derive(Debug, thiserror::Error)]
#[error("the bulk action stopped early, with {} resolved", progress.resolved.len())]
#[non_exhaustive]
pub struct Stopped {
    /// What is known to be committed.
    pub progress: Progress,
    /// The database failure, or `None` if the action was cancelled.
    #[source]
    pub failure: Option<StoreError>,
}

impl<'a> Plan<'a> {
    /// Selects the gates that match the filter. Read-only.
    ///
    /// # Errors
    /// The filter is empty or matches nothing, the action sets an aggregate id, or the database failed.
    pub async fn new(store: &Store, action: Action<'a>, filter: &GateFilter) -> Result<Self, OperatorError> {
        Self::select(store, action, filter, false).await
    }

    /// Also selects dead messages behind an unfinished one, such as a run of late arrivals.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub async fn including_blocked(
        store: &Store,
        action: Action<'a>,
        filter: &GateFilter,
    ) -> Result<Self, OperatorError> {
        Self::select(store, action, filter, true).await
    }

    /// Plans to skip an inbox's done messages that have no record, such as those from before its
    /// handler called `outbox_apply`. The filter's fingerprint is ignored. Reads every message.
    ///
    /// # Errors
    /// The filter is empty or matches nothing, or the database failed.
    pub async fn skipping_unapplied(
        store: &Store,
        filter: &GateFilter,
        by: &'a str,
        reason: &'a str,
    ) -> Result<Self, OperatorError> {
        if (GateFilter { fingerprint: None, ..filter.clone() }) == GateFilter::default() {
            return Err(OperatorError::NoFilter);
        }
        let accepted = inspect::done_unapplied(store, filter).await?;
        if accepted.is_empty() {
            return Err(OperatorError::NoMatch);
        }
        let (rejected, unsendable, needs_repair) = Default::default();
        Ok(Self {
            action: Action::skip(by, reason),
            status: Status::Done,
            accepted,
            rejected,
            unsendable,
            needs_repair,
        })
    }

    async fn select(
        store: &Store,
        action: Action<'a>,
        filter: &GateFilter,
        include_blocked: bool,
    ) -> Result<Self, OperatorError> {
        if *filter == GateFilter::default() {
            return Err(OperatorError::NoFilter);
        }
        if action.repair.is_some_and(|repair| repair.aggregate_id.is_some()) {
            return Err(OperatorError::BulkMove);
        }
        let mut accepted = inspect::dead_messages(store, filter, include_blocked).await?;
        if accepted.is_empty() {
            return Err(OperatorError::NoMatch);
        }
        let rejected = if action.resolution() == Answer::Skip {
            Vec::new()
        } else {
            resolution::overtaken(store, &accepted).await?
        };
        let mut rejected_ids: HashSet<_> = rejected.iter().map(Overtaken::id).collect();
        let needs_repair = action.needs_repair(store, &accepted).await?;
        let mut unsendable = Vec::new();
        if !action.applies_again {
            let ids: Vec<_> = accepted.iter().map(|death| death.id).collect();
            let recorded = action.inapplicable(store, &ids).await?.into_iter().filter(|it| rejected_ids.insert(it.id));
            unsendable.extend(recorded.map(|it| (it.id, RECORDED.to_owned())));
        }
        for death in accepted.iter().filter(|death| needs_repair.contains(&death.id)) {
            if let Repaired::Rejected(reason) = action.repair_one(store, death, true).await?
                && rejected_ids.insert(death.id)
            {
                unsendable.push((death.id, reason));
            }
        }
        accepted.retain(|death| !rejected_ids.contains(&death.id));
        Ok(Self { action, status: Status::Dead, accepted, rejected, unsendable, needs_repair })
    }

    /// The messages to resolve.
    #[must_use]
    pub fn accepted(&self) -> impl ExactSizeIterator<Item = MessageId> {
        self.accepted.iter().map(|death| death.id)
    }

    /// Matching messages that are excluded because they would be sent out of order.
    #[must_use]
    pub fn rejected(&self) -> &[Overtaken] {
        &self.rejected
    }

    /// Matching messages that are excluded because they would still be invalid, or be dropped as
    /// duplicates, with the reasons.
    #[must_use]
    pub fn unsendable(&self) -> &[(MessageId, String)] {
        &self.unsendable
    }

    /// Resolves up to `rate` messages per second, calling `on_progress` after each batch.
    ///
    /// # Errors
    /// The database failed, or `cancel` completed. Cancellation takes effect between batches.
    pub async fn execute(
        self,
        store: &Store,
        rate: NonZeroU32,
        cancel: impl Future<Output = ()>,
        mut on_progress: impl FnMut(&Progress),
    ) -> Result<Progress, Stopped> {
        let Self { action, status, accepted, needs_repair, .. } = self;
        let (batch_size, period) = pace(rate);
        let mut ticks = tokio::time::interval(period);
        // Do not burst to catch up after a slow transaction.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut cancel = pin!(cancel);
        let mut progress = Progress::default();
        for batch in accepted.chunks(batch_size) {
            tokio::select! {
                biased;
                () = &mut cancel => return Err(Stopped { progress, failure: None }),
                _ = ticks.tick() => {}
            }
            let (repairs, batch): (Vec<_>, Vec<_>) =
                batch.iter().cloned().partition(|death| needs_repair.contains(&death.id));
            for death in &repairs {
                match action.repair_one(store, death, false).await {
                    Ok(Repaired::Done { .. }) => progress.resolved.push(death.id),
                    Ok(Repaired::Changed | Repaired::Rejected(_)) => progress.changed.push(death.id),
                    Err(error) => return Err(Stopped { progress, failure: Some(error) }),
                }
            }
            let resolved = match action.resolve(store, &batch, status).await {
                Ok(resolved) => resolved,
                Err(error) => return Err(Stopped { progress, failure: Some(error) }),
            };
            progress
                .changed
                .extend(batch.iter().map(|death| death.id).filter(|id| resolved.binary_search(id).is_err()));
            progress.resolved.extend(resolved);
            on_progress(&progress);
        }
        Ok(progress)
    }
}

/// The batch size, and the interval between batches.
fn pace(rate: NonZeroU32) -> (usize, Duration) {
    let size = (rate.get() / BATCHES_PER_SECOND).clamp(1, MAX_BATCH);
    (size as usize, Duration::from_secs(size.into()) / rate.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_split_into_small_batches() {
        let paces = [1, 3, 100, 1_000, 100_000].map(|rate| pace(NonZeroU32::new(rate).unwrap()));
        let paces = paces.map(|(size, period)| (size, period.as_millis()));
        assert_eq!(paces, [(1, 1_000), (1, 333), (10, 100), (100, 100), (500, 5)]);
        assert!(!pace(NonZeroU32::MAX).1.is_zero());
    }
}

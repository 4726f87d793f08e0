//! Bulk actions: select the messages first, then resolve them at a limited rate.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::num::NonZeroU32;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior};

use super::action::{Action, MAY_HAVE_ARRIVED, RECORDED};
use super::calls::{self, CallDecision};
use super::error::{OperatorError, WAITING};
use super::late::{InOrder, Order};
use super::obstacle::Risk;
use super::overrides::{Override, overrides};
use super::reorder::{OrderRefused, Reordered, TRANSIENT_TIMEOUT};
use super::replacement::Replacement;
use super::resolution;
use super::resolution::{Answer, Overtaken};
use super::single::FLIGHT_TIMEOUT;
use crate::inspect::blocked::{self, Blocked};
use crate::inspect::gates::GateFilter;
use crate::message::{MessageId, Status};
use crate::model::fingerprint::Fingerprint;
use crate::model::gate_kind::GateKind;
use crate::model::target::{Death, HoldKind};
use crate::store::{Store, StoreError};
use crate::{inspect, registry};

/// Maximum messages per transaction.
const MAX_BATCH: u32 = 500;

/// Target transaction rate: high enough to spread the messages evenly.
const BATCHES_PER_SECOND: u32 = 10;

const NOT_FAILED: &str = "it waits for a hold, a route or the end of an outage, so a retry would change nothing";

/// The messages that a bulk action will resolve.
///
/// The selection is fixed, so an operator confirms exactly what is executed. Messages that become
/// blocked later are left alone. So are gates that have since failed again, and retried heads whose
/// cause has changed.
#[derive(Debug)]
pub struct Plan<'a> {
    action: Action<'a>,
    accepted: Vec<SelectedMessage>,
    rejected: Vec<Overtaken>,
    unsendable: Vec<(MessageId, String)>,
    reordered: Vec<Reordered>,
    late: Vec<OrderRefused>,
    needs_replacement: HashSet<MessageId>,
    overrides: Vec<Override>,
    warning: Option<String>,
}

#[derive(Clone, Debug)]
struct SelectedMessage {
    seen: Death,
    status: Status,
    /// Set if it was not dead. Every try changes its lease version, so its cause identifies it instead.
    cause: Option<Arc<Fingerprint>>,
}

impl SelectedMessage {
    const fn fixed(seen: Death, status: Status) -> Self {
        Self { seen, status, cause: None }
    }
}

/// What a bulk action has committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Messages that it resolved.
    pub resolved: Vec<MessageId>,
    /// Messages left alone because they were resolved, or failed again, after planning.
    pub changed: Vec<MessageId>,
    /// Failing messages that a dispatcher delivered before their turn.
    pub delivered: Vec<MessageId>,
    /// The aggregates whose late messages took their places.
    pub reordered: Vec<Reordered>,
    /// Messages left alone because the order of their aggregate could no longer be restored.
    pub late: Vec<OrderRefused>,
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

        let accepted = accepted.into_iter().map(|message| SelectedMessage::fixed(message.seen, Status::Done)).collect();
        Ok(Self::unchecked(Action::skip(by, reason), accepted))
    }

    fn unchecked(action: Action<'a>, accepted: Vec<SelectedMessage>) -> Self {
        Self {
            action,
            accepted,
            rejected: Vec::new(),
            unsendable: Vec::new(),
            reordered: Vec::new(),
            late: Vec::new(),
            needs_replacement: HashSet::new(),
            overrides: Vec::new(),
            warning: None,
        }
    }

    /// Selects blocked heads in any state. The filter's fingerprint names their cause, as
    /// `outbox blocked` shows it. With `include_behind`, also dead messages behind a head.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub async fn by_cause(
        store: &Store,
        action: Action<'a>,
        filter: &GateFilter,
        include_behind: bool,
    ) -> Result<Self, OperatorError> {
        let heads = blocked::select(store, filter, include_behind).await?;
        Self::of_heads(store, action, filter, heads).await
    }

    /// Plans the action for heads that the caller has selected with this filter.
    pub(crate) async fn of_heads(
        store: &Store,
        action: Action<'a>,
        filter: &GateFilter,
        heads: Vec<Blocked>,
    ) -> Result<Self, OperatorError> {
        check(&action, filter)?;
        let unsuited = heads.iter().filter(|head| !resolution::suits(action.resolution(), head));
        let unsuited = unsuited.map(|head| (head.seen.id, NOT_FAILED.to_owned())).collect();
        let is_harmful = action.resolution() != Answer::Retry && heads.iter().any(|head| head.status != Status::Dead);
        let outage = registry::troubles(store).await?.into_iter().find(|it| is_harmful && it.kind == HoldKind::Queue);
        let warning = outage.map(|outage| {
            format!("{} has an outage, so these may be healthy messages that only wait for its end", outage.name)
        });
        let targets = heads.into_iter().map(|head| match head.status {
            Status::Dead => SelectedMessage::fixed(head.seen, Status::Dead),
            _ => SelectedMessage { seen: head.seen, status: Status::Pending, cause: Some(head.cause) },
        });

        let mut plan = Self::validate(store, action, targets.collect(), unsuited).await?;
        plan.warning = warning.into_iter().chain(plan.warning).reduce(|first, second| format!("{first}; {second}"));
        Ok(plan)
    }

    async fn select(
        store: &Store,
        action: Action<'a>,
        filter: &GateFilter,
        include_blocked: bool,
    ) -> Result<Self, OperatorError> {
        check(&action, filter)?;
        let gates = inspect::dead_messages(store, filter, include_blocked).await?;
        let targets = gates.into_iter().map(|seen| SelectedMessage::fixed(seen, Status::Dead)).collect();
        Self::validate(store, action, targets, Vec::new()).await
    }

    /// Excludes the targets that the action would harm.
    async fn validate(
        store: &Store,
        action: Action<'a>,
        mut accepted: Vec<SelectedMessage>,
        mut unsendable: Vec<(MessageId, String)>,
    ) -> Result<Self, OperatorError> {
        if accepted.is_empty() {
            return Err(OperatorError::NoMatch);
        }

        let deaths: Vec<_> = accepted.iter().map(|target| target.seen.clone()).collect();
        let rejected = if action.resolution() == Answer::Skip {
            Vec::new()
        } else {
            resolution::overtaken(store, &deaths).await?
        };
        let mut rejected_ids: HashSet<_> =
            rejected.iter().map(Overtaken::id).chain(unsendable.iter().map(|(id, _)| *id)).collect();

        let ids: Vec<_> = deaths.iter().map(|death| death.id).collect();
        let kinds = inspect::gate_kinds(store, &ids).await?;
        let waiting = kinds.ids_of(GateKind::MissingPredecessor).into_iter().filter(|id| rejected_ids.insert(*id));
        unsendable.extend(waiting.map(|id| (id, WAITING.to_owned())));

        let undecided = calls::refusals(store, &ids, action.resolution(), action.call_decision).await?;
        let undecided = undecided.into_iter().filter(|(id, _)| rejected_ids.insert(*id));
        unsendable.extend(undecided.map(|(id, reason)| (id, reason.to_owned())));

        let unnamed = ids.iter().filter_map(|id| Some((*id, action.unnamed_override(&kinds, *id)?)));
        unsendable.extend(unnamed.filter(|(id, _)| rejected_ids.insert(*id)));

        let arrived = action.may_be_deduplicated(store, &ids).await?.into_iter().filter(|id| rejected_ids.insert(*id));
        unsendable.extend(arrived.map(|id| (id, MAY_HAVE_ARRIVED.to_owned())));

        let needs_replacement = action.needs_replacement(store, &deaths).await?;
        if !action.applies_again {
            let recorded = action.inapplicable(store, &ids).await?.into_iter().filter(|it| rejected_ids.insert(it.id));
            unsendable.extend(recorded.map(|it| (it.id, RECORDED.to_owned())));
        }
        for SelectedMessage { seen, status, .. } in
            accepted.iter().filter(|target| needs_replacement.contains(&target.seen.id))
        {
            if let Replacement::Rejected(reason) = action.replace_one(store, (seen, *status), true).await?
                && rejected_ids.insert(seen.id)
            {
                unsendable.push((seen.id, reason));
            }
        }

        accepted.retain(|target| !rejected_ids.contains(&target.seen.id));
        let mut plan = Self { rejected, unsendable, needs_replacement, ..Self::unchecked(action, accepted) };
        if action.resolution() != Answer::Skip {
            plan.check_order(store, |id| kinds.all(id).contains(&GateKind::LateArrival)).await?;
        }

        let ids: Vec<_> = plan.accepted().collect();
        let in_order: HashSet<_> = plan.split().0.iter().flatten().map(|death| death.id).collect();
        plan.overrides = overrides(store, action.resolution(), &ids, |id| in_order.contains(&id)).await?;
        if action.resolution() == Answer::Skip {
            plan.warning = skipped_calls_warning(&calls::succeeded(store, &ids).await?);
        }
        Ok(plan)
    }

    /// Decides on each aggregate with a late message. If that cannot take its place, the aggregate's other messages
    /// are excluded too, since a retried successor would overtake it.
    async fn check_order(&mut self, store: &Store, is_late: impl Fn(MessageId) -> bool) -> Result<(), StoreError> {
        let late = self.accepted.iter().filter(|target| is_late(target.seen.id));
        let aggregates: BTreeSet<_> = late.map(|target| target.seen.aggregate_id.clone()).collect();

        let mut refusals = HashMap::new();
        for aggregate_id in aggregates {
            match self.action.order_of(store, &aggregate_id).await? {
                Order::Restorable(reordered) => self.reordered.push(reordered),
                Order::Overridden => {}
                Order::Refused(refusal) => {
                    refusals.insert(aggregate_id, refusal);
                }
            }
        }

        self.accepted.retain(|SelectedMessage { seen, .. }| {
            let refusal = refusals.get(&seen.aggregate_id);
            self.late.extend(refusal.map(|refusal| refusal.of(seen.id)));
            refusal.is_none()
        });
        Ok(())
    }

    /// The accepted gates of each aggregate whose order is restored, and all other accepted messages.
    fn split(&self) -> (VecDeque<Vec<Death>>, VecDeque<SelectedMessage>) {
        let mut in_order: BTreeMap<_, _> = self.reordered.iter().map(|it| (&it.aggregate_id, Vec::new())).collect();
        let mut others = VecDeque::new();
        for target in &self.accepted {
            match in_order.get_mut(&target.seen.aggregate_id).filter(|_| target.status == Status::Dead) {
                Some(gates) => gates.push(target.seen.clone()),
                None => others.push_back(target.clone()),
            }
        }
        (in_order.into_values().collect(), others)
    }

    /// The messages to resolve.
    pub fn accepted(&self) -> impl ExactSizeIterator<Item = MessageId> {
        self.accepted.iter().map(|target| target.seen.id)
    }

    /// What the operator should know before confirming.
    #[must_use]
    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    /// The accepted gates on which the action overrides a promise.
    pub(crate) fn overrides(&self) -> &[Override] {
        &self.overrides
    }

    /// Matching messages that are excluded because they would be sent out of order.
    #[must_use]
    pub fn rejected(&self) -> &[Overtaken] {
        &self.rejected
    }

    /// Matching messages that are excluded because they would still be invalid, could be dropped as duplicates or be
    /// applied twice, or would overtake a missing predecessor, with the reasons.
    #[must_use]
    pub fn unsendable(&self) -> &[(MessageId, String)] {
        &self.unsendable
    }

    /// The aggregates whose late messages will take their places. Have the operator confirm that.
    #[must_use]
    pub fn reordered(&self) -> &[Reordered] {
        &self.reordered
    }

    /// Matching messages that are excluded because a late message of their aggregate cannot take its place.
    #[must_use]
    pub fn late(&self) -> &[OrderRefused] {
        &self.late
    }

    /// Resolves up to `rate` messages per second, calling `on_progress` after each batch. A head that
    /// is in flight goes to the end, and is tried for up to a minute after the others. An aggregate whose
    /// order is restored counts as one message.
    ///
    /// # Errors
    /// The database failed, or `cancel` completed. Cancellation takes effect between batches.
    #[expect(clippy::result_large_err, reason = "the error holds the same progress as the result")]
    pub async fn execute(
        self,
        store: &Store,
        rate: NonZeroU32,
        cancel: impl Future<Output = ()>,
        mut on_progress: impl FnMut(&Progress),
    ) -> Result<Progress, Stopped> {
        let (batch_size, period) = pace(rate);
        let mut ticks = tokio::time::interval(period);
        // Do not burst to catch up after a slow transaction.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let mut cancel = pin!(cancel);
        let mut progress = Progress::default();

        let (mut aggregates, mut queue) = self.split();

        // Each round repeats the aggregates that had a transient obstacle.
        let mut deadline = None;
        while !aggregates.is_empty() {
            let is_last_round = deadline.is_some_and(|deadline| Instant::now() >= deadline);
            for (index, gates) in std::mem::take(&mut aggregates).into_iter().enumerate() {
                if index % batch_size == 0 {
                    tokio::select! {
                        biased;
                        () = &mut cancel => return Err(Stopped { progress, failure: None }),
                        _ = ticks.tick() => {}
                    }
                }
                match self.resolve_in_order(store, gates, is_last_round, &mut progress).await {
                    Ok(busy) => aggregates.extend(busy),
                    Err(error) => return Err(Stopped { progress, failure: Some(error) }),
                }
                on_progress(&progress);
            }
            deadline.get_or_insert_with(|| Instant::now() + TRANSIENT_TIMEOUT);
        }

        let mut untouched = queue.len();
        let mut deadline = Instant::now();

        while !queue.is_empty() {
            tokio::select! {
                biased;
                () = &mut cancel => return Err(Stopped { progress, failure: None }),
                _ = ticks.tick() => {}
            }

            let batch: Vec<_> = queue.drain(..batch_size.min(queue.len())).collect();
            if untouched > 0 {
                untouched = untouched.saturating_sub(batch.len());
                deadline = Instant::now() + FLIGHT_TIMEOUT;
            }

            match self.resolve(store, batch, &mut progress).await {
                Ok(in_flight) if Instant::now() < deadline => queue.extend(in_flight),
                Ok(in_flight) => progress.changed.extend(in_flight.iter().map(|target| target.seen.id)),
                Err(error) => return Err(Stopped { progress, failure: Some(error) }),
            }
            on_progress(&progress);
        }
        Ok(progress)
    }

    /// Resolves the gates of one aggregate. Returns them if they are to be tried again.
    async fn resolve_in_order(
        &self,
        store: &Store,
        gates: Vec<Death>,
        is_last_try: bool,
        progress: &mut Progress,
    ) -> Result<Option<Vec<Death>>, StoreError> {
        let ids = gates.iter().map(|gate| gate.id);
        match self.action.resolve_in_order(store, &gates, Status::Dead, &self.needs_replacement).await? {
            InOrder::Restored { reordered, resolved } => {
                let taken: HashSet<_> = resolved.iter().collect();
                progress.changed.extend(ids.filter(|id| !taken.contains(id)));
                progress.resolved.extend(&resolved);
                progress.reordered.push(reordered);
            }
            InOrder::Refused(refusal) if refusal.obstacle.is_transient() && !is_last_try => return Ok(Some(gates)),
            InOrder::Refused(refusal) => progress.late.extend(ids.map(|id| refusal.of(id))),
            InOrder::Changed => progress.changed.extend(ids),
        }
        Ok(None)
    }

    /// Returns the targets to try again, because a dispatcher has them.
    async fn resolve(
        &self,
        store: &Store,
        batch: Vec<SelectedMessage>,
        progress: &mut Progress,
    ) -> Result<Vec<SelectedMessage>, StoreError> {
        let batch = refresh(store, batch, progress).await?;

        let known = progress.resolved.len();
        for status in [Status::Dead, Status::Pending, Status::Done] {
            let own = batch.iter().filter(|target| target.status == status).map(|target| target.seen.clone());
            let (replaced, plain): (Vec<_>, Vec<_>) = own.partition(|seen| self.needs_replacement.contains(&seen.id));
            for seen in &replaced {
                if let Replacement::Done { .. } = self.action.replace_one(store, (seen, status), false).await? {
                    progress.resolved.push(seen.id);
                }
            }
            if !plain.is_empty() {
                progress.resolved.extend(self.action.resolve(store, &plain, status).await?);
            }
        }

        let resolved: HashSet<_> = progress.resolved[known..].iter().copied().collect();
        let left = batch.into_iter().filter(|target| !resolved.contains(&target.seen.id));
        let (in_flight, changed): (Vec<_>, Vec<_>) = left.partition(|target| target.cause.is_some());
        progress.changed.extend(changed.iter().map(|target| target.seen.id));
        Ok(in_flight)
    }
}

fn skipped_calls_warning(ids: &[MessageId]) -> Option<String> {
    let (first, count) = (ids.first()?, ids.len());
    Some(format!("for {count} of these messages, such as {first}, {}", Risk::CALL_SUCCEEDED))
}

fn check(action: &Action<'_>, filter: &GateFilter) -> Result<(), OperatorError> {
    if *filter == GateFilter::default() {
        return Err(OperatorError::NoFilter);
    }
    if action.fields.aggregate_id.is_some() {
        return Err(OperatorError::BulkMove);
    }
    if matches!(action.call_decision, Some(CallDecision::SupplyResult(_))) {
        return Err(OperatorError::BulkResult);
    }
    Ok(())
}

/// Reads the current state of heads that are being retried, and drops those that lost their cause.
async fn refresh(
    store: &Store,
    batch: Vec<SelectedMessage>,
    progress: &mut Progress,
) -> Result<Vec<SelectedMessage>, StoreError> {
    let (moving, mut current): (Vec<_>, Vec<_>) = batch.into_iter().partition(|target| target.cause.is_some());
    if moving.is_empty() {
        return Ok(current);
    }

    let ids: Vec<_> = moving.iter().map(|target| target.seen.id).collect();
    let heads = blocked::Reader::open(store).await?.read(&ids).await?;
    let mut heads: HashMap<_, _> = heads.into_iter().map(|head| (head.seen.id, head)).collect();

    let mut gone = Vec::new();
    for SelectedMessage { seen, cause, .. } in moving {
        match heads.remove(&seen.id).filter(|head| Some(&head.cause) == cause.as_ref()) {
            Some(head) => current.push(SelectedMessage { seen: head.seen, status: head.status, cause }),
            None => gone.push(seen.id),
        }
    }

    let rows = inspect::rows(store, &gone).await?;
    let is_sent = |id| rows.iter().any(|row| row.id == id && row.status == Status::Done && row.skip_reason.is_none());
    for id in gone {
        if is_sent(id) { &mut progress.delivered } else { &mut progress.changed }.push(id);
    }
    Ok(current)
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

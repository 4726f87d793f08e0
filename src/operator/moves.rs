//! Moving aggregates from one shard to another, in order (P2).
//!
//! The new shard holds an aggregate from before its first message there until the old shard has
//! sent its last. Then the old shard holds it, so that a stray message waits visibly. Holds and audit
//! entries are the only state, so every phase can be repeated after an interruption.
//!
//! The old shard's hold commits before the new shard's is released. That synchronous commit also makes
//! the old shard's last results durable.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::rules::{Shards, Step};
use self::shard::{MoveHold, MoveRelease};
use crate::message::MessageId;
use crate::store::{Store, StoreError};
use crate::{inbox, inspect, registry, schema};

mod rules;
pub(super) mod shard;

pub(crate) use rules::{Allowed, Obstacle, Phase};

/// The maximum number of aggregates that moves hold on one shard. Claims and samples read them.
pub(crate) const MAX_AGGREGATES: usize = 10_000;

/// The old shard may write this many messages after the start, and still has the lower ids.
const ID_MARGIN: MessageId = 1_000_000;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A move could not be attempted, or a database failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum MoveError {
    /// SQS could not tell the two apart.
    #[error(
        "both shards have the source {0}: check that the URLs name two outboxes; if one is a copy of the other, run \
         `outbox source --renew --share-queues --reason TEXT` on it"
    )]
    SameSource(String),
    /// Only a receiver writes to an inbox.
    #[error("an inbox has no aggregates to move: name two outboxes")]
    Inbox,
    /// See [`MAX_AGGREGATES`].
    #[error(
        "a shard would hold more than {MAX_AGGREGATES} aggregates for moves: move fewer at a time, and finish and \
         close earlier moves"
    )]
    TooMany,
    /// The holds did not change as the preceding read implied.
    #[error("the aggregates changed meanwhile: repeat the command")]
    Changed,
    /// The old shard's database failed.
    #[error("old shard")]
    Old(#[source] StoreError),
    /// The new shard's database failed.
    #[error("new shard")]
    New(#[source] StoreError),
}

/// A move of some aggregates.
#[derive(Debug)]
pub(crate) struct Move<'a> {
    /// The shard that has them.
    pub(crate) old: &'a Store,
    /// The shard that gets them.
    pub(crate) new: &'a Store,
    /// Their ids, each once.
    pub(crate) aggregates: &'a [String],
    /// Obstacles that the operator has ruled out.
    pub(crate) allowed: Allowed,
    /// The operator, for the audit log of both shards.
    pub(crate) by: &'a str,
    /// The reason, for the holds and the audit log.
    pub(crate) reason: &'a str,
}

/// The result of a phase.
#[derive(Debug)]
#[non_exhaustive]
pub(crate) struct Outcome {
    /// The source of the old shard.
    pub(crate) from: String,
    /// The source of the new shard.
    pub(crate) to: String,
    /// How many of the aggregates have no message on the old shard.
    pub(crate) unknown: usize,
    /// The aggregates for which the phase is not safe.
    pub(crate) blocked: Vec<(String, Obstacle)>,
}

impl Move<'_> {
    /// Completes a phase, and waits up to `timeout` for obstacles that pass by themselves. One
    /// obstacle stops a start for all aggregates; the other phases complete those that they can.
    ///
    /// # Errors
    /// The shards do not fit, or a database failed. Repeating the phase is safe.
    pub(crate) async fn run(&self, phase: Phase, timeout: Duration, is_dry_run: bool) -> Result<Outcome, MoveError> {
        let deadline = Instant::now() + timeout;
        let mut shards = self.shards().await?;
        // A cancelled move looks like none.
        let mut cancelled = BTreeSet::new();

        loop {
            let steps = self.steps(phase, &mut shards, is_dry_run).await?;

            let (mut blocked, mut due) = (Vec::new(), Vec::new());
            for (aggregate, step) in self.aggregates.iter().zip(steps) {
                match step {
                    Ok(None) => {}
                    Err(Obstacle::NotStarted) if cancelled.contains(aggregate) => {}
                    Ok(Some(step)) => due.push((step, aggregate)),
                    Err(obstacle) => blocked.push((aggregate.clone(), obstacle)),
                }
            }
            cancelled.extend(due.iter().filter(|due| due.0 == Step::CancelOnNew).map(|due| due.1));

            let may_act = !is_dry_run && !due.is_empty() && (phase != Phase::Start || blocked.is_empty());
            if may_act && self.act(&due, &shards).await? > 0 {
                continue;
            }

            let may_pass = may_act || blocked.iter().any(|(_, obstacle)| obstacle.may_pass());
            if may_pass && Instant::now() < deadline {
                sleep(POLL_INTERVAL).await;
            } else if may_act {
                return Err(MoveError::Changed);
            } else {
                return Ok(Outcome { from: shards.from, to: shards.to, unknown: shards.unknown, blocked });
            }
        }
    }

    async fn shards(&self) -> Result<Shards, MoveError> {
        if inbox::is_inbox(self.old).await.map_err(MoveError::Old)?
            || inbox::is_inbox(self.new).await.map_err(MoveError::New)?
        {
            return Err(MoveError::Inbox);
        }
        let from = schema::source(self.old).await.map_err(MoveError::Old)?;
        let to = schema::source(self.new).await.map_err(MoveError::New)?;
        if from == to {
            return Err(MoveError::SameSource(from));
        }
        let writers = shard::writers(self.old).await.map_err(MoveError::Old)?;
        Ok(Shards { from, to, writers, allowed: self.allowed, ..Shards::default() })
    }

    /// Reads both shards, and returns what each aggregate needs next.
    async fn steps(
        &self,
        phase: Phase,
        shards: &mut Shards,
        is_dry_run: bool,
    ) -> Result<Vec<Result<Option<Step>, Obstacle>>, MoveError> {
        // Before the aggregates are read, so that the messages of an ended transaction are seen.
        let writers = shard::writers(self.old).await.map_err(MoveError::Old)?;
        shards.writers.retain(|transaction| writers.contains(transaction));
        shards.old_routes = registry::route_leases(self.old).await.map_err(MoveError::Old)?;
        shards.new_routes = registry::route_leases(self.new).await.map_err(MoveError::New)?;
        let old = shard::standings(self.old, self.aggregates).await.map_err(MoveError::Old)?;
        shards.old_last_id = shard::raise_ids(self.old, 0, self.by, self.reason).await.map_err(MoveError::Old)?;
        shards.unknown = old.iter().filter(|standing| standing.last_id.is_none()).count();
        if phase == Phase::Finish && !is_dry_run {
            // The old shard's ids jump if its server restarts, or if it is the target of another move.
            let last_id = old.iter().map(|standing| shards.highest_id(standing)).max().unwrap_or(0);
            shard::raise_ids(self.new, last_id, self.by, self.reason).await.map_err(MoveError::New)?;
        }
        let new = shard::standings(self.new, self.aggregates).await.map_err(MoveError::New)?;
        Ok(old.iter().zip(&new).map(|(old, new)| shards.next_step(phase, old, new)).collect())
    }

    /// Returns the number of holds that changed.
    async fn act(&self, due: &[(Step, &String)], shards: &Shards) -> Result<u64, MoveError> {
        let Self { old, new, by, reason, .. } = *self;
        // One kind of step per round. The next round reads its effect, and finds the others again.
        let Some(&(step, _)) = due.iter().max() else { return Ok(0) };
        let aggregates: Vec<_> = due.iter().filter(|due| due.0 == step).map(|due| due.1.clone()).collect();
        let release = |which| shard::release_move_holds(new, &aggregates, which, by, reason);
        match step {
            Step::HoldOnNew => {
                self.prepare(aggregates.len(), shards).await?;
                let hold = MoveHold::MovingFrom(&shards.from);
                shard::place_move_holds(new, &aggregates, hold, by, reason).await.map_err(MoveError::New)
            }
            Step::HoldOnOld => {
                let hold = MoveHold::MovedTo(&shards.to);
                shard::place_move_holds(old, &aggregates, hold, by, reason).await.map_err(MoveError::Old)
            }
            Step::ReleaseOnNew => release(MoveRelease::Arrived(&shards.from)).await.map_err(MoveError::New),
            Step::CancelOnNew => release(MoveRelease::Cancelled(&shards.from)).await.map_err(MoveError::New),
            Step::ReleaseOnOld => {
                shard::release_move_holds(old, &aggregates, MoveRelease::Left, by, reason).await.map_err(MoveError::Old)
            }
        }
    }

    /// Raises the new shard's ids, so that they keep rising within each aggregate (P9).
    async fn prepare(&self, aggregates: usize, shards: &Shards) -> Result<(), MoveError> {
        let on_old = inspect::move_holds(self.old).await.map_err(MoveError::Old)?.total;
        let on_new = inspect::move_holds(self.new).await.map_err(MoveError::New)?.total;
        if on_old.max(on_new) as usize + aggregates > MAX_AGGREGATES {
            return Err(MoveError::TooMany);
        }
        let minimum = shards.old_last_id.saturating_add(ID_MARGIN);
        shard::raise_ids(self.new, minimum, self.by, self.reason).await.map(drop).map_err(MoveError::New)
    }
}

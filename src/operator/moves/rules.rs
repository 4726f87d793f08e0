//! When each step of a move is safe. No I/O.

use serde::Serialize;

use super::shard::ShardStanding;
use crate::message::MessageId;
use crate::registry::identity::ANY_WEBHOOK;
use crate::registry::lease::{RouteLease, destination};
use crate::transport::inbox::{InboxName, members};

/// A phase of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) enum Phase {
    /// Before the application writes to the new shard: hold there.
    Start,
    /// After it has switched: hold on the old shard, and release on the new one.
    Finish,
    /// When no producer can use the old shard any more: release there.
    Close,
    /// Instead of switching: release on the new shard.
    Cancel,
}

/// Obstacles that do not count.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Allowed {
    /// [`Obstacle::Unknown`].
    pub(crate) unknown: bool,
    /// [`Obstacle::OtherDestination`] and [`Obstacle::NoDispatcher`].
    pub(crate) other_destination: bool,
    /// [`Obstacle::LowerIds`].
    pub(crate) lower_ids: bool,
}

/// Why a phase is not safe for an aggregate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(tag = "obstacle", rename_all = "snake_case")]
#[non_exhaustive]
pub(crate) enum Obstacle {
    #[error("the old shard has no message of it: check the id, or add --allow unknown if they were purged")]
    Unknown,
    #[error(
        "the new shard has an unsent or newer message of it: check the direction; if the application has switched \
         already, compare `outbox history` on both shards"
    )]
    WrittenOnNew,
    #[error("it is held on the {shard} shard: see `outbox holds` there")]
    Held { shard: &'static str },
    #[error("it has moved to source {source_name} already: check both shards")]
    Moved { source_name: String },
    #[error("no move of it between these shards is open: check the id, the direction, and `outbox holds` on both")]
    NotStarted,
    #[error("its move is not finished: run `outbox move finish`")]
    NotFinished,
    #[error("message {id} is not sent yet on the old shard: repeat this later, or see `outbox show {id}` there")]
    Unsent { id: MessageId },
    #[error("message {id} is a gate on the old shard: resolve it there")]
    Gate { id: MessageId },
    #[error("a resend of it is running on the old shard: see `outbox resend list` there")]
    Resend,
    #[error("a transaction that writes to the old outbox is still open: repeat this when it has ended")]
    OpenTransaction,
    #[error(
        "message {id} was written to the old shard after the move: fix its producer, enqueue it on the new shard, \
         and skip it on the old one"
    )]
    Stray { id: MessageId },
    #[error("message {id} waits on the new shard, so the application has switched: run `outbox move finish`")]
    Switched { id: MessageId },
    #[error(
        "the {shard} shard has no dispatcher for {}, so destinations cannot be compared: start one, or add --allow \
         other-destination if that route is not the aggregate's",
        route(aggregate_type)
    )]
    NoDispatcher { shard: &'static str, aggregate_type: String },
    #[error(
        "the old shard has {old} for {} and the new one {new}, without order between them: finish with --allow \
         other-destination once all consumers have applied the old shard's messages",
        route(aggregate_type)
    )]
    OtherDestination { aggregate_type: String, old: String, new: String },
    #[error(
        "the old shard's ids have passed message {id} on the new one: add --allow lower-ids if every consumer is an \
         inbox or uses outbox_deduplicate; otherwise see docs/reference/database.md#a-move-reports-an-obstacle"
    )]
    LowerIds { id: MessageId },
    #[error("an inbox is still owed messages of it on the old shard: see `outbox consumer list` there")]
    Owed,
}

impl Obstacle {
    /// Whether it can end without an operator.
    pub(super) const fn may_pass(&self) -> bool {
        matches!(
            self,
            Self::Unsent { .. } | Self::Resend | Self::Owed | Self::OpenTransaction | Self::NoDispatcher { .. }
        )
    }
}

/// A change of holds, in the order of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    HoldOnNew,
    CancelOnNew,
    HoldOnOld,
    ReleaseOnNew,
    ReleaseOnOld,
}

/// What is the same for all aggregates of a move.
#[derive(Debug, Default)]
pub(super) struct Shards {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) old_routes: Vec<RouteLease>,
    pub(super) new_routes: Vec<RouteLease>,
    /// The old shard's writing transactions that were open at first, and still are.
    pub(super) writers: Vec<String>,
    /// The last id that the old shard has issued.
    pub(super) old_last_id: MessageId,
    /// How many of the aggregates have no message on the old shard.
    pub(super) unknown: usize,
    pub(super) allowed: Allowed,
}

impl Shards {
    /// `None` if the phase is complete.
    pub(super) fn next_step(
        &self,
        phase: Phase,
        old: &ShardStanding,
        new: &ShardStanding,
    ) -> Result<Option<Step>, Obstacle> {
        let is_moving = new.moving_from.as_ref() == Some(&self.from);
        let has_moved = old.moved_to.as_ref() == Some(&self.to);
        let left_for = old.moved_to.as_ref().or(old.left_for.as_ref());
        if let (true, Some(id)) = (has_moved, old.head_id) {
            return Err(Obstacle::Stray { id });
        }
        match (phase, is_moving, left_for) {
            (Phase::Finish, true, _) => {
                self.may_finish(old, new, has_moved)?;
                Ok(Some(if has_moved { Step::ReleaseOnNew } else { Step::HoldOnOld }))
            }
            (Phase::Close, true, _) => Err(Obstacle::NotFinished),
            (Phase::Cancel, true, _) if !has_moved => {
                new.head_id.map_or(Ok(Some(Step::CancelOnNew)), |id| Err(Obstacle::Switched { id }))
            }
            (Phase::Finish, false, Some(source)) if *source == self.to => Ok(None),
            (Phase::Close, false, Some(source)) if *source == self.to => Ok(has_moved.then_some(Step::ReleaseOnOld)),
            (.., Some(source)) => Err(Obstacle::Moved { source_name: source.clone() }),
            (Phase::Start, false, None) => self.may_start(old, new).map(|()| Some(Step::HoldOnNew)),
            (Phase::Start, true, None) => Ok(None),
            (.., None) => Err(Obstacle::NotStarted),
        }
    }

    fn may_start(&self, old: &ShardStanding, new: &ShardStanding) -> Result<(), Obstacle> {
        if old.is_held {
            return Err(Obstacle::Held { shard: "old" });
        }
        if new.is_held && new.moved_to.is_none() {
            return Err(Obstacle::Held { shard: "new" });
        }
        if new.head_id.is_some()
            || (new.written_at > old.written_at && new.moved_to.is_none() && new.left_for.is_none())
        {
            return Err(Obstacle::WrittenOnNew);
        }
        if old.last_id.is_none() && !self.allowed.unknown {
            return Err(Obstacle::Unknown);
        }
        self.has_one_destination(old)
    }

    fn may_finish(&self, old: &ShardStanding, new: &ShardStanding, has_moved: bool) -> Result<(), Obstacle> {
        if old.is_held && !has_moved {
            return Err(Obstacle::Held { shard: "old" });
        }
        if let Some(id) = old.head_id {
            return Err(if old.is_gated { Obstacle::Gate { id } } else { Obstacle::Unsent { id } });
        }
        if old.is_resent {
            return Err(Obstacle::Resend);
        }
        if old.is_owed {
            return Err(Obstacle::Owed);
        }
        if !self.writers.is_empty() {
            return Err(Obstacle::OpenTransaction);
        }
        match new.head_id {
            Some(id) if id <= self.highest_id(old) && !self.allowed.lower_ids => Err(Obstacle::LowerIds { id }),
            _ => self.has_one_destination(old),
        }
    }

    /// The highest id that the old shard can have sent. A purged message may have had any.
    pub(super) fn highest_id(&self, old: &ShardStanding) -> MessageId {
        old.last_id.unwrap_or(self.old_last_id)
    }

    /// "Sent" orders messages only within a queue or topic. A handler has applied what was sent.
    ///
    /// Compares every route: an aggregate can have several types, and a purge leaves none on record.
    fn has_one_destination(&self, old: &ShardStanding) -> Result<(), Obstacle> {
        if self.allowed.other_destination {
            return Ok(());
        }
        let leases = self.old_routes.iter().chain(&self.new_routes);
        let mut is_compared = false;
        for aggregate_type in old.aggregate_type.iter().chain(leases.flat_map(|lease| lease.routes.keys())) {
            let missing = |shard| Obstacle::NoDispatcher { shard, aggregate_type: aggregate_type.clone() };
            match (sent_to(&self.old_routes, aggregate_type), sent_to(&self.new_routes, aggregate_type)) {
                (None, None) if old.aggregate_type.as_ref() != Some(aggregate_type) => {}
                (None, _) => return Err(missing("old")),
                (_, None) => return Err(missing("new")),
                (Some(old), Some(new)) if old == new && !is_local(old) || old == ANY_WEBHOOK => is_compared = true,
                (Some(old), Some(new)) => {
                    let [old, new] = [old, new]
                        .map(|to| if is_local(to) { format!("{to} in its own database") } else { to.to_owned() });
                    return Err(Obstacle::OtherDestination { aggregate_type: aggregate_type.clone(), old, new });
                }
            }
        }
        if is_compared { Ok(()) } else { Err(Obstacle::NoDispatcher { shard: "old", aggregate_type: String::new() }) }
    }
}

/// Whether each shard means another destination by this name.
fn is_local(destination: &str) -> bool {
    members(destination).any(|name| InboxName::parse(name).is_ok_and(|inbox| inbox.database.is_none()))
}

fn sent_to<'a>(leases: &'a [RouteLease], aggregate_type: &str) -> Option<&'a str> {
    leases.iter().find_map(|lease| destination(&lease.routes, aggregate_type))
}

/// Names a key of a route table.
fn route(aggregate_type: &str) -> String {
    if aggregate_type.is_empty() { "the default route".into() } else { format!("the type {aggregate_type:?}") }
}

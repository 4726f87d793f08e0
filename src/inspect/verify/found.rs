//! What a verification finds.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::message::MessageId;

/// What is wrong with a message, or only seems so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Finding {
    /// The broker accepted it after a later one of its aggregate.
    OutOfOrder,
    /// It is not sent, and a later one of its aggregate is.
    Overtaken,
    /// Nobody takes it over, although its lease is long over.
    OrphanLease,
    /// It is parked with nothing in front of it, and no sweep finds it.
    StrandedHead,
    /// It went, or goes, behind a later one, because its transaction committed late. No violation.
    Late,
    /// It was sent again after a later one; the first time may have been in order. No violation.
    SentAgain,
}

impl Finding {
    /// Whether a promise of the dispatcher is broken.
    #[must_use]
    pub const fn is_violation(self) -> bool {
        !matches!(self, Self::Late | Self::SentAgain)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::OutOfOrder => "out of order",
            Self::Overtaken => "overtaken",
            Self::OrphanLease => "orphan lease",
            Self::StrandedHead => "stranded head",
            Self::Late => "late",
            Self::SentAgain => "sent again",
        })
    }
}

/// A message that something was found of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Found {
    /// The message.
    pub id: MessageId,
    /// Its aggregate.
    pub aggregate_id: String,
    /// The later message that was sent before it.
    pub later_id: Option<MessageId>,
}

/// All that was found of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FoundOfAKind {
    /// How many.
    pub total: u64,
    /// The first of them.
    pub first: Vec<Found>,
}

/// What a scan of the whole table found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verified {
    /// Messages scanned.
    pub messages: u64,
    /// Those of them that were sent and have no sequence number to compare.
    pub without_sequence: u64,
    /// What was found, by kind.
    pub findings: BTreeMap<Finding, FoundOfAKind>,
}

impl Verified {
    /// How many findings are violations.
    #[must_use]
    pub fn violations(&self) -> u64 {
        self.findings.iter().filter(|(finding, _)| finding.is_violation()).map(|(_, found)| found.total).sum()
    }

    pub(super) fn add(&mut self, finding: Finding, found: Found, listed: usize) {
        let of_a_kind = self.findings.entry(finding).or_default();
        of_a_kind.total += 1;
        keep_lowest(&mut of_a_kind.first, found, listed, |found| found.id);
    }
}

/// The last change of queue of an aggregate. There is no order between two queues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct QueueChange {
    /// The aggregate.
    pub aggregate_id: String,
    /// Its last message before the change.
    pub id: MessageId,
    /// The queue of that message.
    pub queue: String,
    /// Its first message after the change.
    pub later_id: MessageId,
    /// The queue of that message.
    pub later_queue: String,
}

/// The aggregates that went to more than one queue. No violation: a planned move looks the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct QueueChanges {
    /// The number of aggregates.
    pub total: u64,
    /// The first of them.
    pub first: Vec<QueueChange>,
}

impl QueueChanges {
    pub(super) fn add(&mut self, change: QueueChange, listed: usize) {
        self.total += 1;
        keep_lowest(&mut self.first, change, listed, |change| change.id);
    }
}

/// Everything that a verification found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Verification {
    /// Findings about messages.
    #[serde(flatten)]
    pub verified: Verified,
    /// Findings about aggregates.
    pub queue_changes: QueueChanges,
}

/// Keeps the `listed` items with the lowest ids, sorted.
fn keep_lowest<T>(items: &mut Vec<T>, item: T, listed: usize, id: impl Fn(&T) -> MessageId) {
    items.insert(items.partition_point(|other| id(other) <= id(&item)), item);
    items.truncate(listed);
}

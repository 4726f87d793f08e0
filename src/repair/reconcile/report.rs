//! What a reconciliation reports.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::message::MessageId;
use crate::model::event_type::unversioned;

const MAX_DISCARDED_TYPES: usize = 100;

/// What is being compared.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Parties {
    /// The outbox's source.
    pub source: String,
    /// The schema of the inbox, or the consumer's name in the marks.
    pub consumer: String,
    /// The name of the consumer's database.
    pub consumer_database: String,
    /// Whether the consumer has an inbox rather than marks.
    pub inbox: bool,
    /// By the producer's clock.
    pub started_at: DateTime<Utc>,
    /// The time that the scope's `since` stands for, by the same clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<DateTime<Utc>>,
}

impl Parties {
    /// The consumer's name in the console.
    pub(crate) fn name(&self) -> String {
        format!("{}.{}", self.consumer_database, self.consumer)
    }
}

/// How the two sides differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// Sent, and never received.
    Missing,
    /// Received behind a later message, and neither admitted nor dismissed.
    Late,
    /// Received, and waiting for an operator for any other reason.
    Gated,
    /// Received, but the outbox neither has it nor can have purged it.
    Unknown,
    /// Done, although its handler's response and its record of `outbox_apply` disagree.
    Unapplied,
}

impl Kind {
    /// The name in reports and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Late => "late",
            Self::Gated => "gated",
            Self::Unknown => "unknown",
            Self::Unapplied => "unapplied",
        }
    }
}

/// Messages of one aggregate that differ in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Difference {
    /// How they differ.
    pub kind: Kind,
    /// Their aggregate.
    pub aggregate_id: String,
    /// Up to 1,000 of the producer's ids, ascending.
    pub ids: Vec<MessageId>,
    /// For missing messages: whether the consumer has a later one, so that they would arrive late.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overtaken: Option<bool>,
}

/// Why a message was not compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Reason {
    /// It is pending, processing or dead at the producer.
    Unsent,
    /// It may still arrive.
    InFlight,
    /// An operator skipped it at the producer.
    Skipped,
    /// The consumer lacks it, and an operator has erased it at the producer.
    Erased,
    /// Its type or time is outside the scope.
    Filtered,
    /// The consumer has it, and the producer may have purged it.
    Purged,
    /// The consumer's records of ids this old have expired.
    Expired,
    /// A legacy mark covers it, which does not prove that this consumer applied it.
    LegacyMark,
    /// The producer lost it in a restore, and the consumer has received its replay.
    Replayed,
    /// The inbox is behind on its direct route, and gets it when it catches up.
    Owed,
    /// The consumer does not take its aggregate type, or was added to start after it.
    NotMeant,
    /// The inbox discarded it before it took its event type, and an operator has acknowledged that type.
    Acknowledged,
    /// The consumer lacks it, and it is older than a fixed `reconcile-since`, or a repair has excluded it.
    Excluded,
    /// The inbox waited for it, and an operator has ended the wait.
    Abandoned,
    /// The inbox lacks it, and has taken its queue over from an earlier consumer since it was sent.
    TakenOver,
    /// It was sent before the outbox got this source, as in a copy of a database.
    FormerSource,
}

impl std::fmt::Display for Reason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unsent => "not sent yet",
            Self::InFlight => "possibly still in flight",
            Self::Skipped => "skipped at the producer",
            Self::Erased => "never received, and erased at the producer",
            Self::Filtered => "outside the selected types or period",
            Self::Purged => "older than the producer's retention",
            Self::Expired => "older than the consumer's records",
            Self::LegacyMark => "covered only by a legacy mark, which cannot show a gap",
            Self::Replayed => "lost by the producer, and enqueued again by its handler",
            Self::Owed => "owed to the inbox, which is behind",
            Self::NotMeant => "meant for other consumers, or sent before this one's start",
            Self::Acknowledged => "discarded before the inbox took their type, and acknowledged",
            Self::Excluded => "excluded by a fixed `reconcile-since`, or by an earlier repair",
            Self::Abandoned => "given up by an operator, who has ended the wait",
            Self::TakenOver => "sent before the inbox took their queue over",
            Self::FormerSource => "sent under a former source",
        })
    }
}

/// The result, in numbers of messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Totals {
    /// Messages with a verdict, including those that differ.
    pub compared: u64,
    /// See [`Kind::Missing`].
    pub missing: u64,
    /// Missing messages that would arrive late.
    pub overtaken: u64,
    /// See [`Kind::Late`].
    pub late: u64,
    /// See [`Kind::Gated`].
    pub gated: u64,
    /// See [`Kind::Unknown`].
    pub unknown: u64,
    /// See [`Kind::Unapplied`].
    pub unapplied: u64,
    /// Received, and not handled yet, for example because it waits for its predecessor. Not a difference.
    pub waiting: u64,
    /// Received, and skipped or dismissed by an operator, unless a handler has applied it. Not a difference.
    pub dismissed: u64,
    /// Messages without a verdict.
    pub not_compared: BTreeMap<Reason, u64>,
    /// Set if the period reaches into what the producer has purged. The loss of a message that was
    /// sent before this time cannot be detected.
    pub purged_before: Option<DateTime<Utc>>,
    /// Reasons to doubt the result, such as a filter that matches nothing.
    pub warnings: Vec<String>,
    /// The messages of [`Reason::Filtered`] that only the inbox's list excludes, by event type.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) discarded: BTreeMap<String, u64>,
}

impl Totals {
    /// The messages that differ, by kind.
    #[must_use]
    pub const fn by_kind(&self) -> [(Kind, u64); 5] {
        [
            (Kind::Missing, self.missing),
            (Kind::Late, self.late),
            (Kind::Gated, self.gated),
            (Kind::Unknown, self.unknown),
            (Kind::Unapplied, self.unapplied),
        ]
    }

    /// The number of messages that differ.
    #[must_use]
    pub fn differences(&self) -> u64 {
        self.by_kind().iter().map(|(_, count)| count).sum()
    }

    /// Whether any message was compared.
    #[must_use]
    pub const fn is_conclusive(&self) -> bool {
        self.compared > 0
    }

    /// Whether messages were compared, and none differs.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.is_conclusive() && self.differences() == 0
    }

    /// Counts further types together as `*`, as the inbox does.
    pub(super) fn discard(&mut self, event_type: &str) {
        let name = unversioned(event_type);
        let has_room = self.discarded.len() < MAX_DISCARDED_TYPES || self.discarded.contains_key(name);
        *self.discarded.entry(if has_room { name } else { "*" }.to_owned()).or_default() += 1;
        self.pass_over(Reason::Filtered);
    }

    pub(super) fn pass_over(&mut self, reason: Reason) {
        *self.not_compared.entry(reason).or_default() += 1;
    }
}

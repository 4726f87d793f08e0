//! What a restore would do or has done, and what is left.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::message::MessageId;

/// A plan, or a result. Its texts contain names from the databases: escape them.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) schemas: Vec<SchemaReport>,
    /// One for each inbox and each of its producers.
    pub(crate) backfills: Vec<BackfillReport>,
    /// The consumers that are compared.
    pub(crate) consumers: Vec<String>,
    pub(crate) decisions: Vec<Decision>,
    /// What an operator should know, although no command can settle it.
    pub(crate) notes: Vec<String>,
}

/// What a schema contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, sqlx::Type)]
#[serde(rename_all = "snake_case")]
#[sqlx(type_name = "text", rename_all = "snake_case")]
pub(crate) enum Kind {
    Outbox,
    Inbox,
    /// The deduplication record of a consumer without an inbox.
    Marks,
}

impl Kind {
    /// Such as `inbox billing`, or `inbox` for the default schema.
    pub(crate) fn subject(self, schema: &str) -> String {
        let noun = match self {
            Self::Outbox => "outbox",
            Self::Inbox => "inbox",
            Self::Marks => "schema",
        };
        if schema == noun { noun.to_owned() } else { format!("{noun} {schema}") }
    }
}

/// An outbox or inbox of the restored database.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SchemaReport {
    pub(crate) schema: String,
    pub(crate) kind: Kind,
    pub(crate) source: String,
    /// The source was set in another database, and is confirmed for this one.
    pub(crate) confirms_source: bool,
    /// `None` in a plan.
    pub(crate) next_id: Option<MessageId>,
    /// Of an inbox, in a result: whether new messages can arrive without overtaking a lost one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) is_backfilled: Option<bool>,
}

/// The messages of one producer that one inbox lacks.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct BackfillReport {
    pub(crate) producer: String,
    pub(crate) source: String,
    pub(crate) inbox: String,
    /// Where the producer sent this inbox's messages.
    pub(crate) destinations: BTreeSet<String>,
    /// Destinations with messages that are not backfilled.
    pub(crate) left_out: BTreeSet<String>,
    /// When the plan was made.
    pub(crate) missing: u64,
    /// The messages that are left out on purpose, and that the inbox waits or would wait for, when the plan was made.
    pub(crate) to_exclude: u64,
    /// Whether a decision prevents the backfill.
    pub(crate) is_blocked: bool,
    /// An interrupted resend, which is completed first.
    pub(crate) resumes: Option<i64>,
    pub(crate) resent: u64,
    /// The messages that the inbox now goes on without.
    pub(crate) excluded: u64,
}

/// Something that the restore could not settle.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Decision {
    pub(crate) action: Action,
    pub(crate) kind: Topic,
    /// The schema or service that it is about.
    pub(crate) subject: String,
    /// The situation and its remedy.
    pub(crate) text: String,
}

impl Decision {
    pub(super) fn new(kind: Topic, subject: &str, text: String) -> Self {
        Self { action: kind.action(), kind, subject: subject.to_owned(), text }
    }
}

/// What a decision needs from the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    /// Say what neither the record nor the file does.
    Answer,
    /// Repair what no backfill reaches.
    Repair,
    /// Look at each of some messages.
    Review,
    /// Run the command that the text has.
    Run,
    Wait,
}

impl Action {
    /// In the order in which to take them.
    pub(crate) const ALL: [Self; 5] = [Self::Answer, Self::Repair, Self::Review, Self::Run, Self::Wait];
}

/// What a decision is about. docs/reference/repairing.md explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&str")]
pub(crate) enum Topic {
    Ids,
    NoInbox,
    NoProducer,
    ForeignSource,
    Unclear,
    Moved,
    Purged,
    LeftOut,
    Awaited,
    Gone,
    NoReceiver,
    Dead,
    Missing,
    Unsent,
    Held,
    Late,
    Gated,
    Gap,
    Unapplied,
    Replaying,
    Unknown,
}

impl Topic {
    const fn action(self) -> Action {
        match self {
            Self::NoProducer | Self::Unclear | Self::Moved | Self::Purged | Self::LeftOut | Self::Awaited => {
                Action::Answer
            }
            Self::NoInbox | Self::ForeignSource | Self::Gap | Self::Unknown | Self::Ids => Action::Repair,
            Self::Dead | Self::Late | Self::Gated | Self::Unapplied => Action::Review,
            Self::Held | Self::Gone | Self::NoReceiver => Action::Run,
            Self::Missing | Self::Unsent | Self::Replaying => Action::Wait,
        }
    }

    /// Whether an inbox may still get lost messages, so that new ones must wait.
    pub(super) const fn delays_receivers(self) -> bool {
        matches!(
            self,
            Self::NoProducer | Self::ForeignSource | Self::Unclear | Self::Moved | Self::Dead | Self::Missing
        )
    }
}

impl From<Topic> for &str {
    fn from(topic: Topic) -> Self {
        match topic {
            Topic::Ids => "ids",
            Topic::NoInbox => "no_inbox",
            Topic::NoProducer => "no_producer",
            Topic::ForeignSource => "foreign_source",
            Topic::Unclear => "unclear",
            Topic::Moved => "moved",
            Topic::Purged => "purged",
            Topic::LeftOut => "left_out",
            Topic::Awaited => "awaited",
            Topic::Gone => "gone",
            Topic::NoReceiver => "no_receiver",
            Topic::Dead => "dead",
            Topic::Missing => "missing",
            Topic::Unsent => "unsent",
            Topic::Held => "held",
            Topic::Late => "late",
            Topic::Gated => "gated",
            Topic::Gap => "gap",
            Topic::Unapplied => "unapplied",
            Topic::Replaying => "replaying",
            Topic::Unknown => "unknown",
        }
    }
}

/// Up to ten names, for a sentence.
pub(crate) fn listed<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    const MAX: usize = 10;
    let names: BTreeSet<_> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
    let shown = names.iter().take(MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > MAX { format!("{shown} and {} more", names.len() - MAX) } else { shown }
}

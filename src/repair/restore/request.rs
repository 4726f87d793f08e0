//! What an operator says about a restored database, however it was entered.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use chrono::{DateTime, Utc};

use crate::inbox::subscription::Subscription;
use crate::model::locator::Locator;
use crate::model::moment::Moment;
use crate::repair::reconcile::FileLink;
use crate::store::Login;

/// A database that lost commits, and the services around it.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// Its schema is ignored: a restore affects all.
    pub(crate) database: Login,
    /// How suggested commands name it.
    pub(crate) locator: Locator,
    pub(crate) producers: Vec<Peer>,
    pub(crate) consumers: Vec<Peer>,
    /// Tells whether a purge can have deleted a lost message, and since when calls may be lost. It selects nothing.
    pub(crate) backup_time: Option<DateTime<Utc>>,
    /// Sources of an inbox that need no backfill.
    pub(crate) ignored_sources: BTreeSet<String>,
    pub(crate) ignored_schemas: BTreeSet<String>,
    /// The event types of each inbox that `outbox.toml` describes, by its schema.
    pub(crate) event_types: BTreeMap<String, Subscription>,
    pub(crate) overrides: Overrides,
}

/// What a backfill does only if the operator says so.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Overrides {
    /// It stores a topic's messages, whatever the subscription filters on.
    pub(crate) includes_filtered: bool,
    /// A repair stores a broker's messages, although the inbox's receivers have stopped.
    pub(crate) needs_no_receivers: bool,
    /// It stores what a fixed start, an acknowledged discard or an earlier repair excludes.
    pub(crate) includes_excluded: bool,
    /// It stores an aggregate's later messages, although the operator's filter leaves out an earlier one.
    pub(crate) allows_gaps: bool,
    /// It stores what was sent before the inbox first read its queue, since no earlier consumer has handled that.
    pub(crate) is_first_consumer: bool,
}

/// A service that sends to the restored database, or receives from it.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) name: String,
    pub(crate) login: Login,
    /// How suggested commands name it.
    pub(crate) locator: Locator,
    /// Whether the login names a schema. If not, a consumer's is searched for.
    pub(crate) has_schema: bool,
    /// The restored inbox that it feeds, or the restored outbox that feeds it.
    pub(crate) local_schema: Option<String>,
    /// The source that the messages are sent under, if it is not the stored one.
    pub(crate) source: Option<String>,
    /// The name under which a consumer without an inbox deduplicates.
    pub(crate) marks_name: Option<String>,
    pub(crate) filter: Filter,
    /// The outbox's fixed `reconcile-since`.
    pub(crate) excluded_before: Option<DateTime<Utc>>,
    /// Set if `outbox.toml` connects it with the restored database.
    pub(crate) file: Option<FileLink>,
}

/// Which of an outbox's messages are meant for one consumer. An empty set says nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    /// As holds name them.
    pub(crate) destinations: BTreeSet<String>,
    pub(crate) aggregate_types: BTreeSet<String>,
    pub(crate) event_types: BTreeSet<String>,
    /// When the consumer began to take them.
    pub(crate) since: Option<Moment>,
}

/// Who makes the changes, why, and how fast.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mandate<'a> {
    pub(crate) by: &'a str,
    pub(crate) reason: &'a str,
    /// Messages per second.
    pub(crate) rate: NonZeroU32,
}

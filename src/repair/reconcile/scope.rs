//! Which messages a consumer is expected to have.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::model::moment::Moment;

/// Which messages a consumer is expected to have. An empty set selects everything.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Scope {
    /// The source that dispatchers send under, if it is not the stored one.
    pub source: Option<String>,
    /// The name passed to `outbox_deduplicate`, or `outbox_consume` for the legacy form. Required if
    /// the marks have several consumers.
    pub consumer: Option<String>,
    /// Aggregate ids.
    pub aggregates: BTreeSet<String>,
    /// Aggregate types.
    pub aggregate_types: BTreeSet<String>,
    /// Event types. A name covers its versions, such as `NAME.v2`.
    pub event_types: BTreeSet<String>,
    /// Ignores messages created earlier.
    pub since: Option<Moment>,
    /// How long a sent message may take to arrive. The default is 5 minutes.
    pub older_than: Duration,
    /// A fixed `reconcile-since`. The consumer is not meant to get older messages that it lacks.
    pub(crate) excluded_before: Option<DateTime<Utc>>,
    /// Overrides that, a takeover, the acknowledged discards, and the exclusions of earlier repairs.
    pub(crate) includes_excluded: bool,
    /// After a restore, messages are sent again. That is safe only under the source that the consumer knows.
    pub(crate) requires_known_source: bool,
}

impl Default for Scope {
    fn default() -> Self {
        Self {
            source: None,
            consumer: None,
            aggregates: BTreeSet::new(),
            aggregate_types: BTreeSet::new(),
            event_types: BTreeSet::new(),
            since: None,
            older_than: Duration::from_mins(5),
            excluded_before: None,
            includes_excluded: false,
            requires_known_source: false,
        }
    }
}

/// A scope's times by the clock of one server (P6).
#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    pub(super) since: DateTime<Utc>,
    /// Anything later may still be in flight.
    pub(super) settled: DateTime<Utc>,
}

impl Scope {
    /// Whether the fixed start rules out what was created or recorded at this time.
    pub(super) fn excludes(&self, time: DateTime<Utc>) -> bool {
        !self.includes_excluded && self.excluded_before.is_some_and(|start| time < start)
    }

    pub(super) fn period(&self, now: DateTime<Utc>) -> Period {
        let since = self.since.map_or(DateTime::<Utc>::MIN_UTC, |since| since.resolve(now));
        Period { since, settled: Moment::Ago(self.older_than).resolve(now) }
    }
}

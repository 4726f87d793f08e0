//! Selects messages by aggregate, type and time.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};

use crate::model::moment::Moment;
use crate::store::Scanned;

/// A message must match every field that is set, and one name of each set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Selection {
    /// Aggregate ids, each with its unordered messages.
    pub aggregates: BTreeSet<String>,
    /// Aggregate types.
    pub aggregate_types: BTreeSet<String>,
    /// Event types.
    pub event_types: BTreeSet<String>,
    /// Created at or after this. In an inbox, a message is created when it is received.
    pub since: Option<Moment>,
    /// Created before this.
    pub until: Option<Moment>,
}

impl Selection {
    pub(super) fn matches(&self, message: &Scanned, now: DateTime<Utc>) -> bool {
        let allows = |names: &BTreeSet<String>, name: &str| names.is_empty() || names.contains(name);
        (allows(&self.aggregates, &message.aggregate_id) || allows(&self.aggregates, &message.key))
            && allows(&self.aggregate_types, &message.aggregate_type)
            && allows(&self.event_types, &message.event_type)
            && self.since.is_none_or(|since| message.created_at >= since.resolve(now))
            && self.until.is_none_or(|until| message.created_at < until.resolve(now))
    }

    pub(super) fn remove_names_of(&mut self, message: &Scanned) {
        self.aggregates.remove(&message.aggregate_id);
        self.aggregates.remove(&message.key);
        self.aggregate_types.remove(&message.aggregate_type);
        self.event_types.remove(&message.event_type);
    }

    /// Up to ten of its names, for an error message.
    pub(super) fn names(&self) -> Vec<String> {
        let sets = [
            ("aggregate", &self.aggregates),
            ("aggregate type", &self.aggregate_types),
            ("event type", &self.event_types),
        ];
        let names = sets.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| format!("{kind} {name:?}")));
        names.take(10).collect()
    }
}

//! The messages that a schedule expects its consumer to have, as it stores that for the alert's repair.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::scope::Scope;
use crate::model::moment::Moment;

/// What a schedule's scope leaves out for good. An empty set covers all types.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Coverage {
    pub(crate) aggregate_types: BTreeSet<String>,
    pub(crate) event_types: BTreeSet<String>,
    /// Only a fixed time. A duration saves work, and does not say that older messages are unwanted.
    pub(crate) since: Option<DateTime<Utc>>,
}

impl Coverage {
    pub(crate) fn of(scope: &Scope) -> Self {
        let since = match scope.since {
            Some(Moment::At(time)) => Some(time),
            Some(Moment::Ago(_)) | None => None,
        };
        Self { aggregate_types: scope.aggregate_types.clone(), event_types: scope.event_types.clone(), since }
    }

    #[cfg(feature = "cli")]
    pub(crate) fn includes(&self, message: &super::producer::Written) -> bool {
        let Self { aggregate_types, event_types, since } = self;
        let has_event_type = |name: &String| crate::model::event_type::covers(name, &message.event_type);

        (aggregate_types.is_empty() || aggregate_types.contains(&message.aggregate_type))
            && (event_types.is_empty() || event_types.iter().any(has_event_type))
            && since.is_none_or(|since| message.created_at >= since)
    }
}

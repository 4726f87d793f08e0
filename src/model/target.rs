//! What an operator acts on: the target of a hold, and one failure of a message.

use std::fmt;

use serde::Serialize;

use crate::message::MessageId;

/// Identifies one transition to `dead`. It no longer matches once the message has been retried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Death {
    /// The dead row.
    pub id: MessageId,
    /// Its aggregate.
    pub aggregate_id: String,
    /// The lease version under which it died.
    pub lease_version: i64,
}

/// What can be held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum HoldKind {
    /// One aggregate, by its id.
    Aggregate,
    /// Every aggregate of a type.
    AggregateType,
    /// Everything that goes to a queue, by the last part of its URL.
    Queue,
}

impl HoldKind {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Aggregate => "aggregate",
            Self::AggregateType => "aggregate_type",
            Self::Queue => "queue",
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Aggregate, Self::AggregateType, Self::Queue].into_iter().find(|kind| kind.as_str() == text)
    }
}

/// The human-readable name.
impl fmt::Display for HoldKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Aggregate => "aggregate",
            Self::AggregateType => "aggregate type",
            Self::Queue => "queue",
        })
    }
}

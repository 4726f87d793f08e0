//! Everything in which the dispatcher treats destinations differently, as one value.

use std::time::Duration;

use super::attribution::{Ambiguous, Rules};
use crate::message::Message;
use crate::model::outcome::{ErrorCode, Outcome, Patience, Verdict};
use crate::publisher::{Destination, Publisher};

/// How one destination is served. It is chosen once, and the stages read only its fields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// The maximum messages per request, within the publisher's own limits.
    pub(crate) max_entries: usize,
    /// How a failure is attributed to the message or the destination (P7).
    pub(crate) attribution: Rules,
    pub(crate) retry: Retry,
    pub(crate) expiry: Expiry,
    pub(crate) prefetch: Prefetch,
    pub(crate) identity: Identity,
}

/// How an attributed failure is retried.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retry {
    /// Its last argument is the maximum delay after a failure of the destination.
    pub(crate) verdict: fn(&Patience, &Message, Outcome, Duration) -> Option<Verdict>,
    /// Stored with every failure that is retried, except a deferral. `None`: the outcome decides.
    pub(crate) error_code: Option<ErrorCode>,
    /// A throttled message waits first in line, which saves a release and a claim. That is wrong
    /// where one aggregate alone can be throttled.
    pub(crate) keeps_throttled: bool,
}

/// What an expired lease means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// It spends an attempt: the message is taken over, or dead after the last one.
    SpendsAttempt,
    /// The message is released, since a crash allows no comparison with other messages.
    Refunds,
}

/// How much is claimed ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prefetch {
    /// Whatever the dispatcher has capacity for.
    Capacity,
    /// What the free request slots can start soon.
    Slots,
}

/// How the destination recognizes a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Identity {
    /// By a stable id, at the broker or at its consumers (P9).
    Windowed,
    /// By id and revision, in a durable record. In an inbox, responses are compared with it (P10).
    Recorded,
}

impl Policy {
    pub(crate) const BROKER: Self = Self {
        max_entries: usize::MAX,
        attribution: Rules {
            ambiguous: Ambiguous::Timeouts,
            successes_per_failure: 10,
            max_evidence_age: Duration::from_mins(10),
            corroborates_outages: false,
        },
        retry: Retry { verdict: Patience::verdict, error_code: None, keeps_throttled: true },
        expiry: Expiry::SpendsAttempt,
        prefetch: Prefetch::Capacity,
        identity: Identity::Windowed,
    };

    pub(crate) const HANDLER: Self = Self {
        max_entries: 1,
        attribution: Rules {
            ambiguous: Ambiguous::Failures,
            successes_per_failure: 0,
            max_evidence_age: Duration::MAX,
            corroborates_outages: true,
        },
        retry: Retry {
            verdict: Patience::handler_verdict,
            error_code: Some(ErrorCode::HandlerFailed),
            keeps_throttled: false,
        },
        expiry: Expiry::Refunds,
        prefetch: Prefetch::Slots,
        identity: Identity::Recorded,
    };

    pub(crate) fn of(publisher: &impl Publisher, destination: &Destination) -> Self {
        if publisher.is_handler(destination) { Self::HANDLER } else { Self::BROKER }
    }
}

/// A set of aggregate types. The empty name stands for all of them, also in SQL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TypeSet(Vec<String>);

impl TypeSet {
    /// `None`: all types.
    pub(crate) fn new(names: Option<Vec<String>>) -> Self {
        Self(names.unwrap_or_else(|| vec![String::new()]))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    pub(crate) fn contains(&self, message: &Message) -> bool {
        self.0.iter().any(|name| name.is_empty() || *name == message.aggregate_type)
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0.iter().any(String::is_empty)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

//! Everything in which the dispatcher treats destinations differently, as one value.
//!
//! | | broker | handler |
//! |---|---|---|
//! | requests in flight | `--concurrency`, or an inbox's connections | an adaptive limit below `--concurrency` |
//! | messages per request | the publisher's limit | one, or runs for 150 ms of work |
//! | failures that are attributed by comparison | timeouts | most |
//! | own errors and deferrals | delay only their message | slow the retries of their event type |
//! | an expired lease | spends an attempt | spends none |
//! | claimed ahead | the dispatcher's capacity | free slots, plus 250 to 500 ms of work |
//! | a duplicate is recognized by | its id | its id and revision, in a durable record |
//!
//! A handler's destination for one event type has a fixed limit, and one message per request.
//!
//! A destination that *accepts runs* never takes a message after an earlier one of its aggregate has
//! failed. So its requests can have whole lanes without a risk to P2.

use std::time::Duration;

use super::attribution::{Ambiguous, AttributionRules};
use crate::inbox::handler;
use crate::message::Message;
use crate::model::error_code::ErrorCode;
use crate::model::outcome::{Outcome, Patience, Trouble, Verdict};
use crate::publisher::{Destination, Publisher, SelectedEventType};

const MAX_GATHER: Duration = Duration::from_millis(15);

/// How one destination is served. It is chosen once, and the stages read only its fields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    pub(crate) packing: Packing,
    pub(crate) concurrency: Concurrency,
    /// In steady traffic, new messages gather at least this long before they are claimed.
    min_gather: Duration,
    /// How a failure is attributed to the message or the destination (P7).
    pub(crate) attribution: AttributionRules,
    pub(crate) retry: RetryRules,
    pub(crate) expiry: Expiry,
    pub(crate) prefetch: Prefetch,
    pub(crate) identity: Identity,
}

/// What a request may contain, within the publisher's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packing {
    /// One message.
    Single,
    /// The heads of lanes, and their successors only with group batching or for an inbox that waits.
    Heads,
    /// Whole runs.
    Runs,
    /// Runs that the destination handles one message after another, and so only what takes a short time.
    TimedRuns,
    /// The same for functions that share a transaction, and so gain from a full request.
    SharedRuns,
}

impl Packing {
    pub(crate) const fn has_runs(self) -> bool {
        matches!(self, Self::Runs | Self::TimedRuns | Self::SharedRuns)
    }
}

/// How many requests are in flight, unless the destination throttles them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Concurrency {
    /// The configured maximum.
    Fixed,
    /// As many as the destination can work on, up to that maximum.
    Adaptive,
}

/// How an attributed failure is retried.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryRules {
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
        packing: Packing::Heads,
        concurrency: Concurrency::Fixed,
        min_gather: Duration::from_millis(1),
        attribution: AttributionRules {
            ambiguous: Ambiguous::Timeouts,
            successes_per_failure: 10,
            max_evidence_age: Duration::from_mins(10),
            corroborates_outages: false,
            owns_timeouts: false,
        },
        retry: RetryRules { verdict: Patience::verdict, error_code: None, keeps_throttled: true },
        expiry: Expiry::SpendsAttempt,
        prefetch: Prefetch::Capacity,
        identity: Identity::Windowed,
    };

    pub(crate) const HANDLER: Self = Self {
        packing: Packing::Single,
        concurrency: Concurrency::Adaptive,
        min_gather: Duration::from_millis(5),
        attribution: AttributionRules {
            ambiguous: Ambiguous::Failures,
            successes_per_failure: 0,
            max_evidence_age: Duration::MAX,
            corroborates_outages: true,
            owns_timeouts: false,
        },
        retry: RetryRules {
            verdict: Patience::handler_verdict,
            error_code: Some(ErrorCode::HandlerFailed),
            keeps_throttled: false,
        },
        expiry: Expiry::Refunds,
        prefetch: Prefetch::Slots,
        identity: Identity::Recorded,
    };

    /// How long new messages gather in steady traffic. On average, a message waits half of that.
    pub(crate) fn gather(&self, round_trip: Duration) -> Duration {
        (round_trip * 2 / 3).clamp(self.min_gather, MAX_GATHER)
    }

    /// Whether a request calls a Rust function in the dispatcher's own process.
    pub(crate) const fn is_in_process(&self) -> bool {
        self.attribution.owns_timeouts
    }

    pub(crate) fn of(publisher: &impl Publisher, destination: &Destination) -> Self {
        let shares_transactions = destination.route().is_clone_of(&handler::IN_PROCESS_SHARING);
        let mut policy = match (publisher.is_handler(destination), publisher.accepts_runs(destination)) {
            (true, true) if shares_transactions => Self { packing: Packing::SharedRuns, ..Self::HANDLER },
            (true, true) => Self { packing: Packing::TimedRuns, ..Self::HANDLER },
            (true, false) => Self::HANDLER,
            // A request is a transaction, which costs a database more than its round trip suggests.
            (false, true) => Self { packing: Packing::Runs, min_gather: MAX_GATHER, ..Self::BROKER },
            (false, false) => Self::BROKER,
        };
        if destination.event_type().is_some() {
            policy.concurrency = Concurrency::Fixed;
            policy.retry.verdict = call_verdict;
        }

        // A function in this process reports a wait for its pool separately, so no queue explains its timeout.
        policy.attribution.owns_timeouts = shares_transactions || destination.route().is_clone_of(&handler::IN_PROCESS);
        policy
    }
}

/// A throttled call needs no growing delay, since its whole event type pauses.
fn call_verdict(patience: &Patience, message: &Message, outcome: Outcome, wait: Duration) -> Option<Verdict> {
    let is_throttled = matches!(outcome, Outcome::Unavailable { trouble: Trouble::Throttled, .. });
    let mut verdict = patience.handler_verdict(message, outcome, wait)?;
    if let Verdict::Defer { delay, .. } = &mut verdict
        && is_throttled
    {
        *delay = wait;
    }
    Some(verdict)
}

/// Stands between an aggregate type and an event type in a name of a [`TypeSet`], as in `rules.sql`.
const EVENT_TYPE_SEPARATOR: char = '\x1F';

/// A set of aggregate types, and of event types within one. The empty name stands for all, also in SQL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TypeSet(Vec<String>);

impl TypeSet {
    /// `None`: all types.
    pub(crate) fn new(names: Option<Vec<String>>) -> Self {
        Self(names.unwrap_or_else(|| vec![String::new()]))
    }

    pub(crate) fn of_event_type(selected: &SelectedEventType) -> Self {
        Self(vec![format!("{}{EVENT_TYPE_SEPARATOR}{}", selected.aggregate_type, selected.event_type)])
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    pub(crate) fn contains(&self, message: &Message) -> bool {
        self.0.iter().any(|name| match name.strip_prefix(message.aggregate_type.as_str()) {
            Some("") => true,
            Some(rest) => rest.strip_prefix(EVENT_TYPE_SEPARATOR) == Some(&message.event_type),
            None => name.is_empty(),
        })
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0.iter().any(String::is_empty)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gathering_follows_the_round_trip() {
        let gather = |ms| Policy::BROKER.gather(Duration::from_millis(ms)).as_millis();
        assert_eq!([0, 3, 15, 900].map(gather), [1, 2, 10, 15]);
    }
}

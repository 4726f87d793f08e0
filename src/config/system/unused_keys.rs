//! Finds the keys of `outbox.toml` that can have no effect where they stand.
//!
//! A key applies to the parts below it that do not set it again. It has an effect if one of those has what
//! the key is about, such as a direct route for `heal-limit`. Where an unset variable or a missing route
//! hides a part's destinations, they can be anything.

use std::collections::{BTreeMap, BTreeSet};

use tracing::warn;

use super::reconciling::ScheduleArgs;
use super::{Part, System};
use crate::model::check::{Check, State};
use crate::model::moment::Moment;
use crate::repair::reconcile::Scope;
use crate::transport::{Kind, Traits};

/// A remedy names only the first parts that could use a key.
const MAX_NAMED: usize = 5;

/// A key in a table that encloses a part.
#[derive(Clone, Debug)]
pub(crate) struct WrittenKey {
    pub(crate) name: String,
    /// The file and the line.
    pub(crate) place: String,
    /// A nearer table sets it again for this part.
    pub(crate) is_overridden: bool,
}

/// What a part must have for a key to take effect.
#[derive(Clone, Copy, Debug)]
enum Need {
    Nothing,
    DirectRoute,
    Webhook,
    /// A webhook, or a Rust function.
    Handler,
    Broker,
    Aws,
    SnsTopic,
    Kafka,
    SourceQueue,
    SourceTopic,
    /// An inbox of the file gets its messages.
    Consumer,
    /// A consumer that a schedule compares.
    Schedule,
}

impl Need {
    fn of(key: &str) -> Self {
        match key {
            "heal-limit" => Self::DirectRoute,
            "max-defer-age" => Self::Handler,
            "group-batching" => Self::Broker,
            "expected-rate" => Self::Aws,
            "sns-safe-attributes" => Self::SnsTopic,
            "visibility-timeout" => Self::SourceQueue,
            "kafka-group" | "kafka-start-at" | "kafka-id-header" | "kafka-content-type" => Self::SourceTopic,
            "reconcile-every" => Self::Consumer,
            _ if key.starts_with("kafka-") => Self::Kafka,
            _ if key.starts_with("webhook-") => Self::Webhook,
            _ if key.starts_with("reconcile-") => Self::Schedule,
            _ => Self::Nothing,
        }
    }

    fn is_met_by(self, part: &Part, system: &System) -> bool {
        let sends_to = |kind: Kind| may_send_to(part, kind);
        let sends_to_any =
            |fits: fn(Traits) -> bool| Kind::ALL.iter().any(|kind| fits(kind.traits()) && sends_to(*kind));
        let reads_topics = part.inbox.as_ref().is_some_and(|inbox| !inbox.kafka_topics.is_empty());

        match self {
            Self::Nothing => true,
            Self::DirectRoute => sends_to(Kind::Inbox),
            Self::Webhook => sends_to(Kind::Webhook),
            Self::Handler => sends_to_any(|traits| traits.is_handler) || part.has_embedded_handler(),
            Self::Broker => sends_to_any(|traits| traits.is_broker),
            Self::Aws => sends_to_any(|traits| traits.has_rate_quota),
            Self::SnsTopic => sends_to(Kind::Sns),
            Self::Kafka => sends_to(Kind::Kafka) || reads_topics,
            Self::SourceQueue => part.inbox.as_ref().is_some_and(|inbox| !inbox.queues.is_empty()),
            Self::SourceTopic => reads_topics,
            Self::Consumer | Self::Schedule if part.is_inbox() => false,
            Self::Consumer => {
                has_hidden_destination(part) || part.destinations().any(|to| !system.readers(part, to).is_empty())
            }
            Self::Schedule => has_hidden_destination(part) || system.is_reconciled(part),
        }
    }

    /// The parts that meet it.
    const fn description(self) -> &'static str {
        match self {
            Self::Nothing => "any outbox or inbox",
            Self::DirectRoute => "the outbox that sends on a direct route",
            Self::Webhook => "an outbox or inbox with a webhook",
            Self::Handler => "an outbox or inbox with a webhook or an embedded handler",
            Self::Broker => "an outbox that sends to SQS, SNS or Kafka",
            Self::Aws => "an outbox that sends to SQS or SNS",
            Self::SnsTopic => "an outbox that sends to SNS",
            Self::Kafka => "an outbox or inbox that uses Kafka",
            Self::SourceQueue => "an inbox with a `queue-url`",
            Self::SourceTopic => "an inbox with a `kafka-topic`",
            Self::Consumer => "an outbox that sends to an inbox of the file",
            Self::Schedule => "an outbox that is reconciled with an inbox of the file",
        }
    }
}

/// Whether the file leaves a destination to a variable that is not set here, or to the options of `run`.
fn has_hidden_destination(part: &Part) -> bool {
    part.routes.is_empty() && !part.has_embedded_handler() || part.destinations().any(|to| Kind::of(to).is_none())
}

fn may_send_to(part: &Part, kind: Kind) -> bool {
    let is_possible = kind.traits().is_handler || !part.is_inbox();
    is_possible && (has_hidden_destination(part) || part.destinations().any(|to| kind.matches(to)))
}

/// A warning for each such key that encloses a selected part.
pub(crate) fn checks(system: &System) -> Vec<Check> {
    // A part that is not selected can use a key too.
    let mut applied_to = BTreeMap::<_, Vec<_>>::new();
    for part in system.parts() {
        for key in part.keys.iter().filter(|key| !key.is_overridden) {
            applied_to.entry((&key.place, &key.name)).or_default().push(part);
        }
    }

    // A producer's process shows a limit that was meant for it, and stands under its consumer.
    let links = system.links();
    let consumers = links.iter().filter(|link| link.outbox.is_selected && link.is_direct()).map(|link| link.inbox);
    let misplaced_limits = consumers.flat_map(|inbox| &inbox.keys).filter(|key| key.name == "heal-limit");
    let keys = system.selected().into_iter().flat_map(|part| &part.keys).chain(misplaced_limits);

    let mut checks = Vec::new();
    let mut seen = BTreeSet::new();
    for WrittenKey { name, place, .. } in keys {
        if !seen.insert((place, name)) {
            continue;
        }
        let need = Need::of(name);
        let reason = match applied_to.get(&(place, name)) {
            Some(parts) if parts.iter().any(|part| has_effect(name, part, system)) => continue,
            Some(parts) if parts.iter().any(|part| lacks_only_schedule(need, part, system)) => {
                "no reconciliation is scheduled: set `reconcile-every` too, or remove it".to_owned()
            }
            Some(_) => format!("it is only for {}: {}", need.description(), remedy(need, system)),
            None => "every table below sets it again: remove it".to_owned(),
        };
        checks.push(Check::new("keys", State::Warning, format!("{place}: `{name}` has no effect here; {reason}")));
    }
    checks
}

fn has_effect(key: &str, part: &Part, system: &System) -> bool {
    let need = if is_read_by_reconcile_command(key, part) { Need::Consumer } else { Need::of(key) };
    need.is_met_by(part, system)
}

/// `outbox reconcile` needs no schedule, and takes some values of these keys as its defaults.
fn is_read_by_reconcile_command(key: &str, part: &Part) -> bool {
    // A variable that is not set here can have any value.
    let schedule = || part.options::<ScheduleArgs>().ok();
    match key {
        "reconcile-older-than" => schedule().is_none_or(|it| it.older_than.0 < Scope::default().older_than),
        "reconcile-since" => schedule().is_none_or(|it| matches!(it.since, Some(Moment::At(_)))),
        _ => false,
    }
}

fn lacks_only_schedule(need: Need, part: &Part, system: &System) -> bool {
    matches!(need, Need::Schedule) && Need::Consumer.is_met_by(part, system)
}

fn remedy(need: Need, system: &System) -> String {
    let users = system.parts().iter().filter(|part| need.is_met_by(part, system));
    let names: Vec<_> = users.take(MAX_NAMED).map(Part::name).collect();
    if names.is_empty() { "remove it".to_owned() } else { format!("remove it, or move it to {}", names.join(" or ")) }
}

/// For a command that prints no report of checks.
pub(crate) fn log(system: &System) {
    for check in checks(system) {
        warn!(warning = check.finding, "a key of the file has no effect");
    }
}

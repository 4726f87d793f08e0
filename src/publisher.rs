//! The [`Publisher`] trait and its implementations for SQS, SNS, Kafka, webhooks and tests.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use crate::message::Message;
use crate::model::outcome::Outcome;

pub(crate) mod entry;
mod limits;
pub(crate) mod link;
pub mod recording;
pub(crate) mod rejection;
pub(crate) mod routes;

pub use limits::Limits;
pub use recording::RecordingPublisher;
pub use routes::Routes;

#[cfg(feature = "webhook")]
#[doc(inline)]
pub use crate::transport::webhook::{self, WebhookPublisher};
#[cfg(feature = "sqs")]
#[doc(inline)]
pub use crate::transport::{
    lines::{self, LinePublisher},
    sqs::{self, SqsPublisher},
};
#[cfg(feature = "sns")]
#[doc(inline)]
pub use crate::transport::{
    routed::{self, RoutedPublisher},
    sns::{self, SnsPublisher},
};

/// The publisher for Kafka topics, and its settings.
#[cfg(feature = "kafka")]
pub mod kafka {
    pub use crate::transport::kafka::KafkaPublisher;
    pub use crate::transport::kafka::settings::{Cluster, KafkaError, Mechanism};
}
#[cfg(feature = "kafka")]
pub use kafka::KafkaPublisher;

/// An SQS queue URL, an SNS topic ARN, `kafka:TOPIC`, a webhook's name, or a name defined by a custom
/// publisher. Each request goes to one destination.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Destination(Arc<Names>);

#[derive(Debug)]
struct Names {
    name: Box<str>,
    label: Box<str>,
    /// Set if it takes one event type of another destination, which is the first of the two.
    selection: Option<(Destination, SelectedEventType)>,
    /// Set if its messages get a [`link`]. A publisher that wraps ours passes it on without knowing.
    link_source: Option<Box<str>>,
}

impl Names {
    fn identity(&self) -> (&str, Option<&(Destination, SelectedEventType)>) {
        (&self.name, self.selection.as_ref())
    }
}

impl PartialEq for Names {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for Names {}

impl Hash for Names {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl Ord for Names {
    fn cmp(&self, other: &Self) -> Ordering {
        self.identity().cmp(&other.identity())
    }
}

impl PartialOrd for Names {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// An event type that has a destination of its own, with its own limit and circuit breaker.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct SelectedEventType {
    pub(crate) aggregate_type: String,
    pub(crate) event_type: String,
    /// Its requests in flight. `None`: the dispatcher's `concurrency`.
    pub(crate) concurrency: Option<u32>,
    /// How long the steps of one request can take together. Each has a timeout of its own.
    pub(crate) max_duration: Duration,
}

impl SelectedEventType {
    pub(crate) fn has(&self, message: &Message) -> bool {
        self.event_type == message.event_type && self.aggregate_type == message.aggregate_type
    }
}

impl Destination {
    /// Creates a destination with this name.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self(Arc::new(Names { name: name.into(), label: label(name).into(), selection: None, link_source: None }))
    }

    /// A queue or topic whose messages name their predecessors under this source.
    pub(crate) fn with_links(name: &str, source: &str) -> Self {
        let link_source = Some(source.into());
        Self(Arc::new(Names { name: name.into(), label: label(name).into(), selection: None, link_source }))
    }

    /// The source in its messages' links. `None` if they get none.
    pub(crate) fn link_source(&self) -> Option<&str> {
        self.0.link_source.as_deref()
    }

    /// A destination for one event type of this one, such as `handler:order.OrderPlaced`.
    ///
    /// Only this dispatcher's limits, breakers and metrics tell the two apart. To the database, an aggregate
    /// type has one destination: route leases, holds and a done message all name the [route](Self::route).
    pub(crate) fn for_event_type(&self, selected: SelectedEventType) -> Self {
        let name = format!("{}:{}.{}", self.label(), selected.aggregate_type, selected.event_type);
        let selection = Some((self.clone(), selected));
        Self(Arc::new(Names { label: name.as_str().into(), name: name.into(), selection, link_source: None }))
    }

    /// The event type that selects it, if one does.
    pub(crate) fn event_type(&self) -> Option<&SelectedEventType> {
        self.0.selection.as_ref().map(|(_, selected)| selected)
    }

    /// The destination of its whole aggregate type: itself, unless an event type selects it.
    pub(crate) fn route(&self) -> &Self {
        self.0.selection.as_ref().map_or(self, |(route, _)| route)
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.name
    }

    /// The metric label, without host, region or account: the queue name (the last segment of its
    /// URL), or `sns:` followed by the topic name. A webhook's label is its whole name.
    #[must_use]
    pub fn label(&self) -> &str {
        &self.0.label
    }

    /// Unlike `==`, this is false for a destination that only has the same name.
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// See [`Destination::label`].
fn label(name: &str) -> String {
    match name.strip_prefix("arn:").and_then(|arn| arn.split(':').nth(1)) {
        // A queue may have the same name.
        Some("sns") => format!("sns:{}", name.rsplit(':').next().unwrap_or_default()),
        _ => name.rsplit('/').next().unwrap_or(name).to_owned(),
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Sends messages to a broker.
///
/// A dispatcher has at most one request in flight per aggregate. By default a request contains at
/// most one message per aggregate, so a partial failure cannot reorder them. For an SQS queue whose inbox waits, with
/// [`group_batching`](crate::DispatcherConfig::group_batching), or if the destination
/// [accepts runs](Self::accepts_runs), it can contain several consecutive messages of an aggregate,
/// adjacent and in order.
pub trait Publisher: Send + Sync + 'static {
    /// The message's destination, which must depend only on its aggregate type. `None` means that
    /// there is no route, and is treated as an outage.
    fn destination(&self, message: &Message) -> Option<Destination>;

    /// All destinations known in advance. Their metrics are exported from startup.
    fn destinations(&self) -> Vec<Destination> {
        Vec::new()
    }

    /// The aggregate types routed to this destination, or `None` (the default) for all types. They
    /// are not claimed while the destination is unavailable.
    fn aggregate_types(&self, _destination: &Destination) -> Option<Vec<String>> {
        None
    }

    /// The limits of one request to this destination.
    fn limits(&self, destination: &Destination) -> Limits;

    /// The bytes this message adds to a request.
    fn size(&self, message: &Message) -> usize;

    /// The prefix of its deduplication ids. The dispatcher records it, so that a resend under
    /// another source is rejected.
    fn source_name(&self) -> Option<&str> {
        None
    }

    /// The OpenTelemetry `messaging.system` value. Used only in spans.
    fn system(&self) -> &'static str {
        "unknown"
    }

    /// The `messaging.system` value for one destination, if the publisher uses several brokers.
    fn system_of(&self, _destination: &Destination) -> &'static str {
        self.system()
    }

    /// Whether a request may have a run: as many consecutive messages of one aggregate as fit. Return
    /// `true` only if the destination never accepts one of them after an earlier one has failed (P2),
    /// for example because it stores them in one transaction.
    ///
    /// In a request of several messages, any of them may then be [`Untried`](Outcome::Untried). A
    /// message that has failed, or was rolled back with one that did, is sent alone from then on.
    fn accepts_runs(&self, _destination: &Destination) -> bool {
        false
    }

    /// Whether the destination runs application code. A failure there may be a bad deployment, so it
    /// counts against a message only while others succeed (P7). It gets one message per request,
    /// unless it [accepts runs](Self::accepts_runs).
    ///
    /// It must be among [`destinations`](Self::destinations), or its messages get no revision.
    fn is_handler(&self, _destination: &Destination) -> bool {
        false
    }

    /// Whether order depends on the destination dropping duplicates for five minutes, as SQS does. The
    /// lease is then limited to 150 s (P9). Return `false` if every consumer drops duplicates itself.
    fn has_deduplication_window(&self, destination: &Destination) -> bool {
        !self.is_handler(destination)
    }

    /// The rest of a pause that the destination has requested. No request starts meanwhile.
    fn retry_after(&self, _destination: &Destination) -> Option<Duration> {
        None
    }

    /// The size of the connection pool in this process, if each request needs one of its connections.
    fn pool_size(&self, _destination: &Destination) -> Option<u32> {
        None
    }

    /// Sends messages in one request and returns exactly one outcome per message, in input order.
    ///
    /// Messages of one aggregate are adjacent and must be submitted in that order. If one fails,
    /// withhold any later ones that are not yet sent, and return [`Untried`](Outcome::Untried) for
    /// them. If the broker has already accepted a later one, return `Published` for it: the
    /// dispatcher reports the order gap.
    ///
    /// Return [`Published`](Outcome::Published) only for messages that the broker acknowledged
    /// individually. Use the same deduplication id for every attempt of a message (P9).
    ///
    /// Report every failure as an [`Outcome`]. A panic counts as
    /// [`Unclassified`](Outcome::Unclassified) for the whole request. The future is dropped when the
    /// publish timeout expires.
    fn publish(&self, destination: &Destination, messages: &[Message]) -> impl Future<Output = Vec<Outcome>> + Send;
}

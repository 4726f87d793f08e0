//! The [`Publisher`] trait and its implementations for SQS, SNS, webhooks and tests.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use self::sqs::url;
use crate::message::Message;
use crate::model::outcome::Outcome;

#[cfg(feature = "sqs")]
pub(crate) mod aws;
pub mod batch;
#[cfg(feature = "sqs")]
pub mod lines;
#[cfg(feature = "sqs")]
mod preflight;
pub mod recording;
pub(crate) mod rejection;
#[cfg(feature = "sns")]
pub mod routed;
#[cfg(feature = "sns")]
pub mod sns;
#[cfg(feature = "sqs")]
pub mod sqs;
#[cfg(feature = "webhook")]
pub mod webhook;

#[doc(inline)]
pub use batch::Limits;
#[cfg(feature = "sqs")]
pub use lines::LinePublisher;
pub use recording::RecordingPublisher;
#[cfg(feature = "sns")]
pub use routed::RoutedPublisher;
#[cfg(feature = "sns")]
pub use sns::SnsPublisher;
#[cfg(feature = "sqs")]
pub use sqs::SqsPublisher;
#[cfg(feature = "webhook")]
pub use webhook::WebhookPublisher;

/// The start of every webhook's name.
pub(crate) const WEBHOOK_PREFIX: &str = "webhook:";

/// The identity of every webhook.
pub(crate) const ANY_WEBHOOK: &str = "a webhook";

/// An SQS queue URL, an SNS topic ARN, a webhook's name, or a name defined by a custom publisher.
/// Each request goes to one destination.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Destination(Arc<Names>);

#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Names {
    name: Box<str>,
    label: Box<str>,
}

impl Destination {
    /// Creates a destination with this name.
    #[must_use]
    pub fn new(name: &str) -> Self {
        let label = match name.strip_prefix("arn:").and_then(|arn| arn.split(':').nth(1)) {
            // a queue of the same name is another place
            Some("sns") => format!("sns:{}", name.rsplit(':').next().unwrap_or_default()).into(),
            _ => name.rsplit('/').next().unwrap_or(name).into(),
        };
        Self(Arc::new(Names { name: name.into(), label }))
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

    /// What dispatchers compare to agree on a route. It is the same for one queue behind any
    /// endpoint, and differs between regions and accounts.
    pub(crate) fn identity(&self) -> String {
        // A handler has finished when it responds, so a change of handler cannot reorder.
        if self.label().starts_with(WEBHOOK_PREFIX) {
            return ANY_WEBHOOK.to_owned();
        }
        #[cfg(feature = "sqs")]
        if let Ok(url) = url::QueueUrl::parse(self.as_str()) {
            let region = url.region().filter(|_| url.is_at_aws());
            let parts = [region, self.as_str().rsplit('/').nth(1), Some(self.label())];
            return parts.into_iter().flatten().collect::<Vec<_>>().join("/");
        }
        if self.as_str().starts_with("arn:") { self.as_str() } else { self.label() }.to_owned()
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
/// most one message per aggregate, so a partial failure cannot reorder them. With
/// [`group_batching`](crate::DispatcherConfig::group_batching), it can contain several consecutive
/// messages of an aggregate, adjacent and in order.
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

    /// Whether the destination runs application code, one message per request. A failure there may
    /// be a bad deployment, so it counts against a message only while others succeed (P7).
    ///
    /// It must be among [`destinations`](Self::destinations), or its messages get no revision.
    fn is_handler(&self, _destination: &Destination) -> bool {
        false
    }

    /// The rest of a pause that the destination has requested. No request starts meanwhile.
    fn retry_after(&self, _destination: &Destination) -> Option<Duration> {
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

#[cfg(all(test, feature = "sqs"))]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_identified_by_region_account_and_name() {
        for host in ["sqs.eu-west-1.amazonaws.com", "vpce-1.sqs.eu-west-1.vpce.amazonaws.com"] {
            let queue = Destination::new(&format!("https://{host}/123/orders.fifo"));
            assert_eq!(queue.identity(), "eu-west-1/123/orders.fifo");
        }
    }
}

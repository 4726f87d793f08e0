//! The port to a broker: one outcome per message, and no error that escapes classification.

use std::fmt;
use std::sync::Arc;

use crate::message::Message;
use crate::model::outcome::Outcome;

pub mod batch;
pub mod recording;

#[cfg(feature = "sqs")]
mod aws;
#[cfg(feature = "sqs")]
pub mod lines;
#[cfg(feature = "sqs")]
mod preflight;
#[cfg(feature = "sqs")]
mod queue_url;
#[cfg(feature = "sns")]
pub mod routed;
#[cfg(feature = "sns")]
pub mod sns;
#[cfg(feature = "sqs")]
pub mod sqs;
#[cfg(feature = "sns")]
mod topic_arn;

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

/// Where messages go: an SQS queue URL, the ARN of an SNS topic, or whatever else a publisher knows. Requests never mix destinations.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Destination(Arc<Names>);

#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Names {
    name: Box<str>,
    label: Box<str>,
}

impl Destination {
    /// A destination by its name.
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

    /// What metrics name it, without host, region and account: of an SQS queue URL the queue's name, which is the part after the last
    /// slash; of an SNS topic `sns:` and its name.
    #[must_use]
    pub fn label(&self) -> &str {
        &self.0.label
    }

    /// What dispatchers compare to agree on a route. It is the same for one queue behind any
    /// endpoint, and differs between regions and accounts.
    pub(crate) fn identity(&self) -> String {
        #[cfg(feature = "sqs")]
        if let Ok(url) = queue_url::QueueUrl::parse(self.as_str()) {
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

/// A broker, as the dispatcher sees it.
///
/// The dispatcher never has two requests in flight that hold messages of one aggregate. Strictly (the default), a
/// request holds at most one message of an aggregate, so a partial failure cannot reorder. With group batching it holds
/// up to [`group_batching`](crate::DispatcherConfig::group_batching) of them: consecutive, side by side, in order.
pub trait Publisher: Send + Sync + 'static {
    /// Where this message goes: always the same for the same aggregate type. `None`: there is no route for it, which
    /// counts as an outage of its destination.
    fn destination(&self, message: &Message) -> Option<Destination>;

    /// Every destination there is, if that is known before the first message: their metrics are there from the start then.
    fn destinations(&self) -> Vec<Destination> {
        Vec::new()
    }

    /// The aggregate types that go to this destination; `None`, unless overridden: all of them. While the destination is
    /// down, nothing of these is claimed.
    fn aggregate_types(&self, _destination: &Destination) -> Option<Vec<String>> {
        None
    }

    /// What one request to this destination can carry.
    fn limits(&self, destination: &Destination) -> Limits;

    /// The bytes this message adds to a request.
    fn size(&self, message: &Message) -> usize;

    /// The kind of broker, as OpenTelemetry's `messaging.system` names it. For spans only.
    fn system(&self) -> &'static str {
        "unknown"
    }

    /// The kind of broker behind this destination, where a publisher knows several.
    fn system_of(&self, _destination: &Destination) -> &'static str {
        self.system()
    }

    /// Sends messages in one request and reports what became of each: exactly one outcome per message, in the order given.
    ///
    /// Messages of one aggregate are side by side in `messages`, and have to be offered to the broker in that order. A
    /// publisher that finds out that one of them cannot go sends none behind it that it can still hold back, and says
    /// [`Untried`](Outcome::Untried) of those. A later one that the broker accepted although an earlier one failed is
    /// `Published` all the same: the dispatcher reports the gap.
    ///
    /// Every failure is an [`Outcome`]. A message the broker did not confirm by name is not
    /// [`Published`](Outcome::Published). The same message always carries the same deduplication id (P9). A panic
    /// counts as [`Unclassified`](Outcome::Unclassified) for every message of the request. The future is dropped when
    /// the publish timeout ends.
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

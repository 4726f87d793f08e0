//! The publisher for Amazon SQS FIFO queues. AWS types stay in this file and the ones below it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::aws::MAX_ENTRIES;
use super::aws::batches::Batches;
use super::aws::client::{credentials, load};
use super::aws::reply::REFUSED;
pub use super::aws::routes::Routes;
use super::aws::routes::Targets;
use super::preflight::{self, UNSENDABLE};
use super::{Destination, Limits, Publisher};
use crate::message::Message;
use crate::model::check::Check;
use crate::model::outcome::Outcome;
use crate::sendable::MAX_BYTES;

mod attributes;
mod check;
mod client;
mod connect;
mod durability;
mod endpoint;
mod error;
mod queue;
#[cfg(feature = "sns")]
pub(super) mod subscribed;

#[cfg(feature = "sns")]
pub(super) use connect::check_source;
pub use error::SqsError;
use queue::Queues;

/// Credentials and region of the AWS default chain, for what the program signs itself. Not part of the interface: its types are the SDK's.
///
/// # Errors
/// There are no credentials. The error is one sentence with the remedy, and shows none.
#[doc(hidden)]
pub async fn identity() -> Result<(aws_sdk_sqs::config::Credentials, Option<String>), SqsError> {
    connect::check_authorities()?;
    let config = load(None, None).await;
    Ok((credentials(&config).await.ok_or(SqsError::NoCredentials)?, config.region().map(ToString::to_string)))
}

/// Whether a message that died of this error was never taken by SQS or SNS: it was not sent, or refused for its contents.
#[must_use]
pub fn is_refusal(last_error: &str) -> bool {
    let is_refused = |service: &str| last_error.strip_prefix(service).is_some_and(|text| text.starts_with(REFUSED));
    last_error.starts_with(UNSENDABLE) || is_refused("SQS") || is_refused("SNS")
}

/// Sends to SQS FIFO queues. Clones share one client.
///
/// The aggregate id is the message group id and `{source}-{row id}` the deduplication id. The body is the payload,
/// byte for byte. Attributes: `outbox-id` (Number), `event-type`, `aggregate-type`, then the headers (String); and, unless there are
/// seven headers, one of that name, or no byte to spare, `created-at` (String).
#[derive(Clone)]
pub struct SqsPublisher {
    shared: Arc<Shared>,
}

struct Shared {
    targets: Targets,
    batches: Batches<Queues>,
}

/// The client is left out: it knows credentials.
impl fmt::Debug for SqsPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shared { targets, batches } = &*self.shared;
        f.debug_struct("SqsPublisher")
            .field("source", &batches.source)
            .field("targets", targets)
            .finish_non_exhaustive()
    }
}

impl SqsPublisher {
    /// Loads region, credentials and endpoint by the AWS default chain and checks every queue.
    ///
    /// Where no endpoint is configured (`AWS_ENDPOINT_URL_SQS`), requests go to the host that the queue's URL names, be it a
    /// VPC endpoint or a stand-in for tests. Where no region is configured, it is that of the URL.
    ///
    /// `source` names this outbox: two outboxes may feed one queue if their names differ. 1-107 ASCII letters, digits
    /// and punctuation. A request with the SDK's own retry takes less than `publish_timeout`.
    ///
    /// # Errors
    /// There is no region or no credentials, a URL is not that of a queue in this region, or a queue is missing, not
    /// FIFO or not to be read. Each error is one sentence with the remedy, and shows no credentials.
    pub async fn connect(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SqsError> {
        connect::connect(None, &routes, source, publish_timeout).await
    }

    /// As [`connect`](Self::connect), at this endpoint and no other: a VPC endpoint, or a stand-in for tests.
    ///
    /// # Errors
    /// As [`connect`](Self::connect).
    pub async fn connect_at(
        endpoint: &str,
        routes: Routes,
        source: &str,
        publish_timeout: Duration,
    ) -> Result<Self, SqsError> {
        connect::connect(Some(endpoint), &routes, source, publish_timeout).await
    }

    /// As [`connect`](Self::connect), but refuses only what can never work: routes, source name and region are checked,
    /// and nobody is asked for a queue or for credentials.
    ///
    /// What has to be known of a queue is read before the first message goes there. Until that succeeds, its messages are
    /// [`Unavailable`](Outcome::Unavailable), and those of other queues flow. [`reach`](Self::reach) asks at once.
    ///
    /// # Errors
    /// There is no region or no certificate authority, or a URL is not that of a FIFO queue in this region.
    pub async fn connect_lazy(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SqsError> {
        connect::connect_lazy(None, &routes, source, publish_timeout).await
    }

    /// As [`connect_lazy`](Self::connect_lazy), at this endpoint and no other.
    ///
    /// # Errors
    /// As [`connect_lazy`](Self::connect_lazy).
    pub async fn connect_lazy_at(
        endpoint: &str,
        routes: Routes,
        source: &str,
        publish_timeout: Duration,
    ) -> Result<Self, SqsError> {
        connect::connect_lazy(Some(endpoint), &routes, source, publish_timeout).await
    }

    /// Asks for every queue that has not answered yet, side by side. Returns those that cannot be used now, with the reason;
    /// none: each has answered at least once. Over within 15 s.
    pub async fn reach(&self) -> Vec<(Destination, SqsError)> {
        let asked = self.shared.batches.service.queues.iter().map(|(destination, queue)| async {
            queue.asked.max_bytes().await.err().map(|unusable| (destination.clone(), unusable.error))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Checks credentials and every queue, all of them, whatever is wrong with one; sends nothing. Over within 45 s.
    ///
    /// Whether a message may be sent is asked by a request that SQS has to refuse after it has let the caller in: one
    /// without a group id. `expected_rate` is that of the busiest queue, in messages a second.
    pub async fn checks(routes: &Routes, publish_timeout: Duration, expected_rate: Option<u32>) -> Vec<Check> {
        check::checks(None, routes, publish_timeout, expected_rate).await
    }

    /// As [`checks`](Self::checks), at this endpoint and no other.
    pub async fn checks_at(
        endpoint: &str,
        routes: &Routes,
        publish_timeout: Duration,
        expected_rate: Option<u32>,
    ) -> Vec<Check> {
        check::checks(Some(endpoint), routes, publish_timeout, expected_rate).await
    }

    /// About how many messages a queue of any kind holds: those that wait, those that consumers have received, and delayed ones. SQS counts them
    /// with a delay of up to a minute.
    ///
    /// # Errors
    /// The URL is malformed, or the queue cannot be asked now.
    pub async fn waiting(url: &str) -> Result<u64, SqsError> {
        check::waiting(url).await
    }

    /// Whether this can be the `source` of [`connect`](Self::connect).
    #[must_use]
    pub fn check_source(source: &str) -> Check {
        check::source(source)
    }
}

impl Publisher for SqsPublisher {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.shared.targets.destination(&message.aggregate_type)
    }

    fn destinations(&self) -> Vec<Destination> {
        self.shared.targets.destinations()
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        self.shared.targets.aggregate_types(destination)
    }

    /// The same for every queue: its `MaximumMessageSize` is about single messages.
    fn limits(&self, _destination: &Destination) -> Limits {
        Limits { entries: MAX_ENTRIES, bytes: MAX_BYTES }
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn system(&self) -> &'static str {
        "aws_sqs"
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.shared.batches.publish(destination, messages).await
    }
}

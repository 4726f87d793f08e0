//! Amazon SQS, as a destination and as the source of an inbox.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use self::queue::Queues;
use super::Kind;
use super::aws::batches::Batches;
use super::client::Client;
use crate::message::Message;
use crate::message::validation::preflight;
use crate::model::check::Check;
use crate::model::outcome::Outcome;
use crate::publisher::routes::Targets;
use crate::publisher::{Destination, Limits, Publisher};
use crate::transport::aws::{AwsConfig, credentials};

pub(crate) mod attributes;
pub(super) mod check;
pub(crate) mod client;
pub(crate) mod connect;
pub(crate) mod durability;
pub(crate) mod endpoint;
mod error;
mod queue;
pub(crate) mod receiver;
#[cfg(feature = "sns")]
pub(super) mod subscribed;
pub(crate) mod url;

pub use crate::publisher::routes::Routes;
#[cfg(feature = "sns")]
pub(super) use connect::check_source;
pub use error::SqsError;

/// Credentials and region from the AWS default chain. Internal: it exposes SDK types.
///
/// # Errors
/// No credentials were found.
pub(crate) async fn identity() -> Result<(aws_sdk_sqs::config::Credentials, Option<String>), SqsError> {
    connect::check_authorities(&AwsConfig::DefaultChain)?;
    let config = AwsConfig::DefaultChain.load(None).await;
    Ok((credentials(&config).await.or(Err(SqsError::NoCredentials))?, config.region().map(ToString::to_string)))
}

/// Sends to SQS FIFO queues. Clones share one client.
///
/// The message group id is the aggregate id, the deduplication id is `{source}-{row id}`, and the
/// body is the unmodified payload. The attributes are `outbox-id` (Number), `event-type`,
/// `aggregate-type`, `created-at`, `outbox-link` and the headers (all String). `created-at` is omitted if
/// there is no room for it, or if a header has that name. Only a [`Dispatcher`](crate::Dispatcher) knows the
/// link to a message's predecessor.
#[derive(Clone)]
pub struct SqsPublisher {
    shared: Arc<PublisherState>,
}

struct PublisherState {
    targets: Targets,
    batches: Batches<Queues>,
}

/// Omits the client, which contains credentials.
impl fmt::Debug for SqsPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PublisherState { targets, batches } = &*self.shared;
        f.debug_struct("SqsPublisher")
            .field("source", &batches.source)
            .field("targets", targets)
            .finish_non_exhaustive()
    }
}

impl SqsPublisher {
    /// Loads region, credentials and endpoint from the AWS default chain, and checks every queue.
    ///
    /// The endpoint (`AWS_ENDPOINT_URL_SQS`) defaults to the host of the queue URL, which may be a
    /// VPC endpoint or an emulator. The region defaults to the one in the URL.
    ///
    /// `source` prefixes deduplication ids, so outboxes that share a queue need different sources.
    /// It consists of 1-107 ASCII letters, digits and punctuation. Each request, including the SDK's
    /// retry, completes within `publish_timeout`.
    ///
    /// # Errors
    /// The region or credentials are missing, a URL is invalid or in another region, or a queue is
    /// missing, inaccessible or not FIFO. Errors include a remedy and never contain credentials.
    pub async fn connect(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SqsError> {
        connect::connect(&AwsConfig::DefaultChain, &routes, source, publish_timeout).await
    }

    /// Like [`connect`](Self::connect), with an explicit endpoint such as a VPC endpoint or an
    /// emulator.
    ///
    /// # Errors
    /// See [`connect`](Self::connect).
    pub async fn connect_at(
        endpoint: &str,
        routes: Routes,
        source: &str,
        publish_timeout: Duration,
    ) -> Result<Self, SqsError> {
        connect::connect(&AwsConfig::at(endpoint), &routes, source, publish_timeout).await
    }

    /// Like [`connect`](Self::connect), but validates only the routes, source and region. It does
    /// not load credentials or contact SQS.
    ///
    /// Queue attributes are read before the first send, or by [`reach`](Self::reach). Until that
    /// succeeds, the queue's messages are [`Unavailable`](Outcome::Unavailable). Other queues are
    /// unaffected.
    ///
    /// # Errors
    /// The region or CA certificates are missing, or a URL does not name a FIFO queue in the region.
    pub async fn connect_lazy(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SqsError> {
        connect::connect_lazy(&AwsConfig::DefaultChain, &routes, source, publish_timeout).await
    }

    /// Like [`connect_lazy`](Self::connect_lazy), with an explicit endpoint.
    ///
    /// # Errors
    /// See [`connect_lazy`](Self::connect_lazy).
    pub async fn connect_lazy_at(
        endpoint: &str,
        routes: Routes,
        source: &str,
        publish_timeout: Duration,
    ) -> Result<Self, SqsError> {
        connect::connect_lazy(&AwsConfig::at(endpoint), &routes, source, publish_timeout).await
    }

    /// Concurrently contacts every destination that has not been reached yet, and returns the
    /// failures. An empty result means that each has responded at least once. Takes at most 15 s.
    pub async fn reach(&self) -> Vec<(Destination, SqsError)> {
        self.shared.batches.reach().await
    }

    /// Checks the credentials and every queue, continuing after failures. Publishes nothing, and
    /// takes at most 45 s.
    ///
    /// Send permission is tested with a message that has no group id, which SQS rejects after
    /// authorization. `expected_rate` is in messages per second for the busiest queue.
    pub async fn checks(routes: &Routes, publish_timeout: Duration, expected_rate: Option<u32>) -> Vec<Check> {
        check::checks(&AwsConfig::DefaultChain, routes, publish_timeout, expected_rate).await
    }

    /// Like [`checks`](Self::checks), with an explicit endpoint.
    pub async fn checks_at(
        endpoint: &str,
        routes: &Routes,
        publish_timeout: Duration,
        expected_rate: Option<u32>,
    ) -> Vec<Check> {
        check::checks(&AwsConfig::at(endpoint), routes, publish_timeout, expected_rate).await
    }

    /// The approximate number of visible, in-flight and delayed messages in a FIFO or standard
    /// queue. The count can lag by up to a minute.
    ///
    /// # Errors
    /// The URL is malformed, or the queue cannot be queried.
    pub(crate) async fn waiting(url: &str) -> Result<u64, SqsError> {
        check::waiting(url).await
    }

    /// Validates the `source` argument of [`connect`](Self::connect).
    #[must_use]
    pub(crate) fn check_source(source: &str) -> Check {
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

    /// The same for every queue: `MaximumMessageSize` applies to individual messages.
    fn limits(&self, _destination: &Destination) -> Limits {
        Kind::Sqs.traits().limits
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn source_name(&self) -> Option<&str> {
        Some(&self.shared.batches.source)
    }

    fn system(&self) -> &'static str {
        "aws_sqs"
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.shared.batches.publish(destination, messages).await
    }
}

impl Client for SqsPublisher {
    async fn connect(&self) -> Result<(), String> {
        self.reach().await.first().map_or(Ok(()), |(_, error)| Err(error.to_string()))
    }
}

//! The publisher for Amazon SNS FIFO topics, which fan out to subscribed FIFO queues.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use self::audience::Audience;
use self::topic::{DEFAULT_BYTES, Topics};
use super::aws::batches::Batches;
use super::aws::{AwsConfig, MAX_ENTRIES};
use super::client::Client;
use crate::message::Message;
use crate::message::validation::preflight;
use crate::model::check::{Check, State};
use crate::model::outcome::Outcome;
use crate::publisher::routes::Targets;
use crate::publisher::{Destination, Limits, Publisher};

mod audience;
pub(super) mod check;
mod client;
pub(super) mod connect;
mod error;
mod filter;
#[cfg(feature = "cli")]
pub(crate) mod subscriber;
mod subscription;
mod subscriptions;
mod topic;

pub use crate::publisher::routes::Routes;
pub use error::SnsError;

/// Sends to SNS FIFO topics. Clones share one client.
///
/// Group id, deduplication id, body and attributes are the same as for
/// [`SqsPublisher`](super::sqs::SqsPublisher). Subscriptions with raw delivery receive them unchanged.
///
/// The exception is a value with a double quote, a backslash, a control character or a character above U+FFFF. As a
/// `String`, it would make a filter policy drop the message, so it is sent as `Binary`, in UTF-8. A policy cannot
/// match such an attribute, so a message whose delivery would depend on one is rejected.
#[derive(Clone)]
pub struct SnsPublisher {
    shared: Arc<Shared>,
    batches: Arc<Batches<Topics>>,
}

struct Shared {
    targets: Targets,
    audiences: BTreeMap<Destination, Audience>,
}

/// Omits the client, which contains credentials.
impl fmt::Debug for SnsPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnsPublisher")
            .field("source", &self.batches.source)
            .field("targets", &self.shared.targets)
            .finish_non_exhaustive()
    }
}

impl SnsPublisher {
    /// Loads region, credentials and endpoint from the AWS default chain, and checks every topic.
    /// The region defaults to the one in the ARN.
    ///
    /// For `source` and `publish_timeout`, see
    /// [`SqsPublisher::connect`](super::sqs::SqsPublisher::connect).
    ///
    /// # Errors
    /// The region or credentials are missing, an ARN does not name a FIFO topic in the region, or a
    /// topic is missing or inaccessible. Errors include a remedy and never contain credentials.
    pub async fn connect(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SnsError> {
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
    ) -> Result<Self, SnsError> {
        connect::connect(&AwsConfig::at(endpoint), &routes, source, publish_timeout).await
    }

    /// Like [`connect`](Self::connect), but does not load credentials or contact SNS.
    ///
    /// Topic attributes are read before the first send, or by [`reach`](Self::reach). Until that
    /// succeeds, the topic's messages are [`Unavailable`](Outcome::Unavailable). Other topics are
    /// unaffected.
    ///
    /// # Errors
    /// The region or CA certificates are missing, or an ARN does not name a FIFO topic in the
    /// region.
    pub async fn connect_lazy(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SnsError> {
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
    ) -> Result<Self, SnsError> {
        connect::connect_lazy(&AwsConfig::at(endpoint), &routes, source, publish_timeout).await
    }

    /// Sends `outbox-id` as a `String`, because SNS documents numbers only up to 10^9.
    #[must_use]
    pub fn with_safe_attributes(self) -> Self {
        let topics = Topics { sends_id_as_string: true, ..self.batches.service.clone() };
        Self { batches: Arc::new(Batches::new(topics, &self.batches.source)), ..self }
    }

    /// Lets the messages for these topics wait until they have a subscription.
    pub(super) fn expect_subscriptions(&self, topics: &[String]) {
        let audiences = topics.iter().filter_map(|topic| self.shared.audiences.get(&Destination::new(topic)));
        audiences.for_each(Audience::expect_subscription);
    }

    /// Concurrently contacts every destination that has not been reached yet, and returns the
    /// failures. An empty result means that each has responded at least once. Takes at most 15 s.
    pub async fn reach(&self) -> Vec<(Destination, SnsError)> {
        self.batches.reach().await
    }

    /// Checks the credentials, every topic, its subscriptions and their queues. Publishes nothing,
    /// and takes at most 80 s. Ignore the `large ids` warning if you use
    /// [`with_safe_attributes`](Self::with_safe_attributes).
    ///
    /// Send permission is tested with a message that has no group id, which SNS rejects after
    /// authorization. `expected_rate` is in messages per second for the busiest topic.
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
}

impl Publisher for SnsPublisher {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.shared.targets.destination(&message.aggregate_type)
    }

    fn destinations(&self) -> Vec<Destination> {
        self.shared.targets.destinations()
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        self.shared.targets.aggregate_types(destination)
    }

    /// The topic's message size limit also applies to the request as a whole.
    fn limits(&self, destination: &Destination) -> Limits {
        let topic = self.batches.service.limits.get(destination);
        Limits {
            entries: MAX_ENTRIES,
            bytes: topic.and_then(super::aws::size_limit::SizeLimit::known).unwrap_or(DEFAULT_BYTES),
        }
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn source_name(&self) -> Option<&str> {
        Some(&self.batches.source)
    }

    fn system(&self) -> &'static str {
        "aws.sns"
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let Some(audience) = self.shared.audiences.get(destination) else {
            return self.batches.publish(destination, messages).await;
        };
        let subscriptions = match audience.look_up(&self.batches.service.client, messages).await {
            Ok(Some(subscriptions)) => subscriptions,
            Ok(None) => return self.batches.publish(destination, messages).await,
            Err(outcome) => return vec![outcome; messages.len()],
        };

        let outcomes = self.batches.publish_unless(destination, messages, |it| subscriptions.rejection(it)).await;
        for (message, _) in messages.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_published()) {
            audience.report_doubt(&subscriptions, message);
        }
        outcomes
    }
}

impl Client for SnsPublisher {
    async fn connect(&self) -> Result<(), String> {
        self.reach().await.first().map_or(Ok(()), |(_, error)| Err(error.to_string()))
    }
}

/// The findings of [`SnsPublisher::checks`], for a publisher with safe attributes.
pub(super) fn with_safe_attributes(mut checks: Vec<Check>) -> Vec<Check> {
    for check in checks.iter_mut().filter(|check| check.name == subscriptions::LARGE_IDS) {
        check.state = State::Ok;
        check.finding = "outbox-id is sent as a String".into();
    }
    checks
}

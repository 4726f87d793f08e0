//! The publisher for Amazon SNS FIFO topics, which pass each message on to the FIFO queues that are subscribed.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::aws::MAX_ENTRIES;
use super::aws::batches::Batches;
pub use super::aws::routes::Routes;
use super::aws::routes::Targets;
use super::preflight;
use super::{Destination, Limits, Publisher};
use crate::message::Message;
use crate::model::check::Check;
use crate::model::outcome::Outcome;

mod attributes;
mod check;
mod client;
mod connect;
mod error;
mod exposure;
mod filter;
mod subscription;
mod subscriptions;
mod topic;
mod values;

use attributes::DEFAULT_BYTES;
pub use error::SnsError;
use exposure::Exposure;
use topic::Topics;

/// Sends to SNS FIFO topics. Clones share one client.
///
/// A message has the group, the deduplication id, the body and the attributes that [`SqsPublisher`](super::SqsPublisher) gives it, and queues
/// behind the topic get them unchanged if their subscriptions have raw delivery.
#[derive(Clone)]
pub struct SnsPublisher {
    shared: Arc<Shared>,
    batches: Arc<Batches<Topics>>,
}

struct Shared {
    targets: Targets,
    exposures: BTreeMap<Destination, Exposure>,
}

/// The client is left out: it knows credentials.
impl fmt::Debug for SnsPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnsPublisher")
            .field("source", &self.batches.source)
            .field("targets", &self.shared.targets)
            .finish_non_exhaustive()
    }
}

impl SnsPublisher {
    /// Loads region, credentials and endpoint by the AWS default chain and checks every topic. Where no region is configured, it is that of
    /// the ARN.
    ///
    /// `source` and `publish_timeout` mean what they mean to [`SqsPublisher::connect`](super::SqsPublisher::connect).
    ///
    /// # Errors
    /// There is no region or no credentials, an ARN is not that of a FIFO topic in this region, or a topic is missing or not to be read.
    /// Each error is one sentence with the remedy, and shows no credentials.
    pub async fn connect(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SnsError> {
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
    ) -> Result<Self, SnsError> {
        connect::connect(Some(endpoint), &routes, source, publish_timeout).await
    }

    /// As [`connect`](Self::connect), but refuses only what can never work: nobody is asked for a topic or for credentials.
    ///
    /// Until a topic has answered once, its messages are [`Unavailable`](Outcome::Unavailable), and those of others flow.
    /// [`reach`](Self::reach) asks at once.
    ///
    /// # Errors
    /// There is no region or no certificate authority, or an ARN is not that of a FIFO topic in this region.
    pub async fn connect_lazy(routes: Routes, source: &str, publish_timeout: Duration) -> Result<Self, SnsError> {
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
    ) -> Result<Self, SnsError> {
        connect::connect_lazy(Some(endpoint), &routes, source, publish_timeout).await
    }

    /// Sends attributes in a form that subscriptions with a filter policy do not drop.
    ///
    /// A value with a double quote, a backslash, a control character or a character above U+FFFF
    /// is sent as `Binary`, in UTF-8. A policy cannot match such an attribute. `outbox-id` is sent
    /// as a `String`, because SNS documents numbers only up to 10^9.
    #[must_use]
    pub fn with_safe_attributes(self) -> Self {
        let topics = Topics { safe_attributes: true, ..self.batches.service.clone() };
        Self { batches: Arc::new(Batches::new(topics, &self.batches.source)), ..self }
    }

    /// Asks for every topic that has not answered yet, side by side. Returns those that cannot be used now, with the reason; none: each has
    /// answered at least once. Over within 15 s.
    pub async fn reach(&self) -> Vec<(Destination, SnsError)> {
        let asked = self.batches.service.limits.iter().map(|(destination, topic)| async {
            topic.max_bytes().await.err().map(|unusable| (destination.clone(), unusable.error))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Checks credentials, every topic, its subscriptions and their queues; sends nothing. Over within 80 s.
    /// The warning `unsafe attributes` does not apply [`with_safe_attributes`](Self::with_safe_attributes).
    ///
    /// Whether a message may be sent is asked by a request that SNS has to refuse after it has let the caller in: one without a group id.
    /// `expected_rate` is that of the busiest topic, in messages a second.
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

    /// What a topic takes in a message, all messages of a request may have together.
    fn limits(&self, destination: &Destination) -> Limits {
        let topic = self.batches.service.limits.get(destination);
        Limits { entries: MAX_ENTRIES, bytes: topic.and_then(super::aws::asked::Asked::known).unwrap_or(DEFAULT_BYTES) }
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn system(&self) -> &'static str {
        "aws.sns"
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let topics = &self.batches.service;
        let unsafe_names: Vec<_> = messages.iter().map(values::unsafe_attributes).collect();
        let lookup = async {
            let is_exposed = unsafe_names.iter().any(|names| !names.is_empty());
            let exposure = self.shared.exposures.get(destination).filter(|_| is_exposed)?;
            Some((exposure, exposure.filters(&topics.client).await))
        };
        let (outcomes, exposed) = futures::join!(self.batches.publish(destination, messages), lookup);
        let Some((exposure, filters)) = exposed else { return outcomes };
        for ((message, names), outcome) in messages.iter().zip(&unsafe_names).zip(&outcomes) {
            let risk =
                if topics.safe_attributes { filters.risk_as_binary(names) } else { Some(filters.risk_as_string()) };
            if let Some(filter) = risk.filter(|_| outcome.is_published() && !names.is_empty()) {
                exposure.report(message.id, names, filter);
            }
        }
        outcomes
    }
}

//! A publisher for a mix of queues and topics.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Kind;
use super::sns::{SnsError, SnsPublisher};
use super::sqs::{SqsError, SqsPublisher};
use crate::message::Message;
use crate::message::validation::preflight;
use crate::model::check::Check;
use crate::model::outcome::Outcome;
use crate::publisher::routes::Routes;
use crate::publisher::{Destination, Limits, Publisher};

/// Routes each message by aggregate type to an SQS FIFO queue (URL) or an SNS FIFO topic (ARN).
#[derive(Clone, Debug)]
pub struct RoutedPublisher {
    queues: Option<SqsPublisher>,
    topics: Option<SnsPublisher>,
}

/// The configuration is invalid, or a destination is unavailable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteError {
    /// An SQS error.
    #[error(transparent)]
    Queue(#[from] SqsError),
    /// An SNS error.
    #[error(transparent)]
    Topic(#[from] SnsError),
}

/// Splits routes into queues and topics. Empty routes go to SQS, which reports the error.
fn split(routes: &Routes) -> (Option<Routes>, Option<Routes>) {
    match routes {
        Routes::All(place) if Kind::Sns.matches(place) => (None, Some(routes.clone())),
        Routes::All(_) => (Some(routes.clone()), None),
        Routes::ByAggregateType(all) => {
            let (topics, queues): (BTreeMap<_, _>, BTreeMap<_, _>) =
                all.clone().into_iter().partition(|(_, place)| Kind::Sns.matches(place));
            let topics = Some(topics).filter(|topics| !topics.is_empty());
            let queues = Some(queues).filter(|queues| topics.is_none() || !queues.is_empty());
            (queues.map(Routes::ByAggregateType), topics.map(Routes::ByAggregateType))
        }
    }
}

impl RoutedPublisher {
    /// Validates the configuration without contacting SQS or SNS.
    ///
    /// # Errors
    /// See [`SqsPublisher::connect_lazy`] and [`SnsPublisher::connect_lazy`].
    pub async fn connect_lazy(routes: &Routes, source: &str, publish_timeout: Duration) -> Result<Self, RouteError> {
        let (queues, topics) = split(routes);
        let queues = match queues {
            Some(routes) => Some(SqsPublisher::connect_lazy(routes, source, publish_timeout).await?),
            None => None,
        };
        let topics = match topics {
            Some(routes) => Some(SnsPublisher::connect_lazy(routes, source, publish_timeout).await?),
            None => None,
        };
        Ok(Self { queues, topics })
    }

    /// See [`SnsPublisher::with_safe_attributes`]. Messages to queues are not affected.
    #[must_use]
    pub fn with_safe_attributes(self) -> Self {
        Self { topics: self.topics.map(SnsPublisher::with_safe_attributes), ..self }
    }

    /// Concurrently contacts every destination that has not been reached yet, and returns the
    /// failures. An empty result means that each has responded at least once. Takes at most 15 s.
    pub async fn reach(&self) -> Vec<(Destination, RouteError)> {
        let queues = async {
            match &self.queues {
                Some(queues) => queues.reach().await,
                None => Vec::new(),
            }
        };
        let topics = async {
            match &self.topics {
                Some(topics) => topics.reach().await,
                None => Vec::new(),
            }
        };
        let (queues, topics) = futures::join!(queues, topics);
        let queues = queues.into_iter().map(|(destination, error)| (destination, error.into()));
        queues.chain(topics.into_iter().map(|(destination, error)| (destination, error.into()))).collect()
    }

    /// Runs [`SqsPublisher::checks`] and [`SnsPublisher::checks`], omitting duplicate findings.
    pub async fn checks(routes: &Routes, publish_timeout: Duration, expected_rate: Option<u32>) -> Vec<Check> {
        let (queues, topics) = split(routes);
        let mut found = match &queues {
            Some(routes) => SqsPublisher::checks(routes, publish_timeout, expected_rate).await,
            None => Vec::new(),
        };
        if let Some(routes) = &topics {
            let of_topics = SnsPublisher::checks(routes, publish_timeout, expected_rate).await;
            let new: Vec<_> = of_topics.into_iter().filter(|check| !found.contains(check)).collect();
            found.extend(new);
        }
        found
    }
}

impl Publisher for RoutedPublisher {
    fn destination(&self, message: &Message) -> Option<Destination> {
        let queue = self.queues.as_ref().and_then(|queues| queues.destination(message));
        queue.or_else(|| self.topics.as_ref().and_then(|topics| topics.destination(message)))
    }

    fn destinations(&self) -> Vec<Destination> {
        let queues = self.queues.iter().flat_map(SqsPublisher::destinations);
        queues.chain(self.topics.iter().flat_map(SnsPublisher::destinations)).collect()
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        match (&self.queues, &self.topics) {
            (_, Some(topics)) if Kind::Sns.matches(destination.as_str()) => topics.aggregate_types(destination),
            (Some(queues), _) => queues.aggregate_types(destination),
            _ => Some(Vec::new()),
        }
    }

    fn limits(&self, destination: &Destination) -> Limits {
        match (&self.queues, &self.topics) {
            (Some(queues), _) if !Kind::Sns.matches(destination.as_str()) => queues.limits(destination),
            (_, Some(topics)) => topics.limits(destination),
            _ => Limits { entries: 1, bytes: 0 },
        }
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn source_name(&self) -> Option<&str> {
        self.queues.as_ref().and_then(Publisher::source_name).or_else(|| self.topics.as_ref()?.source_name())
    }

    fn system_of(&self, destination: &Destination) -> &'static str {
        if Kind::Sns.matches(destination.as_str()) { "aws.sns" } else { "aws_sqs" }
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        match (&self.queues, &self.topics) {
            (Some(queues), _) if !Kind::Sns.matches(destination.as_str()) => {
                queues.publish(destination, messages).await
            }
            (_, Some(topics)) => topics.publish(destination, messages).await,
            _ => {
                vec![
                    Outcome::Unclassified { error: format!("{destination} is not among the routes").into() };
                    messages.len()
                ]
            }
        }
    }
}

//! Where `run` sends messages: to queues and topics, or as lines to standard output or a file.

use ordered_outbox::publisher::routed::RouteError;
use ordered_outbox::publisher::{Destination, Limits, LinePublisher, RoutedPublisher};
use ordered_outbox::{Message, Outcome, Publisher};

use crate::errors::failure::BadUsage;
use crate::options::dispatch::Setup;
use crate::options::routing::{To, Way};

/// A publisher of either kind.
#[derive(Clone)]
pub(super) enum Target {
    Routed(RoutedPublisher),
    Lines(LinePublisher),
}

impl Target {
    /// Refuses what can never work; no queue or topic is asked.
    pub(super) async fn open(way: Way, source: &str, setup: &Setup) -> anyhow::Result<Self> {
        let lines = match way {
            Way::Routes(routes) => {
                let publisher = RoutedPublisher::connect_lazy(&routes, source, setup.config.publish_timeout).await?;
                return Ok(Self::Routed(if setup.sns_safe_attributes {
                    publisher.with_safe_attributes()
                } else {
                    publisher
                }));
            }
            Way::Lines(To::Stdout) => LinePublisher::to_stdout(),
            Way::Lines(To::File(path)) => LinePublisher::to_file(&path).map_err(|error| {
                let path = path.display();
                std::io::Error::other(format!("{path} cannot be opened ({error}): choose a writable file"))
            }),
        };
        Ok(Self::Lines(lines.map_err(|error| BadUsage::new(format!("--to: {error}")))?))
    }

    /// See [`RoutedPublisher::reach`].
    pub(super) async fn reach(&self) -> Vec<(Destination, RouteError)> {
        match self {
            Self::Routed(publisher) => publisher.reach().await,
            Self::Lines(_) => Vec::new(),
        }
    }

    /// Ends when nobody reads the lines any more.
    pub(super) async fn unread(&self) {
        match self {
            Self::Routed(_) => std::future::pending().await,
            Self::Lines(publisher) => publisher.unread().await,
        }
    }

    pub(super) fn is_unread(&self) -> bool {
        matches!(self, Self::Lines(publisher) if publisher.is_unread())
    }
}

impl Publisher for Target {
    fn destination(&self, message: &Message) -> Option<Destination> {
        match self {
            Self::Routed(publisher) => publisher.destination(message),
            Self::Lines(publisher) => publisher.destination(message),
        }
    }

    fn destinations(&self) -> Vec<Destination> {
        match self {
            Self::Routed(publisher) => publisher.destinations(),
            Self::Lines(publisher) => publisher.destinations(),
        }
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        match self {
            Self::Routed(publisher) => publisher.aggregate_types(destination),
            Self::Lines(publisher) => publisher.aggregate_types(destination),
        }
    }

    fn limits(&self, destination: &Destination) -> Limits {
        match self {
            Self::Routed(publisher) => publisher.limits(destination),
            Self::Lines(publisher) => publisher.limits(destination),
        }
    }

    fn size(&self, message: &Message) -> usize {
        match self {
            Self::Routed(publisher) => publisher.size(message),
            Self::Lines(publisher) => publisher.size(message),
        }
    }

    fn system_of(&self, destination: &Destination) -> &'static str {
        match self {
            Self::Routed(publisher) => publisher.system_of(destination),
            Self::Lines(publisher) => publisher.system_of(destination),
        }
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        match self {
            Self::Routed(publisher) => publisher.publish(destination, messages).await,
            Self::Lines(publisher) => publisher.publish(destination, messages).await,
        }
    }
}

//! Where `run` sends messages: to queues, topics and webhooks, or as lines to a file or stdout.

use std::time::Duration;

use anyhow::bail;

use crate::cli::failure::BadUsage;
use crate::cli::options::dispatch::Setup;
use crate::cli::options::routing::{To, Way};
use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::publisher::{Destination, Limits, LinePublisher, Publisher, RoutedPublisher, WebhookPublisher};

/// A publisher of any kind.
#[derive(Clone)]
pub(super) enum Target {
    Aws(RoutedPublisher),
    Webhooks(WebhookPublisher),
    Mixed(RoutedPublisher, WebhookPublisher),
    Lines(LinePublisher),
}

impl Target {
    /// Refuses what can never work; no queue or topic is asked.
    pub(super) async fn open(way: Way, source: &str, setup: &Setup) -> anyhow::Result<Self> {
        let lines = match way {
            Way::Routes(_) => return Self::routed(&way, source, setup).await,
            Way::Lines(To::Stdout) => LinePublisher::to_stdout(),
            Way::Lines(To::File(path)) => LinePublisher::to_file(&path).map_err(|error| {
                let path = path.display();
                std::io::Error::other(format!("{path} cannot be opened ({error}): choose a writable file"))
            }),
        };
        Ok(Self::Lines(lines.map_err(|error| BadUsage::new(format!("--to: {error}")))?))
    }

    async fn routed(way: &Way, source: &str, setup: &Setup) -> anyhow::Result<Self> {
        let timeout = setup.config.publish_timeout;
        let aws = match way.aws_routes() {
            Some(routes) => Some(RoutedPublisher::connect_lazy(&routes, source, timeout).await?),
            None => None,
        };
        let aws = aws.map(|aws| if setup.sns_safe_attributes { aws.with_safe_attributes() } else { aws });
        let webhooks = setup.webhooks.clone().map(|config| WebhookPublisher::new(config, source, timeout));
        Ok(match (aws, webhooks.transpose()?) {
            (Some(aws), Some(webhooks)) => Self::Mixed(aws, webhooks),
            (Some(aws), None) => Self::Aws(aws),
            (None, Some(webhooks)) => Self::Webhooks(webhooks),
            (None, None) => bail!("no destination is set"),
        })
    }

    /// Contacts the destinations, and returns the first failure.
    pub(super) async fn reach(&self) -> Option<String> {
        if let Self::Aws(aws) | Self::Mixed(aws, _) = self
            && let Some((_, error)) = aws.reach().await.first()
        {
            return Some(error.to_string());
        }
        let (Self::Webhooks(webhooks) | Self::Mixed(_, webhooks)) = self else { return None };
        webhooks.reach().await.err().map(|error| error.to_string())
    }

    /// Ends when nobody reads the lines any more.
    pub(super) async fn unread(&self) {
        match self {
            Self::Lines(publisher) => publisher.unread().await,
            _ => std::future::pending().await,
        }
    }

    pub(super) fn is_unread(&self) -> bool {
        matches!(self, Self::Lines(publisher) if publisher.is_unread())
    }
}

/// Evaluates `$call` with the publisher that serves `$destination`.
macro_rules! delegate {
    ($target:ident, $destination:ident, |$publisher:ident| $call:expr) => {
        match $target {
            Target::Mixed(_, $publisher) if $publisher.is_handler($destination) => $call,
            Target::Aws($publisher) | Target::Mixed($publisher, _) => $call,
            Target::Webhooks($publisher) => $call,
            Target::Lines($publisher) => $call,
        }
    };
}

impl Publisher for Target {
    fn destination(&self, message: &Message) -> Option<Destination> {
        match self {
            Self::Aws(aws) => aws.destination(message),
            Self::Webhooks(webhooks) => webhooks.destination(message),
            Self::Mixed(aws, webhooks) => aws.destination(message).or_else(|| webhooks.destination(message)),
            Self::Lines(lines) => lines.destination(message),
        }
    }

    fn destinations(&self) -> Vec<Destination> {
        match self {
            Self::Aws(aws) => aws.destinations(),
            Self::Webhooks(webhooks) => webhooks.destinations(),
            Self::Mixed(aws, webhooks) => [aws.destinations(), webhooks.destinations()].concat(),
            Self::Lines(lines) => lines.destinations(),
        }
    }

    fn size(&self, message: &Message) -> usize {
        match self {
            Self::Mixed(_, webhooks) if webhooks.destination(message).is_some() => webhooks.size(message),
            Self::Aws(aws) | Self::Mixed(aws, _) => aws.size(message),
            Self::Webhooks(webhooks) => webhooks.size(message),
            Self::Lines(lines) => lines.size(message),
        }
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        delegate!(self, destination, |publisher| publisher.aggregate_types(destination))
    }

    fn limits(&self, destination: &Destination) -> Limits {
        delegate!(self, destination, |publisher| publisher.limits(destination))
    }

    fn source_name(&self) -> Option<&str> {
        match self {
            Self::Aws(aws) | Self::Mixed(aws, _) => aws.source_name(),
            Self::Webhooks(_) | Self::Lines(_) => None,
        }
    }

    fn system_of(&self, destination: &Destination) -> &'static str {
        delegate!(self, destination, |publisher| publisher.system_of(destination))
    }

    fn is_handler(&self, destination: &Destination) -> bool {
        delegate!(self, destination, |publisher| publisher.is_handler(destination))
    }

    fn retry_after(&self, destination: &Destination) -> Option<Duration> {
        delegate!(self, destination, |publisher| publisher.retry_after(destination))
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        delegate!(self, destination, |publisher| publisher.publish(destination, messages).await)
    }
}

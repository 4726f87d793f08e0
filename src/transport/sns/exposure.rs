//! Reports messages that SNS accepted and that a subscription's filter policy may then drop.

use std::time::Duration;

use aws_sdk_sns::Client;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::filter::attribute_names;
use super::subscription::Subscription;
use crate::message::MessageId;
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE};
use crate::publisher::Destination;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::aws::renewing::Renewing;

/// How long filters are cached, and so how long a new one can go unnoticed.
const TTL: Duration = Duration::from_secs(10);
/// Longer after a failure: a lookup that hangs delays the requests that wait for it.
const TTL_AFTER_FAILURE: Duration = Duration::from_mins(1);

/// The filter policies of all subscriptions of a topic.
#[derive(Clone, Debug, Default)]
pub(super) struct Filters {
    /// The attributes that any policy refers to.
    attributes: Vec<String>,
    /// Whether every subscription could be read.
    is_complete: bool,
}

impl Filters {
    async fn read(client: &Renewing<Client>, topic: &Destination) -> Self {
        let Ok(subscriptions) = Subscription::list(&client.get().await, topic.as_str()).await else {
            return Self::default();
        };
        Self {
            attributes: subscriptions
                .iter()
                .filter_map(Subscription::attribute_filter)
                .flat_map(attribute_names)
                .collect(),
            is_complete: subscriptions.iter().all(|subscription| subscription.failure().is_none()),
        }
    }

    /// The `filter` label, if any, of a message that had these attributes sent as `Binary`.
    ///
    /// Policies ignore `Binary` attributes, so only one that refers to them can drop it. A policy
    /// that cannot be read is assumed to refer to no header with unsafe values.
    pub(super) fn risk(&self, names: &[String]) -> Option<&'static str> {
        if names.iter().any(|name| self.attributes.contains(name)) {
            return Some("attributes");
        }
        let is_own = |name: &String| name == EVENT_TYPE || name == AGGREGATE_TYPE;
        (!self.is_complete && names.iter().any(is_own)).then_some("unknown")
    }
}

/// Watches one topic.
pub(super) struct Exposure {
    topic: Destination,
    lookup_timeout: Duration,
    /// With the time at which it expires. Locked during a lookup, so that requests share one.
    cached: Mutex<Option<(Filters, Instant)>>,
    warnings: LogRateLimiter,
}

impl Exposure {
    pub(super) fn new(topic: Destination, publish_timeout: Duration) -> Self {
        // A lookup must never turn an accepted request into one that timed out.
        let lookup_timeout = publish_timeout / 4;
        Self { topic, lookup_timeout, cached: Mutex::new(None), warnings: LogRateLimiter::new() }
    }

    /// The topic's filters, as far as they can be read in time.
    pub(super) async fn filters(&self, client: &Renewing<Client>) -> Filters {
        // The lock is fair, so its holder has an earlier deadline.
        let deadline = Instant::now() + self.lookup_timeout;
        let mut cached = self.cached.lock().await;
        if let Some((filters, expires)) = &*cached
            && Instant::now() < *expires
        {
            return filters.clone();
        }
        let lookup = Box::pin(Filters::read(client, &self.topic));
        let mut filters = timeout_at(deadline, lookup).await.unwrap_or_default();
        if !filters.is_complete {
            // A failed lookup is no evidence that a known filter is gone.
            filters.attributes.extend(cached.take().into_iter().flat_map(|(known, _)| known.attributes));
            filters.attributes.sort_unstable();
            filters.attributes.dedup();
        }
        let ttl = if filters.is_complete { TTL } else { TTL_AFTER_FAILURE };
        *cached = Some((filters.clone(), Instant::now() + ttl));
        filters
    }

    /// Counts and logs an accepted message, by the names of its unsafe attributes.
    pub(super) fn report(&self, id: MessageId, names: &[String], filter: &'static str) {
        metrics::unsafe_attributes(self.topic.label(), filter);
        repeated!(
            self.warnings,
            warn,
            destination = %self.topic,
            message.id = id,
            attributes = names.join(","),
            filter,
            "unsafe attribute value: SNS accepted the message, but a filter policy cannot match these attributes; correct \
             the producer, or filter on others"
        );
    }
}

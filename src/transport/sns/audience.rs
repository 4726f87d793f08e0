//! What a topic's subscriptions say about a send: SNS accepts a message even if it then delivers it to nobody (P1).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use aws_sdk_sns::Client;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::filter::depends_on;
use super::subscription::Subscription;
use super::topic::unsafe_attributes;
use crate::message::Message;
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE};
use crate::model::outcome::{Outcome, Trouble};
use crate::publisher::Destination;
use crate::publisher::rejection::Rejection;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::aws::classify::{Fault, request_fault};
use crate::transport::aws::renewing::Renewing;

/// How long subscriptions are cached, and so how long a new one can go unnoticed.
const TTL: Duration = Duration::from_secs(10);
/// Longer after a failure: a lookup that hangs delays the requests that wait for it.
const TTL_AFTER_FAILURE: Duration = Duration::from_mins(1);

/// The subscriptions of a topic, as far as they could be read.
#[derive(Clone, Debug, Default)]
pub(super) struct Subscriptions {
    /// The filter policies on attributes, by subscription.
    policies: BTreeMap<String, String>,
    /// The subscriptions whose attributes could not be read.
    unreadable: Vec<String>,
    listing: Listing,
}

/// What the list of a topic's subscriptions has shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Listing {
    #[default]
    Failed,
    NoTopic,
    /// It has no confirmed subscription.
    Empty,
    Subscribed,
}

impl Subscriptions {
    async fn read(client: &Renewing<Client>, topic: &Destination) -> Self {
        let subscriptions = match Subscription::list(&client.get().await, topic.as_str()).await {
            Ok(subscriptions) => subscriptions,
            Err(failed) if request_fault(&failed.failure) == Fault::Destination(Trouble::Queue) => {
                return Self { listing: Listing::NoTopic, ..Self::default() };
            }
            Err(_) => return Self::default(),
        };

        let policy = |it: &Subscription| Some((it.arn.clone(), it.attribute_filter()?.to_owned()));
        let unreadable = subscriptions.iter().filter(|subscription| subscription.failure().is_some());
        Self {
            policies: subscriptions.iter().filter_map(policy).collect(),
            unreadable: unreadable.map(|subscription| subscription.arn.clone()).collect(),
            listing: if subscriptions.iter().any(Subscription::is_confirmed) {
                Listing::Subscribed
            } else {
                Listing::Empty
            },
        }
    }

    fn is_complete(&self) -> bool {
        self.listing != Listing::Failed && self.unreadable.is_empty()
    }

    /// A failed lookup is no evidence that a known filter is gone.
    fn keep_unread_policies(&mut self, mut known: Self) {
        known.policies.retain(|arn, _| self.listing == Listing::Failed || self.unreadable.contains(arn));
        self.policies.append(&mut known.policies);
    }

    /// The rejection of a message that a filter would misjudge, since policies ignore `Binary` attributes.
    pub(super) fn rejection(&self, message: &Message) -> Option<Outcome> {
        let is_misjudged =
            |(name, value): &(String, String)| self.policies.values().any(|it| depends_on(it, name, value));
        let (name, _) = unsafe_attributes(message).into_iter().find(is_misjudged)?;
        Some(Rejection::Preflight.outcome(format!(
            "attribute {name:?} has a character that SNS cannot match, and a subscription filters on it: replace the \
             value, or filter on another attribute"
        )))
    }
}

/// Watches one topic.
pub(super) struct Audience {
    topic: Destination,
    lookup_timeout: Duration,
    /// With the time at which it expires. Locked during a lookup, so that requests share one.
    cached: Mutex<Option<(Subscriptions, Instant)>>,
    /// An inbox reads this topic, and no lookup has shown a subscription yet.
    awaits_subscription: AtomicBool,
    warnings: LogRateLimiter,
}

impl Audience {
    pub(super) fn new(topic: Destination, publish_timeout: Duration) -> Self {
        Self {
            topic,
            // The request follows the lookup, and needs most of the time.
            lookup_timeout: publish_timeout / 4,
            cached: Mutex::new(None),
            awaits_subscription: AtomicBool::new(false),
            warnings: LogRateLimiter::new(),
        }
    }

    pub(super) fn expect_subscription(&self) {
        self.awaits_subscription.store(true, Relaxed);
    }

    /// The subscriptions, if they matter for these messages. The error is the outcome of all of them.
    pub(super) async fn look_up(
        &self,
        client: &Renewing<Client>,
        messages: &[Message],
    ) -> Result<Option<Subscriptions>, Outcome> {
        let awaits_subscription = self.awaits_subscription.load(Relaxed);
        if !awaits_subscription && messages.iter().all(|message| unsafe_attributes(message).is_empty()) {
            return Ok(None);
        }

        let subscriptions = self.subscriptions(client).await;
        if awaits_subscription && subscriptions.listing == Listing::Empty {
            let error = "the topic has no subscription, but an inbox of outbox.toml expects its messages: subscribe \
                         its queue, or remove the topic from its `subscribed-to`";
            return Err(Outcome::Unavailable { trouble: Trouble::Queue, error: error.into() });
        }
        self.awaits_subscription.fetch_and(subscriptions.listing != Listing::Subscribed, Relaxed);
        Ok(Some(subscriptions))
    }

    async fn subscriptions(&self, client: &Renewing<Client>) -> Subscriptions {
        // The lock is fair, so its holder has an earlier deadline.
        let deadline = Instant::now() + self.lookup_timeout;
        let mut cached = self.cached.lock().await;
        if let Some((subscriptions, expires)) = &*cached
            && Instant::now() < *expires
        {
            return subscriptions.clone();
        }

        let lookup = Box::pin(Subscriptions::read(client, &self.topic));
        let mut found = timeout_at(deadline, lookup).await.unwrap_or_default();
        if let Some((known, _)) = cached.take() {
            found.keep_unread_policies(known);
        }

        let ttl = match found.listing {
            // It may appear at any moment, and before its subscription.
            Listing::NoTopic => Duration::ZERO,
            _ if found.is_complete() => TTL,
            _ => TTL_AFTER_FAILURE,
        };
        *cached = Some((found.clone(), Instant::now() + ttl));
        found
    }

    /// Counts and logs an accepted message whose type is unsafe, if a filter could not be read. Such a filter is
    /// assumed to refer to no header with unsafe values.
    pub(super) fn report_doubt(&self, subscriptions: &Subscriptions, message: &Message) {
        let names = unsafe_attributes(message).into_iter().map(|(name, _)| name);
        let names: Vec<_> = names.filter(|name| name == EVENT_TYPE || name == AGGREGATE_TYPE).collect();
        if subscriptions.is_complete() || names.is_empty() {
            return;
        }

        metrics::unsafe_attributes(self.topic.label());
        repeated!(
            self.warnings,
            warn,
            destination = %self.topic,
            message.id = message.id,
            attributes = names.join(","),
            "unsafe attribute value: SNS accepted the message, but a filter policy cannot match these attributes, and \
             the topic's filters cannot be read; correct the producer"
        );
    }
}

//! The list of transports. Each is one module here, with both directions if it has two.
//!
//! The runtime, `resend` and the console all reach a destination through this file. To add a
//! transport, declare its module, add it to [`Kind`] and [`Kind::ALL`], and complete each `match` below.

use std::time::Duration;

use self::client::AnyClient;
use self::routing::Routing;
use crate::config::dispatcher::DEDUPLICATION_WINDOW;
use crate::message::validation::MAX_BYTES;
use crate::model::check::Check;
use crate::publisher::{Limits, Routes};
use crate::store::Store;

#[cfg(feature = "sqs")]
pub(crate) mod aws;
pub(crate) mod client;
pub(crate) mod inbox;
pub(crate) mod kafka;
#[cfg_attr(not(feature = "sqs"), expect(unreachable_pub, reason = "only that feature exports it"))]
pub mod lines;
#[cfg(any(feature = "sqs", feature = "webhook"))]
mod proxy;
#[cfg(feature = "sns")]
pub mod routed;
pub(crate) mod routing;
#[cfg(feature = "sns")]
pub mod sns;
#[cfg(feature = "sqs")]
pub mod sqs;
#[cfg(feature = "webhook")]
pub mod webhook;

pub(crate) const INBOX_PREFIX: &str = "inbox:";
pub(crate) const KAFKA_PREFIX: &str = "kafka:";
pub(crate) const WEBHOOK_PREFIX: &str = "webhook:";

/// Only a Rust service can have a route that its build lacks.
pub(crate) const UNSUPPORTED: &str = "this service cannot use one of its routes: enable the feature `sqs` or `sns`, \
                                      and leave Kafka and webhooks to the program";

/// A kind of destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Sqs,
    Sns,
    Inbox,
    Webhook,
    Kafka,
}

/// What is true of every destination of one kind.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or false whatever the others are")]
pub(crate) struct Traits {
    /// How its name starts.
    pub(crate) prefixes: &'static [&'static str],
    /// Validates a whole name. The error names the problem and its remedy, but never quotes the name,
    /// which may have a password.
    pub(crate) check_name: fn(&str) -> Result<(), String>,
    /// The limits of one request. A single destination may have lower ones.
    pub(crate) limits: Limits,
    /// How long the destination drops a duplicate by itself. If it does, the lease must end within that
    /// time (P9), and a resend waits until it has passed.
    pub(crate) deduplication_window: Option<Duration>,
    pub(crate) batch: Batch,
    /// Whether `resend missing` may send there.
    pub(crate) accepts_resends: bool,
    /// Whether consumers read its messages later, as from a queue or a topic.
    pub(crate) is_broker: bool,
    /// Whether it is a handler, which applies a message before it responds. An inbox has no other destinations.
    pub(crate) is_handler: bool,
    /// Whether it has quotas that `expected-rate` is compared with.
    pub(crate) has_rate_quota: bool,
    /// Whether only a reconciliation finds a message that is lost between it and an inbox.
    pub(crate) needs_reconciliation: bool,
    /// If a Rust service must leave it to the program, what the warning about that calls it.
    pub(crate) only_in_program: Option<&'static str>,
}

/// What a request that fails can leave behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Batch {
    /// All of its messages, or none.
    Atomic,
    /// The first messages of an aggregate.
    Sequential,
    /// Any of its messages, so group batching can reorder them (P2).
    Independent,
}

impl Kind {
    /// In the order of the findings of `outbox check`.
    pub(crate) const ALL: &[Self] = &[Self::Sqs, Self::Sns, Self::Inbox, Self::Webhook, Self::Kafka];

    /// The kind of the destination with this name. `None` for a custom publisher's, and for a queue's label.
    pub(crate) fn of(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.matches(name))
    }

    pub(crate) fn matches(self, name: &str) -> bool {
        self.traits().prefixes.iter().any(|prefix| name.starts_with(prefix))
    }

    pub(crate) const fn traits(self) -> Traits {
        // Their publishers validate a URL or an ARN, together with the region.
        let any_name = |_: &str| Ok(());

        match self {
            Self::Sqs => Traits {
                prefixes: &["https://", "http://"],
                check_name: any_name,
                limits: Limits { entries: 10, bytes: MAX_BYTES },
                deduplication_window: Some(DEDUPLICATION_WINDOW),
                batch: Batch::Independent,
                accepts_resends: true,
                is_broker: true,
                is_handler: false,
                has_rate_quota: true,
                needs_reconciliation: true,
                only_in_program: None,
            },
            // A resend would reach every subscriber.
            Self::Sns => Traits { prefixes: &["arn:"], accepts_resends: false, ..Self::Sqs.traits() },
            Self::Inbox => Traits {
                prefixes: &[INBOX_PREFIX],
                check_name: inbox::check_name,
                limits: Limits { entries: 100, bytes: MAX_BYTES },
                deduplication_window: None,
                batch: Batch::Atomic,
                accepts_resends: true,
                is_broker: false,
                is_handler: false,
                has_rate_quota: false,
                needs_reconciliation: false,
                only_in_program: None,
            },
            Self::Webhook => Traits {
                prefixes: &[WEBHOOK_PREFIX],
                check_name: any_name,
                // With its envelopes, a batch of small messages stays near the 100 kB that Express allows.
                limits: Limits { entries: 100, bytes: 64 << 10 },
                deduplication_window: None,
                batch: Batch::Sequential,
                accepts_resends: false,
                is_broker: false,
                is_handler: true,
                has_rate_quota: false,
                needs_reconciliation: false,
                only_in_program: Some("a webhook"),
            },
            Self::Kafka => Traits {
                prefixes: &[KAFKA_PREFIX],
                check_name: kafka::settings::check_name,
                limits: Limits { entries: 100, bytes: MAX_BYTES },
                deduplication_window: None,
                batch: Batch::Sequential,
                accepts_resends: true,
                is_broker: true,
                is_handler: false,
                has_rate_quota: false,
                needs_reconciliation: false,
                only_in_program: Some("Kafka"),
            },
        }
    }
}

/// Routes, and the options that their transports need.
#[derive(Clone)]
pub(crate) struct Transports {
    pub(crate) routing: Routing,
    pub(crate) publish_timeout: Duration,
    /// Messages per second to the busiest destination, to compare with its quota.
    pub(crate) expected_rate: Option<u32>,
    pub(crate) sns_safe_attributes: bool,
    /// The destinations that an inbox of the file reads.
    pub(crate) with_inbox: Vec<String>,
    #[cfg(feature = "sqs")]
    pub(crate) aws: aws::AwsConfig,
    /// This and the following are `None` if no route needs them, or if their options are invalid.
    pub(crate) inboxes: Option<inbox::Logins>,
    #[cfg(feature = "webhook")]
    pub(crate) webhooks: Option<webhook::WebhookConfig>,
    pub(crate) kafka: Option<kafka::settings::Cluster>,
}

impl Transports {
    /// Has none of the options that only some kinds of destination need.
    pub(crate) const fn new(routing: Routing, publish_timeout: Duration) -> Self {
        Self {
            routing,
            publish_timeout,
            expected_rate: None,
            sns_safe_attributes: false,
            with_inbox: Vec::new(),
            #[cfg(feature = "sqs")]
            aws: aws::AwsConfig::DefaultChain,
            inboxes: None,
            #[cfg(feature = "webhook")]
            webhooks: None,
            kafka: None,
        }
    }

    /// Makes the client for the routes of one kind, without contacting a destination. Without `store`,
    /// which is the outbox, a kind that needs one has no client.
    #[cfg_attr(not(feature = "sqs"), allow(unused_variables, clippy::unused_async, reason = "AWS's clients need them"))]
    async fn open_kind(
        &self,
        kind: Kind,
        routes: Routes,
        source: &str,
        store: Option<&Store>,
    ) -> Result<Option<Box<dyn AnyClient>>, Box<dyn std::error::Error + Send + Sync>> {
        const UNSET: &str = "the options of a destination are missing, which is a bug";
        let timeout = self.publish_timeout;

        Ok(Some(match kind {
            #[cfg(feature = "sqs")]
            Kind::Sqs => Box::new(sqs::connect::connect_lazy(&self.aws, &routes, source, timeout).await?),
            #[cfg(feature = "sns")]
            Kind::Sns => {
                let topics = sns::connect::connect_lazy(&self.aws, &routes, source, timeout).await?;
                topics.expect_subscriptions(&self.with_inbox);
                Box::new(if self.sns_safe_attributes { topics.with_safe_attributes() } else { topics })
            }
            Kind::Inbox => {
                let logins = self.inboxes.clone().ok_or(UNSET)?;
                Box::new(inbox::InboxPublisher::of_outbox(&routes, logins, source, store.cloned()))
            }
            #[cfg(feature = "webhook")]
            Kind::Webhook => {
                Box::new(webhook::WebhookPublisher::new(self.webhooks.clone().ok_or(UNSET)?, source, timeout)?)
            }
            Kind::Kafka => match (self.kafka.clone().ok_or(UNSET)?, store) {
                (_, None) => return Ok(None),
                #[cfg(feature = "kafka")]
                (cluster, Some(store)) => {
                    Box::new(kafka::KafkaPublisher::new(cluster, &routes, store.clone(), source, timeout)?)
                }
                #[cfg(not(feature = "kafka"))]
                _ => return Err(kafka::NOT_BUILT.into()),
            },
            #[cfg(not(all(feature = "sns", feature = "webhook")))]
            _ => return Err(UNSUPPORTED.into()),
        }))
    }

    /// The findings of `outbox check` for the routes of one kind. It sends no message.
    async fn check_kind(&self, kind: Kind, routes: &Routes, store: Option<&Store>) -> Option<Vec<Check>> {
        #[cfg(any(feature = "sqs", feature = "sns"))]
        let (timeout, rate) = (self.publish_timeout, self.expected_rate);
        Some(match kind {
            #[cfg(feature = "sqs")]
            Kind::Sqs => sqs::check::checks(&self.aws, routes, timeout, rate).await,
            #[cfg(feature = "sns")]
            Kind::Sns => {
                let checks = sns::check::checks(&self.aws, routes, timeout, rate).await;
                if self.sns_safe_attributes { sns::with_safe_attributes(checks) } else { checks }
            }
            Kind::Inbox => inbox::checks(routes, self.inboxes.clone()?, store).await,
            #[cfg(feature = "webhook")]
            Kind::Webhook => self.webhooks.as_ref()?.checks().await,
            #[cfg(feature = "kafka")]
            Kind::Kafka => kafka::check_destinations(self.kafka.as_ref()?, routes, store).await,
            #[cfg(not(feature = "kafka"))]
            #[cfg_attr(
                all(feature = "sns", feature = "webhook"),
                allow(clippy::match_wildcard_for_single_variants, reason = "in this build")
            )]
            _ => return None,
        })
    }
}

//! What SNS reports of a subscription.

use std::collections::HashMap;

use aws_sdk_sns::Client;
use futures::future::join_all;

use super::filter::attribute_names;
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE};
use crate::transport::aws::failure::Failed;

pub(super) struct Subscription {
    /// Its ARN, or a status such as `PendingConfirmation`.
    pub(super) arn: String,
    pub(super) queue_arn: String,
    pub(super) attributes: Result<HashMap<String, String>, Failed>,
}

impl Subscription {
    /// All subscriptions of a topic, including those whose attributes cannot be read.
    pub(super) async fn list(client: &Client, topic: &str) -> Result<Vec<Self>, Failed> {
        let pages = client.list_subscriptions_by_topic().topic_arn(topic).into_paginator().items().send();
        let listed = pages.try_collect().await.map_err(|error| Failed::of("ListSubscriptionsByTopic", &error))?;
        let reads = listed.into_iter().map(|listed| {
            Self::read(client, listed.subscription_arn.unwrap_or_default(), listed.endpoint.unwrap_or_default())
        });
        Ok(join_all(reads).await)
    }

    async fn read(client: &Client, arn: String, queue_arn: String) -> Self {
        let mut subscription = Self { arn, queue_arn, attributes: Ok(HashMap::new()) };
        if subscription.is_confirmed() {
            let reply = client.get_subscription_attributes().subscription_arn(&subscription.arn).send().await;
            subscription.attributes = reply
                .map(|reply| reply.attributes.unwrap_or_default())
                .map_err(|error| Failed::of("GetSubscriptionAttributes", &error));
        }
        subscription
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.arn.starts_with("arn:")
    }

    /// Why its attributes could not be read.
    pub(super) fn failure(&self) -> Option<&Failed> {
        self.attributes.as_ref().err()
    }

    /// The name of the queue, which is the last part of its ARN.
    pub(super) fn queue(&self) -> &str {
        self.queue_arn.rsplit(':').next().unwrap_or_default()
    }

    /// An attribute, unless it is empty. A policy is removed by setting it to `{}`.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let value = self.attributes.as_ref().ok()?.get(name)?.as_str();
        Some(value).filter(|value| !matches!(*value, "" | "{}"))
    }

    pub(super) fn has_body_filter(&self) -> bool {
        self.get("FilterPolicy").is_some() && self.get("FilterPolicyScope") == Some("MessageBody")
    }

    /// What its filter reads besides a message's types, such as `the body`.
    pub(super) fn opaque_subject(&self) -> Option<String> {
        let is_type = |name: &String| [EVENT_TYPE, AGGREGATE_TYPE].contains(&name.as_str());
        let names = self.attribute_filter().map_or_default(attribute_names);
        match names.iter().find(|name| !is_type(name)) {
            Some(name) => Some(format!("the attribute {name:?}")),
            None => self.has_body_filter().then(|| "the body".to_owned()),
        }
    }

    /// Its filter policy, if that applies to message attributes.
    pub(super) fn attribute_filter(&self) -> Option<&str> {
        self.get("FilterPolicy").filter(|_| !self.has_body_filter())
    }
}

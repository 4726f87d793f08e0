//! Validates the configuration and builds the publisher.

use std::sync::Arc;
use std::time::Duration;

use super::audience::Audience;
use super::client::client;
use super::error::SnsError;
use super::topic::Topics;
use super::{Shared, SnsPublisher};
use crate::publisher::Destination;
use crate::publisher::routes::{Routes, Targets};
use crate::transport::aws::AwsConfig;
use crate::transport::aws::batches::Batches;
use crate::transport::aws::renewing::Renewing;
use crate::transport::sqs::{SqsError, check_source};

/// Validates the configuration without contacting any destination.
pub(crate) async fn connect_lazy(
    aws: &AwsConfig,
    routes: &Routes,
    source: &str,
    publish_timeout: Duration,
) -> Result<SnsPublisher, SnsError> {
    check_source(source)?;
    let arns = routes.places();
    let topics = arns.iter().map(|arn| parse_arn(arn)).collect::<Result<Vec<_>, _>>()?;
    let first = topics.first().ok_or(SnsError::NoRoutes)?;
    if aws.lacks_authorities() {
        return Err(SqsError::NoAuthorities.into());
    }

    let config = aws.load(Some(first.region)).await;
    for (arn, topic) in arns.iter().zip(&topics) {
        check_region(config.region().map(AsRef::as_ref), arn, *topic)?;
    }

    let client = Renewing::new(aws, config, move |config| client(config, publish_timeout));
    let batches = Batches::new(Topics::new(client, &arns), source);
    let destinations = arns.iter().copied().map(Destination::new);
    let audiences = destinations.map(|topic| (topic.clone(), Audience::new(topic, publish_timeout))).collect();

    Ok(SnsPublisher {
        shared: Arc::new(Shared { targets: Targets::with_links(routes, source), audiences }),
        batches: Arc::new(batches),
    })
}

/// Also requires every destination to be reachable.
pub(super) async fn connect(
    aws: &AwsConfig,
    routes: &Routes,
    source: &str,
    publish_timeout: Duration,
) -> Result<SnsPublisher, SnsError> {
    let publisher = connect_lazy(aws, routes, source, publish_timeout).await?;
    publisher.batches.require_reachable().await?;
    Ok(publisher)
}

pub(super) fn parse_arn(arn: &str) -> Result<TopicArn<'_>, SnsError> {
    let topic = TopicArn::parse(arn).map_err(|problem| SnsError::MalformedArn { arn: arn.to_owned(), problem })?;
    if topic.is_fifo() { Ok(topic) } else { Err(SnsError::StandardTopic(arn.to_owned())) }
}

/// The region, if the topic is in it: requests are signed for one region.
pub(super) fn check_region(configured: Option<&str>, arn: &str, topic: TopicArn<'_>) -> Result<String, SnsError> {
    let configured = configured.ok_or(SqsError::NoRegion)?;
    if topic.region == configured {
        return Ok(configured.to_owned());
    }
    let [arn, actual, configured] = [arn, topic.region, configured].map(str::to_owned);
    Err(SnsError::RegionMismatch { arn, actual, configured })
}

/// An ARN that could name a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TopicArn<'a> {
    pub(crate) region: &'a str,
    pub(crate) name: &'a str,
}

impl<'a> TopicArn<'a> {
    /// The error is a sentence fragment that describes the problem.
    pub(crate) fn parse(arn: &'a str) -> Result<Self, &'static str> {
        if !arn.bytes().all(|b| b.is_ascii_graphic()) {
            return Err("contains whitespace or a non-ASCII character");
        }
        match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "sns", region, account, name] if ![region, account, name].contains(&"") => {
                Ok(Self { region, name })
            }
            ["arn", _, "sns", _, _, _, _] => Err("identifies a subscription"),
            ["arn", _, "sns", ..] => Err("lacks the region, the account or the topic"),
            _ => Err("does not identify an SNS topic"),
        }
    }

    /// Whether the name is one that only a FIFO topic can have, and every FIFO topic has.
    pub(crate) fn is_fifo(self) -> bool {
        self.name.rsplit_once('.').is_some_and(|(_, suffix)| suffix == "fifo")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arn_names_region_and_topic_or_says_what_it_lacks() {
        let of = |arn| TopicArn::parse(arn).map(|topic| (topic.region, topic.name, topic.is_fifo()));
        assert_eq!(of("arn:aws:sns:eu-west-1:123456789012:orders.fifo"), Ok(("eu-west-1", "orders.fifo", true)));
        assert_eq!(of("arn:aws-cn:sns:cn-north-1:123456789012:orders"), Ok(("cn-north-1", "orders", false)));
        for (arn, problem) in [
            ("arn:aws:sns:eu-west-1:1:orders.fifo:8a2c", "identifies a subscription"),
            ("arn:aws:sns:eu-west-1:1", "lacks the region, the account or the topic"),
            ("arn:aws:sns::1:orders.fifo", "lacks the region, the account or the topic"),
            ("arn:aws:sqs:eu-west-1:1:orders.fifo", "does not identify an SNS topic"),
            ("orders.fifo", "does not identify an SNS topic"),
            ("arn:aws:sns:eu-west-1:1:orders .fifo", "contains whitespace or a non-ASCII character"),
        ] {
            assert_eq!(of(arn), Err(problem), "{arn}");
        }
    }
}

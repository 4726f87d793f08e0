//! Validates the configuration and builds the publisher.

use std::sync::Arc;
use std::time::Duration;

use super::client::client;
use super::exposure::Exposure;
use super::topic::Topics;
use super::{Shared, SnsError, SnsPublisher};
use crate::publisher::Destination;
use crate::publisher::aws::batches::Batches;
use crate::publisher::aws::client::{has_authorities, load};
use crate::publisher::aws::renewing::Renewing;
use crate::publisher::aws::routes::{Routes, Targets};
use crate::publisher::sqs::{SqsError, check_source};
use crate::publisher::topic_arn::TopicArn;

/// Validates the configuration without contacting any destination.
pub(super) async fn connect_lazy(
    endpoint: Option<&str>,
    routes: &Routes,
    source: &str,
    publish_timeout: Duration,
) -> Result<SnsPublisher, SnsError> {
    check_source(source)?;
    let arns = routes.places();
    let topics = arns.iter().map(|arn| parse_arn(arn)).collect::<Result<Vec<_>, _>>()?;
    let first = topics.first().ok_or(SnsError::NoRoutes)?;
    if !has_authorities() {
        return Err(SqsError::NoAuthorities.into());
    }
    let config = load(endpoint, Some(first.region)).await;
    for (arn, topic) in arns.iter().zip(&topics) {
        check_region(config.region().map(AsRef::as_ref), arn, *topic)?;
    }
    let client = Renewing::new(config, move |config| client(config, publish_timeout));
    let batches = Batches::new(Topics::new(client, &arns), source);
    let destinations = arns.iter().copied().map(Destination::new);
    let exposures = destinations.map(|topic| (topic.clone(), Exposure::new(topic, publish_timeout))).collect();
    Ok(SnsPublisher {
        shared: Arc::new(Shared { targets: Targets::of(routes), exposures }),
        batches: Arc::new(batches),
    })
}

/// Also requires every destination to be reachable.
pub(super) async fn connect(
    endpoint: Option<&str>,
    routes: &Routes,
    source: &str,
    publish_timeout: Duration,
) -> Result<SnsPublisher, SnsError> {
    let publisher = connect_lazy(endpoint, routes, source, publish_timeout).await?;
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

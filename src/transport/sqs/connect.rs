//! Validates the configuration and builds the publisher.

use std::sync::Arc;
use std::time::Duration;

use super::client::client;
use super::endpoint::Endpoints;
use super::error::SqsError;
use super::queue::{Queue, Queues};
use super::url::{QueueUrl, shown};
use super::{PublisherState, SqsPublisher};
use crate::message::validation::preflight::is_source;
use crate::publisher::Destination;
use crate::publisher::routes::{Routes, Targets};
use crate::transport::aws::AwsConfig;
use crate::transport::aws::batches::Batches;
use crate::transport::aws::renewing::Renewing;

/// Validates the configuration without contacting any destination.
pub(crate) async fn connect_lazy(
    aws: &AwsConfig,
    routes: &Routes,
    source: &str,
    publish_timeout: Duration,
) -> Result<SqsPublisher, SqsError> {
    check_source(source)?;
    let urls = routes.places();
    if urls.is_empty() {
        return Err(SqsError::NoRoutes);
    }
    let queues = urls.iter().map(|url| parse_url(url)).collect::<Result<Vec<_>, _>>()?;
    check_authorities(aws)?;
    let config = aws.load(region_of(&queues)).await;
    let endpoints = Endpoints::of(&config).await;
    for (url, queue) in urls.iter().zip(&queues) {
        check_region(config.region().map(AsRef::as_ref), endpoints.is_configured(), url, queue)?;
    }

    let client = Arc::new(Renewing::new(aws, config, move |config| client(config, publish_timeout)));
    let queues = urls
        .iter()
        .zip(&queues)
        .map(|(url, queue)| (Destination::new(url), Queue::new(Arc::clone(&client), url, endpoints.of_queue(queue))));
    let queues = queues.collect();
    let shared = PublisherState {
        targets: Targets::with_links(routes, source),
        batches: Batches::new(Queues { client, queues }, source),
    };
    Ok(SqsPublisher { shared: Arc::new(shared) })
}

/// Also requires every destination to be reachable.
pub(super) async fn connect(
    aws: &AwsConfig,
    routes: &Routes,
    source: &str,
    publish_timeout: Duration,
) -> Result<SqsPublisher, SqsError> {
    let publisher = connect_lazy(aws, routes, source, publish_timeout).await?;
    publisher.shared.batches.require_reachable().await?;
    Ok(publisher)
}

/// The region of the first queue whose URL names one.
pub(super) fn region_of(queues: &[QueueUrl]) -> Option<&str> {
    queues.iter().find_map(QueueUrl::region)
}

pub(crate) fn check_source(source: &str) -> Result<(), SqsError> {
    if is_source(source) { Ok(()) } else { Err(SqsError::Source(source.chars().take(200).collect())) }
}

pub(crate) fn check_authorities(aws: &AwsConfig) -> Result<(), SqsError> {
    if aws.lacks_authorities() { Err(SqsError::NoAuthorities) } else { Ok(()) }
}

pub(super) fn parse_url(url: &str) -> Result<QueueUrl, SqsError> {
    let queue = QueueUrl::parse(url).map_err(|problem| SqsError::MalformedUrl { url: shown(url), problem })?;
    if queue.is_fifo() { Ok(queue) } else { Err(SqsError::StandardQueue(url.to_owned())) }
}

/// The region, if a queue can be in it: requests are signed for one region.
pub(crate) fn check_region(
    configured: Option<&str>,
    has_endpoint: bool,
    url: &str,
    queue: &QueueUrl,
) -> Result<String, SqsError> {
    let configured = configured.ok_or(SqsError::NoRegion)?.to_owned();
    match queue.region() {
        Some(actual) if actual == configured => Ok(configured),
        Some(actual) => Err(SqsError::RegionMismatch { url: url.to_owned(), actual: actual.to_owned(), configured }),
        None if queue.is_at_aws() && !has_endpoint => Err(SqsError::RegionUnknown(url.to_owned())),
        None => Ok(configured),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(configured: Option<&str>, has_endpoint: bool, url: &str) -> Result<String, SqsError> {
        check_region(configured, has_endpoint, url, &parse_url(url)?)
    }

    #[test]
    fn a_queue_has_to_be_in_the_region_that_requests_are_signed_for() {
        let (here, url) = (Some("eu-west-1"), "https://sqs.eu-west-1.amazonaws.com/1/q.fifo");
        assert_eq!(check(here, false, url), Ok("eu-west-1".into()));
        assert_eq!(check(None, true, url), Err(SqsError::NoRegion));
        for has_endpoint in [true, false] {
            let (url, actual, configured) = (url.to_owned(), "eu-west-1".to_owned(), "us-east-1".to_owned());
            let refused = check(Some("us-east-1"), has_endpoint, &url);
            assert_eq!(refused, Err(SqsError::RegionMismatch { url, actual, configured }));
        }
    }

    #[test]
    fn a_url_has_to_name_its_region_only_at_aws_and_without_an_endpoint() {
        let (here, url) = (Some("eu-west-1"), "https://sqs.amazonaws.com/1/q.fifo");
        assert_eq!(check(here, false, url), Err(SqsError::RegionUnknown(url.into())));
        assert_eq!(check(here, true, url), Ok("eu-west-1".into()));
        assert_eq!(check(here, false, "http://127.0.0.1:4566/000000000000/q.fifo"), Ok("eu-west-1".into()));
    }
}

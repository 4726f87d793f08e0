//! Checks credentials, topics and their subscriptions without sending anything.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_sns::Client;
use aws_sdk_sns::types::PublishBatchRequestEntry;
use futures::future::join_all;

use super::client::{self, check_client, client};
use super::connect::{TopicArn, check_region, parse_arn};
use super::error::SnsError;
use super::subscription::Subscription;
use super::subscriptions;
use super::topic::{Attributes, Topics, reclassify_invalid_arn};
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::publisher::Destination;
use crate::publisher::routes::{Routes, Targets};
use crate::transport::aws::check::{self, AUTHORITIES, FIFO, REGION, THROUGHPUT};
use crate::transport::aws::failure::Failed;
use crate::transport::aws::{AwsConfig, check_timeouts};
use crate::transport::sqs::SqsError;

/// Messages a second that a topic takes, unless each group is deduplicated by itself. Source: the SNS developer guide, "High throughput
/// for FIFO topics".
const MESSAGES_PER_SECOND: u32 = 3_000;

const TOPIC: &str = "topic";
const ARCHIVE: &str = "archive";

pub(crate) async fn checks(
    aws: &AwsConfig,
    routes: &Routes,
    publish_timeout: Duration,
    expected_rate: Option<u32>,
) -> Vec<Check> {
    let arns = routes.places();
    if arns.is_empty() {
        return vec![Check::problem(TOPIC, &SnsError::NoRoutes)];
    }
    if aws.lacks_authorities() {
        return vec![Check::problem(AUTHORITIES, &SqsError::NoAuthorities)];
    }

    let region = arns.iter().find_map(|arn| TopicArn::parse(arn).ok()).map(|topic| topic.region);
    let config = aws.load(region).await;
    let checker = check_client(&config);
    let credentials = check::credentials(&config, SqsError::NoCredentials).await;
    let has_credentials = credentials.state == State::Ok;

    let targets = Targets::of(routes);
    let topics = arns.iter().map(|arn| async {
        let types = targets.aggregate_types(&Destination::new(arn));
        let checks = topic(&config, has_credentials.then_some(&checker), arn, types.as_deref(), expected_rate).await;
        checks.into_iter().map(|check| check.of(arn)).collect::<Vec<_>>()
    });

    let settings = client(&config, publish_timeout);
    let settings = settings.config();
    let mut found =
        vec![check::tries(settings.retry_config(), settings.timeout_config(), publish_timeout), credentials];
    found.extend(join_all(topics).await.concat());
    found
}

/// Without a client, only the configuration is checked.
async fn topic(
    config: &SdkConfig,
    client: Option<&Client>,
    arn: &str,
    aggregate_types: Option<&[String]>,
    expected_rate: Option<u32>,
) -> Vec<Check> {
    let parsed = match parse_arn(arn) {
        Ok(parsed) => parsed,
        Err(error) => {
            let is_about_fifo = matches!(error, SnsError::StandardTopic(_));
            return vec![Check::problem(if is_about_fifo { FIFO } else { TOPIC }, &error)];
        }
    };

    let region = match check_region(config.region().map(AsRef::as_ref), arn, parsed) {
        Ok(region) => Check::ok(REGION, region),
        Err(error) => return vec![Check::problem(REGION, &error)],
    };
    let Some(client) = client else {
        return vec![region, check::skipped::<Topics>()];
    };

    let attributes = match tokio::time::timeout(CHECK_TIMEOUT, Attributes::read(client, arn, check_timeouts())).await {
        Ok(Ok(attributes)) => attributes,
        Ok(Err(failed)) => {
            let failed = reclassify_invalid_arn(failed).at(client::endpoint(config).as_deref());
            return vec![region, Check::problem(TOPIC, &SnsError::of_topic(failed, arn))];
        }
        Err(_) => return vec![region, check::timed_out::<Topics>(TOPIC)],
    };
    let exists = check::exists::<Topics>(attributes.max_bytes());
    if !attributes.is_fifo() {
        // Skip the permission probe: without FIFO, its message would be accepted.
        return vec![region, exists, Check::problem(FIFO, &SnsError::StandardTopic(arn.to_owned()))];
    }

    let mut found = vec![
        region,
        exists,
        Check::ok(FIFO, "keeps order"),
        throughput(&attributes, expected_rate),
        check::encryption(attributes.get("KmsMasterKeyId")),
        archive(&attributes),
        check::permission::<Topics>(arn, Box::pin(probe(client, arn))).await,
    ];

    match tokio::time::timeout(2 * CHECK_TIMEOUT, Subscription::list(client, arn)).await {
        Ok(Ok(listed)) => {
            found.extend(subscriptions::checks(config, &listed, aggregate_types, attributes.max_bytes()).await);
        }
        Ok(Err(failed)) => found.push(subscriptions::unread(&failed)),
        Err(_) => found.push(check::timed_out::<Topics>("subscriptions")),
    }
    found
}

fn throughput(attributes: &Attributes, expected_rate: Option<u32>) -> Check {
    if attributes.get("FifoThroughputScope") == Some("MessageGroup") {
        return Check::ok(THROUGHPUT, "high throughput mode: the regional quota applies");
    }
    match expected_rate {
        Some(rate) if rate > MESSAGES_PER_SECOND => {
            let finding = format!(
                "{rate} messages per second are expected, but the topic allows \
                 {MESSAGES_PER_SECOND}: set FifoThroughputScope=MessageGroup"
            );
            Check::problem(THROUGHPUT, &finding)
        }
        _ => Check::ok(THROUGHPUT, format!("{MESSAGES_PER_SECOND} messages a second")),
    }
}

/// A hint: no promise depends on it.
fn archive(attributes: &Attributes) -> Check {
    match attributes.get("ArchivePolicy").filter(|policy| *policy != "{}") {
        Some(_) => Check::ok(ARCHIVE, "messages can be replayed to a subscription"),
        None => Check::ok(ARCHIVE, "none; an ArchivePolicy would let consumers replay messages for up to 365 days"),
    }
}

/// Sends a message without a group id, which a FIFO destination rejects after authorization.
async fn probe(client: &Client, arn: &str) -> Result<Option<String>, Failed> {
    const STEP: &str = "PublishBatch";
    let entry = PublishBatchRequestEntry::builder().id("check").message("check").build();
    let entry = entry.map_err(|error| Failed::not_built(STEP, &error))?;
    let request = client.publish_batch().topic_arn(arn).publish_batch_request_entries(entry);
    let reply = request.send().await.map_err(|error| reclassify_invalid_arn(Failed::of(STEP, &error)))?;
    Ok(reply.failed().first().map(|entry| entry.code().to_owned()))
}

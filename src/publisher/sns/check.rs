//! Checks credentials, topics and their subscriptions without sending anything.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_sns::Client;
use aws_sdk_sns::types::PublishBatchRequestEntry;
use futures::future::join_all;
use humantime::format_duration;

use super::attributes::Attributes;
use super::client::{client, patient_client};
use super::connect::{check_region, parse_arn};
use super::subscription::Subscription;
use super::topic::of_topic_if_it_is;
use super::{SnsError, subscriptions};
use crate::model::check::{Check, PATIENCE, State};
use crate::model::outcome::Trouble;
use crate::publisher::Destination;
use crate::publisher::aws::classify::{Cause, Failure, Fault, cause, entry_fault, request_fault};
use crate::publisher::aws::client::{credentials, has_authorities, load};
use crate::publisher::aws::failure::Failed;
use crate::publisher::aws::routes::{Routes, Targets};
use crate::publisher::aws::tries;
use crate::publisher::sqs::SqsError;
use crate::publisher::topic_arn::TopicArn;

/// Messages a second that a topic takes, unless each group is deduplicated by itself. Source: the SNS developer guide, "High throughput
/// for FIFO topics".
const MESSAGES_PER_SECOND: u32 = 3_000;

const AUTHORITIES: &str = "certificate authorities";
const CREDENTIALS: &str = "credentials";
const TOPIC: &str = "topic";
const REGION: &str = "region";
const FIFO: &str = "FIFO";
const THROUGHPUT: &str = "throughput limit";
const ENCRYPTION: &str = "encryption";
const ARCHIVE: &str = "archive";
const PERMISSION: &str = "permission to send";

pub(super) async fn checks(
    endpoint: Option<&str>,
    routes: &Routes,
    publish_timeout: Duration,
    expected_rate: Option<u32>,
) -> Vec<Check> {
    let arns = routes.places();
    if arns.is_empty() {
        return vec![Check::problem(TOPIC, &SnsError::NoRoutes)];
    }
    if !has_authorities() {
        return vec![Check::problem(AUTHORITIES, &SqsError::NoAuthorities)];
    }
    let region = arns.iter().find_map(|arn| TopicArn::parse(arn).ok()).map(|topic| topic.region);
    let config = load(endpoint, region).await;
    let patient = patient_client(&config);
    let credentials = match credentials(&config).await {
        Some(_) => Check::ok(CREDENTIALS, "found by the AWS default chain"),
        None => Check::problem(CREDENTIALS, &SqsError::NoCredentials),
    };
    let may_ask = credentials.state == State::Ok;
    let targets = Targets::of(routes);
    let topics = arns.iter().map(|arn| async {
        let types = targets.aggregate_types(&Destination::new(arn));
        let checks = topic(&config, may_ask.then_some(&patient), arn, types.as_deref(), expected_rate).await;
        checks.into_iter().map(|check| check.of(arn)).collect::<Vec<_>>()
    });
    let settings = client(&config, publish_timeout);
    let settings = settings.config();
    let mut found =
        vec![tries::check(settings.retry_config(), settings.timeout_config(), publish_timeout), credentials];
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
        return vec![region, Check::new(TOPIC, State::Unknown, "see the credentials first, then check again")];
    };
    let attributes = match tokio::time::timeout(PATIENCE, Attributes::read(client, arn)).await {
        Ok(Ok(attributes)) => attributes,
        Ok(Err(failed)) => {
            return vec![region, Check::problem(TOPIC, &SnsError::of_topic(of_topic_if_it_is(failed), arn))];
        }
        Err(_) => return vec![region, Check::new(TOPIC, State::Unknown, late())],
    };
    let exists = Check::ok(TOPIC, format!("exists, and takes messages of up to {} bytes", attributes.max_bytes()));
    if !attributes.is_fifo() {
        // skip the permission probe: without FIFO, its message would be accepted
        return vec![region, exists, Check::problem(FIFO, &SnsError::StandardTopic(arn.to_owned()))];
    }
    let mut found = vec![
        region,
        exists,
        Check::ok(FIFO, "keeps order"),
        throughput(&attributes, expected_rate),
        encryption(&attributes),
        archive(&attributes),
        permission(client, arn).await,
    ];
    match tokio::time::timeout(2 * PATIENCE, Subscription::list(client, arn)).await {
        Ok(Ok(listed)) => {
            found.extend(subscriptions::checks(config, &listed, aggregate_types, attributes.max_bytes()).await);
        }
        Ok(Err(failed)) => found.push(subscriptions::unread(&failed)),
        Err(_) => found.push(Check::new("subscriptions", State::Unknown, late())),
    }
    found
}

fn late() -> String {
    format!("no answer of SNS within {}: check network, region and AWS_ENDPOINT_URL_SNS", format_duration(PATIENCE))
}

fn throughput(attributes: &Attributes, expected_rate: Option<u32>) -> Check {
    if attributes.get("FifoThroughputScope") == Some("MessageGroup") {
        return Check::ok(THROUGHPUT, "high throughput mode: the quota of the region");
    }
    match expected_rate {
        Some(rate) if rate > MESSAGES_PER_SECOND => {
            let finding = format!(
                "{rate} messages a second are expected and the topic takes {MESSAGES_PER_SECOND}: set FifoThroughputScope=MessageGroup"
            );
            Check::problem(THROUGHPUT, &finding)
        }
        _ => Check::ok(THROUGHPUT, format!("{MESSAGES_PER_SECOND} messages a second")),
    }
}

fn encryption(attributes: &Attributes) -> Check {
    match attributes.get("KmsMasterKeyId") {
        None => Check::ok(ENCRYPTION, "no KMS key is needed"),
        Some(key) => {
            let finding = format!(
                "messages are encrypted by KMS key {key}, and only a send can show that it may be used: allow \
                 kms:GenerateDataKey and kms:Decrypt on it"
            );
            Check::new(ENCRYPTION, State::Warning, finding)
        }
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
async fn permission(client: &Client, arn: &str) -> Check {
    let entry = match PublishBatchRequestEntry::builder().id("check").message("check").build() {
        Ok(entry) => entry,
        Err(error) => return Check::new(PERMISSION, State::Unknown, format!("not asked ({error}): report this")),
    };
    let request = client.publish_batch().topic_arn(arn).publish_batch_request_entries(entry);
    let Ok(reply) = tokio::time::timeout(PATIENCE, request.send()).await else {
        return Check::new(PERMISSION, State::Unknown, late());
    };
    let granted = || Check::ok(PERMISSION, "SNS refused a message without group id, and not its sender");
    let reply = match reply {
        Err(error) => {
            let failed = of_topic_if_it_is(Failed::of("PublishBatch", &error));
            return if request_fault(&failed.failure) == Fault::Message { granted() } else { refused(arn, failed) };
        }
        Ok(reply) => reply,
    };
    match reply.failed().first() {
        Some(entry) if entry_fault(entry.code(), true) == Fault::Message => granted(),
        Some(entry) => {
            let failure = Failure::Refused { code: Some(entry.code().to_owned()), status: 200 };
            refused(
                arn,
                Failed { failure, text: format!("SNS said {} where it should refuse a message", entry.code()) },
            )
        }
        None => {
            let finding = "a message without group id was taken, which no FIFO topic of SNS does: see what the endpoint leads to, and \
                           look for a message `check` behind the topic";
            Check::problem(PERMISSION, &finding)
        }
    }
}

fn refused(arn: &str, failed: Failed) -> Check {
    let Failure::Refused { code: Some(code), .. } = &failed.failure else {
        return Check::new(PERMISSION, State::Unknown, format!("{}: check again", failed.text));
    };
    match cause(code) {
        Some(Cause::Trouble(Trouble::Kms)) => {
            let finding = format!(
                "SNS may not use the topic's KMS key ({code}): enable it, and allow kms:GenerateDataKey and kms:Decrypt on it"
            );
            Check::problem(PERMISSION, &finding)
        }
        Some(Cause::Trouble(Trouble::Access | Trouble::Credentials | Trouble::Queue)) => {
            Check::problem(PERMISSION, &SnsError::of_topic(failed, arn))
        }
        _ => Check::new(PERMISSION, State::Unknown, format!("{}: check again", failed.text)),
    }
}

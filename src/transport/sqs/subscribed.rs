//! Checks the queues behind a topic, which are known only by their ARNs.

use aws_config::{Region, SdkConfig};
use aws_sdk_sqs::types::QueueAttributeName;

use super::attributes::Attributes;
use super::client::client;
use super::durability::{Account, DEAD_LETTERS, Redrive, dead_letters};
use super::endpoint::Endpoints;
use crate::model::check::{CHECK_TIMEOUT, Check, State};

const SUBSCRIBED: &str = "subscribed queue";

/// SQS redrives only the dead-letter queue of another queue.
const UNDELIVERED: &str =
    "restore the subscribed queue, run `outbox reconcile` and `outbox resend missing`, then purge this queue";

/// Warnings about a queue whose topic accepts messages of up to `topic_bytes`.
pub(crate) async fn check_queue(config: &SdkConfig, arn: &str, topic_bytes: usize) -> Vec<Check> {
    let Some((account, queue)) = locate(config, arn).await else { return vec![not_located(arn)] };
    match account.read(queue, SUBSCRIBED).await {
        Ok(attributes) => {
            let mut found = rejections(queue, &attributes, topic_bytes);
            found.extend(account.check_queue(queue, &attributes).await);
            found
        }
        Err(warning) => vec![warning],
    }
}

/// Warnings about the dead-letter queue that a subscription's `RedrivePolicy` names.
pub(crate) async fn check_redrive(config: &SdkConfig, policy: Option<&str>, topic_bytes: usize) -> Vec<Check> {
    let Some(Redrive { arn, .. }) = policy.and_then(Redrive::parse) else { return Vec::new() };
    let Some((account, queue)) = locate(config, &arn).await else { return vec![not_located(&arn)] };
    match account.read(queue, DEAD_LETTERS).await {
        Ok(attributes) => {
            [rejections(queue, &attributes, topic_bytes), dead_letters(queue, &attributes, UNDELIVERED)].concat()
        }
        Err(warning) => vec![warning],
    }
}

/// The account and name of a queue. Its URL is derived: `GetQueueUrl` would need another privilege.
async fn locate<'a>(config: &SdkConfig, arn: &'a str) -> Option<(Account, &'a str)> {
    let ["arn", _, "sqs", region, account, queue] = arn.split(':').collect::<Vec<_>>()[..] else { return None };
    let config = config.to_builder().region(Region::new(region.to_owned())).build();
    let endpoint = Box::pin(Endpoints::of(&config)).await.into_default()?;
    let url = format!("{}/{account}", endpoint.trim_end_matches('/'));
    Some((Account { client: client(&config, CHECK_TIMEOUT), endpoint: Some(endpoint), url }, queue))
}

fn not_located(arn: &str) -> Check {
    let finding = format!("{arn} was not checked, since no SQS endpoint is known for it: review its settings yourself");
    Check::new(SUBSCRIBED, State::Warning, finding)
}

/// Why this queue would reject what SNS delivers.
fn rejections(queue: &str, attributes: &Attributes, topic_bytes: usize) -> Vec<Check> {
    let mut found = Vec::new();
    let bytes = attributes.max_bytes();
    if bytes < topic_bytes {
        found.push(format!(
            "{queue} rejects messages above {bytes} bytes, and the topic accepts {topic_bytes}: raise the queue's \
             MaximumMessageSize"
        ));
    }
    if attributes.get(&QueueAttributeName::Policy).is_none_or(str::is_empty) {
        found.push(format!("{queue} has no Policy, so SNS cannot deliver to it: allow sqs:SendMessage for the topic"));
    }
    if attributes.get(&QueueAttributeName::KmsMasterKeyId).is_some_and(|key| key.ends_with("alias/aws/sqs")) {
        found.push(format!(
            "{queue} is encrypted with alias/aws/sqs, which SNS cannot use: choose a customer managed key"
        ));
    }
    found.into_iter().map(|finding| Check::new(SUBSCRIBED, State::Warning, finding)).collect()
}

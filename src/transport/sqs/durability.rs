//! Settings by which a queue loses or reorders messages after it has accepted them.
//!
//! All findings are warnings: the settings belong to the consumer, and must not stop a dispatcher.

use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::QueueAttributeName;
use humantime::format_duration;
use serde_json::Value;

use super::attributes::Attributes;
use super::client::check_config;
use crate::model::check::{Check, State};
use crate::model::outcome::Trouble;

/// The default of SQS. It outlasts a consumer that is down for a long weekend.
const MIN_RETENTION: Duration = Duration::from_hours(4 * 24);
/// With the default visibility timeout, this outlasts a consumer that fails for 5 minutes.
const MIN_RECEIVES: u64 = 10;

const RETENTION: &str = "queue retention";
pub(super) const DEAD_LETTERS: &str = "dead-letter queue";

/// Reads the queues of one account in one region.
pub(crate) struct Account {
    pub(crate) client: Client,
    pub(crate) endpoint: Option<String>,
    /// The URL of a queue, up to the slash before its name.
    pub(crate) url: String,
}

impl Account {
    /// The attributes of a queue, or a warning under the name `check`.
    pub(super) async fn read(&self, queue: &str, check: &'static str) -> Result<Attributes, Check> {
        let url = format!("{}/{queue}", self.url);
        let read = Box::pin(Attributes::read(&self.client, &url, check_config(self.endpoint.as_deref())));
        read.await.map_err(|failed| {
            let finding = match failed.trouble() {
                Trouble::Queue => format!(
                    "{queue} does not exist, or is hidden from these credentials: create it, or allow \
                     sqs:GetQueueAttributes on it"
                ),
                Trouble::Access => format!("{queue} was not checked: allow sqs:GetQueueAttributes on it"),
                _ => format!("{queue} was not checked ({}): check again", failed.text),
            };
            Check::new(check, State::Warning, finding)
        })
    }

    /// Warnings about a queue that consumers read, and about its dead-letter queue.
    pub(crate) async fn check_queue(&self, queue: &str, attributes: &Attributes) -> Vec<Check> {
        let mut found = Vec::from_iter(retention(queue, attributes));
        let Some(redrive) = attributes.get(&QueueAttributeName::RedrivePolicy).and_then(Redrive::parse) else {
            return found;
        };
        // SQS requires it to be in the same account and region
        let target = redrive.arn.rsplit(':').next().unwrap_or_default();
        if let Some(receives) = redrive.max_receives.filter(|receives| *receives < MIN_RECEIVES) {
            let finding = format!(
                "{queue} has maxReceiveCount {receives}, so a brief consumer failure moves a message to {target} \
                 and later ones overtake it: set at least {MIN_RECEIVES}"
            );
            found.push(Check::new(DEAD_LETTERS, State::Warning, finding));
        }
        match self.read(target, DEAD_LETTERS).await {
            Ok(attributes) => found.extend(dead_letters(target, &attributes, "redrive them before they expire")),
            Err(warning) => found.push(warning),
        }
        found
    }
}

/// Warnings about the dead-letter queue of a queue or of a subscription.
pub(super) fn dead_letters(queue: &str, attributes: &Attributes, remedy: &str) -> Vec<Check> {
    let mut found = Vec::from_iter(retention(queue, attributes));
    if let Some(count @ 1..) = attributes.number(&QueueAttributeName::ApproximateNumberOfMessages) {
        let finding = format!("{queue} holds unprocessed messages (about {count}): {remedy}");
        found.push(Check::new(DEAD_LETTERS, State::Warning, finding));
    }
    found
}

fn retention(queue: &str, attributes: &Attributes) -> Option<Check> {
    let period = Duration::from_secs(attributes.number(&QueueAttributeName::MessageRetentionPeriod)?);
    (period < MIN_RETENTION).then(|| {
        let finding = format!(
            "{queue} deletes a message that is not consumed within {}: set MessageRetentionPeriod to at least {} \
             (4 days)",
            format_duration(period),
            MIN_RETENTION.as_secs()
        );
        Check::new(RETENTION, State::Warning, finding)
    })
}

/// The `RedrivePolicy` of a queue or of a subscription.
pub(super) struct Redrive {
    /// The ARN of the dead-letter queue.
    pub(super) arn: String,
    max_receives: Option<u64>,
}

impl Redrive {
    pub(super) fn parse(policy: &str) -> Option<Self> {
        let policy: Value = serde_json::from_str(policy).ok()?;
        let count = &policy["maxReceiveCount"];
        Some(Self {
            arn: policy["deadLetterTargetArn"].as_str()?.to_owned(),
            max_receives: count.as_u64().or_else(|| count.as_str()?.parse().ok()),
        })
    }
}

//! The queue that a receiver reads.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::retry::RetryConfig;
use aws_sdk_sqs::types::{DeleteMessageBatchRequestEntry, Message, MessageSystemAttributeName, QueueAttributeName};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use super::budget::ResponseBudget;
use crate::inbox::receiving::InboundError;
use crate::model::backoff::Backoff;
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::model::outcome::Trouble;
use crate::transport::aws::classify::{Failure, Fault, entry_fault};
use crate::transport::aws::failure::Failed;
use crate::transport::aws::renewing::Renewing;
use crate::transport::aws::{AwsConfig, MAX_ENTRIES, timeouts};
use crate::transport::proxy::Proxy;
use crate::transport::sqs::SqsError;
use crate::transport::sqs::attributes::Attributes;
use crate::transport::sqs::client::{check_config, client};
use crate::transport::sqs::connect::{check_authorities, check_region};
use crate::transport::sqs::durability::Account;
use crate::transport::sqs::endpoint::{Endpoints, at};
use crate::transport::sqs::url::{QueueUrl, address, shown};

pub(crate) const SOURCE_QUEUE: &str = "source queue";
const PERMISSION: &str = "permission to delete";

/// From the API reference of `GetQueueAttributes`.
const AWS_COUNTER_LAG: Duration = Duration::from_mins(1);

const CHECK_RETRY: Backoff = Backoff { base: Duration::from_secs(1), cap: Duration::from_mins(5) };

pub(crate) struct InboundQueue {
    client: Renewing<Client>,
    url: String,
    endpoint: Option<String>,
    budget: ResponseBudget,
    /// By its name, so that it is known without a request.
    pub(crate) is_fifo: bool,
    /// How far its message counts can be behind. Emulators count exactly.
    pub(crate) counter_lag: Duration,
}

/// The messages of one response, in order.
#[derive(Default)]
pub(crate) struct ReceivedBatch {
    /// As in the event of a Lambda function.
    pub(crate) records: Vec<String>,
    pub(crate) receipt_handles: Vec<String>,
    /// Makes other large responses wait until this one is dropped.
    pub(crate) share: Option<OwnedSemaphorePermit>,
}

impl ReceivedBatch {
    pub(crate) fn bytes(&self) -> usize {
        self.records.iter().map(String::len).sum()
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.records.len() >= MAX_ENTRIES
    }
}

/// The approximate numbers of messages in the queue.
#[derive(Clone, Copy)]
pub(crate) struct QueueCounts {
    pub(crate) visible: u64,
    pub(crate) in_flight: u64,
    pub(crate) delayed: u64,
}

impl InboundQueue {
    /// Validates the URL and the region without contacting SQS.
    pub(crate) async fn open(aws: &AwsConfig, url: &str) -> Result<Self, SqsError> {
        let parsed = QueueUrl::parse(url).map_err(|problem| SqsError::MalformedUrl { url: shown(url), problem })?;
        check_authorities(aws)?;
        let config = aws.load(parsed.region()).await;
        let endpoints = Endpoints::of(&config).await;
        check_region(config.region().map(AsRef::as_ref), endpoints.is_configured(), url, &parsed)?;
        let client = Renewing::new(aws, config, |config| client(config, CHECK_TIMEOUT));
        let counter_lag = if endpoints.may_be_aws(&parsed) { AWS_COUNTER_LAG } else { Duration::ZERO };
        Ok(Self {
            client,
            url: url.to_owned(),
            endpoint: endpoints.of_queue(&parsed),
            budget: ResponseBudget::new(),
            is_fifo: parsed.is_fifo(),
            counter_lag,
        })
    }

    pub(crate) fn address(&self) -> String {
        address(&self.url).unwrap_or_else(|| self.name().to_owned())
    }

    pub(crate) fn name(&self) -> &str {
        self.url.rsplit('/').next().unwrap_or_default()
    }

    pub(crate) async fn receive(
        &self,
        wait: Duration,
        visibility_timeout: Duration,
    ) -> Result<ReceivedBatch, InboundError> {
        let limit = wait + CHECK_TIMEOUT;
        let limits = timeouts(limit).into_builder().operation_attempt_timeout(limit).build();
        let settings = at(self.endpoint.as_deref()).timeout_config(limits).retry_config(RetryConfig::disabled());

        let request = (self.client.get().await.receive_message())
            .queue_url(&self.url)
            .max_number_of_messages(MAX_ENTRIES as i32)
            .wait_time_seconds(wait.as_secs() as i32)
            .visibility_timeout(visibility_timeout.as_secs() as i32)
            .message_attribute_names("All")
            .message_system_attribute_names(MessageSystemAttributeName::All);

        let share = self.budget.share();
        let reply = Box::pin(request.customize().config_override(settings).interceptor(share.clone()).send()).await;
        let reply = reply.map_err(|error| self.error(Failed::of("ReceiveMessage", &error)))?;

        let mut batch = ReceivedBatch::default();
        for message in reply.messages.unwrap_or_default() {
            batch.records.push(record(self.name(), &message));
            batch.receipt_handles.extend(message.receipt_handle);
        }
        batch.share = share.keep(batch.bytes());
        Ok(batch)
    }

    /// Returns the error codes of single messages, such as an expired receipt handle. SQS delivers
    /// those again. An entry's error that concerns the whole queue fails the call.
    pub(crate) async fn delete(&self, receipt_handles: &[String]) -> Result<Vec<String>, InboundError> {
        const STEP: &str = "DeleteMessageBatch";
        let entries = receipt_handles.iter().enumerate().map(|(place, handle)| {
            DeleteMessageBatchRequestEntry::builder().id(place.to_string()).receipt_handle(handle).build()
        });
        let entries = entries.collect::<Result<_, _>>().map_err(|error| self.error(Failed::not_built(STEP, &error)))?;
        let request = self.client.get().await.delete_message_batch().queue_url(&self.url).set_entries(Some(entries));
        let reply = Box::pin(request.customize().config_override(at(self.endpoint.as_deref())).send()).await;
        let codes: Vec<_> = match reply.map_err(|error| Failed::of(STEP, &error)) {
            Ok(reply) => reply.failed.into_iter().map(|entry| entry.code).collect(),
            Err(Failed { failure: Failure::Rejected { code: Some(code), .. }, .. })
                if code.ends_with("ReceiptHandleIsInvalid") || entry_fault(&code, true) == Fault::Message =>
            {
                vec![code; receipt_handles.len()]
            }
            Err(failed) => return Err(self.error(failed)),
        };
        if let Some(code) = codes.iter().find(|code| matches!(entry_fault(code, true), Fault::Destination(_))) {
            let failure = Failure::Rejected { code: Some(code.clone()), status: 200 };
            return Err(self.error(Failed { failure, text: format!("{STEP}: {code}") }));
        }
        Ok(codes)
    }

    pub(crate) async fn counts(&self) -> Result<QueueCounts, InboundError> {
        let attributes = self.attributes().await?;
        let count = |name| attributes.number(&name).unwrap_or(0);
        Ok(QueueCounts {
            visible: count(QueueAttributeName::ApproximateNumberOfMessages),
            in_flight: count(QueueAttributeName::ApproximateNumberOfMessagesNotVisible),
            delayed: count(QueueAttributeName::ApproximateNumberOfMessagesDelayed),
        })
    }

    /// Receives nothing: that would count toward a message's `maxReceiveCount`.
    pub(crate) async fn checks(&self) -> Vec<Check> {
        let attributes = match self.attributes().await {
            Ok(attributes) => attributes,
            Err(error) => return vec![Check::problem(SOURCE_QUEUE, &error.text)],
        };
        let name = self.name();
        let via = self.endpoint.as_deref().and_then(Proxy::of).map_or_default(|proxy| format!(" ({proxy})"));
        let mut found = vec![
            if attributes.is_fifo() {
                Check::ok(SOURCE_QUEUE, format!("{name} keeps order{via}; sqs:ReceiveMessage is not tested"))
            } else {
                let finding = format!("{name} is a standard queue: use a FIFO queue if order matters");
                Check::new(SOURCE_QUEUE, State::Warning, finding)
            },
            match self.delete(&["check".to_owned()]).await {
                Ok(_) => Check::ok(PERMISSION, "SQS authorized a deliberately invalid test request"),
                Err(error) => Check::problem(PERMISSION, &error.text),
            },
        ];
        found.extend(self.check_durability(&attributes).await);
        found
    }

    /// Warnings about the queue's retention and its dead-letter queue, as soon as the queue responds. Until
    /// then, the polls report what is wrong.
    pub(crate) async fn durability_warnings(&self) -> Vec<Check> {
        let mut tries = 0;
        loop {
            if let Ok(attributes) = self.attributes().await {
                return self.check_durability(&attributes).await;
            }
            tokio::time::sleep(CHECK_RETRY.full_jitter(tries)).await;
            tries = tries.saturating_add(1);
        }
    }

    async fn check_durability(&self, attributes: &Attributes) -> Vec<Check> {
        let (account, name) = self.url.rsplit_once('/').unwrap_or_default();
        let (client, endpoint) = (self.client.get().await, self.endpoint.clone());
        Account { client, endpoint, url: account.to_owned() }.check_queue(name, attributes).await
    }

    async fn attributes(&self) -> Result<Attributes, InboundError> {
        let (client, settings) = (self.client.get().await, check_config(self.endpoint.as_deref()));
        Box::pin(Attributes::read(&client, &self.url, settings)).await.map_err(|failed| self.error(failed))
    }

    fn error(&self, failed: Failed) -> InboundError {
        self.client.learn_from(&failed);
        let failed = failed.at(self.endpoint.as_deref());
        let trouble = failed.trouble();

        let transient = [Trouble::Network, Trouble::Timeout, Trouble::Throttled, Trouble::Internal];
        let is_transient = transient.contains(&trouble) || failed.failure == Failure::SlowCredentials;

        let text = match trouble {
            Trouble::Access => format!(
                "{}: allow sqs:ReceiveMessage, sqs:DeleteMessage and sqs:GetQueueAttributes on {}",
                failed.text, self.url
            ),
            Trouble::Kms => format!("{}: enable the queue's KMS key, and allow kms:Decrypt on it", failed.text),
            Trouble::Throttled | Trouble::Internal => failed.text,
            _ => SqsError::of_queue(failed, &self.url).to_string(),
        };
        InboundError { text, is_transient }
    }
}

fn record(queue: &str, message: &Message) -> String {
    let system: BTreeMap<_, _> =
        message.attributes.iter().flatten().map(|(name, text)| (name.as_str(), text)).collect();
    let attributes = message.message_attributes.iter().flatten().map(|(name, value)| {
        let value = match value.binary_value() {
            Some(bytes) => json!({ "dataType": value.data_type(), "binaryValue": BASE64_STANDARD.encode(bytes) }),
            None => json!({ "stringValue": value.string_value().unwrap_or_default() }),
        };
        (name, value)
    });
    let mut record = json!({
        "messageId": message.message_id(),
        "body": message.body().unwrap_or_default(),
        "attributes": system,
        "messageAttributes": attributes.collect::<BTreeMap<_, _>>(),
        // Only the last part of the ARN is read.
        "eventSourceARN": queue,
    })
    .to_string();
    // It grew by doubling.
    record.shrink_to_fit();
    record
}

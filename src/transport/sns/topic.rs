//! The topics, and how entries get there.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use aws_sdk_sns::config::timeout::TimeoutConfig;
use aws_sdk_sns::error::BuildError;
use aws_sdk_sns::primitives::Blob;
use aws_sdk_sns::types::{MessageAttributeValue, PublishBatchRequestEntry};
use aws_sdk_sns::{Client, Config};

use super::client::endpoint;
use super::error::SnsError;
use crate::message::Message;
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE};
use crate::model::outcome::Trouble;
use crate::publisher::Destination;
use crate::publisher::entry::Entry;
use crate::publisher::rejection::Rejection;
use crate::transport::aws::batches::Service;
use crate::transport::aws::classify::Failure;
use crate::transport::aws::failure::Failed;
use crate::transport::aws::renewing::Renewing;
use crate::transport::aws::reply::EntryResult;
use crate::transport::aws::size_limit::{SizeLimit, Unusable};
use crate::transport::aws::{max_bytes, query_timeouts};

#[derive(Clone)]
pub(super) struct Topics {
    pub(super) client: Arc<Renewing<Client>>,
    pub(super) limits: Arc<BTreeMap<Destination, SizeLimit<SnsError>>>,
    /// See [`SnsPublisher::with_safe_attributes`](super::SnsPublisher::with_safe_attributes).
    pub(super) sends_id_as_string: bool,
}

impl Topics {
    // As for queues: without this, the SDK's requests are compiled twice.
    #[inline]
    pub(super) fn new(client: Renewing<Client>, arns: &[&str]) -> Self {
        let client = Arc::new(client);
        let topics = arns.iter().map(|arn| {
            let (client, of) = (Arc::clone(&client), (*arn).to_owned());
            (Destination::new(arn), SizeLimit::new(move || fetch_size_limit(Arc::clone(&client), of.clone())))
        });
        let limits = Arc::new(topics.collect());
        Self { client, limits, sends_id_as_string: false }
    }
}

async fn fetch_size_limit(client: Arc<Renewing<Client>>, arn: String) -> Result<usize, Unusable<SnsError>> {
    let name = arn.as_str();
    let read = client.query("GetTopicAttributes", |client| async move {
        Attributes::read(&client, name, query_timeouts(client.config().timeout_config())).await
    });
    let read = read.await.map_err(|failed| failed.at(endpoint(client.config()).as_deref()));
    let attributes =
        read.map_err(|failed| Unusable { trouble: failed.trouble(), error: SnsError::of_topic(failed, &arn) })?;
    if attributes.is_fifo() {
        Ok(attributes.max_bytes())
    } else {
        Err(Unusable { trouble: Trouble::Queue, error: SnsError::StandardTopic(arn) })
    }
}

impl Service for Topics {
    type Error = SnsError;

    const NAME: &'static str = "SNS";
    const KIND: &'static str = "topic";
    const REJECTION: Rejection = Rejection::Sns;

    fn size_limit(&self, destination: &Destination) -> Option<&SizeLimit<SnsError>> {
        self.limits.get(destination)
    }

    fn size_limits(&self) -> Vec<(&Destination, &SizeLimit<SnsError>)> {
        self.limits.iter().collect()
    }

    fn error(failed: Failed, destination: &str) -> SnsError {
        SnsError::of_topic(failed, destination)
    }

    async fn send(&self, destination: &Destination, entries: Vec<Entry>) -> Result<Vec<(String, EntryResult)>, Failed> {
        const STEP: &str = "PublishBatch";
        let entries = entries.into_iter().map(|entry| of_sns(entry, self.sends_id_as_string)).collect::<Result<_, _>>();
        let entries = entries.map_err(|error| Failed::not_built(STEP, &error))?;
        let client = self.client.get().await;
        let request = client.publish_batch().topic_arn(destination.as_str());
        let reply = request.set_publish_batch_request_entries(Some(entries)).send().await.map_err(|error| {
            let failed = reclassify_invalid_arn(Failed::of(STEP, &error)).at(endpoint(self.client.config()).as_deref());
            self.client.learn_from(&failed);
            failed
        })?;
        // A result needs the id of its entry, and a message id to count as accepted.
        let accepted = reply.successful.unwrap_or_default().into_iter().filter_map(|entry| {
            Some((entry.id?, EntryResult::Accepted { message_id: entry.message_id?, sequence: entry.sequence_number }))
        });
        let refused = reply.failed.unwrap_or_default().into_iter().map(|entry| {
            let (code, sender_fault, message) = (entry.code, entry.sender_fault, entry.message);
            (entry.id, EntryResult::Rejected { code, sender_fault, message })
        });
        Ok(accepted.chain(refused).collect())
    }
}

/// SNS uses one code for all invalid parameters. An invalid ARN is a destination failure.
pub(super) fn reclassify_invalid_arn(failed: Failed) -> Failed {
    match failed.failure {
        Failure::Rejected { code: Some(code), status }
            if code.starts_with("InvalidParameter") && failed.text.contains("TopicArn") =>
        {
            Failed { failure: Failure::Rejected { code: Some("NotFound".to_owned()), status }, ..failed }
        }
        _ => failed,
    }
}

fn of_sns(entry: Entry, sends_id_as_string: bool) -> Result<PublishBatchRequestEntry, BuildError> {
    let attributes = entry.attributes.into_iter().map(|attribute| {
        let value = MessageAttributeValue::builder();
        // The three type names are equally long, so the size that was checked still holds.
        let value = if is_unsafe(&attribute.value) {
            value.data_type("Binary").binary_value(Blob::new(attribute.value))
        } else {
            value.data_type(if sends_id_as_string { "String" } else { attribute.kind }).string_value(attribute.value)
        };
        Ok((attribute.name, value.build()?))
    });
    PublishBatchRequestEntry::builder()
        .id(entry.id)
        .message(entry.body)
        .message_group_id(entry.group)
        .message_deduplication_id(entry.deduplication_id)
        .set_message_attributes(Some(attributes.collect::<Result<HashMap<_, _>, BuildError>>()?))
        .build()
}

/// What a topic takes in a message, and in a request, unless its `MaximumMessageSize` says otherwise. Source: the SNS API reference,
/// `PublishBatch` and `CreateTopic`.
pub(super) const DEFAULT_BYTES: usize = 256 * 1024;

/// The attributes of a topic, as `GetTopicAttributes` reports them.
#[derive(Debug)]
pub(super) struct Attributes(HashMap<String, String>);

impl Attributes {
    pub(super) async fn read(client: &Client, arn: &str, timeouts: TimeoutConfig) -> Result<Self, Failed> {
        let request = client.get_topic_attributes().topic_arn(arn).customize();
        let reply = request.config_override(Config::builder().timeout_config(timeouts)).send().await;
        let reply = reply.map_err(|error| Failed::of("GetTopicAttributes", &error))?;
        Ok(Self(reply.attributes.unwrap_or_default()))
    }

    /// Unless it is empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn is_fifo(&self) -> bool {
        self.get("FifoTopic") == Some("true")
    }

    /// The most bytes the topic takes in a message.
    pub(super) fn max_bytes(&self) -> usize {
        max_bytes(self.get("MaximumMessageSize"), DEFAULT_BYTES)
    }
}

/// Whether this value is unsafe in a `String` attribute.
///
/// A filter policy drops a message with a quote or a tab in any attribute, so everything that JSON
/// escapes is suspect. Characters above U+FFFF are not supported at all.
pub(super) fn is_unsafe(value: &str) -> bool {
    value.chars().any(|c| c.is_control() || matches!(c, '"' | '\\' | '\u{10000}'..))
}

/// The attributes of this message whose values are unsafe.
pub(super) fn unsafe_attributes(message: &Message) -> Vec<(String, String)> {
    let own = [(EVENT_TYPE, &message.event_type), (AGGREGATE_TYPE, &message.aggregate_type)];
    // A message with malformed headers is never sent.
    let headers = message.headers().unwrap_or_default();
    let all = own.into_iter().chain(headers.iter().map(|(name, value)| (name.as_str(), value)));
    all.filter(|(_, value)| is_unsafe(value)).map(|(name, value)| (name.to_owned(), value.clone())).collect()
}

//! The queues, and how entries get there.

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::error::BuildError;
use aws_sdk_sqs::types::{MessageAttributeValue, SendMessageBatchRequestEntry};

use super::attributes::Attributes;
use super::endpoint::at;
use super::error::SqsError;
use crate::model::outcome::Trouble;
use crate::publisher::Destination;
use crate::publisher::entry::Entry;
use crate::publisher::rejection::Rejection;
use crate::transport::aws::batches::Service;
use crate::transport::aws::failure::Failed;
use crate::transport::aws::query_timeouts;
use crate::transport::aws::renewing::Renewing;
use crate::transport::aws::reply::EntryResult;
use crate::transport::aws::size_limit::{SizeLimit, Unusable};

pub(super) struct Queues {
    pub(super) client: Arc<Renewing<Client>>,
    pub(super) queues: BTreeMap<Destination, Queue>,
}

pub(super) struct Queue {
    endpoint: Option<String>,
    pub(super) size_limit: SizeLimit<SqsError>,
}

impl Queue {
    // Without this, the SDK's requests are compiled in this library and again in every program that sends.
    #[inline]
    pub(super) fn new(client: Arc<Renewing<Client>>, url: &str, endpoint: Option<String>) -> Self {
        let (url, at) = (url.to_owned(), endpoint.clone());
        let size_limit = SizeLimit::new(move || fetch_size_limit(Arc::clone(&client), url.clone(), at.clone()));
        Self { endpoint, size_limit }
    }
}

async fn fetch_size_limit(
    client: Arc<Renewing<Client>>,
    url: String,
    endpoint: Option<String>,
) -> Result<usize, Unusable<SqsError>> {
    let (name, settings) = (url.as_str(), at(endpoint.as_deref()));
    let read = client.query("GetQueueAttributes", |client| async move {
        let timeouts = query_timeouts(client.config().timeout_config());
        Attributes::read(&client, name, settings.timeout_config(timeouts)).await
    });
    let read = read.await.map_err(|failed| failed.at(endpoint.as_deref()));
    let attributes =
        read.map_err(|failed| Unusable { trouble: failed.trouble(), error: SqsError::of_queue(failed, &url) })?;
    if attributes.is_fifo() {
        Ok(attributes.max_bytes())
    } else {
        Err(Unusable { trouble: Trouble::Queue, error: SqsError::StandardQueue(url) })
    }
}

impl Service for Queues {
    type Error = SqsError;

    const NAME: &'static str = "SQS";
    const KIND: &'static str = "queue";
    const REJECTION: Rejection = Rejection::Sqs;

    fn size_limit(&self, destination: &Destination) -> Option<&SizeLimit<SqsError>> {
        Some(&self.queues.get(destination)?.size_limit)
    }

    fn size_limits(&self) -> Vec<(&Destination, &SizeLimit<SqsError>)> {
        self.queues.iter().map(|(destination, queue)| (destination, &queue.size_limit)).collect()
    }

    fn error(failed: Failed, destination: &str) -> SqsError {
        SqsError::of_queue(failed, destination)
    }

    async fn send(&self, destination: &Destination, entries: Vec<Entry>) -> Result<Vec<(String, EntryResult)>, Failed> {
        const STEP: &str = "SendMessageBatch";
        let entries = entries.into_iter().map(of_sqs).collect::<Result<_, _>>();
        let entries = entries.map_err(|error| Failed::not_built(STEP, &error))?;
        let client = self.client.get().await;
        let endpoint = self.queues.get(destination).and_then(|queue| queue.endpoint.as_deref());
        let request = client.send_message_batch().queue_url(destination.as_str()).set_entries(Some(entries));
        let reply = request.customize().config_override(at(endpoint)).send().await.map_err(|error| {
            let failed = Failed::of(STEP, &error).at(endpoint);
            self.client.learn_from(&failed);
            failed
        })?;
        let accepted = reply.successful.into_iter().map(|entry| {
            (entry.id, EntryResult::Accepted { message_id: entry.message_id, sequence: entry.sequence_number })
        });
        let refused = reply.failed.into_iter().map(|entry| {
            let (code, sender_fault, message) = (entry.code, entry.sender_fault, entry.message);
            (entry.id, EntryResult::Rejected { code, sender_fault, message })
        });
        Ok(accepted.chain(refused).collect())
    }
}

fn of_sqs(entry: Entry) -> Result<SendMessageBatchRequestEntry, BuildError> {
    let attributes = entry.attributes.into_iter().map(|attribute| {
        let value = MessageAttributeValue::builder().data_type(attribute.kind).string_value(attribute.value).build()?;
        Ok((attribute.name, value))
    });
    SendMessageBatchRequestEntry::builder()
        .id(entry.id)
        .message_body(entry.body)
        .message_group_id(entry.group)
        .message_deduplication_id(entry.deduplication_id)
        .set_message_attributes(Some(attributes.collect::<Result<_, BuildError>>()?))
        .build()
}

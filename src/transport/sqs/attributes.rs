//! What SQS reports of a queue.

use std::collections::HashMap;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::Builder;
use aws_sdk_sqs::types::QueueAttributeName;

use crate::message::validation::MAX_BYTES;
use crate::transport::aws::failure::Failed;
use crate::transport::aws::max_bytes;

/// The attributes of a queue, as `GetQueueAttributes` reports them.
#[derive(Debug)]
pub(crate) struct Attributes(HashMap<QueueAttributeName, String>);

impl Attributes {
    /// `settings` has the endpoint and the timeouts.
    pub(crate) async fn read(client: &Client, url: &str, settings: Builder) -> Result<Self, Failed> {
        // Request all, because a standard queue rejects a request for FifoQueue by name.
        let request = client.get_queue_attributes().queue_url(url).attribute_names(QueueAttributeName::All);
        let sent = request.customize().config_override(settings).send();
        let reply = sent.await.map_err(|error| Failed::of("GetQueueAttributes", &error))?;
        Ok(Self(reply.attributes.unwrap_or_default()))
    }

    pub(super) fn get(&self, name: &QueueAttributeName) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn number(&self, name: &QueueAttributeName) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    pub(crate) fn is_fifo(&self) -> bool {
        self.get(&QueueAttributeName::FifoQueue) == Some("true")
    }

    /// The most bytes the queue takes in a message.
    pub(super) fn max_bytes(&self) -> usize {
        max_bytes(self.get(&QueueAttributeName::MaximumMessageSize), MAX_BYTES)
    }
}

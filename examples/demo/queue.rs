//! The queue between outbox and inbox.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::MessageSystemAttributeName::MessageGroupId;
use aws_sdk_sqs::types::QueueAttributeName::{
    self, ApproximateNumberOfMessages, ApproximateNumberOfMessagesNotVisible, ContentBasedDeduplication, FifoQueue,
};

#[derive(Clone)]
pub(crate) struct Queue {
    client: Client,
    pub(crate) url: String,
    /// `AWS_ENDPOINT_URL`.
    pub(crate) endpoint: String,
}

/// A message that the demo has received, so that no consumer gets it for now.
pub(crate) struct Received {
    pub(crate) aggregate_id: String,
    pub(crate) body: String,
    receipt_handle: String,
}

impl Queue {
    /// Creates a queue of this run's own, so that the inbox receives nobody else's messages.
    pub(crate) async fn create(run: &str, endpoint: String) -> Result<Self> {
        // LocalStack speaks HTTP
        let http = aws_smithy_http_client::Builder::new().build_http();
        let client = Client::new(&aws_config::from_env().http_client(http).load().await);
        let url = create(&client, &format!("{run}.fifo")).await?;
        Ok(Self { client, url, endpoint })
    }

    pub(crate) async fn delete(&self) -> Result<()> {
        let Self { client, url, .. } = self;
        client.delete_queue().queue_url(url).send().await.with_context(|| format!("cannot delete {url}"))?;
        Ok(())
    }

    /// Competes with the consumers for one message, for up to a second.
    pub(crate) async fn receive(&self) -> Result<Option<Received>> {
        let request = self.client.receive_message().queue_url(&self.url).wait_time_seconds(1);
        let reply = request.message_system_attribute_names(MessageGroupId).send().await.context("cannot receive")?;
        let Some(message) = reply.messages.unwrap_or_default().pop() else { return Ok(None) };

        let aggregate_id = message.attributes.and_then(|mut attributes| attributes.remove(&MessageGroupId));
        Ok(Some(Received {
            aggregate_id: aggregate_id.context("a message has no group")?,
            body: message.body.context("a message has no body")?,
            receipt_handle: message.receipt_handle.context("a message has no receipt handle")?,
        }))
    }

    /// Leaves it to the consumers.
    pub(crate) async fn release(&self, message: Received) -> Result<()> {
        let request = self.client.change_message_visibility().queue_url(&self.url).visibility_timeout(0);
        request.receipt_handle(message.receipt_handle).send().await.map(drop).context("cannot release a message")
    }

    pub(crate) async fn delete_message(&self, message: Received) -> Result<()> {
        let request = self.client.delete_message().queue_url(&self.url);
        request.receipt_handle(message.receipt_handle).send().await.map(drop).context("cannot delete a message")
    }

    /// Waits until it holds nothing, in flight or not.
    pub(crate) async fn until_empty(&self) -> Result<()> {
        while self.depth().await? > 0 {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    async fn depth(&self) -> Result<u64> {
        let url = &self.url;
        let counts = [ApproximateNumberOfMessages, ApproximateNumberOfMessagesNotVisible];
        let reply = self
            .client
            .get_queue_attributes()
            .queue_url(url)
            .set_attribute_names(Some(counts.to_vec()))
            .send()
            .await
            .with_context(|| format!("cannot read the depth of {url}"))?;
        let attributes = reply.attributes.unwrap_or_default();
        counts.iter().map(|name| count(&attributes, name)).sum()
    }
}

fn count(attributes: &HashMap<QueueAttributeName, String>, name: &QueueAttributeName) -> Result<u64> {
    let text = attributes.get(name).with_context(|| format!("the queue did not report its {name}"))?;
    text.parse().with_context(|| format!("the queue's {name} is {text:?}"))
}

async fn create(client: &Client, name: &str) -> Result<String> {
    let reply = client
        .create_queue()
        .queue_name(name)
        .attributes(FifoQueue, "true")
        .attributes(ContentBasedDeduplication, "false")
        .send()
        .await
        .with_context(|| format!("cannot create {name}: is AWS_ENDPOINT_URL right, and LocalStack running?"))?;
    reply.queue_url.with_context(|| format!("the queue {name} has no URL"))
}

//! The queue between outbox and inbox.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use aws_sdk_sqs::Client;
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

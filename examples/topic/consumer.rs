//! A consumer behind a topic, with its own name, which takes messages with and without the envelope of SNS.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{DeleteMessageBatchRequestEntry, Message, MessageSystemAttributeName};
use ordered_outbox::without_inbox::{self, Arrival, Delivery};
use sqlx::PgPool;
use sqlx::postgres::PgConnectOptions;
use tokio::time::Instant;

/// How long the queue may stay empty. A topic passes messages on after `outbox run` has ended.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) struct Consumer {
    name: &'static str,
    pool: PgPool,
    pub(crate) events: BTreeSet<String>,
    pub(crate) applied: u64,
    pub(crate) duplicates: u64,
    pub(crate) out_of_order: u64,
}

impl Consumer {
    /// Consumers can share a database: each has its own record, under its name.
    pub(crate) async fn start(name: &'static str, database: PgConnectOptions) -> Result<Self> {
        let pool = PgPool::connect_with(database).await?;
        sqlx::raw_sql(without_inbox::SCHEMA).execute(&pool).await?;
        Ok(Self { name, pool, events: BTreeSet::new(), applied: 0, duplicates: 0, out_of_order: 0 })
    }

    /// Until so many were applied.
    pub(crate) async fn receive(&mut self, client: &Client, queue: &str, count: u64) -> Result<()> {
        let mut deadline = Instant::now() + IDLE_TIMEOUT;
        while self.applied < count {
            let Self { name, applied, out_of_order, .. } = self;
            ensure!(
                Instant::now() < deadline,
                "{name} applied {applied} of {count} messages, {out_of_order} were out of order, and no more arrive"
            );
            for delivery in without_inbox::admitted(&self.pool, self.name).await? {
                self.apply(delivery).await?;
            }
            let request = client.receive_message().queue_url(queue).max_number_of_messages(10).wait_time_seconds(1);
            let request = request.message_attribute_names("All");
            let request = request.message_system_attribute_names(MessageSystemAttributeName::All);
            let messages = request.send().await?.messages.unwrap_or_default();
            for message in &messages {
                self.apply(delivery(message)?).await?;
            }
            if !messages.is_empty() {
                delete(client, queue, messages).await?;
                deadline = Instant::now() + IDLE_TIMEOUT;
            }
        }
        Ok(())
    }

    async fn apply(&mut self, delivery: Delivery) -> Result<()> {
        self.events.extend(delivery.attributes.get("event-type").cloned());
        match without_inbox::deduplicate(self.pool.begin().await?, self.name, &delivery).await? {
            Arrival::New(tx) => {
                // here it would change its own tables
                tx.commit().await?;
                self.applied += 1;
            }
            Arrival::Duplicate => self.duplicates += 1,
            _ => self.out_of_order += 1,
        }
        Ok(())
    }
}

async fn delete(client: &Client, queue: &str, messages: Vec<Message>) -> Result<()> {
    let mut request = client.delete_message_batch().queue_url(queue);
    for (place, message) in messages.into_iter().enumerate() {
        let entry = DeleteMessageBatchRequestEntry::builder().id(place.to_string());
        request = request.entries(entry.set_receipt_handle(message.receipt_handle).build()?);
    }
    let failed = request.send().await?.failed;
    ensure!(failed.is_empty(), "the queue did not delete {} messages", failed.len());
    Ok(())
}

/// Without raw delivery the attributes are in the body. `Delivery` finds them there.
fn delivery(message: &Message) -> Result<Delivery> {
    let system = |name| message.attributes().and_then(|all| all.get(&name)).with_context(|| format!("no {name}"));
    let attributes = message.message_attributes().into_iter().flatten();
    Ok(Delivery::new(
        system(MessageSystemAttributeName::MessageGroupId)?,
        system(MessageSystemAttributeName::MessageDeduplicationId)?,
        attributes.filter_map(|(name, value)| Some((name.as_str(), value.string_value()?))),
        message.body().context("no body")?,
    )?)
}

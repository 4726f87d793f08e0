//! A consumer behind a topic, with its own name, which takes messages with and without the envelope of SNS.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{Message, MessageSystemAttributeName};
use ordered_outbox::without_inbox::{self, Arrival, Delivery};
use sqlx::PgPool;
use sqlx::postgres::PgConnectOptions;
use tokio::time::Instant;

/// A topic passes messages on after `outbox run` has ended.
const PATIENCE: Duration = Duration::from_mins(1);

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
        let deadline = Instant::now() + PATIENCE;
        while self.applied < count {
            ensure!(Instant::now() < deadline, "{} applied {} of {count} messages", self.name, self.applied);
            for delivery in without_inbox::admitted(&self.pool, self.name).await? {
                self.apply(delivery).await?;
            }
            let request = client.receive_message().queue_url(queue).max_number_of_messages(10).wait_time_seconds(1);
            let request = request.message_attribute_names("All");
            let request = request.message_system_attribute_names(MessageSystemAttributeName::All);
            for message in request.send().await?.messages.unwrap_or_default() {
                self.apply(delivery(&message)?).await?;
                client.delete_message().queue_url(queue).set_receipt_handle(message.receipt_handle).send().await?;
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

//! A consumer that keeps a ledger of payments: each message is applied once and in order, although it may arrive again.
//!
//! It has no inbox. For a consumer with one, which needs no receive loop, see `examples/checkout`.
//!
//! It understands only the messages of `producer.sql`, so start with empty servers. On AWS, it needs
//! `sqs:ChangeMessageVisibility` besides a receiver's permissions.
//!
//! ```bash
//! make down && make up && . localstack/env && cargo run -- migrate
//! export QUEUE_URL="$AWS_ENDPOINT_URL/000000000000/orders.fifo"
//! psql "$DATABASE_URL" --file examples/producer.sql    # places and pays an order
//! cargo run -- run --drain --queue-url "$QUEUE_URL"    # sends both messages
//! cargo run --example payment_consumer
//! ```
//!
//! It prints `psql-order-1: OrderPlaced 1999` and `psql-order-1: PaymentCaptured 1999`, and runs until Ctrl-C.
//!
//! What a FIFO queue needs, and how it is done here:
//!
//! * A message is deleted after its transaction has committed. If that takes longer than the visibility timeout, it comes again, and is
//!   dropped as a duplicate.
//! * A message that arrives behind a later one is stored. It is applied after `outbox consumer admit`.
//! * Behind a message that failed, nothing of its group is applied or deleted. All of it is handed back, the last one first: the group
//!   is given out again only when nothing of it is in flight, and then in order.
//! * The queue has no dead-letter queue: it would take a message out of the middle of its order, and let the rest continue. See
//!   `ApproximateAgeOfOldestMessage` instead.

use anyhow::{Context as _, anyhow};
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{Message, MessageSystemAttributeName};
use aws_smithy_http_client::Builder;
use aws_smithy_http_client::tls::Provider;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use ordered_outbox::without_inbox::{self, Arrival, Delivery};
use sqlx::PgPool;

/// The same for all replicas, and never changed: the record of applied messages is kept under it.
const NAME: &str = "payments";

const TABLE: &str = "CREATE TABLE IF NOT EXISTS ledger (
    aggregate_id text PRIMARY KEY, placed_cents bigint NOT NULL, captured_cents bigint NOT NULL DEFAULT 0)";

/// Longer than it takes to apply ten messages.
const VISIBILITY_SECONDS: i32 = 30;

/// How long a message that failed waits. A poison message must not be tried a hundred times a second.
const RETRY_SECONDS: i32 = 5;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let pool = PgPool::connect(&std::env::var("DATABASE_URL").context("DATABASE_URL is not set")?).await?;
    sqlx::raw_sql(without_inbox::SCHEMA).execute(&pool).await?;
    sqlx::query(TABLE).execute(&pool).await?;
    let queue_url = std::env::var("QUEUE_URL").context("QUEUE_URL is not set")?;
    // aws-config has a client of its own in its default features; here it is built without them
    let http = Builder::new().tls_provider(Provider::Rustls(CryptoMode::AwsLc)).build_https();
    let client = Client::new(&aws_config::from_env().http_client(http).load().await);
    loop {
        for delivery in without_inbox::admitted(&pool, NAME).await? {
            // it stays listed, and must not stop the queue
            if let Err(error) = apply(&pool, &delivery).await {
                eprintln!("{}: {error:#}", delivery.aggregate_id);
            }
        }
        receive(&client, &queue_url, &pool).await?;
    }
}

async fn receive(client: &Client, queue_url: &str, pool: &PgPool) -> anyhow::Result<()> {
    let reply = client
        .receive_message()
        .queue_url(queue_url)
        .max_number_of_messages(10)
        .wait_time_seconds(20)
        .visibility_timeout(VISIBILITY_SECONDS)
        .message_attribute_names("All")
        .message_system_attribute_names(MessageSystemAttributeName::All)
        .send()
        .await?;
    let messages = reply.messages.unwrap_or_default();
    let handled =
        without_inbox::in_order(messages, group, async |message| apply(pool, &delivery(message)?).await).await;
    for message in handled.done {
        client.delete_message().queue_url(queue_url).set_receipt_handle(message.receipt_handle).send().await?;
    }
    for (message, error) in handled.failed.into_iter().rev() {
        if let Some(error) = error {
            eprintln!("{}: {error:#}", group(&message));
        }
        let back = client.change_message_visibility().queue_url(queue_url).visibility_timeout(RETRY_SECONDS);
        back.set_receipt_handle(message.receipt_handle).send().await?;
    }
    Ok(())
}

async fn apply(pool: &PgPool, delivery: &Delivery) -> anyhow::Result<()> {
    let (aggregate, id) = (&delivery.aggregate_id, delivery.id);
    let mut tx = match without_inbox::deduplicate(pool.begin().await?, NAME, delivery).await? {
        Arrival::New(tx) => tx,
        other => {
            println!("{aggregate}: message {id} is not applied: {other:?}");
            return Ok(());
        }
    };
    let body: serde_json::Value = serde_json::from_str(&delivery.payload)?;
    let cents = body["total_cents"].as_i64().context("no total_cents")?;
    let event = delivery.attributes.get("event-type").context("no event-type")?.as_str();
    let change = match event {
        "OrderPlaced" => "INSERT INTO ledger (aggregate_id, placed_cents) VALUES ($1, $2)",
        // there is a row to update only because OrderPlaced always comes first
        "PaymentCaptured" => "UPDATE ledger SET captured_cents = $2 WHERE aggregate_id = $1",
        other => return Err(anyhow!("unknown event {other}")),
    };
    let changed = sqlx::query(change).bind(aggregate).bind(cents).execute(&mut *tx).await?;
    anyhow::ensure!(changed.rows_affected() == 1, "{event} without an order");
    tx.commit().await?;
    println!("{aggregate}: {event} {cents}");
    Ok(())
}

/// The message group id, which is the aggregate id.
fn group(message: &Message) -> &str {
    let system = message.attributes().and_then(|all| all.get(&MessageSystemAttributeName::MessageGroupId));
    system.map_or("", String::as_str)
}

fn delivery(message: &Message) -> anyhow::Result<Delivery> {
    let system = |name| message.attributes().and_then(|all| all.get(&name)).with_context(|| format!("no {name}"));
    let attributes = message.message_attributes().into_iter().flatten();
    Ok(Delivery::new(
        system(MessageSystemAttributeName::MessageGroupId)?,
        system(MessageSystemAttributeName::MessageDeduplicationId)?,
        attributes.filter_map(|(name, value)| Some((name.as_str(), value.string_value()?))),
        message.body().context("no body")?,
    )?)
}

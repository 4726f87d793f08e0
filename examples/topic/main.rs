//! One topic, two consumers: `make topic`.
//!
//! Orders are written with their events, and `outbox run` sends them to an SNS FIFO topic. Behind it, billing gets every event as it was
//! sent. Shipping gets only paid orders, by a filter, and each in the envelope of SNS, since its subscription has no raw delivery. Both use
//! `without_inbox::deduplicate`. At the end, the example checks what each has applied, and in which order.
//!
//! Where to look: `subscriptions.rs` for topic, queues and filter, `consumer.rs` for a consumer that takes messages with and without an
//! envelope.

mod consumer;
#[path = "../demo/outbox.rs"]
#[expect(dead_code, reason = "this example has no inbox")]
mod outbox;
#[path = "../demo/scratch.rs"]
mod scratch;
mod subscriptions;

use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use ordered_outbox::{NewMessage, enqueue_many};
use sqlx::PgPool;

use consumer::Consumer;
use outbox::Outbox;
use scratch::Scratch;
use subscriptions::Topic;

const ORDERS: u64 = 200;
/// What happens to an order, in order.
const EVENTS: [&str; 3] = ["OrderPlaced", "OrderPaid", "OrderShipped"];

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        Ok(line) => {
            println!("{line}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("topic: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<String> {
    let database_url = std::env::var("DATABASE_URL").context("DATABASE_URL is not set: run `make topic`")?;
    // it creates a topic and queues, and deletes them: not in somebody's account
    std::env::var("AWS_ENDPOINT_URL").context("AWS_ENDPOINT_URL is not set: run `make topic`")?;
    let program = Outbox::find()?;
    let scratch = Scratch::create(&database_url).await?;
    let topic = Topic::create(scratch.name()).await?;
    let told = deliver(&Outbox::new(program, scratch.url()), &scratch, &topic).await;
    topic.delete().await?;
    scratch.drop().await?;
    told
}

async fn deliver(outbox: &Outbox, scratch: &Scratch, topic: &Topic) -> Result<String> {
    outbox.output(&["migrate"]).await?;
    let pool = PgPool::connect_with(scratch.options()).await?;
    for event in EVENTS {
        place(&pool, event).await?;
    }
    pool.close().await;
    outbox.output(&["run", "--drain", "--listen", "off", "--route", &format!("order={}", topic.arn)]).await?;

    let mut billing = Consumer::start("billing", scratch.options()).await?;
    billing.receive(&topic.client, &topic.billing, ORDERS * EVENTS.len() as u64).await?;
    let mut shipping = Consumer::start("shipping", scratch.options()).await?;
    shipping.receive(&topic.client, &topic.shipping, ORDERS).await?;
    ensure!(shipping.events.iter().eq(["OrderPaid"]), "the filter let {:?} through", shipping.events);
    Ok(format!(
        "topic: {} messages sent; billing applied {}, shipping {} of paid orders; {} out of order, {} duplicates",
        ORDERS * EVENTS.len() as u64,
        billing.applied,
        shipping.applied,
        billing.out_of_order + shipping.out_of_order,
        billing.duplicates + shipping.duplicates,
    ))
}

/// Lets this happen to every order.
async fn place(pool: &PgPool, event: &str) -> Result<()> {
    let messages: Vec<_> = (1..=ORDERS)
        .map(|order| NewMessage::new("order", format!("order-{order}"), event, &serde_json::json!({ "order": order })))
        .collect::<Result<_, _>>()?;
    let mut tx = pool.begin().await?;
    enqueue_many(&mut tx, &messages).await?;
    tx.commit().await?;
    Ok(())
}

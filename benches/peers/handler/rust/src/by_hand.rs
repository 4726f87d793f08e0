//! An outbox and an SQS consumer as a team would write them by hand. They keep the order and drop
//! duplicates, but handle no failure. benches/README.md explains the values in `SETTING`.

use std::env;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{
    DeleteMessageBatchRequestEntry, Message, MessageSystemAttributeName, SendMessageBatchRequestEntry,
};
use futures::future::try_join_all;
use sqlx::postgres::PgPoolOptions;
use sqlx::{Executor as _, PgPool};
use tokio::task::JoinSet;

use crate::{Change, book, connect, connect_without_ping, ready, setting};

const MESSAGES_PER_REQUEST: usize = 10;

const TABLE: &str = "
    CREATE TABLE outbox (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        aggregate_id text NOT NULL,
        event_type text NOT NULL,
        payload jsonb NOT NULL,
        status text NOT NULL DEFAULT 'pending',
        available_at timestamptz NOT NULL DEFAULT now(),
        attempts integer NOT NULL DEFAULT 0,
        lease_owner text,
        lease_until timestamptz,
        lease_version bigint NOT NULL DEFAULT 0);
    CREATE INDEX ON outbox (id) WHERE status IN ('pending', 'processing');
    CREATE INDEX ON outbox (aggregate_id, id) WHERE status IN ('pending', 'processing', 'dead')";

/// The settings that `benches/claim/plain.sql` explains.
const SESSION: &str = "SET synchronous_commit = off; SET jit = off; SET enable_hashjoin = off";

/// A message's id, lease version, attempts, aggregate id, event type and payload.
type Claimed = (i64, i64, i32, String, String, String);

#[derive(Clone)]
struct Queue {
    client: Client,
    url: String,
}

impl Queue {
    async fn open() -> Result<Self> {
        let http = aws_smithy_http_client::Builder::new().build_http();
        let client = Client::new(&aws_config::from_env().http_client(http).load().await);
        Ok(Self { client, url: env::var("QUEUE_URL").context("set QUEUE_URL")? })
    }

    async fn send(&self, messages: &[Claimed]) -> Result<()> {
        let mut request = self.client.send_message_batch().queue_url(&self.url);
        for (id, _, _, aggregate_id, _, payload) in messages {
            let entry = SendMessageBatchRequestEntry::builder()
                .id(id.to_string())
                .message_deduplication_id(id.to_string())
                .message_group_id(aggregate_id)
                .message_body(payload);
            request = request.entries(entry.build()?);
        }
        ensure!(request.send().await?.failed.is_empty(), "the queue refused a message");
        Ok(())
    }

    async fn receive(&self) -> Result<Vec<Message>> {
        let request = self
            .client
            .receive_message()
            .queue_url(&self.url)
            .max_number_of_messages(MESSAGES_PER_REQUEST.try_into()?)
            .wait_time_seconds(20)
            .message_system_attribute_names(MessageSystemAttributeName::MessageDeduplicationId);
        Ok(request.send().await?.messages.unwrap_or_default())
    }

    async fn delete(&self, messages: Vec<Message>) -> Result<()> {
        let mut request = self.client.delete_message_batch().queue_url(&self.url);
        for (index, message) in messages.into_iter().enumerate() {
            let entry = DeleteMessageBatchRequestEntry::builder().id(index.to_string());
            request = request.entries(entry.set_receipt_handle(message.receipt_handle).build()?);
        }
        ensure!(request.send().await?.failed.is_empty(), "the queue kept a message");
        Ok(())
    }
}

pub async fn run_sender() -> Result<()> {
    let options = PgPoolOptions::new()
        .test_before_acquire(false)
        .after_connect(|connection, _| Box::pin(async move { connection.execute(SESSION).await.map(drop) }));
    let pool = connect(options).await?;
    pool.execute(TABLE).await?;

    let queue = Queue::open().await?;
    let poll_interval = Duration::from_millis(setting("poll")?.unwrap_or(10).into());
    let mut loops = JoinSet::new();
    for _ in 0..setting("claimers")?.unwrap_or(2) {
        loops.spawn(claim_and_send(pool.clone(), queue.clone(), poll_interval));
    }

    ready(|_| Ok(()));
    loops.join_next().await.context("no claim loop was started")??
}

async fn claim_and_send(pool: PgPool, queue: Queue, poll_interval: Duration) -> Result<()> {
    let (lease_seconds, max_attempts, batch_size) = (60.0, 12, 100_i64);
    loop {
        let claim = sqlx::query_as(include_str!("../../../../naive_claim.sql"));
        let claim = claim.bind("by-hand").bind(lease_seconds).bind(max_attempts).bind(batch_size);
        let heads: Vec<Claimed> = claim.fetch_all(&pool).await?;
        if heads.is_empty() {
            tokio::time::sleep(poll_interval).await;
            continue;
        }

        try_join_all(heads.chunks(MESSAGES_PER_REQUEST).map(|messages| queue.send(messages))).await?;

        let ids: Vec<_> = heads.iter().map(|head| head.0).collect();
        sqlx::query("UPDATE outbox SET status = 'done' WHERE id = ANY ($1)").bind(ids).execute(&pool).await?;
    }
}

pub async fn run_consumer() -> Result<()> {
    let pool = connect_without_ping().await?;
    pool.execute("CREATE TABLE seen (id text PRIMARY KEY)").await?;

    let queue = Queue::open().await?;
    let mut loops = JoinSet::new();
    for _ in 0..setting("receivers")?.unwrap_or(20) {
        loops.spawn(receive_and_apply(pool.clone(), queue.clone()));
    }

    ready(|_| Ok(()));
    loops.join_next().await.context("no receive loop was started")??
}

async fn receive_and_apply(pool: PgPool, queue: Queue) -> Result<()> {
    let shares_transactions = setting("together")? == Some(1);
    loop {
        let messages = queue.receive().await?;
        if messages.is_empty() {
            continue;
        }

        if shares_transactions {
            apply_together(&pool, &messages).await?;
        } else {
            for message in &messages {
                apply_once(&pool, message).await?;
            }
        }
        queue.delete(messages).await?;
    }
}

fn id_of(message: &Message) -> Option<&String> {
    message.attributes()?.get(&MessageSystemAttributeName::MessageDeduplicationId)
}

/// Books the messages of one response in one transaction, and records them with one statement.
async fn apply_together(pool: &PgPool, messages: &[Message]) -> Result<()> {
    let ids: Vec<_> = messages.iter().map(id_of).collect();

    let mut tx = pool.begin().await?;
    let record = sqlx::query_scalar("INSERT INTO seen SELECT unnest($1::text[]) ON CONFLICT DO NOTHING RETURNING id");
    let new_ids: Vec<String> = record.bind(ids).fetch_all(&mut *tx).await?;
    for message in messages.iter().filter(|message| id_of(message).is_some_and(|id| new_ids.contains(id))) {
        book(&serde_json::from_str(message.body().unwrap_or_default())?, &mut tx).await?;
    }
    Ok(tx.commit().await?)
}

async fn apply_once(pool: &PgPool, message: &Message) -> Result<()> {
    let id = id_of(message);
    let change: Change = serde_json::from_str(message.body().unwrap_or_default())?;

    let mut tx = pool.begin().await?;
    let record = sqlx::query("INSERT INTO seen VALUES ($1) ON CONFLICT DO NOTHING").bind(id);
    if record.execute(&mut *tx).await?.rows_affected() == 1 {
        book(&change, &mut tx).await?;
    }
    Ok(tx.commit().await?)
}

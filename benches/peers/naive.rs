//! The naive loop as a program of its own: workers that claim, send, and write each result by itself.

use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::SendMessageBatchRequestEntry;
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;
use tokio::task::JoinSet;

use bench_support::naive::{Claimed, claim, mark_done};
use test_support::queue;

/// What this program is started with to be the naive loop.
pub(crate) const ARGUMENT: &str = "naive-loop";

/// Until it is killed.
pub(crate) fn run() {
    let of = |name: &str| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    let count = of("SETTING").trim_start_matches("workers=").parse().expect("a number of workers");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = queue::client(&of("AWS_ENDPOINT_URL")).await;
        let pool = PgPoolOptions::new().max_connections(count).connect(&of("DATABASE_URL")).await.unwrap();
        let mut workers = JoinSet::new();
        for worker in 0..count {
            workers.spawn(work(pool.clone(), client.clone(), of("QUEUE_URL"), format!("worker-{worker}")));
        }
        workers.join_all().await;
    });
}

async fn work(pool: PgPool, client: Client, queue_url: String, name: String) {
    loop {
        let claimed = claim(&pool, &name).await;
        if claimed.is_empty() {
            // the others hold every head, or nothing is there
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        for batch in claimed.chunks(10) {
            let entries = batch.iter().map(entry).collect();
            let sent =
                client.send_message_batch().queue_url(&queue_url).set_entries(Some(entries)).send().await.unwrap();
            assert!(sent.failed().is_empty(), "the queue refused a message");
            for row in batch {
                assert!(mark_done(&pool, row.0, row.1).await);
            }
        }
    }
}

fn entry((id, _, _, aggregate_id, _, payload): &Claimed) -> SendMessageBatchRequestEntry {
    let entry = SendMessageBatchRequestEntry::builder().id(id.to_string()).message_body(payload);
    entry.message_group_id(aggregate_id).message_deduplication_id(id.to_string()).build().unwrap()
}

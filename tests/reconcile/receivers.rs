//! An inbox lacks messages while its receivers are down.

use serde_json::json;
use test_support::eventually;
use test_support::program::Outbox;
use test_support::queue::Queue;

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};
use crate::waiting::{decisions, order};

const REPAIR: &str = "--repair --reported --reason lost --yes";

const START_RECEIVER: &str = "
    INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until, source_queue, webhooks)
    VALUES ('dispatcher', 'key', 'one', '{}', now() + interval '1h', 'ledger.fifo', '{}')";

/// A receiver has run and stopped. Message 2 was sent since, and then the inbox's server has restarted.
async fn with_stopped_receiver() -> Pair {
    let (pair, queue) = tokio::join!(Pair::inbox(), Queue::fifo());
    let receive = ["--schema=ledger", "receive", "--queue-url", queue.url(), "--drain", "--to=stdout"];
    assert_exit(&Outbox::on(&pair.database).with_aws().run(&receive), 0, "");

    pair.send("a", 1..=2).await;
    sql(&pair.producer, "UPDATE outbox SET queue = 'ledger.fifo'").await;
    pair.receive("shop", "a", [1]).await;
    sql(&pair.consumer, "SELECT setval('outbox_server_since', (extract(epoch FROM now()) * 1e6)::bigint)").await;
    pair
}

/// Whether the inbox's unfinished messages count as called.
async fn has_noted_lost_commits(pair: &Pair) -> bool {
    sqlx::query_scalar("SELECT EXISTS (SELECT FROM outbox_restore)").fetch_one(pair.consumer.pool()).await.unwrap()
}

#[tokio::test]
async fn the_repair_says_to_start_the_consumer_and_changes_nothing() {
    let pair = with_stopped_receiver().await;

    let ran = pair.reconcile(&format!("{REPAIR} --json"));

    assert_eq!(decisions(&ran), (1, vec![json!("no_receiver")]));
    assert_exit(&ran, 1, "Start the consumer first");
    assert_eq!((order(&pair).await.as_str(), has_noted_lost_commits(&pair).await), ("1", false));
}

// P14
#[tokio::test]
async fn with_the_option_or_a_receiver_it_stores_the_messages_as_possibly_called() {
    for has_receiver in [false, true] {
        let pair = with_stopped_receiver().await;
        if has_receiver {
            sql(&pair.consumer, START_RECEIVER).await;
        }
        let option = if has_receiver { "" } else { "--without-receivers" };

        assert_exit(&pair.reconcile(&format!("{REPAIR} {option}")), 0, "1 message backfilled");
        assert!(has_noted_lost_commits(&pair).await);
    }
}

#[tokio::test]
async fn a_schedule_counts_the_messages_as_missing_and_exports_that_the_receivers_are_down() {
    let pair = with_stopped_receiver().await;

    let schedule = Schedule::with_verdict(&pair, OFTEN, 1).await;
    assert_eq!(schedule.gauge("receivers_stopped").await, Some(1));

    sql(&pair.consumer, START_RECEIVER).await;
    eventually("it sees the receiver", || async { schedule.gauge("receivers_stopped").await == Some(0) }).await;
}

//! Filters, the producer's retention, and changes during a run.

use std::time::Duration;

use ordered_outbox::reconcile::{ReconcileError, Reconciliation, Scope};
use serde_json::json;

use crate::fixture::{Pair, assert_exit, lines, sql};

#[tokio::test]
async fn only_a_message_sent_long_enough_ago_is_missing() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=4).await;
    pair.apply("billing", "shop", "a", [1]).await;
    sql(&pair.producer, "UPDATE outbox SET skip_reason = 'test' WHERE id = 2").await;
    sql(&pair.producer, "UPDATE outbox SET done_at = now() WHERE id = 3").await;
    sql(&pair.producer, "UPDATE outbox SET status = 'pending', done_at = NULL WHERE id = 4").await;
    assert_eq!(pair.expect("", &[])["not_compared"], json!({"skipped": 1, "in_flight": 1, "unsent": 1}));
    pair.expect("--older-than 0s", &["missing a [3]"]);
}

#[tokio::test]
async fn a_recent_message_is_missing_once_a_later_one_has_arrived() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=3).await;
    pair.receive("shop", "a", [2]).await;
    sql(&pair.producer, "UPDATE outbox SET done_at = now()").await;
    let totals = pair.reconcile("--json");
    let totals = lines(&totals).pop().unwrap();
    assert_eq!([&totals["missing"], &totals["not_compared"]], [&json!(1), &json!({"in_flight": 1})]);
}

#[tokio::test]
async fn a_skipped_message_that_arrived_gets_a_warning() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=2).await;
    pair.apply("billing", "shop", "a", 1..=2).await;
    sql(&pair.producer, "UPDATE outbox SET skip_reason = 'test' WHERE id = 2").await;
    assert_exit(&pair.reconcile(""), 0, "received 1 of the skipped messages, such as 2");
}

#[tokio::test]
async fn filters_select_the_expected_messages() {
    let pair = Pair::marks().await;
    for (aggregate, id) in [("a", 1), ("ab", 2), ("c", 3)] {
        pair.send(aggregate, [id]).await;
    }
    sql(&pair.producer, "UPDATE outbox SET event_type = 'Shipped' WHERE id = 2").await;
    sql(&pair.producer, "UPDATE outbox SET aggregate_type = 'cart', created_at = now() WHERE id = 3").await;
    pair.expect("--aggregate c --aggregate a --aggregate a", &["missing a [1]", "missing c [3]"]);
    pair.expect("--event-type Shipped", &["missing ab [2]"]);
    pair.expect("--aggregate-type order --event-type Paid", &["missing a [1]"]);
    assert_eq!(pair.expect("--since 30m", &["missing c [3]"])["not_compared"], json!({"filtered": 2}));
}

#[tokio::test]
async fn a_lost_message_is_told_from_a_purged_one() {
    let pair = Pair::marks().await;
    pair.send("a", [1, 2, 3, 4, 6]).await;
    pair.apply("billing", "shop", "a", 1..=7).await;
    assert_eq!(pair.producer.purge(None, 2, Duration::ZERO).await.unwrap().rows, 2);
    assert_eq!(pair.expect("", &["unknown a [5,7]"])["not_compared"], json!({"purged": 2}));
}

#[tokio::test]
async fn a_message_that_was_sent_last_makes_no_purged_one_unknown() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    pair.send("b", 2..=3).await;
    pair.apply("billing", "shop", "a", [1]).await;
    pair.apply("billing", "shop", "b", 2..=3).await;
    sql(&pair.producer, "UPDATE outbox SET done_at = now() WHERE id = 1").await;
    pair.producer.purge(None, 2, Duration::ZERO).await.unwrap();
    assert_eq!(pair.expect("", &[])["not_compared"], json!({"purged": 2}));
}

#[tokio::test]
async fn a_reused_id_is_unknown() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    pair.apply("billing", "shop", "b", [1]).await;
    pair.expect("", &["missing a [1]", "unknown b [1]"]);
}

#[tokio::test]
async fn since_excludes_an_old_failover() {
    let pair = Pair::marks().await;
    pair.send("a", [2]).await;
    pair.apply("billing", "shop", "a", 1..=2).await;
    sql(&pair.consumer, "UPDATE outbox_consumer_ids SET applied_at = now() - interval '2d' WHERE id = 1").await;
    pair.expect("--since 2001-01-01T00:00:00Z", &["unknown a [1]"]);
    pair.expect("--since 1d", &[]);
}

#[tokio::test]
async fn a_message_written_behind_the_scan_is_not_unknown() {
    let pair = Pair::inbox().await;
    pair.send("z", [1]).await;
    pair.receive("shop", "z", [1]).await;
    let foreign = "INSERT INTO outbox_received SELECT n, now(), n, 'bank', n, 'a' FROM generate_series(10, 5000) AS n";
    sql(&pair.consumer, foreign).await;
    let mut run = Reconciliation::start(&pair.producer, &pair.consumer, Scope::default()).await.unwrap();
    // This reads the whole outbox, but only the first page of records.
    run.step().await.unwrap();
    pair.send("b", [2]).await;
    pair.receive("shop", "b", [2]).await;
    let totals = run.finish().await.unwrap();
    assert_eq!((totals.compared, totals.differences()), (1, 0));
}

#[tokio::test]
async fn a_run_cannot_finish_after_a_failed_step() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    let mut run = Reconciliation::start(&pair.producer, &pair.consumer, Scope::default()).await.unwrap();
    sql(&pair.consumer, "DROP TABLE outbox_consumer_redriven").await;
    assert!(matches!(run.step().await, Err(ReconcileError::Consumer(_))));
    assert!(matches!(run.finish().await, Err(ReconcileError::Interrupted)));
}

#[tokio::test]
async fn the_report_says_that_a_purge_can_hide_a_loss() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=2).await;
    pair.apply("billing", "shop", "a", [2]).await;
    pair.producer.purge(None, 1, Duration::ZERO).await.unwrap();
    assert_exit(&pair.reconcile(""), 0, "not detectable: the loss of a purged message");
}

#[tokio::test]
async fn an_aggregate_includes_its_unordered_messages() {
    let pair = Pair::inbox().await;
    for (aggregate, id) in [("a", 1), ("a!", 2), ("a#3", 3), ("a#9", 4)] {
        pair.send(aggregate, [id]).await;
    }
    pair.expect("--aggregate a", &["missing a [1]", "missing a#3 [3]"]);
    pair.expect("--aggregate a --aggregate a#3", &["missing a [1]", "missing a#3 [3]"]);
}

#[tokio::test]
async fn a_lost_message_that_was_erased_is_not_missing() {
    let pair = Pair::inbox().await;
    pair.send("a", [1, 2, 3]).await;
    pair.receive("shop", "a", [1]).await;
    sql(&pair.producer, "SELECT outbox_erase('{1,2}', 'ann', 'request')").await;
    assert_eq!(pair.expect("", &["missing a [3]"])["not_compared"], json!({"erased": 1}));
}

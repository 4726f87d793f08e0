//! Which messages are new, duplicates or gates.

use futures::future::join_all;
use serde_json::{Value, json};
use sqlx::Executor as _;

use crate::fixture::{
    DEDUPLICATION, DUPLICATE, GATED, Inbox, STORED, assert_has, envelope, foreign, of, ours, receive, redriven, with,
};

#[tokio::test]
async fn a_duplicate_is_dropped() {
    let inbox = Inbox::new().await;
    let batch = [ours("a", 1), ours("a", 2), ours("a", 1), foreign("x"), foreign("x")];
    assert_eq!(inbox.receive(&batch).await, (4, 1, 0));
    assert_eq!(inbox.receive(&batch).await, (0, 5, 0));
}

/// The record as SNS replays it from a topic's archive.
fn from_archive(mut record: Value) -> Value {
    record["messageAttributes"]["Replayed"] = json!({"dataType": "String", "stringValue": "true"});
    with(record, "/messageId", "replayed")
}

#[tokio::test]
async fn a_replay_from_a_topics_archive_is_a_duplicate() {
    let inbox = Inbox::new().await;
    let wrapped = foreign(&envelope("x"));
    let mut marked_envelope: Value = serde_json::from_str(&envelope("x")).unwrap();
    marked_envelope["MessageAttributes"]["Replayed"] = json!({"Type": "String", "Value": "true"});

    for (first, second) in [(ours("a", 1), from_archive(ours("a", 1))), (from_archive(ours("a", 2)), ours("a", 2))] {
        assert_eq!([inbox.receive(&[first]).await, inbox.receive(&[second]).await], [STORED, DUPLICATE]);
    }

    let batch = [wrapped.clone(), from_archive(wrapped), foreign(&marked_envelope.to_string())];
    assert_eq!(inbox.receive(&batch).await, (1, 2, 0));
}

#[tokio::test]
async fn sources_have_separate_ids() {
    let inbox = Inbox::new().await;
    let batch = [ours("a", 1), ours("a", 2), of("bank", 1)];
    assert_eq!(inbox.receive(&batch).await, (3, 0, 0));
}

#[tokio::test]
async fn a_redriven_copy_without_a_time_is_a_possible_duplicate() {
    let inbox = Inbox::new().await;
    let mut message = ours("a", 1);
    message["messageAttributes"].as_object_mut().unwrap().remove("created-at");
    inbox.receive(&[message.clone(), with(message, DEDUPLICATION, "redriven")]).await;
    assert_eq!(inbox.error_codes().await, ["", "PossibleDuplicate"]);
}

#[tokio::test]
async fn a_reused_id_is_a_gate_once() {
    let inbox = Inbox::new().await;
    let batch = [ours("a", 1), ours("b", 1), with(ours("a", 1), "/body", "other")];
    inbox.receive(&batch).await;
    inbox.receive(&batch).await;
    assert_eq!(inbox.error_codes().await, ["", "ConflictingId", "ConflictingId"]);
}

#[tokio::test]
async fn a_late_message_behind_a_tried_one_is_a_gate() {
    let inbox = Inbox::new().await;
    inbox.receive_after_tries(&[ours("a", 5), ours("b", 1), ours("a", 2), redriven(ours("a", 3))]).await;
    assert_eq!(inbox.error_codes().await, ["", "", "LateArrival", "LateArrival"]);
}

#[tokio::test]
async fn a_redriven_message_is_stored_once() {
    let (inbox, other) = (Inbox::new().await, foreign("x"));
    for (first, second) in [
        (ours("a", 1), redriven(ours("a", 1))),
        (redriven(ours("a", 2)), ours("a", 2)),
        (other.clone(), redriven(other)),
    ] {
        assert_eq!([inbox.receive(&[first]).await, inbox.receive(&[second]).await], [STORED, DUPLICATE]);
    }
}

#[tokio::test]
async fn a_record_outlives_its_message() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1)]).await;
    inbox.dispatch();
    assert_has(&inbox.ok("purge --older-than=0s"), "purged 1");
    assert_eq!(inbox.receive(&[ours("a", 1)]).await, DUPLICATE);
    assert_has(&inbox.run("show shop/1"), "was purged; producer's id: shop/1");
}

#[tokio::test]
async fn an_expired_id_is_a_gate() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 2), ours("a", 3)]).await;
    inbox.apply("in-101").await.unwrap();
    inbox.apply("in-102").await.unwrap();
    inbox.dispatch();
    inbox.receive(&[ours("waiting", 4)]).await;
    inbox.sql("UPDATE outbox_received SET received_at = now() - interval '31 days'").await;
    inbox.sql("UPDATE outbox_applied SET applied_at = now() - interval '31 days'").await;
    inbox.ok("purge --older-than=0s --batch-size=1");
    let left = "(SELECT count(*) FROM outbox_applied) + (SELECT count(*) FROM outbox_applied_last)";
    assert_eq!(inbox.each(left).await, ["0"]);
    assert_eq!(inbox.receive(&[ours("a", 3)]).await, GATED);
    assert_eq!(inbox.receive(&[ours("waiting", 4), ours("b", 1), ours("a", 5)]).await, (2, 1, 0));
}

#[tokio::test]
async fn concurrent_calls_store_each_message_once() {
    let inbox = Inbox::new().await;
    let batch = |call: i64| (0..50_i64).map(|n| (n + call * 7) % 50).map(|n| ours(&format!("g{n}"), n + 1)).collect();
    let batches: Vec<Vec<_>> = (0..8).map(batch).collect();
    join_all(batches.iter().map(|batch| inbox.receive(batch))).await;
    assert_eq!(inbox.error_codes().await, [""; 50]);
}

#[tokio::test]
async fn the_commit_is_synchronous() {
    let inbox = Inbox::new().await;
    let mut tx = inbox.store.pool().begin().await.unwrap();
    tx.execute("SET synchronous_commit = off").await.unwrap();
    receive(&mut *tx, &json!([ours("a", 1)]).to_string()).await.unwrap();
    let setting: String = sqlx::query_scalar("SHOW synchronous_commit").fetch_one(&mut *tx).await.unwrap();
    assert_eq!(setting, "on");
}

#[tokio::test]
async fn row_ids_advance_after_a_restart() {
    let inbox = Inbox::new().await;
    inbox.sql("SELECT setval('outbox_server', 1)").await;
    inbox.receive(&[ours("a", 1)]).await;
    assert_eq!(inbox.each("id > 1e15 AND id IN (SELECT message_id FROM outbox_received)").await, ["t"]);
}

// P10
#[tokio::test]
async fn a_batch_is_judged_like_single_messages() {
    let records = [("a", 1), ("a", 3), ("a", 3), ("b", 4), ("a", 2), ("b", 5), ("c", 5), ("b", 6)];
    let records = records.map(|(group, id)| ours(group, id));
    for size in [1, 3, records.len()] {
        let inbox = Inbox::new().await;
        for batch in records.chunks(size) {
            inbox.receive(batch).await;
        }
        let mut stored = inbox.each("aggregate_id, payload #>> '{}', error_code").await;
        stored.sort_by_key(|message| message.chars().next());
        assert_eq!(stored, ["a1", "a2", "a3", "b4", "b5", "b6", "c5ConflictingId"]);
    }
}

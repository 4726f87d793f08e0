//! What the marks of a consumer without an inbox prove.

use serde_json::json;
use test_support::Postgres;

use crate::fixture::{Pair, assert_exit, sql};

#[tokio::test]
async fn marks_show_each_difference() {
    for (postgres, _) in Postgres::all() {
        let pair = Pair::on(postgres).await;
        pair.consumer.migrate_consumer().await.unwrap();
        pair.send("a", [1, 2, 3, 5, 6]).await;
        pair.apply("billing", "shop", "a", [1, 4, 5, 3]).await;
        pair.expect("", &["missing a [2] overtaken", "late a [3]", "unknown a [4]", "missing a [6]"]);
    }
}

#[tokio::test]
async fn resolved_entries_are_no_difference() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=4).await;
    pair.apply("billing", "shop", "a", [4, 1, 2, 3]).await;
    pair.at_consumer("consumer dismiss 1 --reason test");
    pair.at_consumer("consumer admit 2 3 --reason test");
    pair.apply("billing", "shop", "a", [2]).await;
    let summary = pair.expect("", &[]);
    assert_eq!(["compared", "dismissed", "waiting"].map(|key| &summary[key]), [4, 1, 1]);
}

#[tokio::test]
async fn expired_ids_are_not_compared() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=3).await;
    pair.apply("billing", "shop", "a", [1, 3]).await;
    sql(&pair.consumer, "DELETE FROM outbox_consumer_ids").await;
    assert_eq!(pair.expect("", &[])["not_compared"], json!({"expired": 2}));
}

#[tokio::test]
async fn a_message_applied_without_its_source_has_arrived() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=3).await;
    pair.apply("billing", "", "a", [1, 3]).await;
    pair.expect("", &["missing a [2] overtaken"]);
}

#[tokio::test]
async fn one_of_several_consumers_must_be_named() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=2).await;
    pair.apply("billing", "shop", "a", 1..=2).await;
    pair.apply("mail", "shop", "a", [1]).await;
    assert_exit(&pair.reconcile(""), 3, "several consumers (billing, mail)");
    pair.expect("--consumer billing", &[]);
    pair.expect("--consumer mail", &["missing a [2]"]);
    assert_exit(&pair.reconcile("--consumer mial"), 1, "warning: consumer \"mial\" has none");
}

#[tokio::test]
async fn a_table_of_legacy_marks_proves_only_the_last_id() {
    let pair = Pair::on(Postgres::Latest).await;
    pair.send("a", 1..=4).await;
    sql(&pair.consumer, include_str!("../store/consumer/released/table.sql")).await;
    sql(&pair.consumer, "INSERT INTO outbox_consumed VALUES ('a', 3), ('b', 5)").await;
    assert_eq!(pair.expect("", &["missing a [4]", "unknown b [5]"])["not_compared"], json!({"legacy_mark": 2}));
}

#[tokio::test]
async fn legacy_marks_count_only_for_their_consumer() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=4).await;
    sql(&pair.consumer, "INSERT INTO outbox_consumed VALUES ('a', 2)").await;
    sql(&pair.consumer, "INSERT INTO outbox_consumer_assignments VALUES ('old', 'shop', true), ('new', '', false)")
        .await;
    pair.apply("old", "shop", "a", [4]).await;
    assert_eq!(pair.expect("--consumer old", &["missing a [3] overtaken"])["not_compared"], json!({"legacy_mark": 1}));
    pair.expect("--consumer new", &["missing a [1,2,3,4]"]);
}

#[tokio::test]
async fn two_types_can_share_an_aggregate_id() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=3).await;
    sql(&pair.producer, "UPDATE outbox SET aggregate_type = 'cart' WHERE id = 3").await;
    sql(&pair.consumer, "SELECT outbox_deduplicate('billing', 'shop-3', 'cart', 'a', 3, '{}')").await;
    pair.apply("billing", "shop", "a", [1]).await;
    assert_eq!(pair.expect("", &["missing a [2]"])["compared"], 3);
}

#[tokio::test]
async fn the_ids_of_one_mark_can_span_pages() {
    let pair = Pair::marks().await;
    pair.send("a", (1..=9_000).filter(|id| ![3_999, 4_000, 4_001].contains(id))).await;
    pair.apply("billing", "shop", "a", [9_000]).await;
    let ids =
        "INSERT INTO outbox_consumer_ids SELECT mark, n, n - 1 FROM outbox_consumer_ids, generate_series(1, 8999) AS n";
    sql(&pair.consumer, ids).await;
    let summary = crate::fixture::lines(&pair.reconcile("--json")).pop().unwrap();
    assert_eq!(["compared", "unknown", "missing"].map(|key| &summary[key]), [9_000, 3, 0]);
}

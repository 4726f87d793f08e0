//! Changing a mapping, and adopting again.

use super::fixture::{Shop, TIMESTAMP};

const NEW_KEY: &str = "--aggregate-id=(translate(aggregate_id, ' ', '-'))";

#[tokio::test]
async fn a_change_keeps_the_other_options() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.adopt(&["--event-type=('Paid')"]);
    shop.write("a").await;
    shop.adopt(&[NEW_KEY]);
    shop.write("b c").await;
    assert_eq!(shop.keys().await, ["a", "b-c"]);
    assert_eq!(shop.texts("SELECT event_type FROM outbox").await, ["Paid"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_under_load_forwards_each_row_once() {
    let shop = std::sync::Arc::new(Shop::new(TIMESTAMP).await);
    shop.adopt(&["--unsent=false"]);
    let operator = std::sync::Arc::clone(&shop);
    let change = tokio::task::spawn_blocking(move || operator.adopt(&[NEW_KEY]));
    let mut written = Vec::new();
    while !change.is_finished() {
        let key = format!("k{}", written.len());
        shop.sql(&format!("INSERT INTO events (aggregate_id) VALUES ('{key}'); DELETE FROM events")).await;
        written.push(key);
    }
    change.await.unwrap();
    assert_eq!(shop.keys().await, written);
}

#[tokio::test]
async fn a_new_key_does_not_overtake_a_gate() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.adopt(&[]);
    shop.write("a b").await;
    shop.asks(&[NEW_KEY], &["--accept-reordering"]);
    shop.adopt(&[NEW_KEY, "--accept-reordering"]);
}

#[tokio::test]
async fn a_wider_filter_copies_only_the_added_rows() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.adopt(&["--only=aggregate_id = 'a'"]);
    shop.write("a").await;
    shop.write("b").await;
    shop.asks(&["--only=true"], &["--missed"]);
    shop.adopt(&["--only=true", "--missed=true"]);
    shop.asks(&["--only=true", "--missed=true"], &["remove --missed"]);
    assert_eq!(shop.keys().await, ["a", "b"]);
}

#[tokio::test]
async fn a_narrower_filter_marks_what_was_forwarded() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.adopt(&[]);
    shop.write("b").await;
    shop.adopt(&["--only=aggregate_id = 'a'"]);
    assert_eq!(shop.texts("SELECT aggregate_id FROM events WHERE sent_at IS NOT NULL").await, ["b"]);
}

#[tokio::test]
async fn unmarked_rows_are_not_copied_twice() {
    let shop = Shop::new(TIMESTAMP).await;
    let options = ["--unsent=id > 0", "--mark=nothing", "--missed=id > 1"];
    shop.write("a").await;
    shop.adopt(&options[..2]);
    assert!(shop.adopt(&["--drop"]).contains("position has not moved"));
    shop.write("b").await;
    shop.asks(&options[..2], &["`id > 1` for those written since"]);
    shop.adopt(&options);
    assert_eq!(shop.keys().await, ["a", "b"]);
}

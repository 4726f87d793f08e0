//! Resending one aggregate.

use test_support::program::publish_heads;
use test_support::queue::Queue;
use test_support::{Database, seed};

use crate::fixture::{AGGREGATE, Fixture, inbox, sql, texts};

/// Messages 1 and 2 of `order-1` and 3 of `order-2` are sent. The inbox reads from the queue.
pub(crate) async fn sent() -> (Fixture, Queue) {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    inbox(&database).await;
    let billing = format!("--connect=billing,schema=billing,queue-url={}", queue.url());
    let it = Fixture::on(database, &["--connect=default", &billing]).await;
    seed(&it.store, &[("order-1", "Paid"), ("order-1", "Shipped"), ("order-2", "Paid")]).await;
    publish_heads(&it.store).await;
    publish_heads(&it.store).await;
    // Older than the deduplication window of SQS, which a resend would wait out.
    let age = "UPDATE outbox SET done_at = done_at - interval '1 hour', first_tried_at = done_at - interval '1 hour'";
    sql(&it.store, age).await;
    (it, queue)
}

pub(crate) async fn copies(it: &Fixture) -> Vec<String> {
    texts(&it.store, "SELECT aggregate_id || ' ' || event_type FROM outbox WHERE id > 3 ORDER BY id").await
}

pub(crate) async fn delivered(queue: &Queue) -> Vec<String> {
    queue.receive_all().await.into_iter().map(|message| message.deduplication_id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn again_appends_copies_in_order() {
    let (it, _queue) = sent().await;
    it.client.complete(&it.form(AGGREGATE, "/resend").await.with("purpose", "again"), 2).await.has("2 of 2");
    assert_eq!(copies(&it).await, ["order-1 Paid", "order-1 Shipped"]);
    it.client.get(AGGREGATE).await.has("copied as 4");
}

#[tokio::test(flavor = "multi_thread")]
async fn again_does_not_copy_a_message_twice() {
    let (it, _queue) = sent().await;
    let form = it.form(AGGREGATE, "/resend").await.with("purpose", "again").with("event_type", "Paid");
    it.client.complete(&form, 1).await;
    it.client.until(it.client.post(&form).await.location(), "Failed").await;
    assert_eq!(copies(&it).await, ["order-1 Paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_sends_the_originals_to_the_queue_of_the_inbox() {
    let (it, queue) = sent().await;
    it.client.complete(&it.form(AGGREGATE, "/resend").await.with("purpose", "missing:billing"), 2).await.has("2 of 2");
    assert_eq!(delivered(&queue).await, ["shop-1", "shop-2"]);
    assert!(it.store.holds(None, 10).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_stores_the_originals_in_an_inbox_without_a_queue() {
    let database = Database::new().await;
    inbox(&database).await;
    let billing = "--connect=billing,schema=billing,destination=inbox:billing";
    let it = Fixture::on(database, &["--connect=default", billing]).await;
    seed(&it.store, &[("order-1", "Paid")]).await;
    publish_heads(&it.store).await;
    it.client.complete(&it.form(AGGREGATE, "/resend").await.with("purpose", "missing:billing"), 1).await.has("1 of 1");
    assert_eq!(texts(&it.store, "SELECT source || '/' || producer_id FROM billing.outbox_received").await, ["shop/1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_form_cannot_name_a_queue() {
    let (it, queue) = sent().await;
    let form = it.form(AGGREGATE, "/resend").await;
    it.client.post(&form.clone().with("purpose", &format!("missing:{}", queue.url()))).await.is(404);
    it.client.post(&form.with("purpose", "missing:billing").with("queue_url", queue.url())).await.is(400);
}

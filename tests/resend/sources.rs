//! A message keeps the source under which it was first sent.

use test_support::queue::Queue;

use crate::fixture::Shop;

/// Sends one message of the aggregate, and lets ten minutes pass.
async fn send(shop: &Shop, queue: &Queue, aggregate: &str, source: &str) {
    shop.write(aggregate).await;
    shop.exits(0, &format!("run --drain --listen=off --queue-url={} --source={source}", queue.url()));
    shop.sql("UPDATE outbox SET done_at = done_at - interval '10m'").await;
    shop.sql(
        "UPDATE outbox_source_period SET started_at = started_at - interval '10m', ends_at = ends_at - interval '10m'",
    )
    .await;
}

#[tokio::test]
async fn a_resend_under_another_source_is_rejected() {
    let (shop, queue) = (Shop::sent("old").await, Queue::fifo().await);
    for (aggregate, source) in [("a", "shop"), ("b", "other"), ("c", "shop")] {
        send(&shop, &queue, aggregate, source).await;
    }
    let resend = format!("resend missing --destination={} --reason=lost --yes", queue.url());
    let rejected = shop.exits(1, &format!("{resend} --aggregate=b"));
    assert!(rejected.stderr.contains("message 3 was sent under source other"), "{rejected}");
    shop.exits(0, &format!("{resend} --aggregate=b --source=other"));
    shop.exits(0, &format!("{resend} --aggregate=old --aggregate=a --aggregate=c"));
}

#[tokio::test]
async fn a_restart_continues_the_period_of_its_source() {
    let (shop, queue) = (Shop::sent("old").await, Queue::fifo().await);
    send(&shop, &queue, "a", "shop").await;
    send(&shop, &queue, "b", "shop").await;
    let covered = "SELECT string_agg(aggregate_id, ' ' ORDER BY id) FROM outbox_source_period \
                   JOIN outbox ON done_at BETWEEN started_at AND ends_at GROUP BY started_at";
    assert_eq!(shop.texts(covered).await, ["a b"]);
}

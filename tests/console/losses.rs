//! What an outbox's pages say about an inbox: losses, late arrivals, copies and holds.

use ordered_outbox::Store;
use ordered_outbox::internals::Fingerprint;
use test_support::program::publish_heads;
use test_support::seed;

use crate::fixture::{AGGREGATE, Fixture, dead, receive, sql, texts};
use crate::page::href;

/// Messages 1 to 4 of `order-1` are sent, and the inbox has received these, in this order.
async fn received(ids: &[i64]) -> (Fixture, Store) {
    let (it, inbox) = Fixture::with_inbox().await;
    seed(&it.store, &[("order-1", "Paid"); 4]).await;
    sql(&it.store, "UPDATE outbox SET status = 'done', done_at = now()").await;
    for id in ids {
        receive(&inbox, "shop", "order-1", *id, "{}").await;
    }
    (it, inbox)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_message_before_a_received_one_is_lost() {
    let (it, _inbox) = received(&[1, 3]).await;
    let page = it.client.until(AGGREGATE, "1 message lost on the way to billing").await;
    let cells = page.column(3);
    assert_eq!([&cells[1], &cells[3]], ["Lost", "No record"]);
    assert!(page.link("Repair").unwrap().ends_with("#resend"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_the_inbox_leaves_out_is_no_loss() {
    let (it, inbox) = received(&[4]).await;
    let absent = "INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
                  VALUES ('order-1', 'shop', 1, 'discarded'), ('order-1', 'shop', 2, 'excluded')";
    sql(&inbox, absent).await;

    let page = it.client.until(AGGREGATE, "1 message lost on the way to billing").await;

    assert_eq!(page.column(3)[..3], ["Discarded", "Excluded", "Lost"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_record_is_no_loss() {
    let (it, inbox) = received(&[3]).await;
    sql(&inbox, "INSERT INTO outbox_received_expired VALUES ('order-1', 'shop', 2)").await;
    it.client.until(AGGREGATE, "No record").await.lacks("Lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_of_late_arrivals_is_resolved_at_once() {
    let (it, inbox) = received(&[4]).await;
    publish_heads(&inbox).await;
    for id in 1..=3 {
        receive(&inbox, "shop", "order-1", id, "{}").await;
    }
    let error = texts(&inbox, "SELECT last_error FROM outbox WHERE status = 'dead'").await.remove(0);
    let cause = href("/causes", &[("outbox", "billing"), ("fingerprint", &Fingerprint::of(&error).key())]);
    let page = it.client.until(&cause, "Review").await;
    page.has("Resolve all 3").has("out of order");
    it.client
        .complete(&page.form("/bulk").with("action", "retry").with("out_of_order", "true").because("checked"), 3)
        .await;
    assert_eq!(dead(&inbox).await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timeline_has_the_copies_of_an_inbox() {
    let (it, inbox) = received(&[1]).await;
    publish_heads(&inbox).await;
    let form = it.form("/aggregate?outbox=billing&id=order-1", "/resend").await.with("purpose", "again");
    it.client.complete(&form, 1).await;
    it.client.get(AGGREGATE).await.has("copied as 103 Due");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_hold_button_pauses_the_inbox_where_it_is_stuck() {
    let (it, _inbox) = received(&[1]).await;
    assert!(it.client.until(AGGREGATE, "Hold in billing").await.form("/hold").action.contains("outbox=billing"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_number_suggests_the_aggregate_with_a_prefix() {
    let (it, _inbox) = received(&[]).await;
    seed(&it.store, &[("order-42", "Paid")]).await;
    it.client.get("/search?q=42").await.has("Similar aggregates").has("order-42");
}

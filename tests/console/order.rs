//! Late messages take their places, and only an operator's decision ends a wait. P10

use ordered_outbox::Store;

use crate::fixture::{Fixture, RECEIVED, audited, dead, receive, sql, texts};
use crate::page::Form;

const LATE: &str = "/message?outbox=billing&id=103";

/// Message 1 has arrived after 2 was tried.
async fn with_a_late_message() -> (Fixture, Store) {
    let (it, inbox) = Fixture::with_inbox().await;
    receive(&inbox, "shop", "order-1", 2, "2").await;
    sql(&inbox, "UPDATE outbox SET first_tried_at = now()").await;
    // The record shows that the handler keeps records.
    sql(&inbox, "INSERT INTO outbox_applied (message_id, revision, aggregate_id) VALUES (1, 0, 'order-0')").await;
    receive(&inbox, "shop", "order-1", 1, "1").await;
    (it, inbox)
}

async fn with_an_applied_successor() -> (Fixture, Store) {
    let (it, inbox) = with_a_late_message().await;
    sql(&inbox, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 101").await;
    sql(&inbox, "INSERT INTO outbox_applied (message_id, revision, aggregate_id) VALUES (101, 0, 'order-1')").await;
    (it, inbox)
}

/// Message 3 waits for 2.
async fn with_a_wait() -> (Fixture, Store) {
    let (it, inbox) = Fixture::with_inbox().await;
    receive(&inbox, "shop", "order-1", 3, "3").await;
    awaits(&inbox, 2).await;
    (it, inbox)
}

async fn awaits(inbox: &Store, id: i64) {
    let wait = format!(
        "INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state) VALUES ('order-1', 'shop', {id}, 'awaited');
         SELECT outbox_begin_wait('order-1', 'shop', {id})"
    );
    sql(inbox, &wait).await;
}

async fn order(inbox: &Store) -> Vec<String> {
    texts(inbox, "SELECT concat(payload #>> '{}', ' ', status) FROM outbox ORDER BY id").await
}

async fn stop_waiting_form(it: &Fixture) -> Form {
    let address = it.client.get(RECEIVED).await.lacks("/message/resolve").link("Stop waiting").unwrap();
    it.client.get(&address).await.has("shop/2").form("/stop-waiting").because("purged")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_warns_of_a_tried_successor_before_it_changes_anything() {
    let (it, inbox) = with_a_late_message().await;

    let review = it.client.post(&it.form(LATE, "/message/resolve").await).await;

    it.client.until(review.location(), "Type 1 to confirm").await.has("that call may have taken effect");
    assert_eq!(order(&inbox).await, ["2 pending", "1 dead"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_restores_the_order() {
    let (it, inbox) = with_a_late_message().await;

    it.client.complete(&it.form(LATE, "/message/resolve").await, 1).await;

    assert_eq!(order(&inbox).await, ["1 pending", "2 pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_form_admits_a_message_out_of_order() {
    let (it, inbox) = with_an_applied_successor().await;
    let form = it.form(LATE, "/message/resolve").await;

    it.client.until(it.client.post(&form).await.location(), "a later message has taken effect").await;
    assert_eq!(dead(&inbox).await, [103]);

    it.client.complete(&form.with("action", "out-of-order"), 1).await;
    assert_eq!(order(&inbox).await, ["2 done", "1 pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_restores_the_order() {
    let (it, inbox) = with_a_late_message().await;

    it.replace(&it.editor(LATE).await.with("payload", "10")).await;

    assert_eq!(order(&inbox).await, ["10 pending", "2 pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_out_of_order_needs_its_checkbox() {
    let (it, inbox) = with_an_applied_successor().await;

    let refused = it.client.post(&it.editor(LATE).await.with("payload", "10")).await;
    refused.is(409).has("Where the order cannot be restored");

    it.replace(&refused.form("/message/replace").with("out_of_order", "true")).await;
    assert_eq!(order(&inbox).await, ["2 done", "10 pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gate_of_a_wait_leads_to_the_form_that_ends_it() {
    let (it, inbox) = with_a_wait().await;

    it.client.submit(&stop_waiting_form(&it).await).await;

    assert_eq!(order(&inbox).await, ["3 pending"]);
    assert!(audited(&inbox).await.pop().unwrap().ends_with(" abandon order-1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_a_message_that_the_page_did_not_list_goes_on() {
    let (it, inbox) = with_a_wait().await;
    let form = stop_waiting_form(&it).await;
    awaits(&inbox, 1).await;

    it.client.post(&form).await.is(409);

    assert_eq!(order(&inbox).await, ["3 dead"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cause_of_a_late_message_behind_a_head_lists_and_resolves_it() {
    let (it, inbox) = with_a_late_message().await;
    let cause = it.client.get(LATE).await.link("All with this cause").unwrap();

    let page = it.client.until(&cause, "1 dead message").await;
    assert_eq!(page.column(1), ["103"]);

    it.client.complete(&page.form("/bulk").with("action", "retry").because("repaired"), 1).await;
    assert_eq!(order(&inbox).await, ["1 pending", "2 pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cause_of_a_head_before_a_late_message_lists_it() {
    let (it, inbox) = with_a_late_message().await;
    test_support::program::die(&inbox, "no such order").await;

    let cause = it.client.get(RECEIVED).await.link("All with this cause").unwrap();

    assert_eq!(it.client.until(&cause, "1 blocked aggregate").await.column(1), ["101"]);
}

//! Links between a message, its cause and its effects, and between a replay and its original.

use ordered_outbox::Store;
use test_support::program::Outbox;
use test_support::{Postgres, seed};

use crate::fixture::{AGGREGATE, BOTH, Fixture, MESSAGE, RECEIVED, audited, inbox, sql};
use crate::logins::Logins;
use crate::process::Console;

const INVOICE: &str = "/aggregate?outbox=default&id=invoice-1";
/// In the inbox, after the order and the first invoice.
const REPLAY: &str = "/message?outbox=billing&id=105";

/// Sends the outbox's pending messages to the inbox.
async fn send(outbox: &Store) {
    let statement = "
        WITH sent AS (UPDATE outbox SET status = 'done', done_at = now() WHERE status = 'pending' RETURNING *)
        SELECT billing.outbox_receive(json_agg(json_build_object(
            'messageId', id::text, 'body', payload::text,
            'attributes', json_build_object('MessageGroupId', aggregate_id, 'MessageDeduplicationId', 'shop-' || id),
            'messageAttributes', (
                SELECT json_object_agg(key, json_build_object('stringValue', value))
                FROM jsonb_each(headers || jsonb_build_object(
                    'outbox-id', id::text, 'event-type', event_type, 'aggregate-type', aggregate_type)))
        ) ORDER BY id)::text) FROM sent";
    sql(outbox, statement).await;
}

/// Applies the order as if for the first time, and sends the invoice that this enqueues.
async fn handle(outbox: &Store, total: i32) {
    let statements = format!(
        r#"DELETE FROM billing.outbox_applied; DELETE FROM billing.outbox_applied_last;
           SELECT billing.outbox_apply(source || '-101') FROM billing.outbox_identity;
           SELECT outbox_enqueue('invoice', 'invoice-1', 'Issued', '{{"total": {total}}}');
           UPDATE billing.outbox SET status = 'done', done_at = now() WHERE id = 101"#
    );
    sql(outbox, &statements).await;
    send(outbox).await;
}

/// The order is handled once for each total. One outbox and one inbox carry both order and invoice.
async fn fill(outbox: &Store, totals: &[i32]) {
    seed(outbox, &[("order-1", "Placed")]).await;
    send(outbox).await;
    for total in totals {
        handle(outbox, *total).await;
    }
}

async fn handled(totals: &[i32]) -> (Fixture, Store) {
    let (it, inbox) = Fixture::with_inbox().await;
    fill(&it.store, totals).await;
    (it, inbox)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timeline_leads_to_an_effect_and_back() {
    let (it, _inbox) = handled(&[10]).await;
    let order = it.client.get(AGGREGATE).await;
    assert_eq!(order.column(4), ["Issued of invoice-1 default Sent billing Due"]);
    let invoice = it.client.get(&order.link("invoice-1").unwrap()).await;
    assert_eq!(invoice.has("caused by Placed of order-1").link("order-1").unwrap(), AGGREGATE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_leads_to_an_effect_and_back() {
    let (it, _inbox) = handled(&[10]).await;
    let received = it.client.get(&it.client.get(RECEIVED).await.link("Due").unwrap()).await;
    assert_eq!(received.rows()[0], ["Cause", "Placed of order-1", "default Sent billing Applied"]);
    assert_eq!(received.has("From default Sent").link("Placed").unwrap(), MESSAGE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_replay_is_not_lost() {
    let (it, _inbox) = handled(&[10, 10]).await;
    seed(&it.store, &[("invoice-1", "Paid")]).await;
    send(&it.store).await;
    it.client.get(INVOICE).await.has("Dropped as a replay of 103").lacks("Lost").lacks("purged");
    it.client.get(it.client.get("/search?q=shop/3").await.location()).await.is(200).has("Dropped as a replay of 103");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_replay_advises_no_retry() {
    let (it, _inbox) = handled(&[10, 11]).await;
    it.client.get(REPLAY).await.has("already has the first version").lacks("Retry it if");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_forms_of_a_changed_replay_say_what_they_can_do() {
    let (it, _inbox) = handled(&[10, 11]).await;
    it.client.get(REPLAY).await.has("can be booked twice").has("A skip lets the first version stand");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_review_of_a_replacement_names_its_override() {
    let (it, _inbox) = handled(&[10, 11]).await;
    let form = it.editor(REPLAY).await.edit("payload", "11", "12").because("corrected");

    let refused = it.client.post(&form).await;
    let form = refused.is(422).has("it is a ChangedReplay gate").form("/message/replace");

    it.client.post(&form.with("overridden", "ChangedReplay")).await.is(200).has("1 ChangedReplay gate");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_form_retries_a_changed_replay() {
    let (it, inbox) = handled(&[10, 11]).await;
    let form = it.form(REPLAY, "/message/resolve").await;

    it.client.post(&form.clone().with("action", "retry")).await.is(422).has("it is a ChangedReplay gate");
    it.client.submit(&form).await.has("It was retried");

    assert_eq!(audited(&inbox).await, ["local retry 105"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_retry_leaves_out_changed_replays() {
    let (it, inbox) = handled(&[10, 11]).await;
    sql(&inbox, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 103").await;
    let cause = it.client.get(REPLAY).await.link("All with this cause").unwrap();
    let page = it.client.until(&cause, "Review").await;
    page.has("1 ChangedReplay gate").has("can be booked twice").lacks("Test your fix").lacks("if the cause is fixed");
    page.has("leaves these out").lacks(r#"value="retry""#);

    let job = it.client.post(&page.form("/bulk").with("action", "retry").because("checked")).await;
    it.client.until(job.location(), "nothing was changed").await.has("it is a ChangedReplay gate");
}

#[tokio::test(flavor = "multi_thread")]
async fn comparing_a_changed_replay_audits_both_views() {
    let (it, inbox) = handled(&[10, 11]).await;
    it.client.get(REPLAY).await.has("The first version is message 103").lacks("total");
    it.payload(REPLAY).await.has(r#"- "total": 10 + "total": 11"#);
    assert_eq!(audited(&inbox).await, ["local view 105", "local view 103"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purged_original_cannot_be_compared() {
    let (it, inbox) = handled(&[10, 11]).await;
    sql(&inbox, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 103; DELETE FROM outbox WHERE id = 103")
        .await;
    it.payload(REPLAY).await.is(200).has("The original was purged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_follows_the_links() {
    let logins = Logins::on(Postgres::Latest).await;
    let _inbox = inbox(logins.database()).await;
    fill(&logins.database().store().await, &[10, 11]).await;
    assert!(logins.run("reader", &["show", "1"]).stdout.contains("not searched: billing"));

    let ran =
        Outbox::on(logins.database()).run(&["migrate", "--inbox", "--schema=billing", "--roles", logins.prefix()]);
    assert_eq!(ran.code, 0, "{ran}");
    let document = logins.run("reader", &["show", "row:105", "--schema=billing", "--json"]).json();
    assert_eq!([&document["cause"]["records"][0]["id"], &document["replay_of"]["id"]], [1, 103]);
    let console = Console::start(&logins.url("reader"), &BOTH).await;
    let page = console.client().await.get(REPLAY).await;
    page.has("Placed of order-1").has("The first version is message 103").lacks("total").lacks("not searched");
}

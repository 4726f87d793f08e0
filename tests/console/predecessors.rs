//! Aggregates that wait for a predecessor, late messages, and the repair.

use ordered_outbox::Store;
use serde_json::json;
use test_support::program::{Outbox, TempFile, die};
use test_support::{Database, Postgres, seed};

use crate::fixture::{Fixture, audited, dead, everything, inbox, receive, sql, texts};
use crate::logins::Logins;
use crate::page::Form;
use crate::process::{Client, Console, PROXY};

const REPAIR: &str = "/repair?outbox=shop.billing";
const STOP_WAITING: &str = "/aggregate/stop-waiting?outbox=shop.billing&id=order-1";
const MISSING: &str = "for shop/1 (Placed)";

/// The console never contacts this queue.
const FILE: &str = "
    [service.shop]
    database-url-env = 'DATABASE_URL'
    outbox.route.order = 'https://sqs.us-east-1.amazonaws.com/1/orders.fifo'
    inbox.billing.queue-url = 'https://sqs.us-east-1.amazonaws.com/1/orders.fifo'";

/// The outbox has sent `Placed` and `Paid` of `order-1`, and only the second has reached the inbox.
async fn lose_first_message(database: &Database) -> Store {
    let (outbox, inbox) = (database.store().await, inbox(database).await);
    seed(&outbox, &[("order-1", "Placed"), ("order-1", "Paid")]).await;
    sql(&inbox, "SELECT outbox_start_reading('orders.fifo')").await;
    sql(&outbox, "UPDATE outbox SET status = 'done', first_tried_at = now(), done_at = now(), queue = 'orders.fifo'")
        .await;

    let micros = "SELECT (extract(epoch FROM first_tried_at) * 1e6)::bigint::text FROM outbox WHERE id = 1";
    let link = format!("shop-2 queue - 1 {} order Placed", texts(&outbox, micros).await[0]);
    let records = json!([{
        "messageId": "m-2",
        "body": "{}",
        "eventSourceARN": "arn:aws:sqs:us-east-1:1:orders.fifo",
        "attributes": {"MessageGroupId": "order-1", "MessageDeduplicationId": "shop-2"},
        "messageAttributes": {
            "outbox-id": {"stringValue": "2"},
            "event-type": {"stringValue": "Paid"},
            "aggregate-type": {"stringValue": "order"},
            "outbox-link": {"stringValue": link},
        },
    }]);
    sqlx::query("SELECT outbox_receive($1)").bind(records.to_string()).execute(inbox.pool()).await.unwrap();
    inbox
}

async fn waiting() -> (Fixture, Store, TempFile) {
    let database = Database::new().await;
    let inbox = lose_first_message(&database).await;
    let file = TempFile::new(FILE);
    (Fixture::on(database, &["--config", file.path()]).await, inbox, file)
}

async fn repair_form(it: &Fixture) -> Form {
    it.client.until(REPAIR, "Review").await.form("/repair/plan").because("the queue was purged")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_of_a_wait_names_the_missing_message_and_leads_to_the_repair() {
    let (it, _inbox, _file) = waiting().await;
    let causes = it.client.until("/causes?outbox=shop.billing", "1 cause").await.body;
    let cause =
        causes.split("class=\"cause\" href=\"").nth(1).unwrap().split('"').next().unwrap().replace("&amp;", "&");

    for address in [
        "/",
        &cause,
        "/aggregate?outbox=shop.billing&id=order-1",
        "/aggregate?outbox=shop.public&id=order-1",
        "/message?outbox=shop.billing&id=101",
        "/message?outbox=shop.public&id=2",
    ] {
        let page = it.client.until(address, MISSING).await;
        page.has("outbox --service=shop --schema=billing reconcile --repair --reason TEXT");
        page.has("outbox --service=shop --schema=billing stop-waiting --reason TEXT order-1");
        assert_eq!(page.link("Repair").as_deref(), Some(REPAIR), "{address}");
    }
}

async fn assert_no_repair_is_offered(client: &Client, needed: &str) {
    client.until("/", "2 differences").await;
    for address in ["/", REPAIR, "/aggregate?outbox=shop.public&id=order-1", "/message?outbox=shop.billing&id=101"] {
        client.until(address, needed).await.lacks("/repair");
    }
}

const DIFFERENCES: &str = "SELECT outbox_record_reconciliation('shop.billing', '1 hour', 2, 2)";

#[tokio::test(flavor = "multi_thread")]
async fn a_login_that_cannot_repair_is_told_which_roles_it_needs() {
    let (logins, file) = (Logins::on(Postgres::Latest).await, TempFile::new(FILE));
    lose_first_message(logins.database()).await;
    let ran =
        Outbox::on(logins.database()).run(&["migrate", "--inbox", "--schema=billing", "--roles", logins.prefix()]);
    assert_eq!(ran.code, 0, "{ran}");
    logins.execute(DIFFERENCES).await;

    // This operator lacks the receiver role.
    for role in ["reader", "responder", "operator"] {
        let console = Console::start(&logins.url(role), &["--config", file.path()]).await;
        assert_no_repair_is_offered(&console.client().await, "the inbox's operator and receiver roles").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_is_told_that_a_repair_needs_an_operator() {
    let (database, file) = (Database::new().await, TempFile::new(FILE));
    lose_first_message(&database).await;
    sql(&database.store().await, DIFFERENCES).await;
    let it = Fixture::on(database, &[&PROXY[..], &["--config", file.path()]].concat()).await;

    assert_no_repair_is_offered(&it.console.user("bob", "support"), "A repair needs an operator").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_does_not_report_a_wait_as_a_dead_message_too() {
    let (it, _inbox, _file) = waiting().await;
    it.client.until("/", "Blocked 1").await;
    it.client.get("/").await.has(MISSING).lacks("blocked aggregate").lacks("Dead");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_page_calls_a_waiting_message_dead() {
    let (it, inbox, _file) = waiting().await;
    receive(&inbox, "shop", "order-1", 3, "{}").await;

    assert_eq!(it.client.until("/causes?outbox=shop.billing", "1 cause").await.column(1), ["waiting"]);
    let gate = it.client.get("/message?outbox=shop.billing&id=101").await;
    gate.has("Paid Waits for a predecessor").lacks("Dead").lacks("Died");
    let successor = it.client.get("/search?q=shop/3").await;
    it.client.get(successor.location()).await.has("which is waiting");
    let listed = it.client.get("/messages?outbox=shop.billing&state=dead").await.column(2);
    assert!(listed[0].starts_with("Waits for a predecessor"), "{listed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_file_a_wait_has_the_command_and_no_repair() {
    let database = Database::new().await;
    let _inbox = lose_first_message(&database).await;
    let it = Fixture::on(database, &crate::fixture::BOTH).await;

    let page = it.client.until("/", MISSING).await;
    page.has("outbox reconcile --consumer-schema=billing --repair --reason TEXT");
    assert_eq!(page.link("Repair"), None);
    it.client.get("/repair?outbox=billing").await.is(404).has("knows no producer");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_producers_pages_say_who_gave_a_message_up() {
    let (it, _inbox, _file) = waiting().await;
    let form = it.form(STOP_WAITING, "/stop-waiting").await;

    it.client.post(&form.because("a test order")).await.is(303);

    for address in ["/aggregate?outbox=shop.public&id=order-1", "/message?outbox=shop.public&id=1"] {
        let page = it.client.until(address, "Given up by local : a test order").await;
        page.lacks("Lost").lacks("lost on the way").lacks("No record");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_repair_stores_the_lost_message_before_its_successor() {
    let (it, inbox, _file) = waiting().await;
    let (address, confirmation) = it.client.plan(&repair_form(&it).await).await;
    it.client.get(&address).await.has("order-1 lacks shop/1.");

    it.client.post(&confirmation.with("count", "1")).await.is(303);
    it.client.until(&address, "See what is still blocked").await.has("Done").has("1 message stored");
    let stored = texts(&inbox, "SELECT event_type || ' ' || status FROM outbox ORDER BY id").await;
    assert_eq!(stored, ["Placed pending", "Paid pending"]);
    let reasons = texts(&it.store, "SELECT DISTINCT reason FROM outbox_audit WHERE action = 'resend'").await;
    assert_eq!(reasons, ["the queue was purged"], "{:?}", audited(&it.store).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_of_an_aggregate_has_its_repair_also_after_a_purge() {
    let (it, _inbox, _file) = waiting().await;
    it.client.complete(&repair_form(&it).await, 1).await.has("1 message stored");

    sql(&it.store, "DELETE FROM outbox_resend_item").await;

    for log in ["/audit?outbox=shop.public", "/audit?outbox=shop.billing"] {
        let page = it.client.until(&format!("{log}&aggregate=order-1"), "resend").await;
        assert_eq!(page.column(4), ["the queue was purged"]);
        assert_eq!(it.client.get(&format!("{log}&aggregate=order-2")).await.rows().len(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_that_is_discarded_changes_nothing() {
    let (it, inbox, _file) = waiting().await;
    let before = (everything(&it.store).await, everything(&inbox).await);

    let (address, confirmation) = it.client.plan(&repair_form(&it).await).await;
    it.client.post(&Form::to(&confirmation.action.replace("confirm", "stop"))).await.is(303);
    it.client.until(&address, "Nothing was changed").await;
    assert_eq!((everything(&it.store).await, everything(&inbox).await), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_and_the_end_of_a_wait_need_a_reason() {
    let (it, _inbox, _file) = waiting().await;
    for form in [repair_form(&it).await, it.form(STOP_WAITING, "/stop-waiting").await] {
        it.client.assert_form_stays(&form.because(" "), "needs a reason").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_with_nothing_to_store_is_done_without_a_confirmation() {
    let (it, inbox, _file) = waiting().await;
    receive(&inbox, "shop", "order-1", 1, "{}").await;

    let address = it.client.post(&repair_form(&it).await).await.location().to_owned();
    it.client.until(&address, "See what is still blocked").await.has("Done").has("0 messages stored");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_fails_if_the_producer_has_purged_the_message() {
    let (it, _inbox, _file) = waiting().await;
    sql(&it.store, "DELETE FROM outbox WHERE id = 1").await;

    let address = it.client.post(&repair_form(&it).await).await.location().to_owned();
    it.client.until(&address, "See what is still blocked").await.has("Failed").has("stop-waiting");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_link_of_a_moved_message_still_leads_to_it() {
    let (it, inbox, _file) = waiting().await;
    receive(&inbox, "shop", "order-1", 1, "{}").await;

    it.client.until("/message?outbox=shop.billing&id=101", "It had the id 101").await.is(200).has("shop/2");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_names_a_late_message_behind_a_failed_head() {
    let (it, inbox) = Fixture::with_inbox().await;
    receive(&inbox, "shop", "order-1", 2, "{}").await;
    die(&inbox, "no such order").await;
    receive(&inbox, "shop", "order-1", 1, "{}").await;
    assert_eq!(dead(&inbox).await, [101, 103]);

    let page = it.client.until("/", "1 late message behind another one").await;
    assert_eq!(page.link("103").as_deref(), Some("/message?outbox=billing&id=103"));
}

//! `outbox show` links a message to its cause and its effects, and a replay to its original.

use serde_json::{Value, json};

use test_support::program::{Outbox, Ran};

use crate::fixture::service::{INVOICE, Service};
use crate::fixture::{DUPLICATE, GATED, assert_has};

/// The shop's order 1 is applied in billing, whose invoice 1 waits in the ledger's inbox.
async fn chain() -> [Service; 3] {
    let (shop, billing, ledger) = tokio::join!(Service::new("shop"), Service::new("billing"), Service::new("ledger"));
    shop.sql("SELECT outbox_enqueue('order', 'order-42', 'Placed', '42')").await;
    shop.send_to(&billing).await;
    billing.handle(INVOICE).await;
    billing.send_to(&ledger).await;
    [shop, billing, ledger]
}

/// The ledger has `billing/1`, and then receives its replay `billing/2` with this payload.
async fn replayed(payload: &str) -> Service {
    let ((billing, restored), ledger) = tokio::join!(Service::billing(), Service::new("ledger"));
    billing.handle_orders(&[7], INVOICE).await;
    billing.send_to(&ledger).await;
    restored.sql("SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 1)").await;
    restored.handle_orders(&[7], &INVOICE.replace("BODY", payload)).await;
    assert_eq!(restored.send_to(&ledger).await, if payload == "7" { DUPLICATE } else { GATED });
    ledger
}

fn show(at: &Service, args: &str, [shop, billing, ledger]: &[Service; 3]) -> Ran {
    let urls = [("SHOP", shop), ("BILLING", billing), ("LEDGER", ledger)];
    let program =
        urls.iter().fold(Outbox::on(&at.inbox.database), |it, (name, to)| it.env(name, to.inbox.database.url()));
    let ran = program.run(&["show"].into_iter().chain(args.split(' ')).collect::<Vec<_>>());
    assert_eq!(ran.code, 0, "{ran}");
    ran
}

/// What follows the history, with single spaces between columns.
fn links(ran: &Ran) -> Vec<String> {
    let lines = ran.stdout.lines().skip_while(|line| !line.starts_with("link ")).skip(1).filter(|it| !it.is_empty());
    lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

const ALL: &str = "--connect=shop,url-env=SHOP --connect=billing,url-env=BILLING \
                   --connect=orders,url-env=BILLING,schema=ledger --connect=invoices,url-env=LEDGER,schema=ledger";

#[tokio::test]
async fn an_order_leads_to_its_invoice_in_the_ledger() {
    let services = chain().await;
    assert_eq!(
        links(&show(&services[0], &format!("1 {ALL}"), &services)),
        [
            "this message shop/1 orders row:101 order-42 Placed applied",
            "effect billing/1 billing 1 invoice-1 Issued pending",
            "effect billing/1 invoices row:101 invoice-1 Issued pending",
        ]
    );
}

#[tokio::test]
async fn an_invoice_leads_back_to_its_order() {
    let services = chain().await;
    assert_eq!(
        links(&show(&services[2], &format!("billing/1 --schema=ledger {ALL}"), &services)),
        [
            "cause shop/1 shop 1 order-42 Placed pending",
            "cause shop/1 orders row:101 order-42 Placed applied",
            "this message - billing 1 invoice-1 Issued pending",
        ]
    );
}

#[tokio::test]
async fn its_own_database_needs_no_option() {
    let services = chain().await;
    let effects = show(&services[1], "shop/1 --schema=ledger --json", &services).json()["effects"].take();
    let (effect, record) = (&effects[0], &effects[0]["records"][0]);
    assert_eq!([&effect["source"], &effect["producer_id"]], ["billing", "1"]);
    assert_eq!([&record["in"], &record["message"]["aggregate_id"]], ["public", "invoice-1"]);
    assert_eq!(
        links(&show(&services[1], "1", &services)),
        [
            "cause shop/1 ledger row:101 order-42 Placed applied",
            "the cause's outbox has purged it, or needs a --connect"
        ]
    );
}

#[tokio::test]
async fn a_database_that_cannot_be_read_is_named() {
    let services = chain().await;
    let document = show(&services[1], "1 --json --connect=typo,url-env=SHOP,schema=absent", &services).json();
    assert_eq!([&document["not_searched"][0]["name"], &document["cause"]["source"]], ["typo", "shop"]);
}

#[tokio::test]
async fn an_equal_id_of_another_source_is_no_link() {
    let services = chain().await;
    services[2].sql("SELECT outbox_enqueue('entry', 'entry-1', 'Booked', '1')").await;
    assert_eq!(links(&show(&services[2], &format!("1 {ALL}"), &services)), [""; 0]);
}

#[tokio::test]
async fn many_effects_are_cut_off() {
    let billing = Service::new("billing").await;
    billing.handle_orders(&[7], &format!("{INVOICE} FROM generate_series(1, 150)")).await;
    let document = billing.inbox.run("show shop/7 --json").json();
    assert_eq!((document["effects"].as_array().unwrap().len(), &document["has_more_effects"]), (100, &json!(true)));
}

#[tokio::test]
async fn a_changed_replay_shows_both_payloads_on_request() {
    let ledger = replayed("8").await.inbox;
    assert_has(&ledger.ok("show billing/2"), "billing/1 (row:101)");
    assert_eq!(ledger.run("show billing/2 --json").json()["replay_of"]["payload"], Value::Null);
    let document = ledger.run("show billing/2 --payload --json").json();
    assert_eq!([&document["replay_of"]["payload"], &document["payload"]], ["7", "8"]);
    assert_has(&ledger.ok("show billing/2 --payload").replace(' ', ""), "itspayload\"7\"");
}

#[tokio::test]
async fn a_changed_replay_says_that_its_original_is_gone() {
    let ledger = replayed("8").await;
    let shown = || ledger.inbox.ok("show billing/2 --payload").replace(' ', "");
    ledger.handle("SELECT").await;
    ledger.inbox.ok("erase row:101 --reason=request --yes");
    assert_has(&shown(), "itsbodyerased");
    ledger.inbox.sql("DELETE FROM outbox WHERE id = 101").await;
    assert_has(&shown(), "itspayloadpurged");
}

#[tokio::test]
async fn a_dropped_replay_names_its_original() {
    let ran = replayed("7").await.inbox.run("show billing/2");
    assert_has(&ran, "as a replay of billing/1 (row:101)");
    assert_has(&ran, "`outbox --schema=ledger show row:101`");
}

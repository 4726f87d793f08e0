//! A message that a handler enqueues knows its cause.

use std::time::Duration;

use ordered_outbox::handler::{Event, Handler, HandlerError};
use ordered_outbox::{Dispatcher, DispatcherConfig, NewMessage, enqueue, enqueue_many};
use serde_json::json;
use sqlx::{Connection as _, PgConnection};
use test_support::handler::Handler as Webhook;
use test_support::program::{Outbox, TempFile};
use test_support::{Postgres, kill};
use tokio_util::sync::CancellationToken;

use crate::fixture::service::{INVOICE, Service};
use crate::fixture::{STORED, assert_has, of, ours, with};

const HEADER: &str = "/messageAttributes/outbox-cause/stringValue";

/// For each message of the outbox: its recorded cause, and the one in its header.
async fn causes(service: &Service) -> Vec<String> {
    let query = "SELECT concat(c.source || '/' || c.producer_id, ' ', split_part(headers ->> 'outbox-cause', ';', 1))
                 FROM outbox LEFT JOIN outbox_cause AS c ON c.message_id = id ORDER BY id";
    service.column(query).await
}

fn with_headers(count: usize) -> String {
    let headers: serde_json::Value = (0..count).map(|n| (format!("h{n}"), "x")).collect();
    format!("SELECT outbox_enqueue('invoice', 'invoice-1', 'Issued', '1', '{headers}')")
}

fn run(service: &Service, args: &[&str]) -> String {
    Outbox::on(&service.inbox.database).run(args).to_string()
}

#[tokio::test]
async fn every_way_to_enqueue_records_the_cause() {
    for (postgres, _) in Postgres::all() {
        let billing = Service::on(postgres, "billing").await;
        ordered_outbox::migrate::guard_inserts(billing.outbox.pool()).await.unwrap();
        let ways =
            "SELECT outbox_enqueue('t', 'a', 'e', '1', ordered => false), outbox_enqueue_text('t', 'a', 'e', '1'),
                           outbox_enqueue_bytes('t', 'a', 'e', 'x'),
                           outbox_enqueue_or_gate('t', 'a', 'e', '1', NULL, NULL, true, false);
                    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('t', 'a', 'e', '1');
                    INSERT INTO outbox_new_message (aggregate_type, aggregate_id, event_type, payload)
                    VALUES ('t', 'a', 'e', '1')";
        billing.handle_orders(&[7], ways).await;
        assert_eq!(causes(&billing).await, ["shop/7 shop/7"; 6]);
        let others = "SELECT id::text FROM outbox WHERE headers ->> 'outbox-cause' NOT LIKE '%;' || id";
        assert_eq!(billing.column(others).await, [""; 0]);
    }
}

#[tokio::test]
async fn a_cause_ends_with_its_transaction() {
    let billing = Service::new("billing").await;
    let invoice = INVOICE.replace("BODY", "1");
    billing.inbox.receive(&[ours("a", 7), ours("b", 8)]).await;
    billing
        .sql(&format!(
            "BEGIN; SELECT ledger.outbox_apply('in-101'); {invoice}; COMMIT; {invoice};
             BEGIN; SAVEPOINT s; SELECT ledger.outbox_apply('in-102'); ROLLBACK TO s; {invoice}; COMMIT"
        ))
        .await;
    assert_eq!(causes(&billing).await, ["shop/7 shop/7", " ", " "]);
}

#[tokio::test]
async fn the_cause_is_the_message_applied_last() {
    let billing = Service::new("billing").await;
    let invoice = INVOICE.replace("BODY", "1");
    billing.inbox.receive(&[ours("a", 7), ours("a", 8)]).await;
    billing
        .sql(&format!(
            "SELECT ledger.outbox_apply('in-101'); {invoice}; SELECT ledger.outbox_apply('in-102'); {invoice}"
        ))
        .await;
    assert_eq!(causes(&billing).await, ["shop/7 shop/7", "shop/8 shop/8"]);
}

#[tokio::test]
async fn a_rust_handler_passes_on_and_gets_the_cause() {
    async fn forward(event: Event, tx: &mut PgConnection) -> Result<(), HandlerError> {
        let seen = json!([event.cause().map(|cause| [&cause.source, &cause.id]), event.headers]);
        let message = NewMessage::new("t", "a", "Seen", &seen).unwrap();
        let mut savepoint = tx.begin().await?;
        enqueue(&mut savepoint, &message).await.unwrap();
        enqueue_many(&mut savepoint, &[message]).await.unwrap();
        Ok(savepoint.commit().await?)
    }
    let (billing, ledger) = (Service::new("billing").await, Service::new("ledger").await);
    billing.handle_orders(&[7], INVOICE).await;
    billing.send_to(&ledger).await;
    let (pool, inbox) = (ledger.outbox.pool().clone(), ledger.inbox.store.clone());
    let handler = Handler::new(pool, &inbox, Duration::from_secs(10), forward).await.unwrap();
    Dispatcher::new(inbox, handler, DispatcherConfig::default())
        .unwrap()
        .drain(CancellationToken::new())
        .await
        .unwrap();
    assert_eq!(ledger.column("SELECT payload::text FROM outbox").await, [r#"[["shop", "7"], {}]"#; 2]);
    assert_eq!(causes(&ledger).await, ["billing/1 billing/1"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_gets_the_cause_decoded() {
    let (billing, ledger, webhook) = (Service::new("billing").await, Service::new("ledger").await, Webhook::start());
    let source = r#"eu/"shop";\%41"#;
    billing.inbox.receive(&[with(of(source, 7), "/body", "1")]).await;
    billing.handle(INVOICE).await;
    assert_eq!(causes(&billing).await, [format!("{source}/7 eu%2F%22shop%22%3B%5C%2541/7")]);
    billing.send_to(&ledger).await;
    assert_eq!(ledger.column("SELECT source FROM ledger.outbox_received_cause").await, [source]);
    ledger.inbox.ok(&format!("run --drain --webhook={}", webhook.url()));
    let event = webhook.requests()[0].json();
    assert_eq!([&event["causationsource"], &event["causationid"], &event["headers"]], [source, "7", "{}"]);
}

#[tokio::test]
async fn a_message_without_room_is_sent_and_reported() {
    let billing = Service::new("billing").await;
    billing.handle_orders(&[7], &with_headers(6)).await;
    assert!(!run(&billing, &["check"]).contains("outbox-cause"));
    billing.handle_orders(&[8], &with_headers(7)).await;
    billing.handle_orders(&[9], "SELECT outbox_enqueue('t', 'a', 'e', to_jsonb(repeat('x', 1048500)))").await;
    assert_eq!(causes(&billing).await, ["shop/7 shop/7", "shop/8 ", "shop/9 "]);
    assert_has(&run(&billing, &["run", "--drain", "--queue-url=inbox:ledger"]), "3 published");
    assert_has(&run(&billing, &["check"]), "without room for the header outbox-cause, most recently 3,");
}

#[tokio::test]
async fn a_replacement_keeps_the_cause() {
    let billing = Service::new("billing").await;
    let invalid = "SELECT outbox_enqueue_or_gate('t', 'b', 'e', '{', NULL, NULL, true, false)";
    billing.handle_orders(&[7], &format!("{INVOICE}; {invalid}")).await;
    kill(&billing.outbox, |_| "rejected".to_owned()).await;
    let file = TempFile::new(r#"{"n": "1"}"#);
    for (id, option) in [("1", "--headers-file"), ("2", "--payload-file")] {
        assert_has(&run(&billing, &["replace", id, option, file.path(), "--reason=x"]), "exit 0");
    }
    assert_eq!(causes(&billing).await, ["shop/7 shop/7"; 2]);
}

#[tokio::test]
async fn a_malformed_header_is_an_ordinary_one() {
    let (billing, ledger) = (Service::new("billing").await, Service::new("ledger").await);
    billing.handle_orders(&[1, 2, 3, 4, 5], INVOICE).await;
    let key = "0".repeat(32);
    let headers =
        ["x".to_owned(), format!("a/1;{key};99999999999;1;2"), format!("a/1;{key};1;1;1"), ";;;;4".to_owned()];
    let undecodable = format!("%FF/%00;{key};1;1;5");
    for (record, header) in billing.records().await.into_iter().zip(headers.into_iter().chain([undecodable])) {
        assert_eq!(ledger.inbox.receive(&[with(record, HEADER, header)]).await, STORED);
    }
    let recorded = "SELECT source || '/' || producer_id FROM ledger.outbox_received_cause";
    assert_eq!(ledger.column(recorded).await, ["%FF/%00"]);
}

#[tokio::test]
async fn a_purge_deletes_the_cause() {
    let billing = Service::new("billing").await;
    billing.handle_orders(&[7, 8], INVOICE).await;
    billing.sql("UPDATE outbox SET status = 'done', done_at = now() - interval '2 days' WHERE id = 1").await;
    assert_has(&run(&billing, &["purge", "--older-than=1d"]), "exit 0");
    assert_eq!(billing.column("SELECT producer_id FROM outbox_cause").await, ["8"]);
}

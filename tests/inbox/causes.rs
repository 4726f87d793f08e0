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

/// Both trace headers, and `count` others.
fn headers(count: usize) -> serde_json::Value {
    let trace = ["traceparent", "tracestate"].map(str::to_owned);
    (0..count).map(|n| format!("h{n}")).chain(trace).map(|name| (name, "x")).collect()
}

/// A function call and a plain INSERT, which are checked in different places.
fn ways_to_enqueue(payload: &str, headers: &serde_json::Value, is_ordered: bool) -> [String; 2] {
    let values = format!("'t', 'a', 'e', {payload}, '{headers}'");
    [
        format!("SELECT outbox_enqueue({values}, ordered => {is_ordered})"),
        format!(
            "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
             VALUES ({values}, {is_ordered})"
        ),
    ]
}

/// The SQLSTATE and the text with which a handler's statement fails.
async fn refusal(service: &Service, statement: &str) -> String {
    let mut tx = service.outbox.pool().begin().await.unwrap();
    let handling = format!("SELECT ledger.outbox_apply('in-101'); {statement}");
    let error = sqlx::raw_sql(sqlx::AssertSqlSafe(handling)).execute(&mut *tx).await.unwrap_err();
    tx.rollback().await.unwrap();

    let error = error.as_database_error().unwrap();
    format!("{} {}", error.code().unwrap(), error.message())
}

fn run(service: &Service, args: &[&str]) -> String {
    Outbox::on(&service.inbox.database).run(args).to_string()
}

#[tokio::test]
async fn every_way_to_enqueue_records_the_cause() {
    for (postgres, _) in Postgres::all() {
        let billing = Service::on(postgres, "billing").await;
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
async fn trace_headers_take_no_room_from_the_cause() {
    let billing = Service::new("billing").await;
    let ways = [ways_to_enqueue("'1'", &headers(5), true), ways_to_enqueue("'1'", &headers(6), false)];
    billing.handle_orders(&[7], &ways.concat().join(";")).await;
    assert_eq!(causes(&billing).await, ["shop/7 shop/7"; 4]);
}

#[tokio::test]
async fn a_handler_cannot_use_the_header_of_the_cause() {
    let billing = Service::new("billing").await;
    billing.inbox.receive(&[ours("a", 7)]).await;
    for (count, is_ordered) in [(6, true), (7, false)] {
        for statement in ways_to_enqueue("'1'", &headers(count), is_ordered) {
            let expected = format!(
                "23514 {count} headers: SQS has room for 5 in a handler, or 6 in an unordered message, beside the \
                 outbox's own attributes; move the others into the payload"
            );
            assert_eq!(refusal(&billing, &statement).await, expected);
        }
    }
}

#[tokio::test]
async fn a_handler_cannot_use_the_bytes_of_the_cause() {
    let billing = Service::new("billing").await;
    billing.inbox.receive(&[ours("a", 7)]).await;
    let largest = format!("to_jsonb(repeat('x', {}))", (1 << 20) - 67 - 512 - "te".len() - 2);
    for statement in ways_to_enqueue(&largest, &json!({}), true) {
        billing.sql(&statement).await;
        assert_has(&refusal(&billing, &statement).await, "23514 at least 1048719 bytes with attributes");
    }
}

#[tokio::test]
async fn a_gate_without_room_for_the_cause_is_sent_once_it_has_room() {
    let billing = Service::new("billing").await;
    let or_gate = format!("SELECT outbox_enqueue_or_gate('t', 'a', 'e', '1', '{}', NULL, true, false)", headers(6));
    billing.handle_orders(&[7], &or_gate).await;
    assert_eq!(billing.column("SELECT error_code FROM outbox").await, ["InvalidContent"]);

    assert_has(&run(&billing, &["replace", "1", "--remove-header=tracestate", "--reason=x"]), "exit 1");
    assert_has(&run(&billing, &["replace", "1", "--remove-header=h0", "--reason=x"]), "exit 0");
    assert_eq!(causes(&billing).await, ["shop/7 shop/7"]);
}

#[tokio::test]
async fn a_message_that_an_older_schema_stored_without_its_cause_is_reported() {
    let billing = Service::new("billing").await;
    billing.handle_orders(&[7], INVOICE).await;
    assert!(!run(&billing, &["check"]).contains("outbox-cause"));

    billing.sql("UPDATE outbox_cause SET has_header = false").await;
    assert_has(&run(&billing, &["check"]), "without room for the header outbox-cause, most recently 1,");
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

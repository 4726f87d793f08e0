//! Binary bodies, from the producer through a queue to a handler.

use ordered_outbox::without_inbox::Delivery;
use ordered_outbox::{NewMessage, Store, enqueue};
use serde_json::{Value, json};
use test_support::handler::Handler;
use test_support::program::{Outbox, die};
use test_support::queue::Queue;
use test_support::{Database, execute};

use crate::fixture::{Inbox, assert_has};

const TYPE: &str = "application/x-protobuf";

#[tokio::test]
async fn sql_and_rust_store_the_same() {
    let inbox = Inbox::new().await;
    let outbox = inbox.database.store().await;
    for body in [Vec::new(), (0..=255).collect::<Vec<u8>>()] {
        let mut tx = outbox.pool().begin().await.unwrap();
        enqueue(&mut tx, &NewMessage::from_bytes("order", "a", "Scanned", &body, TYPE)).await.unwrap();
        let sql = sqlx::query("SELECT outbox_enqueue_bytes('order', 'a', 'Scanned', $1, $2)");
        sql.bind(&body).bind(TYPE).execute(&mut *tx).await.unwrap();
        let counts = sqlx::query_as("SELECT count(*), count(DISTINCT (payload, headers)) FROM outbox");
        assert_eq!(counts.fetch_one(&mut *tx).await.ok(), Some((2_i64, 1_i64)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_carries_base64_and_the_handler_gets_bytes() {
    let (inbox, queue, handler) = (Inbox::new().await, Queue::fifo().await, Handler::start());
    let enqueue = r"SELECT outbox_enqueue_bytes('order', 'a', 'Scanned', body, 'application/x-protobuf')
                    FROM unnest(ARRAY['\x00ff', '']::bytea[]) AS body";
    execute(&inbox.database.store().await, enqueue).await;
    assert_has(
        &Outbox::on(&inbox.database).with_aws().run(&["run", "--drain", "--queue-url", queue.url()]),
        "2 published",
    );
    inbox.ok(&format!("receive --drain --queue-url {} --webhook {}", queue.url(), handler.url()));

    let parts =
        |event: Value| json!([event["datacontenttype"], event["data_base64"], event.get("data"), event["headers"]]);
    let events: Vec<_> = handler.requests().iter().map(|request| parts(request.json())).collect();
    assert_eq!(events, [json!([TYPE, "AP8=", null, "{}"]), json!([TYPE, "", null, "{}"])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_payload_format_sends_the_bytes_themselves() {
    let (database, handler) = (Database::new().await, Handler::start());
    execute(
        &database.store().await,
        r"SELECT outbox_enqueue_bytes('order', 'a', 'Scanned', '\x000102', 'application/x-protobuf')",
    )
    .await;
    Outbox::on(&database).run(&["run", "--drain", "--webhook-format=payload", "--webhook", &handler.url()]);
    let request = handler.requests().remove(0);
    assert_eq!((request.body.as_str(), request.header("content-type")), ("\0\x01\x02", Some(TYPE)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_marked_body_that_is_not_base64_is_a_gate() {
    let (database, handler) = (Database::new().await, Handler::start());
    execute(
        &database.store().await,
        r#"SELECT outbox_enqueue('order', 'a', 'Scanned', '"<a/>"',
                                 '{"outbox:body": "text", "outbox-binary": "application/avro"}')"#,
    )
    .await;
    Outbox::on(&database).run(&["run", "--drain", "--webhook", &handler.url()]);
    assert_has(&Outbox::on(&database).run(&["show", "1"]), "is not Base64");
    assert!(handler.requests().is_empty());
}

#[tokio::test]
async fn a_test_request_has_the_bytes() {
    let inbox = Inbox::new().await;
    let request = r#"SELECT body::jsonb FROM outbox_test_request('order', 'a', 'Scanned', '"AP8="',
                     '{"outbox:body": "text", "outbox-binary": "application/x-protobuf"}')"#;
    let event: Value = sqlx::query_scalar(request).fetch_one(inbox.store.pool()).await.unwrap();
    assert_eq!([&event["datacontenttype"], &event["data_base64"], &event["headers"]], [TYPE, "AP8=", "{}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_json_body_keeps_a_header_of_that_name() {
    let (database, handler) = (Database::new().await, Handler::start());
    let enqueue = r#"SELECT outbox_enqueue('order', 'a', 'Paid', '{"n": 1}', '{"outbox-binary": "no"}')"#;
    execute(&database.store().await, enqueue).await;
    Outbox::on(&database).run(&["run", "--drain", "--webhook", &handler.url()]);
    let event = handler.requests().remove(0).json();
    assert_eq!([&event["data"], &event["headers"]], [&json!({"n": 1}), &json!(r#"{"outbox-binary":"no"}"#)]);
}

const SCAN: &str = r"SELECT outbox_enqueue_bytes('order', 'a', 'Scanned', '\x00ff', 'application/x-protobuf')";

#[tokio::test]
async fn the_header_is_refused_beside_json_that_could_be_base64() {
    let database = test_support::Database::new().await;
    let store = database.store().await;
    for payload in ["1234", "true", "null"] {
        let enqueue = r#"SELECT outbox_enqueue('order', 'a', 'Paid', $1::jsonb, '{"outbox-binary": "no"}')"#;
        let in_sql = sqlx::query(enqueue).bind(payload).execute(store.pool()).await.unwrap_err();
        let in_rust =
            ordered_outbox::NewMessage::from_json("order", "a", "Paid", payload).header("outbox-binary", "no");

        for error in [in_sql.to_string(), in_rust.validate().unwrap_err().to_string()] {
            assert!(error.contains("would be read as Base64"), "{payload}: {error}");
        }
    }
}

/// The only message's `outbox-binary`, after a replacement of its headers.
async fn content_type_after(outbox: Outbox, store: &Store, headers: &str, options: &str) -> Option<String> {
    die(store, "boom").await;
    let command = format!("replace --aggregate-type order --yes --reason x --not-delivered --headers-file - {options}");
    let ran = outbox.stdin(headers).run(&command.split_whitespace().collect::<Vec<_>>());
    assert_eq!(ran.code, 0, "{ran}");
    sqlx::query_scalar("SELECT headers ->> 'outbox-binary' FROM outbox").fetch_one(store.pool()).await.unwrap()
}

#[tokio::test]
async fn new_headers_keep_a_body_binary() {
    let database = Database::new().await;
    let store = database.store().await;
    // With a new event type, the database validates the whole message.
    for repair in ["", "--set-event-type Read"] {
        execute(&store, "DELETE FROM outbox").await;
        execute(&store, SCAN).await;
        for (headers, options, expected) in [
            (r#"{"a": "b"}"#, "", Some(TYPE)),
            (r#"{"outbox-binary": "image/png"}"#, "", Some("image/png")),
            ("{}", "--remove-header outbox-binary", None),
        ] {
            let kept = content_type_after(Outbox::on(&database), &store, headers, &format!("{repair} {options}")).await;
            assert_eq!(kept.as_deref(), expected, "{repair} {headers}");
        }
    }
}

#[tokio::test]
async fn new_headers_keep_a_received_body_binary() {
    let inbox = Inbox::new().await;
    execute(&inbox.database.store().await, SCAN).await;
    let sent = Outbox::on(&inbox.database).run(&["run", "--drain", "--queue-url", "inbox:ledger"]);
    assert_eq!(sent.code, 0, "{sent}");
    for repair in ["", "--set-event-type Read"] {
        let outbox = Outbox::on(&inbox.database).env("OUTBOX_SCHEMA", "ledger");
        assert_eq!(content_type_after(outbox, &inbox.store, "{}", repair).await.as_deref(), Some(TYPE));
    }
}

#[tokio::test]
async fn new_headers_keep_an_invalid_message_binary() {
    let database = Database::new().await;
    let store = database.store().await;
    let enqueue = r#"SELECT outbox_enqueue_or_gate('order', 'a', 'Scanned', 'AP8=',
                     '{"outbox-binary": "application/x-protobuf", "bad name": "x"}', NULL, true, true)"#;
    execute(&store, enqueue).await;
    assert_eq!(content_type_after(Outbox::on(&database), &store, "{}", "").await.as_deref(), Some(TYPE));
}

#[test]
fn a_delivery_decodes_only_base64() {
    let attributes = [("outbox-id", "1"), ("aggregate-type", "order"), ("outbox-binary", TYPE)];
    let bytes = |body| Delivery::new("a", "shop-1", attributes, body).unwrap().bytes().ok();
    assert_eq!(["AP8=", "{}", "<a/>"].map(bytes), [Some(vec![0, 255]), Some(b"{}".to_vec()), None]);
}

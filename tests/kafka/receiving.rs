//! Topics as the source of an inbox.

use std::time::Duration;

use ordered_outbox::NewMessage;
use rdkafka::Offset;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use serde_json::{Value, json};
use test_support::handler::Reply;
use test_support::program::Outbox;
use test_support::{eventually, execute, seed};

use crate::fixture::{DRAIN, Pipeline, client, unique};
use crate::inbox::assert_has;
use crate::inbox::service::{INVOICE, Service};

#[tokio::test(flavor = "multi_thread")]
async fn messages_reach_the_handler_in_order_with_their_ids() {
    let it = Pipeline::new(3).await;
    seed(&it.outbox, &[("a", "Placed"), ("a", "Paid"), ("a", "Shipped")]).await;
    it.ok("run --drain SEND");
    it.ok(DRAIN);
    assert_eq!(it.handled("type"), ["Placed", "Paid", "Shipped"]);
    assert_eq!(it.handled("id"), ["1", "2", "3"]);
    assert_eq!(it.handled("source"), ["shop"; 3]);
}

// P11
#[tokio::test(flavor = "multi_thread")]
async fn a_replay_is_dropped() {
    let (it, (billing, restored)) = (Pipeline::new(1).await, Service::billing().await);
    for (service, orders) in [(billing, &[1][..]), (restored, &[1, 2])] {
        service.handle_orders(orders, INVOICE).await;
        assert_has(&it.run_as(Outbox::on(&service.inbox.database), "run --drain SEND"), "exit 0");
    }
    assert_has(&it.ok(DRAIN), "2 stored, 1 duplicate, 0 gated");
    assert_eq!(it.handled("causationid"), ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poison_message_blocks_only_its_key() {
    let it = Pipeline::new(1).await;
    it.handler.script(|request| match request.json()["type"].as_str() {
        Some("Poison") => Reply::status(422),
        _ => Reply::status(200),
    });
    seed(&it.outbox, &[("a", "Poison"), ("a", "Paid"), ("b", "Placed"), ("b", "Paid")]).await;
    it.ok("run --drain --concurrency=1 SEND");
    let _running = it.start("receive RECEIVE").await;
    eventually("the other key is done, and the offset is past both", || async {
        let done = it.inbox.each("CASE WHEN status = 'done' THEN aggregate_id END").await.concat();
        done == "bb" && it.topic.committed() == Offset::Offset(4)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_the_same_by_every_path() {
    let it = Pipeline::new(1).await;
    let bytes = |body: &[u8]| NewMessage::from_bytes("order", "a", "Scanned", body, "application/avro");
    it.enqueue(&[bytes(&[0, 255]), bytes(&[]), NewMessage::from_json("order", "a", "Paid", "{}").header("n", "1")])
        .await;
    for route in ["--queue-url=inbox:ledger", "SEND", "--kafka-debezium=order --kafka-type-header=kind SEND"] {
        execute(&it.outbox, "UPDATE outbox SET status = 'pending', done_at = NULL").await;
        it.ok(&format!("run --drain {route}"));
    }
    assert_has(&it.ok(DRAIN), "0 stored, 6 duplicate, 0 gated");
    assert_eq!(it.handled("data_base64"), [json!("AP8="), json!(""), Value::Null]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tombstone_is_sent_and_received() {
    let it = Pipeline::new(1).await;
    execute(&it.outbox, r#"SELECT outbox_enqueue('order', 'a', 'Erased', 'null', '{"kafka-tombstone": "true"}')"#)
        .await;
    execute(&it.outbox, "SELECT outbox_enqueue('order', 'a', 'Noted', 'null')").await;
    it.ok("run --drain SEND");
    let values: Vec<_> = it.topic.read_with_java().iter().map(|record| record["value_base64"].clone()).collect();
    assert_eq!(values, [Value::Null, json!("bnVsbA==")]);

    it.ok(DRAIN);
    assert_eq!(it.inbox.each("event_type, ' ', headers ? 'kafka-tombstone'").await, ["Erased t", "Noted f"]);
    assert_eq!(it.handled("source"), ["shop"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_other_producers_arrive_whole() {
    let it = Pipeline::new(1).await;
    it.topic.write(Some(b"a"), Some(br#"{"n": 9007199254740993}"#), &[("ce_type", "Paid")]).await;
    it.topic.write(Some(b"a"), Some(&[0, 1]), &[]).await;
    it.topic.write(Some(b"a"), None, &[]).await;
    it.topic.write(Some(&[0, 255]), Some(b""), &[]).await;
    it.topic.write(None, Some(b"plain"), &[]).await;
    it.ok(DRAIN);

    let rows = it.inbox.each("left(aggregate_id, 12), ' ', event_type, ' ', payload, ' ', status").await;
    let expected = [
        r#"a Paid "{\"n\": 9007199254740993}" done"#,
        r#"a unknown "AAE=" done"#,
        r#"a tombstone "null" done"#,
        r#"base64:AP8= unknown "" done"#,
        r#"no-group:0-4 unknown "plain" done"#,
    ];
    assert_eq!(rows, expected);
    assert_eq!(it.handled("source")[0], format!("kafka:{}", it.topic.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn debeziums_repetition_after_a_restart_is_a_duplicate() {
    let it = Pipeline::without_topic(unique("outbox.event.order")).await;
    it.topic.create(1, &[]).await;
    for (id, run) in [("e1", "1"), ("e1", "2"), ("e2", "2")] {
        it.topic.write(Some(b"a"), Some(b"{}"), &[("id", id), ("__debezium.context.runId", run)]).await;
    }
    assert_has(&it.ok(DRAIN), "2 stored, 1 duplicate, 0 gated");
    assert_eq!(it.handled("id"), ["e1", "e2"]);
    assert_eq!(it.handled("aggregatetype")[0], it.topic.0["outbox.event.".len()..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_passes_aborted_records_and_markers() {
    let (it, timeout) = (Pipeline::new(1).await, Duration::from_mins(1));
    let producer: FutureProducer = client(&[("transactional.id", &it.topic.0)]);
    producer.init_transactions(timeout).unwrap();
    for value in ["aborted", "committed", "aborted"] {
        producer.begin_transaction().unwrap();
        producer.send(FutureRecord::to(&it.topic.0).key("a").payload(value), timeout).await.unwrap();
        if value == "aborted" { producer.abort_transaction(timeout) } else { producer.commit_transaction(timeout) }
            .unwrap();
    }
    let ran = it.ok(DRAIN);
    assert!(!ran.stderr.contains("expired"), "{ran}");
    assert_eq!(it.inbox.bodies().await, ["committed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn reconcile_finds_a_loss_and_a_resend_repairs_it() {
    let it = Pipeline::new(1).await;
    seed(&it.outbox, &[("a", "Placed"), ("b", "Placed")]).await;
    it.ok("run --drain --concurrency=1 SEND");
    it.topic.expire_below(1).await;
    it.ok(DRAIN);
    execute(&it.outbox, "UPDATE outbox SET done_at = now() - interval '1 hour'").await;
    let program = || Outbox::on(&it.inbox.database).env("CONSUMER_DATABASE_URL", it.inbox.database.url());
    let report = it.run_as(program(), "--json reconcile --consumer-schema=ledger");
    assert_eq!(report.code, 1, "{report}");

    let program = program().stdin(report.stdout);
    assert_has(&it.run_as(program, "resend missing --from=- --reason=expired --yes SEND"), "1 of 1 message");
    it.ok(DRAIN);
    assert_eq!(it.handled("subject"), ["b", "a"]);
}

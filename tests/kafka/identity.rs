//! What identifies a record, and what makes two the same.

use ordered_outbox::NewMessage;
use test_support::program::Outbox;
use test_support::{execute, seed};

use crate::fixture::{DRAIN, Pipeline, TextRecord, Topic, unique};
use crate::inbox::assert_has;
use crate::inbox::service::{INVOICE, Service};

async fn write(topic: &Topic, (key, value, headers): &TextRecord, added: &[(&str, &str)]) {
    let headers: Vec<_> =
        headers.iter().map(|(name, value)| (&**name, &**value)).chain(added.iter().copied()).collect();
    topic.write(Some(key.as_bytes()), Some(value.as_bytes()), &headers).await;
}

/// The records that an outbox writes for its messages, read from a topic of their own.
async fn sent(it: &Pipeline, outbox: Outbox) -> Vec<TextRecord> {
    let topic = Topic(format!("{}-{}", it.topic.0, unique("")));
    topic.create(1, &[]).await;
    let command = format!("run --drain --kafka-brokers=BROKERS --queue-url=kafka:{}", topic.0);
    assert_has(&it.run_as(outbox, &command), "exit 0");
    topic.read()
}

async fn one_sent(it: &Pipeline) -> TextRecord {
    seed(&it.outbox, &[("a", "Placed")]).await;
    sent(it, Outbox::on(&it.inbox.database)).await.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn derived_records_are_not_the_message_whose_headers_they_have() {
    let it = Pipeline::new(1).await;
    let (key, value, headers) = one_sent(&it).await;
    for (key, value) in [(&*key, &*value), (&key, "line"), (&key, "line"), ("b", &value), (&key, "total")] {
        write(&it.topic, &(key.to_owned(), value.to_owned(), headers.clone()), &[]).await;
    }
    assert_has(&it.ok(DRAIN), "5 stored, 0 duplicate, 0 gated");
    assert_eq!(it.handled("source").iter().filter(|source| *source == "shop").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_added_header_makes_no_conflict() {
    let it = Pipeline::new(1).await;
    let ours = one_sent(&it).await;
    let theirs = ("b".to_owned(), "1".to_owned(), vec![("uid".to_owned(), "e1".to_owned())]);
    for record in [&ours, &theirs] {
        write(&it.topic, record, &[("b3", "1")]).await;
        write(&it.topic, record, &[("b3", "2"), ("__mskmr", "x")]).await;
    }
    assert_has(&it.ok("receive --drain --kafka-id-header=uid RECEIVE"), "2 stored, 2 duplicate, 0 gated");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_key_value_or_type_is_a_conflict() {
    let it = Pipeline::new(1).await;
    for (key, value, event) in [(b"a", b"1", "A"), (b"b", b"1", "A"), (b"a", b"2", "A"), (b"a", b"1", "B")] {
        it.topic.write(Some(key), Some(value), &[("uid", "e1"), ("kind", event)]).await;
    }
    it.ok("receive --drain --kafka-id-header=uid --kafka-type-header=kind RECEIVE");
    assert_eq!(it.inbox.error_codes().await, ["", "ConflictingId", "ConflictingId", "ConflictingId"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_of_the_last_release_keeps_its_identity() {
    let it = Pipeline::new(1).await;
    let mut record = one_sent(&it).await;
    write(&it.topic, &record, &[]).await;
    record.2.retain(|(name, _)| name != "outbox-checksum");
    write(&it.topic, &record, &[]).await;
    assert_has(&it.ok(DRAIN), "1 stored, 1 duplicate, 0 gated");
}

// P11
#[tokio::test(flavor = "multi_thread")]
async fn a_cause_follows_the_same_rule() {
    let (it, (billing, restored)) = (Pipeline::new(1).await, Service::billing().await);
    for (service, trace) in [(billing, "1"), (restored, "2")] {
        service.handle_orders(&[1], INVOICE).await;
        let record = sent(&it, Outbox::on(&service.inbox.database)).await.remove(0);
        write(&it.topic, &record, &[("b3", trace)]).await;
        write(&it.topic, &(record.0, "derived".to_owned(), record.2), &[]).await;
    }
    assert_has(&it.ok(DRAIN), "3 stored, 1 duplicate, 0 gated");
    assert_eq!(it.inbox.each("headers ? 'outbox-cause'").await, ["t", "f", "f"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_record_without_an_id_is_compared_by_its_body() {
    let it = Pipeline::new(1).await;
    let ours = one_sent(&it).await;
    let bare = (ours.0.clone(), ours.1.clone(), Vec::new());
    write(&it.topic, &bare, &[("uid", "e1")]).await;
    write(&it.topic, &ours, &[]).await;
    write(&it.topic, &bare, &[("uid", "e2")]).await;
    write(&it.topic, &bare, &[]).await;
    it.ok("receive --drain --kafka-id-header=uid RECEIVE");
    assert_eq!(it.inbox.error_codes().await, ["", "", "", "PossibleDuplicate"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overlap_with_debezium_is_applied_once() {
    let it = Pipeline::without_topic(unique("outbox.event.order")).await;
    it.topic.create(1, &[]).await;
    let debezium = async |id| it.topic.write(Some(b"a"), Some(br#"{"n":1}"#), &[("id", id)]).await;
    debezium("e1").await;
    debezium("e2").await;
    let message = |id| NewMessage::from_json("order", "a", "Paid", r#"{"n": 1}"#).header("id", id);
    it.enqueue(&[message("e2"), message("e3")]).await;
    it.ok("run --drain SEND");
    // After a rollback.
    for id in ["e2", "e3", "e4"] {
        debezium(id).await;
    }
    assert_has(&it.ok(DRAIN), "4 stored, 3 duplicate, 0 gated");

    execute(&it.outbox, "UPDATE outbox SET done_at = now() - interval '1 hour'").await;
    let program = Outbox::on(&it.inbox.database).env("CONSUMER_DATABASE_URL", it.inbox.database.url());
    assert_has(&it.run_as(program, "reconcile --consumer-schema=ledger"), "exit 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_named_header_has_the_event_type() {
    let it = Pipeline::new(1).await;
    it.topic.write(Some(b"a"), Some(b"1"), &[("type", "json"), ("kind", "Paid")]).await;
    it.topic.write(Some(b"a"), Some(b"2"), &[("type", "Shipped")]).await;
    it.ok("receive --drain --kafka-type-header=kind RECEIVE");
    assert_eq!(it.handled("type"), ["Paid", "Shipped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_named_header_is_sent_but_not_stored() {
    let it = Pipeline::new(1).await;
    seed(&it.outbox, &[("a", "Placed")]).await;
    it.ok("run --drain --kafka-type-header=kind SEND");
    it.ok(DRAIN);
    assert!(it.topic.read()[0].2.contains(&("kind".to_owned(), "Placed".to_owned())));
    assert_eq!(it.inbox.each("headers ? 'kind'").await, ["f"]);
}

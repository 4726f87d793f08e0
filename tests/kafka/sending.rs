//! A topic as a destination.

use std::collections::BTreeSet;

use ordered_outbox::NewMessage;
use serde_json::json;
use test_support::program::Outbox;
use test_support::{eventually, execute, rows, seed};

use crate::fixture::{Pipeline, unique, variable};
use crate::inbox::assert_has;

async fn statuses(it: &Pipeline) -> Vec<String> {
    rows(&it.outbox).await.into_iter().map(|(_, status, _)| status).collect()
}

async fn has_error(it: &Pipeline, part: &str) -> bool {
    let query = sqlx::query_scalar("SELECT EXISTS (SELECT FROM outbox WHERE strpos(last_error, $1) > 0)");
    query.bind(part).fetch_one(it.outbox.pool()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn java_finds_each_key_on_its_partition_in_order() {
    let it = Pipeline::new(7).await;
    let key = |n: usize| format!("{}{n}", "k".repeat(n % 9));
    let messages = (0..300).map(|n| NewMessage::from_json("order", key(n % 60), "Paid", n.to_string()));
    it.enqueue(&messages.collect::<Vec<_>>()).await;
    it.ok("run --drain --group-batching=5 SEND");

    let records = it.topic.read_with_java();
    assert!(records.iter().all(|record| record["partition"] == record["java_partition"]));
    assert_eq!(records.iter().map(|record| record["partition"].as_i64()).collect::<BTreeSet<_>>().len(), 7);
    for n in 0..60 {
        let own = records.iter().filter(|record| record["key"] == key(n));
        let ids: Vec<usize> =
            own.map(|record| record["headers"]["outbox-id"].as_str().unwrap().parse().unwrap()).collect();
        assert_eq!(ids, (n + 1..=300).step_by(60).collect::<Vec<_>>());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_has_the_bytes_and_the_headers() {
    let it = Pipeline::new(1).await;
    it.enqueue(&[NewMessage::from_bytes("order", "a", "Scanned", [0, 255], "application/avro").header("tenant", "7")])
        .await;
    execute(&it.outbox, "UPDATE outbox SET created_at = '2026-01-02 03:04:05Z'").await;
    it.ok("run --drain SEND");

    let record = it.topic.read_with_java().remove(0);
    assert_eq!([&record["key"], &record["value_base64"]], ["a", "AP8="]);
    let headers = json!({
        "outbox-source": "shop", "outbox-id": "1", "event-type": "Scanned", "aggregate-type": "order", "tenant": "7",
        "created-at": "2026-01-02T03:04:05.000000Z", "outbox-binary": "application/avro", "content-type": "application/avro",
        "outbox-checksum": "b7e0f19ea68d99e3ba489fcead543523",
    });
    assert_eq!(record["headers"], headers);
}

#[tokio::test(flavor = "multi_thread")]
async fn debeziums_topic_and_id_are_used() {
    let name = unique("order");
    let it = Pipeline::without_topic(format!("outbox.event.{name}")).await;
    it.topic.create(1, &[]).await;
    let message = NewMessage::from_json(&name, "a", "Paid", "{}");
    it.enqueue(&[message.clone(), message.header("id", "adopted")]).await;
    it.ok(&format!("run --drain --kafka-brokers={} --kafka-debezium={name}", variable("KAFKA_BROKERS")));

    let ids: Vec<_> = it.topic.read_with_java().iter().map(|record| record["headers"]["id"].clone()).collect();
    // Python: uuid.uuid5(uuid.NAMESPACE_URL, "shop-1")
    assert_eq!(ids, ["74d0e4d2-f3e4-5507-acc5-8de03e5e61f0", "adopted"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn debeziums_types_are_read_as_typed() {
    let it = Pipeline::new(1).await;
    for (list, types) in [
        ("\"order,payment\"", ["order", "payment"]),
        ("order payment", ["order", "payment"]),
        ("'order line', 'payment'", ["order line", "payment"]),
    ] {
        it.enqueue(&types.map(|name| NewMessage::from_json(name, "a", "Paid", "{}"))).await;
        let program = Outbox::on(&it.inbox.database).env("OUTBOX_KAFKA_DEBEZIUM", list);
        assert_has(&it.run_as(program, "run --drain SEND"), "exit 0");
    }
    let has_id = it.topic.read().into_iter().map(|(.., headers)| headers.iter().any(|(name, _)| name == "id"));
    assert_eq!(has_id.collect::<Vec<_>>(), [true; 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_debeziums_types_gets_a_route() {
    let it = Pipeline::without_topic(unique("test-")).await;
    let program = Outbox::on(&it.inbox.database).env("OUTBOX_KAFKA_DEBEZIUM", "no-a no-b,order line");
    let program = program.env("OUTBOX_ROUTES", "order line=kafka:no-c");
    let report = it.run_as(program, "--json check --kafka-brokers=BROKERS").json();
    let topics = report["checks"].as_array().unwrap().iter().filter(|check| check["name"] == "topic");
    let topics: BTreeSet<_> = topics.map(|check| check["subject"].as_str().unwrap()).collect();
    assert_eq!(topics, ["kafka:no-c", "kafka:outbox.event.no-a", "kafka:outbox.event.no-b"].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_oversized_record_of_a_batch_is_a_gate() {
    let it = Pipeline::with(1, &[("max.message.bytes", "2000")]).await;
    let sized = |aggregate: &str, bytes| NewMessage::from_text("order", aggregate, "Noted", "x".repeat(bytes));
    it.enqueue(&[sized("a", 900), sized("b", 3_000), sized("b", 1), sized("c", 900), sized("d", 900)]).await;
    it.ok("run --drain --group-batching=2 SEND");

    assert_eq!(statuses(&it).await, ["done", "dead", "pending", "done", "done"]);
    assert!(has_error(&it, "KafkaRejected").await);
    assert_eq!(it.topic.end(0), Some(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_of_the_maximum_size_arrives() {
    let it = Pipeline::with(1, &[("max.message.bytes", "1100000")]).await;
    it.enqueue(&[NewMessage::from_text("order", "a", "Noted", "x".repeat((1 << 20) - 612))]).await;
    it.ok("run --drain SEND");
    it.ok("receive --drain RECEIVE");
    assert_eq!(it.handled("data")[0].as_str().unwrap().len(), (1 << 20) - 612);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_topic_is_an_outage_and_is_not_created() {
    let it = Pipeline::without_topic(unique("test-")).await;
    seed(&it.outbox, &[("a", "Placed")]).await;
    let _running = it.start("run --max-attempts=1 --breaker-base=100ms --breaker-cap=500ms SEND").await;
    eventually("the outage is stored", || has_error(&it, "create the topic")).await;
    assert!(!it.topic.exists());

    it.topic.create(1, &[]).await;
    eventually("it is sent", || async { rows(&it.outbox).await == [(1, "done".to_owned(), 1)] }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sending_goes_on_in_a_recreated_topic() {
    let it = Pipeline::new(1).await;
    let _running = it.start("run --breaker-base=100ms --breaker-cap=500ms SEND").await;
    seed(&it.outbox, &[("a", "Placed")]).await;
    eventually("it is sent", || async { statuses(&it).await == ["done"] }).await;

    it.topic.delete().await;
    it.topic.create(1, &[]).await;
    seed(&it.outbox, &[("a", "Paid")]).await;
    eventually("it is sent", || async { statuses(&it).await == ["done", "done"] }).await;
    assert!(it.topic.end(0) >= Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn more_partitions_pause_the_route_until_repartition() {
    let it = Pipeline::new(2).await;
    seed(&it.outbox, &[("a", "Placed")]).await;
    it.ok("run --drain SEND");
    it.topic.grow(3).await;
    seed(&it.outbox, &[("a", "Paid")]).await;

    let _running = it.start("run --breaker-base=100ms --breaker-cap=500ms SEND").await;
    eventually("the route is paused", || has_error(&it, "has 3 partitions, but had 2")).await;
    assert_has(&it.run("check SEND"), "outbox repartition");

    it.ok("repartition kafka:TOPIC --caught-up --reason=growth");
    eventually("it is sent", || async { rows(&it.outbox).await[1] == (2, "done".to_owned(), 1) }).await;
    assert_has(&it.ok("audit"), "repartition");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_cluster_pauses_the_route() {
    let it = Pipeline::new(1).await;
    seed(&it.outbox, &[("a", "Placed")]).await;
    it.ok("run --drain SEND");
    execute(&it.outbox, "UPDATE outbox_topic SET cluster = 'old'").await;
    assert_has(&it.run("--json run --drain SEND").json_error(), "but was in old");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_topic_gets_nothing() {
    let it = Pipeline::new(1).await;
    seed(&it.outbox, &[("a", "Placed")]).await;
    it.ok("run --drain SEND");
    it.ok("hold --destination=kafka:TOPIC --reason=maintenance");
    seed(&it.outbox, &[("a", "Paid")]).await;
    it.ok("run --drain SEND");
    assert_eq!(statuses(&it).await, ["done", "pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_standard_roles_can_send_and_resend() {
    let it = Pipeline::new(1).await;
    let prefix = unique("k");
    it.ok(&format!("migrate --roles={prefix}"));
    let with_role = |role: &str, command: &str| {
        let url = format!("{}?options=-crole%3D{prefix}_{role}", it.inbox.database.url());
        assert_has(&it.run_as(Outbox::new().env("DATABASE_URL", &url), command), "exit 0");
    };
    seed(&it.outbox, &[("a", "Placed")]).await;
    with_role("dispatcher", "run --drain SEND");
    with_role("operator", "resend missing --aggregate=a --reason=lost --yes SEND");
    assert_eq!(it.topic.end(0), Some(2));
}

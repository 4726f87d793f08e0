//! What could stop a receiver, or keep records from it.

use std::net::Ipv4Addr;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use test_support::link::{Link, State};
use test_support::program::TempFile;
use test_support::{eventually, eventually_within};

use crate::checking::found;
use crate::fixture::{DRAIN, Pipeline, Topic, client, unique};
use crate::inbox::assert_has;

const TIMEOUT: Duration = Duration::from_mins(1);

async fn has_stored(it: &Pipeline, count: usize) {
    eventually_within(TIMEOUT, "it is stored", || async { it.inbox.bodies().await.len() == count }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_behind_an_open_transaction_are_waited_for() {
    let it = Pipeline::new(1).await;
    let producer: FutureProducer = client(&[("transactional.id", &it.topic.0)]);
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(FutureRecord::to(&it.topic.0).key("a").payload("open"), TIMEOUT).await.unwrap();
    it.topic.write_all(&["behind"]).await;

    let draining = it.start(DRAIN).await;
    let lag = format!("outbox_receiver_lag_messages{{queue=\"kafka:{}\"}} 2\n", it.topic.0);
    eventually("they count as lag", || async { draining.metrics().await.contains(&lag) }).await;
    eventually("it has its partition", || async { it.topic.committed() == rdkafka::Offset::Offset(0) }).await;
    producer.abort_transaction(TIMEOUT).unwrap();
    eventually("it is handled", || async { it.handled("data") == ["behind"] }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_does_not_move_the_start_time() {
    let it = Pipeline::with(1, &[("retention.ms", "-1")]).await;
    let producer: FutureProducer = client(&[("transactional.id", &it.topic.0)]);
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    let open = FutureRecord::to(&it.topic.0).key("a").payload("open").timestamp(1_500_000_000_000);
    producer.send(open, TIMEOUT).await.unwrap();
    it.topic.write_at(1_500_000_000_000, "earlier").await;
    it.topic.write_at(1_600_000_000_000, "later").await;

    let _running = it.start("receive --kafka-start-at=2020-01-01T00:00Z RECEIVE").await;
    eventually("it has a position", || async { it.topic.committed() == rdkafka::Offset::Offset(2) }).await;
    producer.abort_transaction(TIMEOUT).unwrap();
    eventually("it is handled", || async { it.handled("data") == ["later"] }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_topic_stops_no_other() {
    let (it, other) = (Pipeline::new(1).await, Topic(unique("test-")));
    it.topic.write_all(&["1"]).await;
    let running = it.start(&format!("receive --kafka-topic={} RECEIVE", other.0)).await;
    has_stored(&it, 1).await;
    assert_has(&running.metrics().await, "outbox_receiver_paused 1");

    other.create(1, &[]).await;
    other.write_all(&["2"]).await;
    has_stored(&it, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_without_its_database_leaves_the_group() {
    let it = Pipeline::new(1).await;
    let url = it.inbox.database.url();
    let server = url.rsplit_once('@').unwrap().1.split_once('/').unwrap().0;
    let link = Link::new(Ipv4Addr::LOCALHOST, server.rsplit_once(':').unwrap().1.parse().unwrap()).await;
    let file = TempFile::new(url.replace(server, &link.address.to_string()));
    let _running = it.start(&format!("receive --database-url-file={} RECEIVE", file.path())).await;
    it.topic.write_all(&["1"]).await;
    has_stored(&it, 1).await;

    link.set(State::Cut);
    it.topic.write_all(&["2"]).await;
    let observer: BaseConsumer = client(&[]);
    eventually_within(TIMEOUT, "the group is empty", || async {
        observer.fetch_group_list(Some(&it.topic.0), TIMEOUT).unwrap().groups()[0].state() == "Empty"
    })
    .await;
    link.set(State::Open);
    has_stored(&it, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_the_new_protocol_pauses_the_receiver() {
    let it = Pipeline::new(2).await;
    let running = it.start("receive RECEIVE").await;
    it.topic.write_all(&["1"]).await;
    has_stored(&it, 1).await;

    let stranger: BaseConsumer = client(&[("group.id", &it.topic.0), ("group.protocol", "consumer")]);
    stranger.subscribe(&[&it.topic.0]).unwrap();
    eventually_within(TIMEOUT, "it is paused", || async {
        stranger.poll(Duration::from_millis(100));
        running.metrics().await.contains("outbox_receiver_paused 1")
    })
    .await;
    assert_has(&found(&it.run("--json check RECEIVE"), "consumer group"), "a member with group.protocol=consumer");

    drop(stranger);
    it.topic.write_all(&["2"]).await;
    has_stored(&it, 2).await;
}

/// A real broker cannot be made to give this response, so this is the client's own mock.
#[tokio::test(flavor = "multi_thread")]
async fn a_drain_waits_for_a_moving_coordinator() {
    let it = Pipeline::without_topic("orders".to_owned()).await;
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("orders", 1, 1).unwrap();
    cluster.request_errors(RDKafkaApiKey::OffsetFetch, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_COORDINATOR; 8]);
    let (brokers, handler) = (cluster.bootstrap_servers(), it.handler.url());
    it.ok(&format!(
        "receive --drain --schema=ledger --kafka-brokers={brokers} --kafka-topic=orders --webhook={handler}"
    ));
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_huge_compressed_record_is_a_gate_within_the_memory_limit() {
    let it = Pipeline::new(1).await;
    let producer: FutureProducer = client(&[("compression.type", "zstd"), ("message.max.bytes", "100000000")]);
    producer.send(FutureRecord::to(&it.topic.0).key("b").payload(&vec![b'x'; 60_000_000]), TIMEOUT).await.unwrap();
    it.topic.write_all(&["next"]).await;

    let running = it.start("receive RECEIVE").await;
    has_stored(&it, 2).await;
    assert_has(&it.inbox.each("last_error").await[0], "InvalidContent: it has 60000001 bytes, and is only at offset 0");
    let status = std::fs::read_to_string(format!("/proc/{}/status", running.id())).unwrap();
    let peak: u64 = status.split_once("VmHWM:").unwrap().1.split_whitespace().next().unwrap().parse().unwrap();
    assert!(peak < 256 << 10, "{peak} KiB exceed the chart's limit");
}

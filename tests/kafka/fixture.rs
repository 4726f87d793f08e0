//! A topic of a test's own, and an outbox and an inbox around it.

use std::process::Command;
use std::time::Duration;

use ordered_outbox::{NewMessage, Store, enqueue_many};
use rdkafka::admin::{AdminClient, AdminOptions, NewPartitions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::FromClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::message::{Header, Headers as _, Message as _, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use serde_json::Value;
use test_support::handler::Handler;
use test_support::program::{Outbox, Ran};
use test_support::running::Running;
use test_support::{eventually, execute};

use crate::inbox::{Inbox, assert_has};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const DRAIN: &str = "receive --drain RECEIVE";

pub(crate) fn signal(running: &Running, name: &str) {
    assert!(Command::new("kill").args([name, &running.id().to_string()]).status().unwrap().success());
}

pub(crate) fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set: run `localstack/up --with-kafka`"))
}

pub(crate) fn client<T: FromClientConfig>(properties: &[(&str, &str)]) -> T {
    let mut config: ClientConfig = properties.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    config.set("bootstrap.servers", variable("KAFKA_BROKERS")).create().unwrap()
}

fn admin() -> AdminClient<DefaultClientContext> {
    client(&[])
}

pub(crate) fn unique(prefix: &str) -> String {
    format!("{prefix}{:016x}", rand::random::<u64>())
}

pub(crate) type TextRecord = (String, String, Vec<(String, String)>);

pub(crate) struct Topic(pub(crate) String);

impl Topic {
    pub(crate) async fn create(&self, partitions: i32, settings: &[(&str, &str)]) {
        let topic =
            NewTopic { config: settings.to_vec(), ..NewTopic::new(&self.0, partitions, TopicReplication::Fixed(1)) };
        admin().create_topics([&topic], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
        self.wait_for(partitions).await;
    }

    pub(crate) async fn grow(&self, partitions: usize) {
        let change = NewPartitions::new(&self.0, partitions);
        admin().create_partitions([&change], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
        self.wait_for(partitions as i32).await;
    }

    async fn wait_for(&self, partitions: i32) {
        eventually("the partitions have a leader", || async { self.end(partitions - 1).is_some() }).await;
    }

    pub(crate) async fn delete(&self) {
        admin().delete_topics(&[&self.0], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
        eventually("the topic is gone", || async { !self.exists() }).await;
    }

    pub(crate) fn exists(&self) -> bool {
        let metadata = client::<BaseConsumer>(&[]).fetch_metadata(None, TIMEOUT).unwrap();
        metadata.topics().iter().any(|topic| topic.name() == self.0)
    }

    /// The offset of the partition's next record.
    pub(crate) fn end(&self, partition: i32) -> Option<i64> {
        let watermarks = client::<BaseConsumer>(&[]).fetch_watermarks(&self.0, partition, Duration::from_secs(2));
        watermarks.ok().map(|(_, end)| end)
    }

    fn at(&self, offset: Offset) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(&self.0, 0, offset).unwrap();
        list
    }

    /// As retention does, in the first partition.
    pub(crate) async fn expire_below(&self, offset: i64) {
        admin().delete_records(&self.at(Offset::Offset(offset)), &AdminOptions::new()).await.unwrap();
    }

    /// The offset of the group that is named like the topic, in the first partition.
    pub(crate) fn committed(&self) -> Offset {
        self.committed_with_metadata().0
    }

    pub(crate) fn committed_with_metadata(&self) -> (Offset, String) {
        let consumer: BaseConsumer = client(&[("group.id", &self.0)]);
        let list = consumer.committed_offsets(self.at(Offset::Invalid), TIMEOUT).unwrap();
        let element = list.elements().remove(0);
        (element.offset(), element.metadata().to_owned())
    }

    /// Commits as another consumer of that group.
    pub(crate) fn commit(&self, offset: i64, metadata: &str) {
        let (consumer, list): (BaseConsumer, _) = (client(&[("group.id", &self.0)]), self.at(Offset::Offset(offset)));
        list.elements()[0].set_metadata(metadata);
        consumer.commit(&list, CommitMode::Sync).unwrap();
    }

    /// As brokers do once that group has been empty for a week.
    pub(crate) async fn forget_group(&self) {
        admin().delete_groups(&[&self.0], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
    }

    /// With a timestamp of the producer's choice, in milliseconds.
    pub(crate) async fn write_at(&self, timestamp: i64, value: &str) {
        let record = FutureRecord::to(&self.0).key("a").payload(value).timestamp(timestamp);
        client::<FutureProducer>(&[]).send(record, TIMEOUT).await.unwrap();
    }

    /// The key, value and ordered headers of each record in the first partition, all of them text.
    pub(crate) fn read(&self) -> Vec<TextRecord> {
        let consumer: BaseConsumer = client(&[("group.id", &self.0)]);
        consumer.assign(&self.at(Offset::Beginning)).unwrap();
        let text = |bytes: Option<&[u8]>| str::from_utf8(bytes.unwrap()).unwrap().to_owned();
        let records = (0..self.end(0).unwrap()).map(|_| {
            let record = consumer.poll(TIMEOUT).unwrap().unwrap();
            let headers = record.headers().unwrap().iter().map(|header| (header.key.to_owned(), text(header.value)));
            (text(record.key()), text(record.payload()), headers.collect())
        });
        records.collect()
    }

    /// Writes as another producer.
    pub(crate) async fn write(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[(&str, &str)]) {
        let headers = headers
            .iter()
            .fold(OwnedHeaders::new(), |all, &(key, value)| all.insert(Header { key, value: Some(value) }));
        let record = FutureRecord { key, payload: value, ..FutureRecord::to(&self.0).headers(headers) };
        client::<FutureProducer>(&[]).send(record, TIMEOUT).await.unwrap();
    }

    pub(crate) async fn write_all(&self, values: &[&str]) {
        for value in values {
            self.write(Some(b"a"), Some(value.as_bytes()), &[]).await;
        }
    }

    /// Every record, as Java's consumer reads it.
    pub(crate) fn read_with_java(&self) -> Vec<Value> {
        let args = ["java", "tests/kafka/java/ReadTopic.java", &variable("KAFKA_BROKERS"), &self.0];
        let output = Command::new("localstack/kafka").args(args).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

/// The outbox `shop`, a topic, and the inbox `ledger` with its handler.
pub(crate) struct Pipeline {
    pub(crate) outbox: Store,
    pub(crate) topic: Topic,
    pub(crate) inbox: Inbox,
    pub(crate) handler: Handler,
}

impl Pipeline {
    pub(crate) async fn new(partitions: i32) -> Self {
        Self::with(partitions, &[]).await
    }

    pub(crate) async fn with(partitions: i32, settings: &[(&str, &str)]) -> Self {
        let pipeline = Self::without_topic(unique("test-")).await;
        pipeline.topic.create(partitions, settings).await;
        pipeline
    }

    pub(crate) async fn without_topic(topic: String) -> Self {
        let inbox = Inbox::new().await;
        let outbox = inbox.database.store().await;
        execute(&outbox, "UPDATE outbox_identity SET source = 'shop'").await;
        Self { outbox, topic: Topic(topic), inbox, handler: Handler::start() }
    }

    pub(crate) async fn enqueue(&self, messages: &[NewMessage]) {
        let mut tx = self.outbox.pool().begin().await.unwrap();
        enqueue_many(&mut tx, messages).await.unwrap();
        tx.commit().await.unwrap();
    }

    /// The words of a command. `SEND` and `RECEIVE` stand for the options of the two ends.
    fn words(&self, command: &str) -> Vec<String> {
        let (topic, brokers) = (&self.topic.0, variable("KAFKA_BROKERS"));
        let receive = format!(
            "--schema=ledger --kafka-brokers={brokers} --kafka-topic={topic} --kafka-group={topic} --webhook={}",
            self.handler.url()
        );
        let command = command.replace("SEND", &format!("--kafka-brokers={brokers} --destination=kafka:{topic}"));
        let command = command.replace("=BROKERS", &format!("={brokers}"));
        command.replace("RECEIVE", &receive).replace("TOPIC", topic).split(' ').map(str::to_owned).collect()
    }

    /// Without AWS variables.
    pub(crate) fn run(&self, command: &str) -> Ran {
        self.run_as(Outbox::on(&self.inbox.database), command)
    }

    pub(crate) fn run_as(&self, program: Outbox, command: &str) -> Ran {
        program.run(&self.words(command).iter().map(String::as_str).collect::<Vec<_>>())
    }

    #[track_caller]
    pub(crate) fn ok(&self, command: &str) -> Ran {
        let ran = self.run(command);
        assert_has(&ran, "exit 0");
        ran
    }

    pub(crate) async fn start(&self, command: &str) -> Running {
        Running::command(&self.inbox.database, &self.words(command).iter().map(String::as_str).collect::<Vec<_>>())
            .await
    }

    /// The cause and size of each gap that `status` shows.
    pub(crate) fn gaps(&self) -> Vec<String> {
        let status = self.ok("--json status --schema=ledger").json();
        let gaps = status["gaps"].as_array().into_iter().flatten();
        gaps.map(|gap| format!("{} {}", gap["cause"].as_str().unwrap(), gap["offsets"])).collect()
    }

    /// One attribute of each event that the handler got.
    pub(crate) fn handled(&self, attribute: &str) -> Vec<Value> {
        self.handler.requests().iter().map(|request| request.json()[attribute].clone()).collect()
    }
}

//! Checks of what the promises need from a cluster. They write no record.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::producer::{FutureProducer, Producer as _};
use rdkafka::{Offset, TopicPartitionList};

use super::client::{Context, Secrets, Topic, blocking};
use super::fault::Fault;
use super::group::Group;
use super::layout;
use super::publisher::send;
use super::record::Record;
use super::settings::{Cluster, KafkaRoutes, Sasl, Subscription, topic_of};
use crate::model::check::{COMPACTION, Check, State};
use crate::publisher::names::KAFKA_PREFIX;
use crate::sendable::MAX_BYTES;
use crate::store::Store;

const CONNECTION: &str = "Kafka connection";
const TOPIC: &str = "topic";
const PERMISSION: &str = "permission to send";
const SETTINGS: &str = "topic settings";
const GROUP: &str = "consumer group";

const TIMEOUT: Duration = Duration::from_secs(5);

type Settings = BTreeMap<String, String>;

/// Without `store`, the topics are not compared with their records.
pub(crate) async fn check_destinations(kafka: &KafkaRoutes, store: Option<&Store>) -> Vec<Check> {
    let context = Context::new(&kafka.cluster);
    // A broker checks the permission first, and then rejects this number of acknowledgements.
    let properties = [("acks", "2"), ("retries", "0"), ("message.timeout.ms", "5000")];
    let connected = Secrets::read(&kafka.cluster)
        .and_then(|secrets| Ok((context.create::<FutureProducer<_>>(&secrets, "check", &properties)?, secrets)));
    let (producer, secrets) = match connected {
        Ok(connected) => connected,
        Err(fault) => return vec![Check::problem(CONNECTION, &fault.text)],
    };
    let check = async |name: &str| {
        let (asking, client, topic) = (context.clone(), producer.clone(), topic_of(name).to_owned());
        let found = match blocking(move || asking.describe(client.client(), &topic, TIMEOUT)).await {
            Ok(found) => found,
            Err(fault) => return vec![Check::problem(TOPIC, &fault.at(name).text).of(name)],
        };
        let mut checks = vec![check_layout(name, &found, store).await];
        checks.push(check_permission(&context, &producer, name).await);
        match settings(&context, &kafka.cluster, &secrets, topic_of(name)).await {
            Ok(settings) => checks.extend([durability(&found, &settings), size(&settings), compaction(&settings)]),
            Err(cause) => checks.push(unread_settings(&cause)),
        }
        checks.into_iter().map(|check| check.of(name)).collect()
    };
    let mut checks = join_all(kafka.routes.places().into_iter().map(check)).await.concat();
    checks.extend(encryption(&kafka.cluster));
    blocking(|| drop(producer)).await;
    checks
}

async fn check_layout(name: &str, found: &Topic, store: Option<&Store>) -> Check {
    let recorded = match store {
        Some(store) => layout::recorded(store, name).await,
        None => Ok(None),
    };
    match recorded.map(|recorded| recorded?.change(&found.layout, name)) {
        Ok(None) => Check::ok(TOPIC, format!("{name} has {} partitions", found.layout.partitions)),
        Ok(Some(change)) => Check::problem(TOPIC, &change),
        Err(error) => Check::new(TOPIC, State::Unknown, error.to_string()),
    }
}

async fn check_permission(context: &Context, producer: &FutureProducer<Context>, name: &str) -> Check {
    match send(producer, topic_of(name), 0, &Record::default()).await {
        Err(error) if error.rdkafka_error_code() == Some(Code::InvalidRequiredAcks) => {
            Check::ok(PERMISSION, "this user may write to the topic")
        }
        Err(error) => Check::problem(PERMISSION, &context.explain(&error).at(name).text),
        Ok(_) => Check::problem(PERMISSION, "the broker wrote an empty record that it must reject: use Apache Kafka"),
    }
}

/// The error says why they cannot be read.
async fn settings(context: &Context, cluster: &Cluster, secrets: &Secrets, topic: &str) -> Result<Settings, String> {
    if matches!(cluster.sasl, Some(Sasl::MskIam)) {
        return Err("the client's admin API does not support aws-msk-iam".to_owned());
    }
    let admin: AdminClient<_> = context.create(secrets, "check", &[]).map_err(|fault| fault.text)?;
    let options = AdminOptions::new().request_timeout(Some(TIMEOUT));
    let described = admin.describe_configs([&ResourceSpecifier::Topic(topic)], &options).await;
    let described = described.map_err(|error| error.to_string());
    blocking(|| drop(admin)).await;
    let entries = described?.into_iter().flatten().flat_map(|resource| resource.entries);
    let settings: Settings = entries.filter_map(|entry| Some((entry.name, entry.value?))).collect();
    if settings.is_empty() { Err("this user lacks DescribeConfigs on the topic".to_owned()) } else { Ok(settings) }
}

fn unread_settings(cause: &str) -> Check {
    let finding = format!(
        "{cause}: check with kafka-configs that min.insync.replicas is at least 2, unclean.leader.election.enable is \
         false, and cleanup.policy is delete"
    );
    Check::new(SETTINGS, State::Warning, finding)
}

fn number(settings: &Settings, name: &str) -> Option<usize> {
    settings.get(name)?.parse().ok()
}

/// Whether a record survives once it is acknowledged (P1).
fn durability(&Topic { replicas, in_sync, .. }: &Topic, settings: &Settings) -> Check {
    const NAME: &str = "acknowledgements";
    // Brokers never require more replicas than a partition has.
    let required = number(settings, "min.insync.replicas").unwrap_or(1).min(replicas);
    if in_sync < required {
        let finding = format!("a partition has {in_sync} of {required} required replicas in sync: restore its brokers");
        return Check::problem(NAME, &finding);
    }
    let risk = if required < 2 {
        "one broker alone can acknowledge a record, and lose it: use 3 replicas and min.insync.replicas=2"
    } else if settings.get("unclean.leader.election.enable").is_some_and(|value| value == "true") {
        "a leader election can lose acknowledged records: set unclean.leader.election.enable=false"
    } else {
        return Check::ok(NAME, format!("acks=all, by at least {required} of {replicas} replicas"));
    };
    Check::new(NAME, State::Warning, risk)
}

fn size(settings: &Settings) -> Check {
    const NAME: &str = "size limit";
    match number(settings, "max.message.bytes") {
        Some(limit) if limit < MAX_BYTES => {
            let finding = format!(
                "max.message.bytes is {limit}, so a larger message becomes a gate: raise it to {MAX_BYTES} or more"
            );
            Check::new(NAME, State::Warning, finding)
        }
        _ => Check::ok(NAME, "max.message.bytes is at least 1 MiB"),
    }
}

fn compaction(settings: &Settings) -> Check {
    if settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
        let finding = "the topic is compacted, so an aggregate's messages can be deleted before they are read, and a \
                       late duplicate can remain as its last: set cleanup.policy=delete";
        return Check::new(COMPACTION, State::Warning, finding);
    }
    Check::ok(COMPACTION, "the topic is not compacted")
}

fn encryption(cluster: &Cluster) -> Option<Check> {
    let finding = "SASL is used without TLS, so credentials and messages can be read in transit: add --kafka-tls";
    (cluster.sasl.is_some() && cluster.tls.is_none()).then(|| Check::new(CONNECTION, State::Warning, finding))
}

/// It does not join the group, and reads no record. `source` is the inbox's own.
pub(crate) async fn check_subscription(cluster: &Cluster, subscription: &Subscription, source: &str) -> Vec<Check> {
    let (cluster, subscription, source) = (cluster.clone(), subscription.clone(), source.to_owned());
    blocking(move || {
        let (context, group) = (Context::new(&cluster), subscription.group(&source));
        let properties = [("group.id", group.as_str()), ("enable.auto.commit", "false")];
        let consumer = Secrets::read(&cluster).and_then(|secrets| context.create(&secrets, &source, &properties));
        let mut checks = match consumer {
            Ok(consumer) => check_consumer(&context, &consumer, &subscription, &source),
            Err(fault) => vec![Check::problem(CONNECTION, &fault.text)],
        };
        checks.extend(encryption(&cluster));
        checks
    })
    .await
}

fn check_consumer(
    context: &Context,
    consumer: &BaseConsumer<Context>,
    subscription: &Subscription,
    source: &str,
) -> Vec<Check> {
    let (mut checks, mut partitions) = (Vec::new(), TopicPartitionList::new());
    for topic in &subscription.topics {
        let name = format!("{KAFKA_PREFIX}{topic}");
        let check = match context.polling(consumer, || context.describe(consumer.client(), topic, TIMEOUT)) {
            Ok(found) => {
                partitions.add_partition_range(topic, 0, found.layout.partitions - 1);
                Check::ok(TOPIC, format!("{name} has {} partitions", found.layout.partitions))
            }
            Err(fault) => Check::problem(TOPIC, &fault.at(&name).text),
        };
        checks.push(check.of(&name));
    }
    if partitions.count() > 0 {
        let group = Group::new(subscription, source);
        checks.push(match check_group(context, consumer, partitions, &group) {
            Ok(()) => Check::ok(GROUP, format!("this user may read as {}", group.name)),
            Err(fault) => Check::problem(GROUP, &fault.text),
        });
    }
    checks
}

fn check_group(
    context: &Context,
    consumer: &BaseConsumer<Context>,
    mut partitions: TopicPartitionList,
    group: &Group,
) -> Result<(), Fault> {
    let explain = |error| context.explain(&error);
    let committed = || Group::offsets(consumer, &partitions, TIMEOUT).map_err(explain);
    group.check(consumer, &context.polling(consumer, committed)?, TIMEOUT)?;
    // A fetch at the end of a partition shows the permission to read.
    partitions.set_all_offsets(Offset::End).and_then(|()| consumer.assign(&partitions)).map_err(explain)?;
    consumer.poll(Duration::from_secs(1)).transpose().map(drop).map_err(explain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::layout::Layout;

    #[test]
    fn durability_needs_two_replicas_and_clean_elections() {
        let state = |replicas, in_sync, minimum: &str, unclean: &str| {
            let topic = Topic { layout: Layout { cluster: String::new(), partitions: 1 }, replicas, in_sync };
            let settings = [("min.insync.replicas", minimum), ("unclean.leader.election.enable", unclean)];
            durability(&topic, &settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()).state
        };
        assert_eq!(state(3, 2, "2", "false"), State::Ok);
        assert_eq!(state(3, 3, "1", "false"), State::Warning);
        assert_eq!(state(1, 1, "2", "false"), State::Warning);
        assert_eq!(state(3, 3, "2", "true"), State::Warning);
        assert_eq!(state(3, 1, "2", "false"), State::Problem);
    }
}

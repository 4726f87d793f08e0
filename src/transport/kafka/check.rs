//! Checks of what the promises need from a cluster. They write no record.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::producer::{FutureProducer, Producer as _};
use rdkafka::{Offset, TopicPartitionList};

use super::client::{Context, Topic, blocking};
use super::fault::Fault;
use super::group::Group;
use super::layout;
use super::publisher::send;
use super::record::Record;
use super::secrets::Secrets;
use super::settings::{Cluster, Sasl, Subscription, topic_of};
use crate::message::validation::MAX_BYTES;
use crate::model::check::{COMPACTION, Check, State};
use crate::publisher::Routes;
use crate::store::Store;
use crate::transport::KAFKA_PREFIX;

const CONNECTION: &str = "Kafka connection";
const TOPIC: &str = "topic";
const PERMISSION: &str = "permission to send";
const SETTINGS: &str = "topic settings";
const GROUP: &str = "consumer group";

const TIMEOUT: Duration = Duration::from_secs(5);
/// Less does not cover an outage that begins in the evening.
const MIN_RETENTION: Duration = Duration::from_hours(24);

type Settings = BTreeMap<String, String>;

/// Without `store`, the topics are not compared with their records.
pub(crate) async fn check_destinations(cluster: &Cluster, routes: &Routes, store: Option<&Store>) -> Vec<Check> {
    let context = Context::new(cluster);
    // A broker checks the permission first, and then rejects this number of acknowledgements.
    let properties = [("acks", "2"), ("retries", "0"), ("message.timeout.ms", "5000")];
    let connected = Secrets::read(cluster)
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
        match settings(&context, cluster, &secrets, topic_of(name)).await {
            Ok(settings) => checks.extend([durability(&found, &settings), size(&settings), compaction(&settings), retention(&settings)]),
            Err(cause) => checks.push(unread_settings(
                &cause,
                "min.insync.replicas is at least 2, unclean.leader.election.enable is false, cleanup.policy is delete, and ",
            )),
        }
        checks.into_iter().map(|check| check.of(name)).collect()
    };

    let mut checks = join_all(routes.places().into_iter().map(check)).await.concat();
    checks.extend(encryption(cluster));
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
    if matches!(cluster.sasl, Some(Sasl::MskIam | Sasl::OAuth(_))) {
        return Err("the client's admin API does not support this --kafka-sasl".to_owned());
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

/// `others` are the settings that matter beside the retention.
fn unread_settings(cause: &str, others: &str) -> Check {
    let finding =
        format!("{cause}: check with kafka-configs that {others}retention.ms covers a consumer's longest outage");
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
    if has_policy(settings, "compact") {
        let finding = "the topic is compacted, so an aggregate's messages can be deleted before they are read, and a \
                       late duplicate can remain as its last: set cleanup.policy=delete";
        return Check::new(COMPACTION, State::Warning, finding);
    }
    Check::ok(COMPACTION, "the topic is not compacted")
}

/// A consumer may want only each key's latest record, so this is never a problem.
fn skipped_records(settings: &Settings) -> Check {
    const NAME: &str = "skipped records";
    if has_policy(settings, "compact") {
        let finding = "the topic is compacted, so an inbox that lags can miss all but the last record of a key, and \
                       shows no gap: if the handler needs every record, set cleanup.policy=delete";
        return Check::new(NAME, State::Warning, finding);
    }
    Check::ok(NAME, "the topic is not compacted")
}

fn has_policy(settings: &Settings, policy: &str) -> bool {
    settings.get("cleanup.policy").is_some_and(|policies| policies.contains(policy))
}

fn retention(settings: &Settings) -> Check {
    const NAME: &str = "topic retention";
    // -1 is no limit.
    let limit = |name| number(settings, name).filter(|_| has_policy(settings, "delete"));
    let time = limit("retention.ms").map(|millis| Duration::from_millis(millis as u64));
    let limits = [
        time.map(|time| format!("after {}", humantime::format_duration(time))),
        limit("retention.bytes").map(|bytes| format!("when a partition exceeds {bytes} bytes")),
    ];
    let limits = limits.into_iter().flatten().collect::<Vec<_>>().join(", or ");
    if limits.is_empty() {
        Check::ok(NAME, "records do not expire")
    } else if time.is_some_and(|time| time < MIN_RETENTION) {
        let finding =
            format!("records expire {limits}, so a longer outage of a consumer loses them: raise retention.ms");
        Check::new(NAME, State::Warning, finding)
    } else {
        Check::ok(NAME, format!("records expire {limits}"))
    }
}

fn encryption(cluster: &Cluster) -> Option<Check> {
    let finding = "SASL is used without TLS, so credentials and messages can be read in transit: add --kafka-tls";
    (cluster.sasl.is_some() && cluster.tls.is_none()).then(|| Check::new(CONNECTION, State::Warning, finding))
}

/// It does not join the group, and reads no record. `source` is the inbox's own.
pub(crate) async fn check_subscription(cluster: &Cluster, subscription: &Subscription, source: &str) -> Vec<Check> {
    let context = Context::new(cluster);
    let secrets = match Secrets::read(cluster) {
        Ok(secrets) => secrets,
        Err(fault) => return vec![Check::problem(CONNECTION, &fault.text)],
    };

    let owned = (context.clone(), secrets.clone(), subscription.clone(), source.to_owned());
    let mut checks = blocking(move || {
        let (context, secrets, subscription, source) = owned;
        let group = subscription.group(&source);
        match context.create(&secrets, &source, &[("group.id", &group), ("enable.auto.commit", "false")]) {
            Ok(consumer) => check_consumer(&context, &consumer, &subscription, &source),
            Err(fault) => vec![Check::problem(CONNECTION, &fault.text)],
        }
    })
    .await;

    let check_settings = async |name: &str| {
        let checks = match settings(&context, cluster, &secrets, topic_of(name)).await {
            Ok(settings) => vec![skipped_records(&settings), retention(&settings)],
            Err(cause) => vec![unread_settings(&cause, "cleanup.policy is delete, and ")],
        };
        checks.into_iter().map(|check| check.of(name)).collect::<Vec<_>>()
    };

    let found = checks.iter().filter(|check| check.name == TOPIC && check.state == State::Ok);
    let found: Vec<_> = found.filter_map(|check| check.subject.as_deref()).collect();
    let settings = join_all(found.into_iter().map(check_settings)).await.concat();
    checks.extend(settings.into_iter().chain(encryption(cluster)));
    checks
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
    use crate::transport::kafka::layout::Layout;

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

    #[test]
    fn retention_counts_only_if_records_are_deleted() {
        let state = |policy: &str, millis: &str| {
            let settings = [("cleanup.policy", policy), ("retention.ms", millis), ("retention.bytes", "-1")];
            retention(&settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()).state
        };
        assert_eq!(state("delete", "86399999"), State::Warning);
        assert_eq!(state("delete", "86400000"), State::Ok);
        assert_eq!(state("delete", "-1"), State::Ok);
        assert_eq!(state("compact", "60000"), State::Ok);
    }
}

//! Kafka topics as destinations.
//!
//! An aggregate has one record in flight, since idempotence does not keep a later record from being
//! written after an earlier one has failed (P2).
//!
//! After a timeout, librdkafka writes later records even with `enable.gapless.guarantee`. A transaction
//! would hide them only from consumers with `read_committed`, which is not the Java client's default.
//!
//! Kafka has no deduplication window. The client gives up on a record before the dispatcher does, so
//! little is sent late (P9).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::future_producer::Delivery;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use tokio::time::{Instant, timeout, timeout_at};

use super::client::{Context, blocking};
use super::fault::{Fault, is_rejection};
use super::layout::{self, Layout, MAX_AGE};
use super::record::{Record, partition};
use super::secrets::Secrets;
use super::settings::{self, Cluster, check_name, topic_of};
use crate::message::Message;
use crate::message::validation::preflight;
use crate::model::outcome::{Outcome, Trouble};
use crate::publisher::rejection::Rejection;
use crate::publisher::routes::Targets;
use crate::publisher::{Destination, Limits, Publisher, Routes};
use crate::store::Store;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::Kind;
use crate::transport::client::Client;

/// How often a topic in use is compared with its record, and the files are read.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
/// Requests that have waited for a comparison share its failure.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const METADATA_TIMEOUT: Duration = Duration::from_secs(3);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

static NOT_RELOADED: LogRateLimiter = LogRateLimiter::new();

/// Sends to the topics of one Kafka cluster. It connects on first use. Clones share their clients.
///
/// A record's key is the aggregate id, and its value is the body. Kafka drops no duplicates, so a
/// consumer without an inbox must drop them by the headers `outbox-source` and `outbox-id`.
#[derive(Clone)]
pub struct KafkaPublisher(Arc<Shared>);

impl fmt::Debug for KafkaPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shared { source, targets, .. } = &*self.0;
        f.debug_struct("KafkaPublisher").field("source", source).field("targets", targets).finish_non_exhaustive()
    }
}

struct Shared {
    cluster: Cluster,
    store: Store,
    source: String,
    timeout: Duration,
    targets: Targets,
    topics: BTreeMap<Destination, Topic>,
    producers: Mutex<Option<Arc<Producers>>>,
    /// Held while new producers are made.
    reloading: Mutex<()>,
}

struct Producers {
    secrets: Secrets,
    context: Context,
    batching: FutureProducer<Context>,
    /// Sends each record in a batch of its own. It connects only when it is used.
    single: FutureProducer<Context>,
}

#[derive(Default)]
struct Topic {
    /// When a comparison that succeeded began, and the partition count.
    verified: Mutex<Option<(Instant, i32)>>,
    /// Held during a comparison.
    failure: tokio::sync::Mutex<Option<(Instant, Fault)>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Topic {
    fn partitions(&self, max_age: Duration) -> Option<i32> {
        lock(&self.verified).filter(|(at, _)| at.elapsed() < max_age).map(|(_, partitions)| partitions)
    }
}

impl Producers {
    fn new(shared: &Shared, secrets: Secrets) -> Result<Self, Fault> {
        // The client gives a record up before the dispatcher does, so that little is sent late (P9).
        let millis = shared.timeout.mul_f64(0.8).as_millis().clamp(10, 900_000).to_string();
        let context = Context::new(&shared.cluster);
        let create = |records| {
            let properties = [
                ("acks", "all"),
                ("enable.idempotence", "true"),
                ("message.timeout.ms", &millis),
                ("request.timeout.ms", &millis),
                // The topic's own limit decides.
                ("message.max.bytes", "2097152"),
                ("batch.num.messages", records),
                // A request arrives as a whole, so waiting adds little to a batch.
                ("linger.ms", "0.5"),
            ];
            context.create(&secrets, &shared.source, &properties)
        };
        Ok(Self { batching: create("10000")?, single: create("1")?, secrets, context })
    }

    fn fatal_error(&self) -> Option<RDKafkaErrorCode> {
        [&self.batching, &self.single].iter().find_map(|producer| Some(producer.client().fatal_error()?.0))
    }

    async fn send(&self, topic: &str, partitions: i32, record: &Record) -> Result<Outcome, Fault> {
        let is_rejected = |error: &KafkaError| error.rdkafka_error_code().is_some_and(is_rejection);
        let partition = partition(record.key.as_deref().unwrap_or_default(), partitions);
        let mut result = send(&self.batching, topic, partition, record).await;
        // A broker rejects a whole batch. Only a record that it rejects alone is at fault (P7).
        if result.as_ref().is_err_and(is_rejected) {
            result = send(&self.single, topic, partition, record).await;
        }
        match result {
            Ok(Delivery { partition, offset, .. }) => Ok(Outcome::Published {
                broker_message_id: Some(format!("{partition}@{offset}")),
                broker_sequence: None,
            }),
            Err(error) if is_rejected(&error) => Ok(Rejection::Kafka.outcome(format_args!(
                "{error}: replace the message, or change the topic's max.message.bytes or validation and retry"
            ))),
            // The error of a record does not say what has disabled its client.
            Err(error) => Err(self.fatal_error().map_or_else(|| self.context.explain(&error), Fault::from)),
        }
    }
}

/// The client stamps the record with the time of sending: a backlog must not expire on arrival.
pub(super) async fn send(
    producer: &FutureProducer<Context>,
    topic: &str,
    partition: i32,
    Record { key, value, headers }: &Record,
) -> Result<Delivery, KafkaError> {
    let headers = headers.iter().fold(OwnedHeaders::new_with_capacity(headers.len()), |all, (key, value)| {
        all.insert(Header { key, value: Some(value) })
    });
    let record = FutureRecord::<[u8], [u8]>::to(topic).partition(partition).headers(headers);
    let record = FutureRecord { key: key.as_deref(), payload: value.as_deref(), ..record };
    let delivery = producer.send_result(record).map_err(|(error, _)| error)?;
    delivery.await.map_err(|_| KafkaError::Canceled)?.map_err(|(error, _)| error)
}

impl Shared {
    /// Replaces the producers if a file has changed, or after a fatal error. Blocks.
    fn reload(&self) -> Result<Arc<Producers>, Fault> {
        let _reloading = lock(&self.reloading);
        let current = lock(&self.producers).clone().filter(|producers| producers.fatal_error().is_none());
        let loaded = Secrets::read(&self.cluster).and_then(|secrets| match &current {
            Some(current) if current.secrets == secrets => Ok(Arc::clone(current)),
            _ => Producers::new(self, secrets).map(Arc::new),
        });
        match loaded {
            Ok(producers) => {
                let _replaced = lock(&self.producers).replace(Arc::clone(&producers));
                Ok(producers)
            }
            // A rotation may have replaced a certificate, and not yet its key.
            Err(fault) => current.ok_or_else(|| fault.clone()).inspect(|_| {
                repeated!(NOT_RELOADED, warn, error = fault.text, "Kafka credentials were not reloaded");
            }),
        }
    }
}

impl KafkaPublisher {
    /// Contacts no broker. Each route leads to `kafka:TOPIC`. `store` is the outbox, which records each
    /// topic's partition count, and `source` is its name. `publish_timeout` should be the dispatcher's.
    ///
    /// # Errors
    /// There is no route, one does not name a topic, or the source is invalid.
    pub fn new(
        cluster: Cluster,
        routes: &Routes,
        store: Store,
        source: &str,
        publish_timeout: Duration,
    ) -> Result<Self, settings::KafkaError> {
        let names = routes.places();
        names.iter().copied().try_for_each(check_name).map_err(settings::KafkaError::new)?;
        if names.is_empty() {
            return Err(settings::KafkaError::new("no topic is set: add a route"));
        }
        if !preflight::is_source(source) {
            return Err(settings::KafkaError::new("the source name is invalid: pass the result of `Store::source`"));
        }
        let (targets, source, (producers, reloading)) = (Targets::of(routes), source.to_owned(), Default::default());
        let topics = names.into_iter().map(|name| (Destination::new(name), Topic::default())).collect();
        let timeout = publish_timeout;
        Ok(Self(Arc::new(Shared { cluster, store, source, timeout, targets, topics, producers, reloading })))
    }

    /// Checks that each topic exists, and has the recorded partitions. Writes nothing.
    ///
    /// # Errors
    /// Returns the first failure.
    pub async fn reach(&self) -> Result<(), settings::KafkaError> {
        for name in self.0.topics.keys() {
            self.compare(name, false).await.map_err(|fault| settings::KafkaError::new(fault.text))?;
        }
        Ok(())
    }

    /// Stops the client's threads. Call it before the process exits, since they must not outlive the TLS
    /// library.
    pub async fn close(&self) {
        let producers = lock(&self.0.producers).take();
        timeout(CLOSE_TIMEOUT, blocking(|| drop(producers))).await.ok();
    }

    /// The topic's layout, unless it differs from the record.
    async fn compare(&self, name: &Destination, will_send: bool) -> Result<Layout, Fault> {
        let (shared, topic) = (Arc::clone(&self.0), topic_of(name.as_str()).to_owned());
        let found = blocking(move || {
            let producers = shared.reload()?;
            producers.context.describe(producers.batching.client(), &topic, METADATA_TIMEOUT)
        });
        let (found, store, name) =
            (found.await.map_err(|fault| fault.at(name.as_str()))?.layout, &self.0.store, name.as_str());
        let recorded = async {
            match layout::recorded(store, name).await? {
                None if will_send => {
                    layout::record(store, name, &found).await?;
                    layout::recorded(store, name).await
                }
                recorded => Ok(recorded),
            }
        };
        let recorded = recorded.await.map_err(|error| Fault::new(Trouble::Internal, error.to_string()))?;
        match recorded.and_then(|recorded| recorded.change(&found, name)) {
            Some(change) => Err(Fault::new(Trouble::Queue, change)),
            None => Ok(found),
        }
    }

    /// The partition count to send by. While one request compares it again, the others go on.
    async fn partitions(&self, name: &Destination) -> Result<i32, Fault> {
        let topic = self.0.topics.get(name).ok_or_else(|| Fault::new(Trouble::Route, "the topic has no route"))?;
        if let Some(partitions) = topic.partitions(REFRESH_INTERVAL) {
            return Ok(partitions);
        }
        let mut failure = match (topic.failure.try_lock(), topic.partitions(MAX_AGE)) {
            (Ok(failure), _) => failure,
            (Err(_), Some(partitions)) => return Ok(partitions),
            (Err(_), None) => topic.failure.lock().await,
        };
        let is_due = failure.as_ref().is_none_or(|(at, _)| at.elapsed() >= RETRY_INTERVAL);
        if is_due && topic.partitions(REFRESH_INTERVAL).is_none() {
            let began = Instant::now();
            let result = self.compare(name, true).await;
            // One broker that does not respond is no reason to stop.
            if !result.as_ref().is_err_and(Fault::is_transient) {
                *lock(&topic.verified) = result.as_ref().ok().map(|layout| (began, layout.partitions));
            }
            *failure = result.err().map(|fault| (Instant::now(), fault));
        }
        topic.partitions(MAX_AGE).ok_or_else(|| failure.as_ref().map_or_else(timed_out, |(_, fault)| fault.clone()))
    }

    /// Sends the messages of one aggregate, each after the acknowledgement of the one before.
    async fn send_in_order(
        &self,
        name: &Destination,
        partitions: i32,
        messages: &[Message],
        deadline: Instant,
    ) -> Vec<Outcome> {
        let Shared { cluster, source, producers, .. } = &*self.0;
        let producers = lock(producers).clone();

        let mut outcomes = Vec::with_capacity(messages.len());
        for message in messages {
            let record = Record::of(message, source, cluster);
            let outcome = match (record, &producers) {
                (Err(unsendable), _) => unsendable,
                (Ok(_), None) => Fault::new(Trouble::Network, "the publisher is closed").outcome(),
                (Ok(record), Some(producers)) => {
                    let sent = timeout_at(deadline, producers.send(topic_of(name.as_str()), partitions, &record)).await;
                    sent.unwrap_or_else(|_| Err(timed_out())).unwrap_or_else(|fault| fault.at(name.as_str()).outcome())
                }
            };
            outcomes.push(outcome);
            if !outcomes.last().is_some_and(Outcome::is_published) {
                break;
            }
        }

        outcomes.resize(messages.len(), Outcome::Untried);
        outcomes
    }
}

fn timed_out() -> Fault {
    RDKafkaErrorCode::RequestTimedOut.into()
}

impl Client for KafkaPublisher {
    async fn connect(&self) -> Result<(), String> {
        self.reach().await.map_err(|error| error.to_string())
    }

    async fn disconnect(&self) {
        self.close().await;
    }
}

impl Publisher for KafkaPublisher {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.0.targets.destination(&message.aggregate_type)
    }

    fn destinations(&self) -> Vec<Destination> {
        self.0.topics.keys().cloned().collect()
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        self.0.targets.aggregate_types(destination)
    }

    fn limits(&self, _destination: &Destination) -> Limits {
        Kind::Kafka.traits().limits
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn source_name(&self) -> Option<&str> {
        Some(&self.0.source)
    }

    fn system(&self) -> &'static str {
        "kafka"
    }

    fn has_deduplication_window(&self, _destination: &Destination) -> bool {
        Kind::Kafka.traits().deduplication_window.is_some()
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        // Before the dispatcher's own timeout, which could be blamed on a message and would lose
        // the results of the partitions that work.
        let deadline = Instant::now() + self.0.timeout.mul_f64(0.9);
        let partitions = timeout_at(deadline, self.partitions(destination)).await;
        let partitions = match partitions.unwrap_or_else(|_| Err(timed_out().at(destination.as_str()))) {
            Ok(partitions) => partitions,
            Err(fault) => return vec![fault.outcome(); messages.len()],
        };
        let aggregates = messages.chunk_by(|a, b| a.aggregate_id == b.aggregate_id);
        let sending: Vec<_> =
            aggregates.map(|run| self.send_in_order(destination, partitions, run, deadline)).collect();
        join_all(sending).await.concat()
    }
}

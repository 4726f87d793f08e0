//! What the brokers say about the topics that fill an inbox.
//!
//! It has a client of its own. That of a member reads only committed records, so it takes the start
//! of an open transaction for the end of the partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaResult;
use rdkafka::{Offset, TopicPartitionList};

use super::cursor::Log;
use super::positions::Partition;
use crate::transport::KAFKA_PREFIX;
use crate::transport::kafka::client::Context;
use crate::transport::kafka::fault::Fault;
use crate::transport::kafka::secrets::Secrets;
use crate::transport::kafka::settings::Subscription;

pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) type Partitions = BTreeSet<Partition>;
pub(super) type Offsets = BTreeMap<Partition, i64>;
pub(super) type Logs = BTreeMap<Partition, Log>;

pub(super) struct Topics {
    client: BaseConsumer<Context>,
    context: Context,
}

impl Topics {
    pub(super) fn new(context: &Context, secrets: &Secrets, source: &str) -> Result<Self, Fault> {
        let client = context.create(secrets, source, &[("isolation.level", "read_uncommitted")])?;
        Ok(Self { client, context: context.clone() })
    }

    /// The partitions of the topics that can be read, and why one of the others cannot.
    pub(super) fn partitions(&self, subscription: &Subscription) -> Result<(Partitions, Option<Fault>), Fault> {
        self.context.polling(&self.client, || {
            let (mut partitions, mut missing) = (Partitions::new(), None);
            for topic in &subscription.topics {
                let found = self.context.describe(self.client.client(), topic, TIMEOUT);
                match found.map_err(|fault| fault.at(&format!("{KAFKA_PREFIX}{topic}"))) {
                    Ok(found) => partitions.extend((0..found.layout.partitions).map(|number| (topic.clone(), number))),
                    Err(fault) if fault.is_transient() => return Err(fault),
                    Err(fault) => missing = missing.or(Some(fault)),
                }
            }
            Ok((partitions, missing))
        })
    }

    pub(super) fn log(&self, (topic, partition): &Partition) -> Result<Log, Fault> {
        let watermarks = self.client.fetch_watermarks(topic, *partition, TIMEOUT);
        watermarks.map(|(start, end)| start..end).map_err(|error| self.context.explain(&error))
    }

    /// The first record since `time` in each partition, or else its end.
    #[expect(clippy::disallowed_methods, reason = "a record's timestamp is never compared in SQL")]
    pub(super) fn offsets_at(&self, partitions: &Partitions, time: i64) -> Result<Offsets, Fault> {
        if !partitions.is_empty() && time > chrono::Utc::now().timestamp_millis() {
            tracing::warn!("--kafka-start-at is in the future; starting with the next record that is written");
        }
        let at = |offset| look_up(&self.client, partitions, offset).map_err(|error| self.context.explain(&error));
        // The end is read first, so that a record that arrives between the two is not skipped.
        let mut offsets = at(Offset::End)?;
        offsets.extend(at(Offset::Offset(time.max(0)))?);
        Ok(offsets)
    }

    pub(super) fn logs(&self, partitions: &Partitions) -> Result<Logs, Fault> {
        let at = |offset| look_up(&self.client, partitions, offset).map_err(|error| self.context.explain(&error));
        let (starts, ends) = (at(Offset::Beginning)?, at(Offset::End)?);
        Ok(ends
            .into_iter()
            .filter_map(|(partition, end)| Some((partition.clone(), *starts.get(&partition)?..end)))
            .collect())
    }
}

pub(super) fn list<'a>(offsets: impl IntoIterator<Item = (&'a Partition, Offset)>) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    for ((topic, partition), offset) in offsets {
        list.add_partition(topic, *partition).set_offset(offset).expect("no offset is negative");
    }
    list
}

/// Leaves out the partitions that have no offset.
pub(super) fn offsets(list: &TopicPartitionList) -> KafkaResult<Offsets> {
    let mut offsets = Offsets::new();
    for element in list.elements() {
        element.error()?;
        if let Offset::Offset(offset) = element.offset() {
            offsets.insert((element.topic().to_owned(), element.partition()), offset);
        }
    }
    Ok(offsets)
}

/// The offsets of a beginning, an end, or a time in milliseconds.
pub(super) fn look_up(client: &BaseConsumer<Context>, partitions: &Partitions, at: Offset) -> KafkaResult<Offsets> {
    if partitions.is_empty() {
        return Ok(Offsets::new());
    }
    offsets(&client.offsets_for_times(list(partitions.iter().map(|partition| (partition, at))), TIMEOUT)?)
}

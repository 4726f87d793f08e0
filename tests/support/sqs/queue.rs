//! A FIFO queue with the rules of the SQS developer guide, "FIFO queue delivery logic".

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use aws_sdk_sqs::types::{MessageSystemAttributeName, QueueAttributeName};
use serde_json::{Map, Value, json};

use super::md5;

/// For how long a copy is recognized. Source: the SQS developer guide, "Using the message deduplication ID".
const DEDUPLICATION_WINDOW: Duration = Duration::from_mins(5);
/// In seconds, unless the request or the queue has one.
const VISIBILITY_TIMEOUT: u64 = 30;

/// An entry of a request, as far as a queue cares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its name within the request.
    pub id: String,
    /// Message group id.
    pub group: String,
    /// Message deduplication id.
    pub deduplication_id: String,
    /// Body.
    pub body: String,
    /// Attributes by name, as they came.
    pub attributes: Map<String, Value>,
}

impl Entry {
    /// The row id in its attributes.
    pub fn outbox_id(&self) -> i64 {
        self.attributes["outbox-id"]["StringValue"].as_str().unwrap().parse().unwrap()
    }

    /// Bytes that count against the limits: the body, and names, types and values of attributes.
    pub fn size(&self) -> usize {
        let text = |value: &Value| value.as_str().map_or(0, str::len);
        let attribute =
            |(name, value): (&String, &Value)| name.len() + text(&value["DataType"]) + text(&value["StringValue"]);
        self.body.len() + self.attributes.iter().map(attribute).sum::<usize>()
    }
}

/// What the queue answers to an entry it took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The queue's id of the message.
    pub message_id: String,
    /// Sequence number.
    pub sequence: String,
    /// It was there already.
    pub is_copy: bool,
}

/// Takes entries in place of a queue.
pub(super) type Keeper = Box<dyn FnMut(&Entry) -> Receipt + Send>;

#[derive(Debug)]
struct Stored {
    entry: Entry,
    receipt: Receipt,
    /// The latest receipt handle, and the end of its visibility timeout.
    received: Option<(String, Duration)>,
    receive_count: u64,
}

impl Stored {
    fn is_in_flight(&self, now: Duration) -> bool {
        self.received.as_ref().is_some_and(|(_, until)| now < *until)
    }

    /// SQS replaces the deduplication id when it moves a message to or from a dead-letter queue.
    fn into_moved(self) -> Entry {
        Entry { deduplication_id: self.receipt.message_id, ..self.entry }
    }

    fn to_json(&self) -> Value {
        let Self { entry, receipt, received, receive_count } = self;
        json!({
            "MessageId": receipt.message_id,
            "ReceiptHandle": received.as_ref().map(|(handle, _)| handle),
            "MD5OfBody": md5::of_body(&entry.body),
            "MD5OfMessageAttributes": md5::of_attributes(&entry.attributes),
            "Body": entry.body,
            "MessageAttributes": entry.attributes,
            "Attributes": {
                MessageSystemAttributeName::MessageGroupId.as_str(): entry.group,
                MessageSystemAttributeName::MessageDeduplicationId.as_str(): entry.deduplication_id,
                MessageSystemAttributeName::SequenceNumber.as_str(): receipt.sequence,
                MessageSystemAttributeName::ApproximateReceiveCount.as_str(): receive_count.to_string(),
            },
        })
    }
}

#[derive(Default)]
pub(super) struct FifoQueue {
    pub(super) attributes: BTreeMap<String, String>,
    /// Nothing is kept here then.
    pub(super) keeper: Option<Keeper>,
    /// Of a topic: the queues that get what it takes.
    pub(super) subscribers: Vec<String>,
    /// Polls find nothing then.
    pub(super) is_withholding: bool,
    messages: Vec<Stored>,
    /// First acceptance by what is the same within the deduplication scope.
    known: HashMap<(Option<String>, String), (Duration, Receipt)>,
    sequence: u64,
    receipts: u64,
}

impl FifoQueue {
    pub(super) fn new(attributes: BTreeMap<String, String>) -> Self {
        Self { attributes, ..Self::default() }
    }

    pub(super) fn maximum_message_size(&self) -> usize {
        self.attribute(&QueueAttributeName::MaximumMessageSize).map_or(1 << 20, |size| size.parse().unwrap())
    }

    fn attribute(&self, name: &QueueAttributeName) -> Option<&str> {
        self.attributes.get(name.as_str()).map(String::as_str)
    }

    /// Takes an entry, or recognizes a copy: also of a message that was deleted since.
    pub(super) fn accept(&mut self, entry: &Entry, now: Duration) -> Receipt {
        if let Some(keeper) = &mut self.keeper {
            return keeper(entry);
        }
        let per_group = self.attribute(&QueueAttributeName::DeduplicationScope) == Some("messageGroup");
        let key = (per_group.then(|| entry.group.clone()), entry.deduplication_id.clone());
        if let Some((at, receipt)) = self.known.get(&key)
            && now < *at + DEDUPLICATION_WINDOW
        {
            return Receipt { is_copy: true, ..receipt.clone() };
        }
        self.sequence += 1;
        let message_id = format!("{:08x}-0000-4000-8000-{:012x}", rand::random::<u32>(), self.sequence);
        let receipt = Receipt { message_id, sequence: sequence_number(self.sequence), is_copy: false };
        self.known.insert(key, (now, receipt.clone()));
        self.messages.push(Stored { entry: entry.clone(), receipt: receipt.clone(), received: None, receive_count: 0 });
        receipt
    }

    pub(super) fn kept(&self) -> Vec<Entry> {
        self.messages.iter().map(|stored| stored.entry.clone()).collect()
    }

    /// The numbers of visible messages and of those in flight.
    pub(super) fn counts(&self, now: Duration) -> (usize, usize) {
        let in_flight = self.messages.iter().filter(|stored| stored.is_in_flight(now)).count();
        (self.messages.len() - in_flight, in_flight)
    }

    /// Removes the visible messages that have reached `maxReceiveCount`. Returns them, and the name of
    /// the dead-letter queue.
    pub(super) fn take_dead_letters(&mut self, now: Duration) -> Option<(String, Vec<Entry>)> {
        let policy: Value = serde_json::from_str(self.attribute(&QueueAttributeName::RedrivePolicy)?).ok()?;
        let count = &policy["maxReceiveCount"];
        let most = count.as_u64().or_else(|| count.as_str()?.parse().ok())?;
        let target = policy["deadLetterTargetArn"].as_str()?.rsplit(':').next()?.to_owned();
        let dead = self.messages.extract_if(.., |stored| stored.receive_count >= most && !stored.is_in_flight(now));
        Some((target, dead.map(Stored::into_moved).collect()))
    }

    /// Removes the selected messages, also those in flight. Returns them as another queue would get them.
    pub(super) fn take(&mut self, is_selected: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        self.messages.extract_if(.., |stored| is_selected(&stored.entry)).map(Stored::into_moved).collect()
    }

    /// Returns up to `most` messages, as many as possible of one group, and none of a group that has a
    /// message in flight. Each group starts at its oldest undeleted message.
    pub(super) fn receive(&mut self, most: usize, visibility_timeout: Option<u64>, now: Duration) -> Vec<Value> {
        if self.is_withholding {
            return Vec::new();
        }

        let of_queue = || self.attribute(&QueueAttributeName::VisibilityTimeout)?.parse().ok();
        let until = now + Duration::from_secs(visibility_timeout.or_else(of_queue).unwrap_or(VISIBILITY_TIMEOUT));
        let in_flight = self.messages.iter().filter(|stored| stored.is_in_flight(now));
        let mut taken: HashSet<_> = in_flight.map(|stored| &stored.entry.group).collect();
        let groups = self.messages.iter().map(|stored| &stored.entry.group).filter(|group| taken.insert(group));
        let indexes = groups.flat_map(|group| {
            let of_group = self.messages.iter().enumerate().filter(move |(_, stored)| stored.entry.group == *group);
            of_group.map(|(index, _)| index)
        });
        let indexes: Vec<_> = indexes.take(most).collect();
        let mut received = Vec::new();
        for index in indexes {
            self.receipts += 1;
            let stored = &mut self.messages[index];
            stored.received = Some((format!("receipt-{}", self.receipts), until));
            stored.receive_count += 1;
            received.push(stored.to_json());
        }
        received
    }

    /// An outdated receipt handle deletes nothing.
    pub(super) fn delete(&mut self, handle: &str) {
        self.messages.retain(|stored| stored.received.as_ref().is_none_or(|(receipt, _)| receipt != handle));
    }
}

/// As long as those of SQS, which have 20 digits.
fn sequence_number(sequence: u64) -> String {
    format!("{:020}", 18_000_000_000_000_000_000_u64 + sequence)
}

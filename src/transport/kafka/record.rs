//! A message as a Kafka record, and a record as an inbox stores it.
//!
//! A record has what a queue's message has, after the same validation. So an inbox recognizes a
//! message by whichever path it arrives.
//!
//! A record's identity is its outbox's source and id, or else its id header, or else its position.
//! Headers travel with whatever is derived from a record, so a checksum ties an outbox's headers to
//! the key and value that it wrote.
//!
//! The topic's name could not replace the checksum: a replicator renames topics, and its copies must
//! stay duplicates.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use super::settings::{Cluster, DEBEZIUM_TOPIC, Subscription};
use crate::message::Message;
use crate::message::binary::{self, BINARY_HEADER};
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE, MAX_BYTES, OUTBOX_ID};
use crate::model::outcome::Outcome;
use crate::publisher::entry::entry;
use crate::publisher::rejection::Rejection;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::KAFKA_PREFIX;

const SOURCE: &str = "outbox-source";
const CHECKSUM: &str = "outbox-checksum";
const CONTENT_TYPE: &str = "content-type";
const DEBEZIUM_ID: &str = "id";
const TOMBSTONE: &str = "kafka-tombstone";

/// Where other producers put the event type: ours, that of `CloudEvents`, and Debezium's examples.
const EVENT_TYPES: [&str; 4] = [EVENT_TYPE, "ce_type", "eventType", "type"];

/// They describe a message of an outbox, and mean nothing on a record that was derived from it.
const COPIED: [&str; 6] = [SOURCE, OUTBOX_ID, BINARY_HEADER, "created-at", "outbox-cause", "outbox-moved-to"];

/// The longest id that `outbox_receive` takes.
const MAX_ID_CHARS: usize = 128;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Vec<u8>)>,
}

/// Where a record was read.
#[derive(Clone, Debug)]
pub(super) struct Location {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
    /// In milliseconds since the epoch.
    pub(super) timestamp: Option<i64>,
    /// The [`checksum`] of the key and value that are there.
    pub(super) checksum: u128,
    /// The size of a record that was too large to copy.
    pub(super) omitted_bytes: Option<usize>,
}

/// Who wrote a record.
enum Writer {
    /// With the deduplication id, and the names of the headers that were added on the way.
    Outbox {
        id: String,
        added: Vec<String>,
    },
    /// A processor that copies headers, such as Kafka Streams.
    Processor,
    Other,
}

pub(super) fn checksum(key: Option<&[u8]>, value: Option<&[u8]>) -> u128 {
    let mut hash = Sha256::new();
    for part in [key, value] {
        hash.update(part.map_or(-1, |part| part.len() as i64).to_be_bytes());
        hash.update(part.unwrap_or_default());
    }
    hash.finalize()[..16].iter().fold(0, |sum, byte| sum << 8 | u128::from(*byte))
}

/// The partition that Java's producer chooses.
pub(super) fn partition(key: &[u8], partitions: i32) -> i32 {
    (murmur2::murmur2(key, murmur2::KAFKA_SEED) & 0x7fff_ffff) as i32 % partitions
}

/// Debezium's consumers expect a UUID. It is the same whenever the message is sent.
fn debezium_id(deduplication_id: &str) -> String {
    Uuid::new_v5(&Uuid::NAMESPACE_URL, deduplication_id.as_bytes()).to_string()
}

impl Record {
    /// The error is the outcome of a message that can never be sent.
    pub(super) fn of(message: &Message, source: &str, cluster: &Cluster) -> Result<Self, Outcome> {
        let entry = entry(source, 0, message, MAX_BYTES, "outbox").map_err(|unsendable| unsendable.outcome())?;
        let mut headers: Vec<_> = entry.attributes.into_iter().map(|it| (it.name, it.value.into_bytes())).collect();
        let find = |wanted: &str| headers.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone());

        let content_type = find(BINARY_HEADER);
        let value = match &content_type {
            None if entry.body == "null" && find(TOMBSTONE).is_some_and(|value| value == b"true") => None,
            None => Some(entry.body.into_bytes()),
            Some(_) => Some(binary::decode(&entry.body).map_err(|error| Rejection::Preflight.outcome(error))?),
        };

        let is_debezium = cluster.debezium.contains(&message.aggregate_type);
        let added = [
            content_type.map(|value| (CONTENT_TYPE, value)),
            is_debezium.then(|| (DEBEZIUM_ID, debezium_id(&entry.deduplication_id).into_bytes())),
            cluster.type_header.as_deref().zip(find(EVENT_TYPE)),
        ];
        let added: Vec<_> = added.into_iter().flatten().filter(|(name, _)| find(name).is_none()).collect();

        // What follows the source is not the message's own, and an inbox leaves it out.
        headers.push((SOURCE.to_owned(), source.into()));
        headers.extend(added.into_iter().map(|(name, value)| (name.to_owned(), value)));
        Ok(Self { key: Some(entry.group.into_bytes()), value, headers }.with_checksum())
    }

    fn with_checksum(mut self) -> Self {
        let checksum = checksum(self.key.as_deref(), self.value.as_deref());
        self.headers.push((CHECKSUM.to_owned(), format!("{checksum:032x}").into_bytes()));
        self
    }

    /// An element of the argument of `outbox_receive`. It accepts any record.
    pub(super) fn into_stored(mut self, at: &Location, is_unread: bool, subscription: &Subscription) -> Value {
        let writer = self.take_writer(at);

        // Kafka's rule for a repeated name is that the last one counts. Debezium's own headers
        // change when it restarts, which would make its duplicates look like new contents.
        let mut headers: BTreeMap<_, _> = (self.headers.iter())
            .filter(|(name, _)| !name.starts_with("__debezium."))
            .map(|(name, value)| (name.clone(), text_or_base64(value)))
            .collect();
        let header_id = header_id(&headers, at, subscription);

        // Its time tells it from the record at the same position of a recreated topic.
        let position = format!("{}-{}-{}", at.partition, at.offset, at.timestamp.unwrap_or(0));
        let mut kafka = json!({ "source": format!("{KAFKA_PREFIX}{}", at.topic), "isUnread": is_unread });

        let (id, own_id) = match writer {
            Writer::Outbox { id, added } => {
                kafka["added"] = added.into();
                if let Some(alias) = header_id {
                    kafka["alias"] = alias.into();
                }
                (id.clone(), Some(id))
            }
            Writer::Processor => {
                headers.retain(|name, _| !COPIED.contains(&name.as_str()));
                // Debezium's header may have been copied too.
                let id = header_id.filter(|_| subscription.id_header.is_some());
                (id.unwrap_or_else(|| format!("derived-{position}")), None)
            }
            Writer::Other => {
                if let Some(header) = subscription.id_header.as_deref().filter(|_| header_id.is_none()) {
                    warn_of_missing_id(&at.topic, header);
                }
                (header_id.unwrap_or(position), None)
            }
        };

        if let Some(bytes) = at.omitted_bytes {
            let Location { topic, partition, offset, .. } = at;
            kafka["omitted"] =
                format!("it has {bytes} bytes, and is only at offset {offset} of partition {partition} of {topic}")
                    .into();
        }

        let body = stored_body(self.value.as_deref(), own_id.is_none(), &mut headers, subscription);

        let named = subscription.type_header.as_deref().filter(|_| own_id.is_none());
        let event_type = named.into_iter().chain(EVENT_TYPES).find_map(|name| headers.get(name).cloned());
        let event_type = event_type.or_else(|| self.value.is_none().then(|| "tombstone".to_owned()));
        headers.extend(event_type.map(|name| (EVENT_TYPE.to_owned(), name)));
        let aggregate_type = at.topic.strip_prefix(DEBEZIUM_TOPIC).unwrap_or(&at.topic);
        headers.entry(AGGREGATE_TYPE.to_owned()).or_insert_with(|| aggregate_type.to_owned());

        let group = self.key.map(|key| if key.is_empty() { "base64:".to_owned() } else { text_or_base64(&key) });
        let attributes = headers.into_iter().map(|(name, value)| (name, json!({ "stringValue": value })));
        json!({
            "kafkaTopic": at.topic,
            "kafka": kafka,
            "messageId": id,
            "body": body,
            "attributes": {
                "MessageGroupId": group,
                "MessageDeduplicationId": own_id,
                "SentTimestamp": at.timestamp.map(|millis| millis.to_string()),
            },
            "messageAttributes": attributes.collect::<Value>(),
        })
    }

    /// Removes what [`Self::of`] has added.
    fn take_writer(&mut self, at: &Location) -> Writer {
        let Some((source, id)) = self.own_id() else { return Writer::Other };
        let mut added = self.headers.split_off(source);
        // Released dispatchers send none.
        let checksum = added.iter().rfind(|(name, _)| name == CHECKSUM);
        let is_derived = checksum.is_some_and(|(_, value)| *value != format!("{:032x}", at.checksum).as_bytes());
        // A processor may have set a content type or an id of its own, behind the checksum.
        let ours = if is_derived { added.iter().rposition(|(name, _)| name == CHECKSUM) } else { None };
        let theirs = added.split_off(ours.map_or(added.len(), |place| place + 1));
        // The copy of the event type for `--kafka-type-header` is right before the checksum.
        let event_type = self.headers.iter().find(|(name, _)| name == EVENT_TYPE).map(|(_, value)| value);
        if let Some(place) = added.windows(2).position(|it| it[1].0 == CHECKSUM && Some(&it[0].1) == event_type) {
            added.remove(place);
        }
        added.retain(|(name, _)| ![SOURCE, CHECKSUM, CONTENT_TYPE, DEBEZIUM_ID].contains(&name.as_str()));
        let names = added.iter().map(|(name, _)| name.clone()).filter(|name| !name.starts_with("outbox")).collect();
        self.headers.extend(added.into_iter().chain(theirs));
        if is_derived { Writer::Processor } else { Writer::Outbox { id, added: names } }
    }

    /// The place of the source among the headers, and the deduplication id.
    fn own_id(&self) -> Option<(usize, String)> {
        let last = |wanted: &str| self.headers.iter().rposition(|(name, _)| name == wanted);
        let (source, id) = (last(SOURCE)?, last(OUTBOX_ID)?);
        let text = |place: usize| str::from_utf8(&self.headers[place].1).ok();
        let id = format!("{}-{}", text(source)?, text(id)?.parse::<u64>().ok()?);
        (id.len() <= MAX_ID_CHARS).then_some((source, id))
    }
}

/// The body that stands for a record's value. Marks a tombstone or a binary body in `headers`.
fn stored_body(
    value: Option<&[u8]>,
    is_foreign: bool,
    headers: &mut BTreeMap<String, String>,
    subscription: &Subscription,
) -> String {
    let content_type = match (headers.remove(BINARY_HEADER), value) {
        (Some(marked), _) => Some(marked),
        (None, Some(value)) if is_foreign => foreign_content_type(value, headers, subscription),
        (None, _) => None,
    };

    match (value, content_type) {
        (None, _) => {
            headers.insert(TOMBSTONE.to_owned(), "true".to_owned());
            "null".to_owned()
        }
        (Some(value), content_type) => match (content_type, str::from_utf8(value)) {
            (None, Ok(text)) => text.to_owned(),
            (content_type, _) => {
                headers.insert(BINARY_HEADER.to_owned(), content_type.unwrap_or_else(|| binary::ANY.to_owned()));
                binary::encode(value)
            }
        },
    }
}

fn warn_of_missing_id(topic: &str, header: &str) {
    static NO_ID: LogRateLimiter = LogRateLimiter::new();
    repeated!(NO_ID, warn, topic, header, "a record lacks its id header, so a duplicate would be applied");
}

/// The id that a producer has given the record.
fn header_id(headers: &BTreeMap<String, String>, at: &Location, subscription: &Subscription) -> Option<String> {
    let name = subscription.id_header.as_deref().or(at.topic.starts_with(DEBEZIUM_TOPIC).then_some(DEBEZIUM_ID));
    let id = headers.get(name?).filter(|id| !id.is_empty())?;
    Some(if id.len() <= MAX_ID_CHARS { id.clone() } else { STANDARD.encode(Sha256::digest(id)) })
}

/// The content type of another producer's value, if that is not text.
fn foreign_content_type(
    value: &[u8],
    headers: &BTreeMap<String, String>,
    subscription: &Subscription,
) -> Option<String> {
    let declared = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(CONTENT_TYPE)).map(|(_, value)| value);
    let declared = declared.or(subscription.content_type.as_ref());
    let names_text = |name: &String| ["text/", "json", "xml"].iter().any(|it| name.to_ascii_lowercase().contains(it));
    (as_text(value).is_none() || !declared.is_none_or(names_text))
        .then(|| declared.map_or(binary::ANY, String::as_str).to_owned())
}

/// UTF-8 without control characters, other than whitespace.
fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| text.bytes().all(|byte| byte >= b' ' || b"\t\r\n".contains(&byte)))
}

fn text_or_base64(bytes: &[u8]) -> String {
    as_text(bytes).map_or_else(|| format!("base64:{}", STANDARD.encode(bytes)), str::to_owned)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    fn stored(record: Record) -> Value {
        let (timestamp, checksum) = (Some(1_700_000_000_000), checksum(record.key.as_deref(), record.value.as_deref()));
        let at =
            Location { topic: "orders".to_owned(), partition: 2, offset: 7, timestamp, checksum, omitted_bytes: None };
        record.into_stored(&at, true, &Subscription::default())
    }

    proptest! {
        #[test]
        fn any_record_has_an_id_and_keeps_its_value(
            key in option::of(vec(any::<u8>(), 0..9)),
            value in prop_oneof![vec(any::<u8>(), 0..9), ".{0,9}".prop_map(String::into_bytes)],
            headers in vec(("outbox-source|outbox-id|outbox-checksum|outbox-binary|content-type|.{0,3}",
                prop_oneof![vec(any::<u8>(), 0..3), "[0-9]{1,200}".prop_map(String::into_bytes)]), 0..5),
        ) {
            let stored = stored(Record { key, value: Some(value.clone()), headers });
            prop_assert!((1..=MAX_ID_CHARS).contains(&stored["messageId"].as_str().unwrap().len()));
            let body = stored["body"].as_str().unwrap();
            let is_binary = stored["messageAttributes"].get(BINARY_HEADER).is_some();
            prop_assert_eq!(if is_binary { binary::decode(body).unwrap() } else { body.into() }, value);
        }
    }

    #[test]
    fn a_declared_type_makes_valid_text_binary() {
        let headers = vec![(CONTENT_TYPE.to_owned(), b"application/x-protobuf".to_vec())];
        let stored = stored(Record { key: None, value: Some(b" 1".to_vec()), headers });
        assert_eq!(stored["body"], "IDE=");
        assert_eq!(stored["messageAttributes"][BINARY_HEADER]["stringValue"], "application/x-protobuf");
    }
}

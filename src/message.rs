//! Message types: what a producer enqueues and what a publisher sends.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;
use serde_json::value::RawValue;

use self::binary::BINARY_HEADER;

pub(crate) mod binary;
pub(crate) mod validation;

/// A message's row id. Ids increase within an aggregate, and consumers deduplicate by them.
pub type MessageId = i64;

/// The reserved header that says what the column `payload` holds. SQS rejects this name, so a
/// dispatcher that does not know it cannot send a wrong body.
pub(crate) const BODY_HEADER: &str = "outbox:body";
/// The value of [`BODY_HEADER`] if the body is the content of the JSON string in `payload`.
pub(crate) const TEXT_BODY: &str = "text";
/// The reserved header in which a publisher gets a message's link to its predecessor. It is never stored.
#[cfg(feature = "dispatcher")]
pub(crate) const LINK_HEADER: &str = "outbox:link";
/// The attribute by which a resend tells an inbox where the message's aggregate has moved since.
#[cfg(feature = "dispatcher")]
pub(crate) const MOVED_TO_HEADER: &str = "outbox-moved-to";

/// A message to deliver. [`enqueue`](fn@crate::enqueue) validates and writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMessage {
    /// The aggregate type, for example `order`. Selects the destination. Must not be empty.
    pub aggregate_type: String,
    /// Order key and SQS message group id, unique across aggregate types, for example `order-42`. 1-128 ASCII
    /// letters, digits and punctuation.
    pub aggregate_id: String,
    /// What happened, for example `OrderPlaced`. Not empty.
    pub event_type: String,
    /// The JSON body. It is stored as `jsonb`, which normalizes whitespace and key order but
    /// preserves numeric precision.
    pub payload: String,
    /// Message attributes by name, for example a trace context. Default: none.
    pub headers: BTreeMap<String, String>,
    /// The earliest time to send it, by the database clock. Later messages of its aggregate wait
    /// too. Default: immediately.
    pub available_at: Option<DateTime<Utc>>,
    /// Whether it is delivered in order with the other messages of its aggregate. Default: `true`.
    pub ordered: bool,
}

impl NewMessage {
    /// Creates a message from a JSON string. It is validated by [`enqueue`](fn@crate::enqueue).
    pub fn from_json(
        aggregate_type: impl Into<String>,
        aggregate_id: impl Into<String>,
        event_type: impl Into<String>,
        payload: impl Into<String>,
    ) -> Self {
        Self {
            aggregate_type: aggregate_type.into(),
            aggregate_id: aggregate_id.into(),
            event_type: event_type.into(),
            payload: payload.into(),
            headers: BTreeMap::new(),
            available_at: None,
            ordered: true,
        }
    }

    /// Creates a message whose body is sent byte for byte, such as XML or signed JSON.
    ///
    /// `payload` holds the body as a JSON string, and `headers` gets the reserved entry
    /// `outbox:body`. Keep that entry: without it, the body is sent in quotes.
    pub fn from_text(
        aggregate_type: impl Into<String>,
        aggregate_id: impl Into<String>,
        event_type: impl Into<String>,
        body: impl Into<String>,
    ) -> Self {
        let payload = serde_json::Value::String(body.into()).to_string();
        Self::from_json(aggregate_type, aggregate_id, event_type, payload).header(BODY_HEADER, TEXT_BODY)
    }

    /// Creates a message whose body is bytes, such as Avro or Protobuf.
    ///
    /// It is stored as a [text body](Self::from_text) in Base64, which is also what counts toward
    /// the size limit. The header `outbox-binary` holds the content type. Kafka and handlers get the
    /// bytes; SQS and SNS get the Base64 and that header.
    pub fn from_bytes(
        aggregate_type: impl Into<String>,
        aggregate_id: impl Into<String>,
        event_type: impl Into<String>,
        body: impl AsRef<[u8]>,
        content_type: impl Into<String>,
    ) -> Self {
        Self::from_text(aggregate_type, aggregate_id, event_type, binary::encode(body.as_ref()))
            .header(BINARY_HEADER, content_type)
    }

    /// A message whose body is `payload`, serialized to JSON.
    ///
    /// # Errors
    /// The value's own `Serialize` failed, or it has a map whose keys are not strings.
    pub fn new(
        aggregate_type: impl Into<String>,
        aggregate_id: impl Into<String>,
        event_type: impl Into<String>,
        payload: &impl Serialize,
    ) -> Result<Self, serde_json::Error> {
        Ok(Self::from_json(aggregate_type, aggregate_id, event_type, serde_json::to_string(payload)?))
    }

    /// Sets a message attribute, replacing any previous value.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Delays the message until this time.
    #[must_use]
    pub const fn available_at(mut self, time: DateTime<Utc>) -> Self {
        self.available_at = Some(time);
        self
    }

    /// Opts out of ordering. The message gets its own aggregate and message group, such as
    /// `order-42#17`, where 17 is its id.
    #[must_use]
    pub const fn unordered(mut self) -> Self {
        self.ordered = false;
        self
    }
}

/// A claimed message and its lease, as passed to a [`Publisher`](crate::Publisher).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The row id, which defines the order within the aggregate.
    pub id: MessageId,
    /// The fencing token of this claim, required to finalize it.
    pub lease_version: i64,
    /// The attempt number, starting at 1.
    pub attempts: i32,
    /// The aggregate type.
    pub aggregate_type: String,
    /// Order key and message group id.
    pub aggregate_id: String,
    /// The event type.
    pub event_type: String,
    /// The body: JSON exactly as PostgreSQL returns it, a [text body](NewMessage::from_text), or
    /// the Base64 of a [binary body](NewMessage::from_bytes).
    pub payload: String,
    /// The headers as JSON text; see [`Message::headers`].
    pub headers_json: String,
    /// Time between the first claim for sending and this one, by the database clock. `None` if this
    /// is the first.
    pub first_tried: Option<Duration>,
    /// When the producer's transaction began, by the database clock.
    pub created_at: DateTime<Utc>,
    /// The message's age when it was claimed, by the database clock. That of a scheduled message
    /// counts from when it first became due.
    pub age: Duration,
    /// The id in its [idempotency key](Self::idempotency_key), if a late message has given it another one since.
    pub key_id: Option<MessageId>,
    /// How often an operator has retried or replaced it. It is 0 unless its destination is a
    /// [handler](crate::Publisher::is_handler), since a broker's deduplication id never changes (P9).
    pub revision: i32,
    /// For a Rust function: how many of its tries have failed. `Some` whenever it may have been tried, also under
    /// another id or in commits that are lost.
    pub failed_tries: Option<u32>,
}

impl Message {
    /// Unquotes a stored text body, and removes its reserved header. A malformed one keeps the
    /// header, which fails validation before sending.
    #[cfg(feature = "dispatcher")]
    pub(crate) fn decoded(mut self) -> Self {
        if self.headers_json.contains(BODY_HEADER)
            && let Ok(mut headers) = serde_json::from_str::<BTreeMap<String, &RawValue>>(&self.headers_json)
            && let Some(kind) = headers.remove(BODY_HEADER)
            && matches!(serde_json::from_str(kind.get()), Ok(TEXT_BODY))
            && let (Ok(body), Ok(headers)) = (serde_json::from_str(&self.payload), serde_json::to_string(&headers))
        {
            (self.payload, self.headers_json) = (body, headers);
        }
        self
    }

    /// For a Rust function: whether it was tried before.
    #[cfg(feature = "dispatcher")]
    pub(crate) const fn may_have_been_tried(&self) -> bool {
        self.first_tried.is_some() || self.failed_tries.is_some()
    }

    /// Sets or removes a header, and keeps the text of the other values.
    #[cfg(feature = "dispatcher")]
    pub(crate) fn set_header(&mut self, name: &str, value: Option<&str>) {
        if (value.is_some() || self.headers_json.contains(name))
            && let Ok(mut headers) = serde_json::from_str::<BTreeMap<String, Box<RawValue>>>(&self.headers_json)
        {
            let value = value.and_then(|value| serde_json::value::to_raw_value(value).ok());
            headers.remove(name);
            headers.extend(value.map(|value| (name.to_owned(), value)));
            if let Ok(headers) = serde_json::to_string(&headers) {
                self.headers_json = headers;
            }
        }
    }

    /// The key by which a handler recognizes a repeated request: `SOURCE-ID`, followed by `-rN` once
    /// an operator has retried or replaced the message N times. A message that a late one has moved
    /// keeps the key that it had, until its next retry or replacement.
    #[must_use]
    pub fn idempotency_key(&self, source: &str) -> String {
        let id = self.key_id.unwrap_or(self.id);
        match self.revision {
            0 => format!("{source}-{id}"),
            revision => format!("{source}-{id}-r{revision}"),
        }
    }

    /// Bytes of payload and headers. For a JSON body, this equals the column `size_bytes`.
    #[must_use]
    pub const fn size_bytes(&self) -> usize {
        self.payload.len() + self.headers_json.len()
    }

    /// The headers in name order. A value that is not a JSON string (a raw INSERT can hold any) is given as its JSON
    /// text.
    ///
    /// # Errors
    /// The column does not hold a JSON object, which its CHECK constraint rules out.
    pub fn headers(&self) -> Result<Vec<(String, String)>, serde_json::Error> {
        let raw: BTreeMap<String, Box<RawValue>> = serde_json::from_str(&self.headers_json)?;
        Ok(raw
            .into_iter()
            .map(|(name, value)| {
                let text = serde_json::from_str::<String>(value.get()).unwrap_or_else(|_| value.get().to_owned());
                (name, text)
            })
            .collect())
    }
}

/// The state of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Waits to be claimed.
    Pending,
    /// Claimed under a lease.
    Processing,
    /// Accepted by the broker, or skipped by an operator.
    Done,
    /// Gates its aggregate until an operator resolves it.
    Dead,
}

impl Status {
    /// The value of the `status` column.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Processing => "processing",
            Self::Done => "done",
            Self::Dead => "dead",
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A status that this version does not recognize.
#[derive(Debug, thiserror::Error)]
#[error("unknown status `{0}`")]
pub struct UnknownStatus(String);

impl FromStr for Status {
    type Err = UnknownStatus;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [Self::Pending, Self::Processing, Self::Done, Self::Dead]
            .into_iter()
            .find(|status| status.as_str() == text)
            .ok_or_else(|| UnknownStatus(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_headers(headers_json: &str) -> Message {
        Message {
            id: 1,
            lease_version: 1,
            attempts: 1,
            aggregate_type: "order".into(),
            aggregate_id: "order-1".into(),
            event_type: "OrderPlaced".into(),
            payload: "{}".into(),
            headers_json: headers_json.into(),
            first_tried: None,
            created_at: DateTime::UNIX_EPOCH,
            age: Duration::ZERO,
            ..Message::default()
        }
    }

    #[test]
    fn header_values_keep_every_digit() {
        let headers = with_headers(r#"{"trace":"a\"b","n":9007199254740993,"o":{"x":1e400}}"#).headers().unwrap();
        assert_eq!(
            headers,
            [("n", "9007199254740993"), ("o", r#"{"x":1e400}"#), ("trace", "a\"b")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
        );
    }

    #[test]
    fn a_status_survives_the_round_trip_and_an_unknown_one_is_an_error() {
        for status in [Status::Pending, Status::Processing, Status::Done, Status::Dead] {
            assert_eq!(status.as_str().parse::<Status>().unwrap(), status);
        }
        assert_eq!("failed".parse::<Status>().unwrap_err().to_string(), "unknown status `failed`");
    }
}

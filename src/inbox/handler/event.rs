//! A message as an untyped function gets it.

use super::error::HandlerError;
use crate::message::Message;
use crate::message::binary::{self, BINARY_HEADER};
use crate::model::cause::Cause;
use crate::model::unordered;
use chrono::{DateTime, Utc};
use std::collections::BTreeMap;
use std::time::Duration;

/// A message to apply.
#[derive(Clone, Debug, Default, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The producer's source. With `id`, it identifies the message.
    pub source: String,
    /// The id that the producer knows.
    pub id: String,
    /// The aggregate type.
    pub aggregate_type: String,
    /// The order key.
    pub aggregate_id: String,
    /// What happened.
    pub event_type: String,
    /// The body as it was received, which need not be JSON. A binary body is Base64 here.
    pub body: String,
    /// A [binary body](crate::NewMessage::from_bytes). The header `outbox-binary` has its content type.
    pub bytes: Option<Vec<u8>>,
    /// The producer's headers.
    pub headers: BTreeMap<String, String>,
    pub(super) cause: Option<Cause>,
    pub(crate) times: EventTimes,
    /// For the second step of a remote function: what its call has returned, as JSON.
    pub(crate) call_result: Option<String>,
}

/// When an event was enqueued and first tried, and how often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EventTimes {
    pub(crate) enqueued_at: DateTime<Utc>,
    pub(crate) since_first_try: Duration,
    pub(crate) earlier_tries: u32,
}

/// Two deliveries of an event are equal, whenever they take place.
impl PartialEq for Event {
    fn eq(&self, other: &Self) -> bool {
        (&self.source, &self.id, &self.cause) == (&other.source, &other.id, &other.cause)
            && (&self.aggregate_type, &self.aggregate_id) == (&other.aggregate_type, &other.aggregate_id)
            && (&self.event_type, &self.body, &self.bytes) == (&other.event_type, &other.body, &other.bytes)
            && self.headers == other.headers
    }
}

impl Event {
    /// The message whose handler enqueued this one. `None` if it was enqueued outside a handler.
    #[must_use]
    pub const fn cause(&self) -> Option<&Cause> {
        self.cause.as_ref()
    }

    /// The aggregate id as its producer enqueued it. That of an [unordered](crate::NewMessage::unordered)
    /// message is stored with the suffix `#ID`, which [`aggregate_id`](Self::aggregate_id) includes.
    #[must_use]
    pub fn enqueued_aggregate_id(&self) -> &str {
        // An inbox appends to an id that it already knows.
        let id = self.id.split('-').next().and_then(|id| id.parse().ok());
        id.map_or(&self.aggregate_id, |id| unordered::key(&self.aggregate_id, id))
    }

    /// A message that was not received from a queue has the identity of its own row.
    pub(crate) fn new(message: &Message, own_source: &str) -> Result<Self, HandlerError> {
        let headers = message.headers().map_err(HandlerError::of("the headers are invalid"))?;
        let mut headers = BTreeMap::from_iter(headers);
        let bytes = headers.contains_key(BINARY_HEADER).then(|| binary::decode_unless_json(&message.payload));

        let received = headers.remove("outbox:source").zip(headers.remove("outbox:id"));
        let (source, id) = received.unwrap_or_else(|| (own_source.to_owned(), message.id.to_string()));
        let written_at = headers.remove("outbox:time").and_then(|time| time.parse().ok());
        headers.retain(|name, _| !name.starts_with("outbox:"));

        Ok(Self {
            cause: Cause::take(&mut headers, &id),
            source,
            id,
            aggregate_type: message.aggregate_type.clone(),
            aggregate_id: message.aggregate_id.clone(),
            event_type: message.event_type.clone(),
            body: message.payload.clone(),
            bytes: bytes.transpose().map_err(HandlerError::permanent)?.flatten(),
            headers,
            times: EventTimes {
                enqueued_at: written_at.unwrap_or(message.created_at),
                since_first_try: message.first_tried.unwrap_or_default(),
                earlier_tries: u32::from(message.first_tried.is_some()).max(message.failed_tries.unwrap_or(0)),
            },
            call_result: None,
        })
    }
}

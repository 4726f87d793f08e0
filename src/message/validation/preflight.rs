//! The last check before a send. A message that fails here was inserted directly, or exceeds its
//! destination's size limit.

use serde::Deserialize;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

use crate::message::validation::{
    AGGREGATE_TYPE, EVENT_TYPE, InvalidMessage, MAX_HEADERS, OUTBOX_ID, check_aggregate_id, check_attributes,
    refused_character,
};
use crate::message::{LINK_HEADER, Message};

/// Longest deduplication id: the source, a hyphen and the row id.
const MAX_DEDUPLICATION_ID_BYTES: usize = 128;
const MAX_ROW_ID_BYTES: usize = 20;
/// Longest source name.
pub(crate) const MAX_SOURCE_BYTES: usize = MAX_DEDUPLICATION_ID_BYTES - 1 - MAX_ROW_ID_BYTES;

/// The attribute with the time of creation. If there is no room, it is left out instead of a header.
pub(crate) const CREATED_AT: &str = "created-at";

/// The headers that make room for other attributes, in the order in which they go.
pub(crate) const DROPPED_FOR_ROOM: [&str; 2] = ["tracestate", "traceparent"];

const NUMBER: usize = "Number".len();
const STRING: usize = "String".len();

/// The size of that attribute, with a value such as `2026-01-31T08:00:00.000000Z`.
const CREATED_AT_BYTES: usize = CREATED_AT.len() + STRING + 27;

/// Why SQS can never accept a message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unsendable {
    #[error("{0}")]
    Invalid(#[from] InvalidMessage),
    #[error("payload is empty: SQS requires a body of at least 1 character")]
    EmptyBody,
    #[error("payload contains {character:?} at byte {at}: SQS does not allow this character")]
    BodyCharacter { character: char, at: usize },
    #[error("headers are not a JSON object")]
    Headers,
    #[error("{size} bytes with attributes: the {of} allows {limit}")]
    TooLarge { size: usize, limit: usize, of: &'static str },
}

/// Validates a message and returns the headers to send, without its link. `limit` is the destination's maximum
/// message size, and `of` is `queue`, `topic` or `inbox`.
pub(crate) fn check(message: &Message, limit: usize, of: &'static str) -> Result<Vec<(String, String)>, Unsendable> {
    check_aggregate_id(&message.aggregate_id)?;
    // Before the costly checks, so that a huge payload is not read to its end.
    let size = least_size(message);
    if size > limit {
        return Err(Unsendable::TooLarge { size, limit, of });
    }
    if message.payload.is_empty() {
        return Err(Unsendable::EmptyBody);
    }
    if let Some((at, character)) = refused_character(&message.payload) {
        return Err(Unsendable::BodyCharacter { character, at });
    }

    let mut headers = message.headers().map_err(|_| Unsendable::Headers)?;
    headers.retain(|(name, _)| name != LINK_HEADER);
    for dropped in DROPPED_FOR_ROOM {
        if headers.len() > MAX_HEADERS {
            headers.retain(|(name, _)| !name.eq_ignore_ascii_case(dropped));
        }
    }

    let texts = headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    check_attributes(&message.event_type, &message.aggregate_type, texts)?;
    Ok(headers)
}

/// Whether a message that passed the check with these headers can also say when it was created.
pub(crate) fn has_room_for_created_at(message: &Message, headers: &[(String, String)], limit: usize) -> bool {
    headers.len() < MAX_HEADERS
        && least_size(message) + CREATED_AT_BYTES <= limit
        && headers.iter().all(|(name, _)| name != CREATED_AT)
}

/// The most bytes that a message adds to a request.
pub(crate) fn size(message: &Message) -> usize {
    let HeaderBytes { link, others } = header_bytes(&message.headers_json);
    size_without_headers(message) + others + link + CREATED_AT_BYTES
}

/// Body, and names, types and values of the attributes that are never left out, in UTF-8.
fn least_size(message: &Message) -> usize {
    size_without_headers(message) + header_bytes(&message.headers_json).others
}

fn size_without_headers(message: &Message) -> usize {
    let ours = OUTBOX_ID.len()
        + NUMBER
        + decimals(message.id)
        + EVENT_TYPE.len()
        + STRING
        + message.event_type.len()
        + AGGREGATE_TYPE.len()
        + STRING
        + message.aggregate_type.len();
    message.payload.len() + ours
}

/// Whether a source name can stand in front of a row id in a deduplication id.
pub(crate) fn is_source(source: &str) -> bool {
    (1..=MAX_SOURCE_BYTES).contains(&source.len()) && source.bytes().all(|b| b.is_ascii_graphic())
}

fn decimals(id: i64) -> usize {
    let digits = id.unsigned_abs().checked_ilog10().map_or(1, |log| log as usize + 1);
    digits + usize::from(id < 0)
}

/// The size is asked for once a message, also where nothing will be sent: it walks the JSON text and copies nothing
/// that has no escapes in it.
fn header_bytes(json: &str) -> HeaderBytes {
    if json == "{}" {
        return HeaderBytes::default();
    }
    let measured = serde_json::Deserializer::from_str(json).deserialize_map(SizeOfHeaders);
    measured.unwrap_or(HeaderBytes { link: 0, others: json.len() })
}

/// The names, types and values of a message's headers as attributes.
#[derive(Default)]
struct HeaderBytes {
    link: usize,
    others: usize,
}

struct SizeOfHeaders;

#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> Visitor<'de> for SizeOfHeaders {
    type Value = HeaderBytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<HeaderBytes, A::Error> {
        let mut bytes = HeaderBytes::default();
        while let Some((name, value)) = map.next_entry::<Text<'de>, &'de RawValue>()? {
            let text = serde_json::from_str::<Text<'de>>(value.get());
            let size = if name.0 == LINK_HEADER { &mut bytes.link } else { &mut bytes.others };
            *size += name.0.len() + STRING + text.map_or(value.get().len(), |text| text.0.len());
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests;

//! A message as an entry of a request.

use std::borrow::Cow;

use chrono::SecondsFormat;
use tracing::warn;

use super::link::link_of;
use crate::message::validation::preflight::{self, CREATED_AT, DROPPED_FOR_ROOM, Unsendable};
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE, MAX_ATTRIBUTES, OUTBOX_ID, is_trace_header};
use crate::message::{MOVED_TO_HEADER, Message};

/// The attribute by which a message names its predecessor.
const LINK: &str = "outbox-link";

/// What both `SendMessageBatch` and `PublishBatch` want to know of a message.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Its name within the request.
    pub(crate) id: String,
    /// The aggregate.
    pub(crate) group: String,
    /// The same whenever the message is sent (P9).
    pub(crate) deduplication_id: String,
    pub(crate) body: String,
    pub(crate) attributes: Vec<Attribute>,
}

#[derive(Clone, Debug)]
pub(crate) struct Attribute {
    pub(crate) name: String,
    /// `String` or `Number`.
    pub(crate) kind: &'static str,
    pub(crate) value: String,
}

impl Attribute {
    fn text(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), kind: "String", value: value.into() }
    }

    const fn size(&self) -> usize {
        self.name.len() + self.kind.len() + self.value.len()
    }

    /// Only the trace headers are recognized in any case.
    fn is_among(&self, names: &[&str]) -> bool {
        let is_trace = is_trace_header(&self.name);
        names.iter().any(|name| self.name == *name || is_trace && self.name.eq_ignore_ascii_case(name))
    }
}

impl Entry {
    #[cfg(feature = "sqs")]
    pub(crate) fn has_link(&self) -> bool {
        self.attributes.iter().any(|attribute| attribute.name == LINK)
    }
}

/// The entry of a message, named by its place among those of the request; or why SQS can never accept it.
pub(crate) fn entry(
    source: &str,
    place: usize,
    message: &Message,
    limit: usize,
    of: &'static str,
) -> Result<Entry, Unsendable> {
    let message = &*fitted(message, limit);
    let headers = preflight::check(message, limit, of)?;

    let mut attributes = vec![
        Attribute { name: OUTBOX_ID.to_owned(), kind: "Number", value: message.id.to_string() },
        Attribute::text(EVENT_TYPE, &message.event_type),
        Attribute::text(AGGREGATE_TYPE, &message.aggregate_type),
    ];
    let has_created_at = preflight::has_room_for_created_at(message, &headers, limit);
    if has_created_at {
        attributes.push(Attribute::text(CREATED_AT, message.created_at.to_rfc3339_opts(SecondsFormat::Micros, true)));
    }
    // A header that has the link's name was copied from a received message.
    let headers = headers.into_iter().filter(|(name, _)| name != LINK);
    attributes.extend(headers.map(|(name, value)| Attribute::text(name, value)));

    if let Some(link) = link_of(message) {
        attributes = with_link(attributes, link, has_created_at, limit - message.payload.len());
    }

    Ok(Entry {
        id: place.to_string(),
        group: message.aggregate_id.clone(),
        deduplication_id: format!("{source}-{}", message.id),
        body: message.payload.clone(),
        attributes,
    })
}

/// Adds the link to attributes that may have `max_bytes`. If there is no room, the time of creation moves into
/// the link, and then the trace context is dropped. An inbox's digest is the same either way.
///
/// If that is not enough, the attributes are returned unchanged.
fn with_link(mut attributes: Vec<Attribute>, link: String, has_created_at: bool, max_bytes: usize) -> Vec<Attribute> {
    let mut link = Attribute::text(LINK, link);
    let mut displaced = Vec::new();
    let mut displaceable = has_created_at.then_some(CREATED_AT).into_iter().chain(DROPPED_FOR_ROOM);

    loop {
        let kept = attributes.iter().filter(|attribute| !attribute.is_among(&displaced));
        let (count, bytes) = kept.fold((1, link.size()), |(count, bytes), it| (count + 1, bytes + it.size()));
        if count <= MAX_ATTRIBUTES && bytes <= max_bytes {
            break;
        }

        let Some(name) = displaceable.next() else { return attributes };
        if let Some(created_at) = attributes.iter().find(|attribute| name == CREATED_AT && attribute.name == name) {
            // The third field is the first that can be a lone hyphen.
            link.value = link.value.replacen(" -", &format!(" {}", created_at.value), 1);
        }
        displaced.push(name);
    }

    attributes.retain(|attribute| !attribute.is_among(&displaced));
    attributes.push(link);
    attributes
}

/// Leaves out the attribute of a resend if it would exceed the size limit, or displace `created-at`.
fn fitted(message: &Message, limit: usize) -> Cow<'_, Message> {
    let is_marked = |headers: Vec<(String, String)>| headers.iter().any(|(name, _)| name == MOVED_TO_HEADER);
    let mut message = Cow::Borrowed(message);
    if message.headers_json.contains(MOVED_TO_HEADER)
        && preflight::size(&message) > limit
        && message.headers().is_ok_and(is_marked)
    {
        warn!(id = message.id, "no room for the attribute outbox-moved-to");
        message.to_mut().set_header(MOVED_TO_HEADER, None);
    }
    message
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use super::*;
    use crate::message::LINK_HEADER;
    use crate::message::validation::MAX_BYTES;

    const PLAIN_LINK: &str = "shop-7 queue - 5 1 order Placed";
    const LINK_WITH_TIME: &str = "shop-7 queue 1970-01-01T00:00:00.000000Z 5 1 order Placed";

    fn message(headers: &[&str]) -> Message {
        let mut headers: BTreeMap<_, _> = headers.iter().map(|name| (*name, "v")).collect();
        headers.insert(LINK_HEADER, PLAIN_LINK);
        Message {
            id: 7,
            lease_version: 1,
            attempts: 1,
            aggregate_type: "order".into(),
            aggregate_id: "order-7".into(),
            event_type: "Paid".into(),
            payload: "{}".into(),
            headers_json: serde_json::json!(headers).to_string(),
            first_tried: None,
            created_at: chrono::DateTime::UNIX_EPOCH,
            age: Duration::ZERO,
            ..Message::default()
        }
    }

    /// The names of the attributes after the first three, and the link.
    fn sent(message: &Message, limit: usize) -> (String, Option<String>) {
        let attributes = entry("shop", 0, message, limit, "queue").unwrap().attributes;
        let names: Vec<_> = attributes[3..].iter().map(|attribute| attribute.name.as_str()).collect();
        (names.join(" "), attributes.iter().find(|it| it.name == LINK).map(|it| it.value.clone()))
    }

    fn expected(names: &str, link: &str) -> (String, Option<String>) {
        (names.to_owned(), Some(link.to_owned()))
    }

    #[test]
    fn five_headers_leave_room_for_the_link_and_the_time() {
        let sent = sent(&message(&["a", "b", "c", "d", "e"]), MAX_BYTES);
        assert_eq!(sent, expected("created-at a b c d e outbox-link", PLAIN_LINK));
    }

    #[test]
    fn with_six_headers_the_link_carries_the_time() {
        let sent = sent(&message(&["a", "b", "c", "d", "e", "traceparent"]), MAX_BYTES);
        assert_eq!(sent, expected("a b c d e traceparent outbox-link", LINK_WITH_TIME));
    }

    #[test]
    fn the_trace_context_makes_room_for_the_link() {
        let five = sent(&message(&["a", "b", "c", "d", "e", "traceparent", "tracestate"]), MAX_BYTES);
        assert_eq!(five, expected("a b c d e traceparent outbox-link", PLAIN_LINK));
        let six = sent(&message(&["a", "b", "c", "d", "e", "f", "traceparent", "tracestate"]), MAX_BYTES);
        assert_eq!(six, expected("a b c d e f outbox-link", PLAIN_LINK));
    }

    #[test]
    fn a_trace_context_in_another_case_makes_room_too() {
        let sent = sent(&message(&["a", "b", "c", "d", "e", "f", "TraceParent", "TraceState"]), MAX_BYTES);
        assert_eq!(sent, expected("a b c d e f outbox-link", PLAIN_LINK));
    }

    #[test]
    fn seven_stored_headers_go_without_a_link() {
        let sent = sent(&message(&["a", "b", "c", "d", "e", "f", "g"]), MAX_BYTES);
        assert_eq!(sent, ("a b c d e f g".to_owned(), None));
    }

    #[test]
    fn the_link_counts_in_the_size_limit() {
        let message = message(&[]);
        let size = preflight::size(&message);
        assert_eq!(sent(&message, size), expected("created-at outbox-link", PLAIN_LINK));
        assert_eq!(sent(&message, size - 1), expected("outbox-link", LINK_WITH_TIME));
        assert_eq!(sent(&message, size - 20), ("created-at".to_owned(), None));
    }

    #[test]
    fn a_copied_link_is_replaced() {
        assert_eq!(sent(&message(&[LINK]), MAX_BYTES), expected("created-at outbox-link", PLAIN_LINK));
    }
}

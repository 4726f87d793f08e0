//! A message as an entry of a request.

use std::borrow::Cow;

use chrono::SecondsFormat;
use tracing::warn;

use crate::message::{MOVED_TO_HEADER, Message};
use crate::validation::preflight::{self, CREATED_AT, Unsendable};
use crate::validation::{AGGREGATE_TYPE, EVENT_TYPE, OUTBOX_ID};

/// The released log target.
const LOG: &str = "ordered_outbox::publisher::aws::entry";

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
    if preflight::has_room_for_created_at(message, &headers, limit) {
        attributes.push(Attribute::text(CREATED_AT, message.created_at.to_rfc3339_opts(SecondsFormat::Micros, true)));
    }
    attributes.extend(headers.into_iter().map(|(name, value)| Attribute::text(name, value)));

    Ok(Entry {
        id: place.to_string(),
        group: message.aggregate_id.clone(),
        deduplication_id: format!("{source}-{}", message.id),
        body: message.payload.clone(),
        attributes,
    })
}

/// Leaves out the attribute of a resend if it would exceed the size limit, or displace `created-at`.
fn fitted(message: &Message, limit: usize) -> Cow<'_, Message> {
    let is_marked = |headers: Vec<(String, String)>| headers.iter().any(|(name, _)| name == MOVED_TO_HEADER);
    let mut message = Cow::Borrowed(message);
    if message.headers_json.contains(MOVED_TO_HEADER)
        && preflight::size(&message) > limit
        && message.headers().is_ok_and(is_marked)
    {
        warn!(target: LOG, id = message.id, "no room for the attribute outbox-moved-to");
        message.to_mut().set_header(MOVED_TO_HEADER, None);
    }
    message
}

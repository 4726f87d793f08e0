//! What makes a message valid. Every destination gets SQS's rules, so that a route can change later.
//!
//! Producers check them when they enqueue, `preflight` before a send, and `json` before a replacement.
//!
//! Source: the SQS API reference, `SendMessageBatchRequestEntry`, and the developer guide, "Message quotas" and "Message
//! metadata".

mod headers;
pub(crate) mod json;
mod payload;
#[cfg(feature = "dispatcher")]
pub(crate) mod preflight;

pub(crate) use headers::check_headers;
pub(crate) use payload::check_payload;
#[cfg(feature = "dispatcher")]
pub(crate) use payload::has_surrogate_escape;
pub(crate) use payload::{payload_size, text_body_size};

/// Attribute that holds the row id.
pub(crate) const OUTBOX_ID: &str = "outbox-id";
/// Attribute that holds the event type.
pub(crate) const EVENT_TYPE: &str = "event-type";
/// Attribute that holds the aggregate type.
pub(crate) const AGGREGATE_TYPE: &str = "aggregate-type";
/// Most attributes of a message, ours included.
pub(crate) const MAX_ATTRIBUTES: usize = 10;
/// Most headers: what our own three attributes leave.
pub(crate) const MAX_HEADERS: usize = MAX_ATTRIBUTES - 3;
/// Most bytes of the link to the predecessor, for which an ordered message leaves room.
pub(crate) const LINK_RESERVE_BYTES: usize = 512;
const MAX_NAME_BYTES: usize = 256;

/// Most bytes of a `SendMessageBatch` request, and of a message in a queue that sets no lower limit; attributes count.
pub(crate) const MAX_BYTES: usize = 1 << 20;

/// Maximum length of an SQS message group id, in characters. Source: the SQS API reference,
/// `SendMessageBatchRequestEntry`.
pub(crate) const MAX_AGGREGATE_ID_CHARS: usize = 128;

/// Why a message failed validation. Nothing was written.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// A required string is empty.
    #[error("{0} is empty: provide a value")]
    Empty(&'static str),
    /// The aggregate id is longer than SQS allows.
    #[error("aggregate_id has {0} characters: SQS requires a message group id of 1 to 128")]
    AggregateIdTooLong(usize),
    /// The aggregate id is too long for the suffix that an unordered message needs.
    #[error(
        "aggregate_id has {0} characters: SQS requires a message group id of 1 to 128, of which an \
         unordered message needs 20 for its own id"
    )]
    UnorderedIdTooLong(usize),
    /// The aggregate id contains a character that SQS rejects.
    #[error("aggregate_id contains {0:?}: SQS allows only ASCII letters, digits and punctuation")]
    AggregateIdCharacter(char),
    /// The payload is not JSON, or is nested more than 20,000 levels deep.
    #[error("{}", payload::describe_invalid(.0))]
    PayloadNotJson(String),
    /// The JSON contains a NUL character, which `jsonb` cannot store.
    #[error("{0} contains \\u0000, which PostgreSQL cannot store: remove it")]
    NulCharacter(&'static str),
    /// The payload contains a character that SQS rejects, literally or as an escape that PostgreSQL
    /// decodes.
    #[error("payload contains {0:?}: SQS does not allow this character")]
    PayloadCharacter(char),
    /// The headers are not a JSON object with string values.
    #[error(r#"headers must be a JSON object of strings: write {{"name": "value"}}"#)]
    HeadersNotTexts,
    /// There are more headers than SQS has room for. `traceparent` and `tracestate` do not count.
    #[error(
        "{0} headers: SQS has room for 6, or 7 in an unordered message, beside the outbox's own attributes; \
         move the others into the payload"
    )]
    TooManyHeaders(usize),
    /// A header name is invalid or reserved.
    #[error("header name {name:?} {problem}")]
    HeaderName {
        /// The first 64 characters of the name.
        name: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// An attribute value is empty.
    #[error("attribute {0:?} is empty: SQS requires at least 1 character")]
    EmptyAttribute(String),
    /// An attribute value contains a character that SQS rejects.
    #[error("attribute {name:?} contains {character:?}: SQS does not allow this character")]
    AttributeCharacter {
        /// The header name, `event-type` or `aggregate-type`.
        name: String,
        /// The first such character.
        character: char,
    },
    /// The message exceeds the SQS maximum. A queue's own lower limit is checked at send time.
    #[error(
        "at least {size} bytes with attributes: the SQS maximum is {MAX_BYTES}; store the payload elsewhere and send a reference"
    )]
    TooLarge {
        /// A lower bound of the size in bytes.
        size: usize,
    },
}

/// Validates `aggregate_id` as an SQS message group id: 1-128 ASCII letters, digits and punctuation.
///
/// # Errors
/// The id is empty, too long, or contains an invalid character.
pub(crate) fn check_aggregate_id(aggregate_id: &str) -> Result<(), InvalidMessage> {
    if aggregate_id.is_empty() {
        return Err(InvalidMessage::Empty("aggregate_id"));
    }
    if let Some(bad) = aggregate_id.chars().find(|c| !c.is_ascii_graphic()) {
        return Err(InvalidMessage::AggregateIdCharacter(bad));
    }
    if aggregate_id.len() > MAX_AGGREGATE_ID_CHARS {
        return Err(InvalidMessage::AggregateIdTooLong(aggregate_id.len()));
    }
    Ok(())
}

/// The first character that SQS refuses, and where: it takes those of XML 1.0.
pub(crate) fn refused_character(text: &str) -> Option<(usize, char)> {
    text.char_indices().find(|(_, c)| !is_sendable(*c))
}

fn is_sendable(c: char) -> bool {
    matches!(c, '\u{9}' | '\u{A}' | '\u{D}' | '\u{20}'..='\u{D7FF}' | '\u{E000}'..='\u{FFFD}' | '\u{10000}'..)
}

/// Whether the attributes of a message can be sent.
///
/// # Errors
/// The first thing that SQS would refuse.
pub(crate) fn check_attributes<'a>(
    event_type: &str,
    aggregate_type: &str,
    headers: impl ExactSizeIterator<Item = (&'a str, &'a str)>,
) -> Result<(), InvalidMessage> {
    if headers.len() > MAX_HEADERS {
        return Err(InvalidMessage::TooManyHeaders(headers.len()));
    }
    check_value(EVENT_TYPE, event_type)?;
    check_value(AGGREGATE_TYPE, aggregate_type)?;
    for (name, value) in headers {
        if let Some(problem) = name_problem(name) {
            // The name can have any length, so the error quotes only its start.
            return Err(InvalidMessage::HeaderName { name: name.chars().take(64).collect(), problem });
        }
        check_value(name, value)?;
    }
    Ok(())
}

/// As [`check_attributes`], before a message is stored. An ordered one leaves an attribute for its link, and
/// trace headers do not count, since the dispatcher drops them to make room.
///
/// # Errors
/// The first thing that SQS would refuse.
pub(crate) fn check_new_attributes<'a>(
    event_type: &str,
    aggregate_type: &str,
    headers: impl Iterator<Item = (&'a str, &'a str)>,
    is_ordered: bool,
) -> Result<(), InvalidMessage> {
    let (trace, own): (Vec<_>, Vec<_>) = headers.partition(|(name, _)| is_trace_header(name));
    if own.len() + usize::from(is_ordered) > MAX_HEADERS {
        return Err(InvalidMessage::TooManyHeaders(own.len()));
    }

    check_attributes(event_type, aggregate_type, own.into_iter())?;
    trace.into_iter().try_for_each(|(name, value)| check_value(name, value))
}

pub(crate) fn is_trace_header(name: &str) -> bool {
    name.eq_ignore_ascii_case("traceparent") || name.eq_ignore_ascii_case("tracestate")
}

/// The bytes that attributes add to a message: names, types and values, including our own.
pub(crate) fn attributes_size<'a>(
    event_type: &'a str,
    aggregate_type: &'a str,
    headers: impl Iterator<Item = (&'a str, &'a str)>,
    is_ordered: bool,
) -> usize {
    // The id is not known yet. Ids follow the clock in microseconds.
    const ID_DIGITS: usize = 16;
    let strings = headers.chain([(EVENT_TYPE, event_type), (AGGREGATE_TYPE, aggregate_type)]);
    let strings: usize = strings.map(|(name, value)| name.len() + "String".len() + value.len()).sum();
    let link = if is_ordered { LINK_RESERVE_BYTES } else { 0 };
    strings + OUTBOX_ID.len() + "Number".len() + ID_DIGITS + link
}

fn check_value(name: &str, value: &str) -> Result<(), InvalidMessage> {
    if value.is_empty() {
        return Err(InvalidMessage::EmptyAttribute(name.to_owned()));
    }
    match refused_character(value) {
        Some((_, character)) => Err(InvalidMessage::AttributeCharacter { name: name.to_owned(), character }),
        None => Ok(()),
    }
}

/// Why this cannot be the name of a header.
fn name_problem(name: &str) -> Option<&'static str> {
    let begins = |reserved: &str| name.get(..reserved.len()).is_some_and(|head| head.eq_ignore_ascii_case(reserved));
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        Some("must have 1 to 256 characters")
    } else if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.')) {
        Some("may contain only letters, digits, underscore, hyphen and dot")
    } else if begins("AWS.") || begins("Amazon.") {
        Some("starts with a prefix reserved by AWS")
    } else if name.starts_with('.') || name.ends_with('.') || name.contains("..") {
        Some("begins or ends with a dot, or has two in a row")
    } else if [OUTBOX_ID, EVENT_TYPE, AGGREGATE_TYPE].contains(&name) {
        Some("is reserved by the outbox")
    } else {
        None
    }
}

//! Attribute values that SQS delivers and SNS may not. Pure.
//!
//! `docs/reference/assumptions.md` says which of these rules are documented, reported or assumed.

use crate::message::Message;
use crate::sendable::{AGGREGATE_TYPE, EVENT_TYPE};

/// Whether this value is unsafe in a `String` attribute.
///
/// A filter policy drops a message with a quote or a tab in any attribute, so everything that JSON
/// escapes is suspect. Characters above U+FFFF are not supported at all.
pub(super) fn is_unsafe(value: &str) -> bool {
    value.chars().any(|c| c.is_control() || matches!(c, '"' | '\\' | '\u{10000}'..))
}

/// The names of the attributes of this message whose values are unsafe.
pub(super) fn unsafe_attributes(message: &Message) -> Vec<String> {
    let own = [(EVENT_TYPE, &message.event_type), (AGGREGATE_TYPE, &message.aggregate_type)];
    // a message with malformed headers is never sent
    let headers = message.headers().unwrap_or_default();
    let all = own.into_iter().chain(headers.iter().map(|(name, value)| (name.as_str(), value)));
    all.filter(|(_, value)| is_unsafe(value)).map(|(name, _)| name.to_owned()).collect()
}

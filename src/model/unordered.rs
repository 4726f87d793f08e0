//! An unordered message is stored under the aggregate id `KEY#ID`.

use crate::message::MessageId;

/// The aggregate id that the producer wrote.
pub(crate) fn key(aggregate_id: &str, id: MessageId) -> &str {
    aggregate_id.rsplit_once('#').filter(|(_, suffix)| suffix.parse() == Ok(id)).map_or(aggregate_id, |(key, _)| key)
}

/// Whether an aggregate id sorts between `key` and the last of its unordered messages.
pub(crate) fn is_in_range(key: &str, aggregate_id: &str) -> bool {
    // ':' follows the digits.
    aggregate_id.strip_prefix(key).is_some_and(|suffix| suffix < "#:")
}

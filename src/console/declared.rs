//! What `outbox.toml` says about an outbox or inbox of the console.

use std::collections::BTreeMap;

use crate::inbox::subscription::Subscription;
use crate::inspect::show::Row;

#[derive(Debug)]
pub(crate) struct Declared {
    pub(crate) service: String,
    /// The inboxes that its routes lead to, by name.
    pub(crate) readers: BTreeMap<String, Reader>,
}

/// Which of an outbox's messages one inbox is meant to have.
#[derive(Debug)]
pub(crate) struct Reader {
    /// Empty if it gets all.
    pub(crate) aggregate_types: Vec<String>,
    pub(crate) event_types: Subscription,
}

impl Declared {
    pub(super) fn sends(&self, message: &Row, inbox: &str) -> bool {
        self.readers.get(inbox).is_some_and(|reader| {
            (reader.aggregate_types.is_empty() || reader.aggregate_types.contains(&message.aggregate_type))
                && reader.event_types.takes(&message.event_type)
        })
    }
}

//! The message as a handler sees it.

use std::collections::BTreeMap;

use crate::message::Message;

/// A message to apply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The body as it was received, which need not be JSON.
    pub body: String,
    /// The producer's headers.
    pub headers: BTreeMap<String, String>,
}

impl Event {
    /// A message that was not received from a queue has the identity of its own row.
    pub(super) fn new(message: &Message, own_source: &str) -> Result<Self, serde_json::Error> {
        let mut headers: BTreeMap<_, _> = message.headers()?.into_iter().collect();
        let received = headers.remove("outbox:source").zip(headers.remove("outbox:id"));
        let (source, id) = received.unwrap_or_else(|| (own_source.to_owned(), message.id.to_string()));
        headers.retain(|name, _| !name.starts_with("outbox:"));
        Ok(Self {
            source,
            id,
            aggregate_type: message.aggregate_type.clone(),
            aggregate_id: message.aggregate_id.clone(),
            event_type: message.event_type.clone(),
            body: message.payload.clone(),
            headers,
        })
    }
}

//! The envelope in which SNS delivers a message.

use std::collections::BTreeMap;

use serde::Deserialize;

/// A message as a queue behind an SNS topic gets it if its subscription has no raw delivery: its body is an envelope, with the attributes
/// inside. The message group id is outside, as ever.
///
/// Only a message without the attribute `outbox-id` is in one: a payload may look like an envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The payload.
    pub payload: String,
    /// Values by name: `outbox-id`, `event-type` and so on.
    pub attributes: BTreeMap<String, String>,
}

/// As SNS writes it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Notification {
    message: String,
    #[serde(default)]
    message_attributes: BTreeMap<String, Attribute>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Attribute {
    value: String,
}

impl Envelope {
    /// Opens the body of a message.
    ///
    /// # Errors
    /// The body is none of SNS.
    pub fn open(body: &str) -> Result<Self, serde_json::Error> {
        let Notification { message, message_attributes } = serde_json::from_str(body)?;
        let attributes = message_attributes.into_iter().map(|(name, attribute)| (name, attribute.value));
        Ok(Self { payload: message, attributes: attributes.collect() })
    }
}

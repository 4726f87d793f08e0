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
    r#type: Option<String>,
    value: String,
}

impl Attribute {
    /// Text that was sent as `Binary` is decoded. Other binary data stays in Base64.
    fn into_text(self) -> String {
        use base64::prelude::{BASE64_STANDARD, Engine as _};
        let bytes = self.r#type.filter(|kind| kind == "Binary").and_then(|_| BASE64_STANDARD.decode(&self.value).ok());
        bytes.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or(self.value)
    }
}

impl Envelope {
    /// Opens the body of a message.
    ///
    /// # Errors
    /// The body is none of SNS.
    pub fn open(body: &str) -> Result<Self, serde_json::Error> {
        let Notification { message, message_attributes } = serde_json::from_str(body)?;
        let attributes = message_attributes.into_iter().map(|(name, attribute)| (name, attribute.into_text()));
        Ok(Self { payload: message, attributes: attributes.collect() })
    }
}

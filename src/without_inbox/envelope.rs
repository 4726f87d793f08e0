//! The envelope in which SNS delivers a message.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The JSON envelope that SNS wraps around payload and attributes when raw message delivery is off.
/// The message group id remains an SQS system attribute.
///
/// Unwrap a body only if the message has no `outbox-id` attribute, since a payload may itself look
/// like an envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The payload.
    pub payload: String,
    /// Message attributes by name, such as `outbox-id` and `event-type`.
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
    /// Parses a message body.
    ///
    /// # Errors
    /// The body is not an SNS envelope.
    pub fn open(body: &str) -> Result<Self, serde_json::Error> {
        let Notification { message, message_attributes } = serde_json::from_str(body)?;
        let attributes = message_attributes.into_iter().map(|(name, attribute)| (name, attribute.into_text()));
        Ok(Self { payload: message, attributes: attributes.collect() })
    }
}

//! A received message, independent of the SQS client.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::envelope::Envelope;
use crate::message::MessageId;
use crate::message::binary::{self, BINARY_HEADER, NotBase64};
use crate::message::validation::{AGGREGATE_TYPE, OUTBOX_ID};

/// A received message. A late one is stored in this form, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Delivery {
    /// The attribute `outbox-id`.
    pub id: MessageId,
    /// The system attribute `MessageDeduplicationId`, which carries the source.
    pub deduplication_id: String,
    /// The attribute `aggregate-type`.
    pub aggregate_type: String,
    /// The system attribute `MessageGroupId`.
    pub aggregate_id: String,
    /// All message attributes, including `event-type` and the producer's headers.
    pub attributes: BTreeMap<String, String>,
    /// The payload, without an SNS envelope.
    pub payload: String,
}

/// A message lacks an attribute that every outbox sends.
#[derive(Debug, thiserror::Error)]
#[error("the message has no valid attribute {0}: request all message attributes in ReceiveMessage")]
pub struct InvalidDelivery(&'static str);

impl Delivery {
    /// Reads a message from SQS. Opens its SNS envelope, if it has one.
    ///
    /// # Errors
    /// `outbox-id` or `aggregate-type` is missing, or the id is not a number.
    pub fn new<'a>(
        group_id: &str,
        deduplication_id: &str,
        attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
        body: &str,
    ) -> Result<Self, InvalidDelivery> {
        let attributes: BTreeMap<_, _> =
            attributes.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let Envelope { payload, attributes } = if attributes.contains_key(OUTBOX_ID) {
            Envelope { payload: body.to_owned(), attributes }
        } else {
            Envelope::open(body).map_err(|_| InvalidDelivery(OUTBOX_ID))?
        };
        Ok(Self {
            id: attributes.get(OUTBOX_ID).and_then(|id| id.parse().ok()).ok_or(InvalidDelivery(OUTBOX_ID))?,
            deduplication_id: deduplication_id.to_owned(),
            aggregate_type: attributes.get(AGGREGATE_TYPE).ok_or(InvalidDelivery(AGGREGATE_TYPE))?.clone(),
            aggregate_id: group_id.to_owned(),
            attributes,
            payload,
        })
    }

    /// The decoded [binary body](crate::NewMessage::from_bytes), or else the bytes of the payload.
    ///
    /// # Errors
    /// The message is marked as binary, and is neither Base64 nor JSON.
    pub fn bytes(&self) -> Result<Vec<u8>, NotBase64> {
        let bytes = self.attributes.contains_key(BINARY_HEADER).then(|| binary::decode_unless_json(&self.payload));
        Ok(bytes.transpose()?.flatten().unwrap_or_else(|| self.payload.clone().into()))
    }
}

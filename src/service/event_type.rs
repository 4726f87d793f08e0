//! The definition of an event, which its producer and its handlers share.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::{Error, ErrorKind};
use super::payload;
use crate::message::NewMessage;
use crate::message::validation::json::has_number_that_jsonb_changes;

/// An event's aggregate type and name, and the type of its payload.
///
/// ```
/// use ordered_outbox::service::EventType;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Paid {
///     cents: i64,
/// }
///
/// const PAID: EventType<Paid> = EventType::new("order", "OrderPaid");
///
/// let message = PAID.message("order-42", &Paid { cents: 1999 })?.header("tenant", "eu");
/// # Ok::<(), ordered_outbox::service::Error>(())
/// ```
pub struct EventType<T> {
    aggregate_type: &'static str,
    name: &'static str,
    /// Only a binary event has one.
    content_type: Option<&'static str>,
    encode: fn(Self, String, &T) -> Result<NewMessage, String>,
    decode: fn(Vec<u8>) -> Result<T, String>,
}

impl<T: Serialize + DeserializeOwned> EventType<T> {
    /// An event with a JSON payload. The aggregate type selects its route. A new version of an event is
    /// another type, with a name such as `OrderPaid.v2`.
    #[must_use]
    pub const fn new(aggregate_type: &'static str, name: &'static str) -> Self {
        Self {
            aggregate_type,
            name,
            content_type: None,
            encode: |of, id, value| {
                let json = payload::encode(value)?;
                // A text body arrives byte for byte, and is JSON to every consumer.
                Ok(if has_number_that_jsonb_changes(&json) {
                    NewMessage::from_text(of.aggregate_type, id, of.name, json)
                } else {
                    NewMessage::from_json(of.aggregate_type, id, of.name, json)
                })
            },
            decode: |body| payload::decode(&text(body)?),
        }
    }
}

impl EventType<String> {
    /// An event whose body is [text](NewMessage::from_text), and arrives unchanged.
    #[must_use]
    pub const fn text(aggregate_type: &'static str, name: &'static str) -> Self {
        Self {
            aggregate_type,
            name,
            content_type: None,
            encode: |of, id, body| Ok(NewMessage::from_text(of.aggregate_type, id, of.name, body)),
            decode: text,
        }
    }
}

impl EventType<Vec<u8>> {
    /// An event whose body is [bytes](NewMessage::from_bytes), such as Protobuf. Its function gets only
    /// bodies of this content type.
    #[must_use]
    pub const fn binary(aggregate_type: &'static str, name: &'static str, content_type: &'static str) -> Self {
        Self {
            aggregate_type,
            name,
            content_type: Some(content_type),
            encode: |of, id, body| {
                Ok(NewMessage::from_bytes(of.aggregate_type, id, of.name, body, of.content_type.unwrap_or_default()))
            },
            decode: Ok,
        }
    }
}

impl<T> EventType<T> {
    /// A message of this type. Messages with the same aggregate id are delivered in order.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidMessage`] if the payload's own type would not read it back as it is, as with
    /// `Some(f64::NAN)` or a field that is renamed one way. [`NewMessage::new`] makes no such check.
    pub fn message(self, aggregate_id: impl Into<String>, payload: &T) -> Result<NewMessage, Error> {
        (self.encode)(self, aggregate_id.into(), payload)
            .map_err(|problem| ErrorKind::InvalidMessage.because(format!("the payload of {}: {problem}", self.name)))
    }

    /// The aggregate type, such as `order`.
    #[must_use]
    pub const fn aggregate_type(self) -> &'static str {
        self.aggregate_type
    }

    /// The event's name, such as `OrderPaid`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// Reads a body, which has a content type if it is binary.
    pub(super) fn read(self, body: Vec<u8>, content_type: Option<&str>) -> Result<T, String> {
        match (self.content_type, content_type) {
            (None, Some(_)) => Err("the body is binary: define the event with `EventType::binary`".to_owned()),
            (Some(_), None) => Err("the body is not binary".to_owned()),
            (Some(own), Some(found)) if !media_type(own).eq_ignore_ascii_case(media_type(found)) => {
                Err(format!("the content type is not {own}"))
            }
            _ => (self.decode)(body),
        }
    }
}

fn text(body: Vec<u8>) -> Result<String, String> {
    String::from_utf8(body).map_err(|error| error.to_string())
}

/// A content type without its parameters.
fn media_type(content_type: &str) -> &str {
    content_type.split(';').next().unwrap_or_default().trim()
}

// Deriving these three would require them of the payload.
impl<T> Copy for EventType<T> {}

impl<T> Clone for EventType<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> fmt::Debug for EventType<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EventType").field(&self.aggregate_type).field(&self.name).finish()
    }
}

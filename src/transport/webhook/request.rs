//! The headers and body that carry a message, or a batch.
//!
//! The default body is an envelope, because Standard Webhooks signs no custom headers. The aggregate id
//! and type would otherwise be unsigned.
//!
//! An operator's retry changes the idempotency key. A server that stores responses by key would
//! otherwise replay the error, or reject a replaced body.

use std::time::{SystemTime, UNIX_EPOCH};

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::event::{Data, Event};
use super::signature::Secrets;
use crate::message::Message;

/// What is percent-encoded in a `ce-` header, besides non-ASCII characters.
const ATTRIBUTE: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');

/// A dot separates the parts of the signed text, so `webhook-id` must have none.
const ID: &AsciiSet = &ATTRIBUTE.add(b'.');

const RECORD_SEPARATOR: u8 = 0x1e;

/// The format of a request body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// A JSON envelope with the metadata, and the payload in `data`.
    #[default]
    CloudEvents,
    /// The payload alone. The metadata are in `ce-` headers, which signatures do not cover.
    Payload,
}

pub(super) struct Request {
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl Request {
    /// Fails only if the message can never be sent.
    pub(super) fn new(
        message: &Message,
        source: &str,
        format: Format,
        secrets: &Secrets,
        now: SystemTime,
    ) -> Result<Self, String> {
        let event = Event::new(message, source)?;
        let mut request = Self { headers: HeaderMap::new(), body: Vec::new() };

        match format {
            Format::CloudEvents => {
                event.write(&mut request.body)?;
                request.set("content-type", "application/cloudevents+json")?;
            }
            Format::Payload => {
                request.body =
                    if let Data::Binary { bytes } = event.data { bytes } else { message.payload.clone().into() };
                request.set("content-type", &event.content_type)?;
                for (name, value) in &event.attributes {
                    request.set(&format!("ce-{name}"), &utf8_percent_encode(value, ATTRIBUTE).to_string())?;
                }
            }
        }

        for (header, attribute) in
            [("idempotency-key", "idempotencykey"), ("traceparent", "traceparent"), ("tracestate", "tracestate")]
        {
            if let Some(value) = event.attributes.get(attribute) {
                request.set(header, value)?;
            }
        }
        request.signed(&format!("{}-{}", utf8_percent_encode(source, ID), message.id), secrets, now)
    }

    /// Several envelopes as a JSON text sequence (RFC 7464). Unlike an array, a handler can split it
    /// without parsing, and one that expects a single envelope cannot mistake it for JSON.
    pub(super) fn batch(
        messages: &[Message],
        source: &str,
        secrets: &Secrets,
        now: SystemTime,
    ) -> Result<Self, String> {
        let mut request = Self { headers: HeaderMap::new(), body: Vec::new() };
        for message in messages {
            request.body.push(RECORD_SEPARATOR);
            Event::new(message, source)?.write(&mut request.body)?;
            request.body.push(b'\n');
        }
        request.set("content-type", "application/json-seq")?;
        // No retry has the same messages, so nothing may answer it from a stored response.
        request.signed(&format!("batch-{:032x}", rand::random::<u128>()), secrets, now)
    }

    fn signed(mut self, id: &str, secrets: &Secrets, now: SystemTime) -> Result<Self, String> {
        let timestamp = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().to_string();
        self.set("webhook-id", id)?;
        self.set("webhook-timestamp", &timestamp)?;
        if let Some(signature) = secrets.sign(id, &timestamp, &self.body) {
            self.set("webhook-signature", &signature)?;
        }
        Ok(self)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) else {
            return Err(format!("the {name} header would be invalid: replace the message's headers"));
        };
        self.headers.insert(name, value);
        Ok(())
    }
}

/// Makes `Idempotency-Key` a quoted string, as the IETF draft defines it.
pub(super) fn quote_key(headers: &mut HeaderMap) {
    if let Some(header) = headers.get_mut("idempotency-key")
        && let Ok(key) = header.to_str()
        && let Ok(quoted) = HeaderValue::try_from(format!("\"{}\"", key.replace('\\', "\\\\").replace('"', "\\\"")))
    {
        *header = quoted;
    }
}

//! A message as an event of the `CloudEvents` 1.0 specification.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::SecondsFormat;
use serde::de::IgnoredAny;
use serde::{Serialize, Serializer};

use crate::message::binary::{self, BINARY_HEADER};
use crate::message::{BODY_HEADER, Message};
use crate::model::cause::Cause;
use crate::model::trace::TraceHeaders;

/// Nothing in it depends on the attempt: servers reject a known idempotency key with a new body.
#[derive(Serialize)]
pub(super) struct Event<'m> {
    #[serde(flatten)]
    pub(super) attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "datacontenttype")]
    pub(super) content_type: String,
    #[serde(flatten)]
    pub(super) data: Data<'m>,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Data<'m> {
    /// [`Event::write`] appends it, since a serializer would drop the whitespace at its ends.
    Json {
        #[serde(skip)]
        data: &'m str,
    },
    Text {
        data: &'m str,
    },
    Binary {
        #[serde(rename = "data_base64", serialize_with = "as_base64")]
        bytes: Vec<u8>,
    },
}

fn as_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

impl<'m> Event<'m> {
    pub(super) fn new(message: &'m Message, source: &str) -> Result<Self, String> {
        let headers = message.headers().map_err(|_| "the headers are not a JSON object: replace them")?;
        let mut headers = BTreeMap::from_iter(headers);

        // The claim removes this header from every body that it can decode.
        if headers.contains_key(BODY_HEADER) {
            return Err("the payload does not match its outbox:body header: replace the message".to_owned());
        }

        let created_at = || message.created_at.to_rfc3339_opts(SecondsFormat::Micros, true);
        // An inbox row stores the identity that its producer knows.
        let mut attributes = BTreeMap::from([
            ("specversion", "1.0".to_owned()),
            ("id", headers.remove("outbox:id").unwrap_or_else(|| message.id.to_string())),
            ("source", headers.remove("outbox:source").unwrap_or_else(|| source.to_owned())),
            ("time", headers.remove("outbox:time").unwrap_or_else(created_at)),
            ("type", message.event_type.clone()),
            ("subject", message.aggregate_id.clone()),
            ("aggregatetype", message.aggregate_type.clone()),
            ("idempotencykey", message.idempotency_key(source)),
        ]);
        headers.retain(|name, _| !name.starts_with("outbox:"));

        if let Some(Cause { source, id }) = Cause::take(&mut headers, &attributes["id"]) {
            attributes.extend([("causationsource", source), ("causationid", id)]);
        }
        let TraceHeaders { traceparent, tracestate } = TraceHeaders::take(&mut headers);
        attributes.extend(traceparent.map(|parent| ("traceparent", parent)));
        attributes.extend(tracestate.map(|state| ("tracestate", state)));

        let bytes = headers.contains_key(BINARY_HEADER).then(|| binary::decode_unless_json(&message.payload));
        let bytes = bytes.transpose().map_err(|error| error.to_string())?.flatten();
        let binary = bytes.and_then(|bytes| Some((headers.remove(BINARY_HEADER)?, bytes)));
        let (content_type, data) = match (binary, serde_json::from_str::<IgnoredAny>(&message.payload)) {
            (Some((content_type, bytes)), _) => (content_type, Data::Binary { bytes }),
            (None, Ok(_)) => ("application/json".to_owned(), Data::Json { data: &message.payload }),
            (None, Err(_)) => ("text/plain; charset=utf-8".to_owned(), Data::Text { data: &message.payload }),
        };

        attributes.insert("headers", serde_json::Value::from_iter(headers).to_string());
        Ok(Self { attributes, content_type, data })
    }

    /// Appends the envelope, whose last member is the body.
    pub(super) fn write(&self, to: &mut Vec<u8>) -> Result<(), String> {
        serde_json::to_writer(&mut *to, self).map_err(|error| error.to_string())?;
        if let Data::Json { data } = self.data {
            let closing_brace = to.pop();
            to.extend(br#","data":"#);
            to.extend(data.as_bytes());
            to.extend(closing_brace);
        }
        Ok(())
    }
}

/// What to tell the user of this source, if a strict handler may reject its events. Such names stay
/// allowed, and are sent unchanged, because handlers deduplicate by them.
pub(crate) fn source_warning(source: &str) -> Option<String> {
    (!is_uri_reference(source)).then(|| {
        format!(
            "{source} is not a URI reference, so a handler that validates CloudEvents may reject its messages: \
             prefer letters, digits and - . _ /"
        )
    })
}

/// Does not look into an authority, and so rejects the brackets of an IPv6 address.
fn is_uri_reference(text: &str) -> bool {
    let has_only = |text: &str, others: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c));
    let is_escape = |rest: &str| rest.get(..2).is_some_and(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let is_scheme = |name: &str| name.starts_with(|c: char| c.is_ascii_alphabetic()) && has_only(name, "+-.");
    let first_segment = text.split(['/', '?', '#']).next().unwrap_or_default();
    has_only(text, "-._~:/?#@!$&'()*+,;=%")
        && text.split('%').skip(1).all(is_escape)
        && text.matches('#').count() <= 1
        && first_segment.split_once(':').is_none_or(|(scheme, _)| is_scheme(scheme))
}

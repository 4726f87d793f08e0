//! Fixed request headers, such as a bearer token.

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::sections::Entries;

/// Headers that describe the message or control the connection. All `ce-` headers are reserved too.
const RESERVED: &[&str] = &[
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "host",
    "idempotency-key",
    "keep-alive",
    "te",
    "traceparent",
    "tracestate",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

#[derive(Default)]
pub(super) struct Headers(HeaderMap);

impl Headers {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn to_map(&self) -> HeaderMap {
        self.0.clone()
    }

    /// What to redact: each value, also without a scheme such as `Bearer`.
    pub(super) fn sensitive(&self) -> Vec<String> {
        let values = self.0.values().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split_whitespace().skip(1).chain([value])).map(str::to_owned).collect()
    }
}

impl Entries for Headers {
    const FILE: &'static str = "webhook headers file";

    fn add(&mut self, line: &str) -> Result<(), &'static str> {
        const SYNTAX: &str = "is not a header: write `Name: value` in ASCII, without quotes";
        let (name, value) = line.split_once(':').ok_or(SYNTAX)?;
        // An apostrophe is legal in a name, but here it was copied from a shell command.
        if !line.is_ascii() || name.starts_with('\'') || value.is_empty() {
            return Err(SYNTAX);
        }
        let name = HeaderName::try_from(name.trim()).map_err(|_| SYNTAX)?;
        let mut value = HeaderValue::try_from(value.trim()).map_err(|_| SYNTAX)?;
        value.set_sensitive(true);
        if RESERVED.contains(&name.as_str()) || name.as_str().starts_with("ce-") {
            return Err("sets a reserved header: remove it");
        }
        self.0.insert(name, value).map_or(Ok(()), |_| Err("repeats a header: keep one of them"))
    }
}

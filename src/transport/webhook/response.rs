//! Reads and classifies a handler's response.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use httpdate::parse_http_date;
use reqwest::header::HeaderMap;
use reqwest::{Response, StatusCode};
use tokio::time::{Instant, timeout_at};

use super::endpoint::Endpoint;
use crate::model::outcome::{INVALID_PAYLOAD, MIN_DEFER, NOT_READY, Outcome, RESPONSE, Trouble};
use crate::model::publish_error::Origin;
use crate::model::url_secrets::without_url_secrets;

const MAX_BODY_BYTES: usize = 64 << 10;
const MAX_RESULTS_BYTES: usize = 4 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_RETRY_AFTER: Duration = Duration::from_mins(5);

/// The delay of a marked deferral without `Retry-After`. What it waits for may take hours.
const DEFAULT_DEFER: Duration = Duration::from_secs(5);

/// The status and headers of a response, or of one result in the response to a batch.
pub(super) struct Head {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
}

/// Reads the start of the body. A slow or broken body is no error, since the status decides the
/// outcome. The results of a batch are in the body, so they get more time and room.
pub(super) async fn read(mut response: Response, is_batch: bool, deadline: Instant) -> (Head, Vec<u8>) {
    let (deadline, max_bytes) = match response.status() {
        StatusCode::OK if is_batch => (deadline, MAX_RESULTS_BYTES),
        _ => (deadline.min(Instant::now() + BODY_TIMEOUT), MAX_BODY_BYTES),
    };
    let mut body = Vec::new();
    while body.len() < max_bytes
        && let Ok(Ok(Some(chunk))) = timeout_at(deadline, response.chunk()).await
    {
        body.extend_from_slice(&chunk[..chunk.len().min(max_bytes - body.len())]);
    }
    (Head { status: response.status(), headers: std::mem::take(response.headers_mut()) }, body)
}

/// Who sent a status other than 2xx, and what it is marked as.
fn origin(response: &Head) -> Origin {
    match response.status.as_u16() {
        _ if is_marked(response, "deferred") => Origin::Deferral,
        _ if is_marked(response, "invalid") => Origin::InvalidPayload,
        _ if is_marked(response, "permanent") => Origin::Handler,
        503 if is_marked(response, "no-connection") => Origin::NoConnection,
        503 if header(response, "retry-after").is_some() => Origin::Pause,
        status => Origin::of_status(status),
    }
}

/// Whether the response asks for fewer requests, whatever they contain.
pub(super) fn is_throttling(response: &Head) -> bool {
    let is_unmarked = header(response, "outbox-failure").is_none();
    is_unmarked && (response.status == StatusCode::TOO_MANY_REQUESTS || origin(response) == Origin::Pause)
}

/// The outcome of a status other than 2xx. The dispatcher then decides whose fault it is (P7).
pub(super) fn failure(endpoint: &Endpoint, response: &Head, excerpt: &str, now: SystemTime) -> Outcome {
    let code = response.status.as_u16();
    let reason = response.status.canonical_reason().map_or_default(|reason| format!(" {reason}"));

    let origin = origin(response);
    let remark = match origin {
        Origin::Deferral => {
            let delay = retry_after(response, now).unwrap_or(DEFAULT_DEFER).max(MIN_DEFER);
            return Outcome::Defer {
                delay,
                reason: origin.error(format!("{NOT_READY}: HTTP {code}{RESPONSE}{excerpt}")),
            };
        }
        Origin::InvalidPayload => {
            let reason = origin.error(format!("{INVALID_PAYLOAD}: HTTP {code}{RESPONSE}{excerpt}"));
            return Outcome::Defer { delay: MIN_DEFER, reason };
        }
        Origin::NoConnection => " for lack of a database connection",
        Origin::Pause => " with Retry-After",
        _ if response.status.is_redirection() => " (not followed: use the final URL)",
        _ => "",
    };

    let is_permanent = is_marked(response, "permanent");
    // A proxy can respond in the handler's place, unless it only tunnels TLS.
    let via = if is_permanent || endpoint.is_https() { String::new() } else { endpoint.via() };
    let error = origin.error(format!("HTTP {code}{reason}{via}{remark}{RESPONSE}{excerpt}"));
    if is_permanent {
        return Outcome::Permanent { error };
    }

    let trouble = match code {
        300..=399 => Trouble::Endpoint,
        401 => Trouble::Credentials,
        403 => Trouble::Access,
        404 | 410 => Trouble::Queue,
        429 => Trouble::Throttled,
        502 | 503 => Trouble::Internal,
        409 => {
            let delay = retry_after(response, now).unwrap_or_default().max(MIN_DEFER);
            return Outcome::Defer { delay, reason: error };
        }
        _ => return Outcome::Backoff { error },
    };
    Outcome::Unavailable { trouble, error }
}

/// How long all requests to this webhook should wait.
pub(super) fn pause(response: &Head, now: SystemTime) -> Option<Duration> {
    let is_throttling = matches!(response.status.as_u16(), 429 | 503) && !is_marked(response, "deferred");
    retry_after(response, now).filter(|_| is_throttling)
}

fn is_marked(response: &Head, kind: &str) -> bool {
    header(response, "outbox-failure").is_some_and(|value| value.eq_ignore_ascii_case(kind))
}

fn retry_after(response: &Head, now: SystemTime) -> Option<Duration> {
    let value = header(response, "retry-after")?;
    // Some servers send fractions of a second.
    let seconds = if value.starts_with(|c: char| c.is_ascii_digit()) {
        value.parse().ok()?
    } else {
        // The server's own date cancels out clock skew.
        let now = header(response, "date").and_then(|date| parse_http_date(date).ok()).unwrap_or(now);
        parse_http_date(value).ok()?.duration_since(now).ok()?.as_secs_f64()
    };
    Duration::try_from_secs_f64(MAX_RETRY_AFTER.as_secs_f64().min(seconds)).ok()
}

pub(super) fn header<'r>(response: &'r Head, name: &str) -> Option<&'r str> {
    response.headers.get(name)?.to_str().ok()
}

/// Leaves room for the status within the length of a stored error.
const MAX_CHARS: usize = 380;

/// A shorter value is no secret, and redacting it would garble the text.
const MIN_SECRET_BYTES: usize = 4;

/// Redacts before it truncates, so that no start of a secret remains.
pub(super) fn excerpt(body: &[u8], mut secrets: Vec<String>) -> String {
    let mut text = String::from_utf8_lossy(body).into_owned();
    secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    for secret in secrets {
        // Some JSON encoders escape these characters of base64.
        for form in [secret.replace('/', "\\/"), secret.replace('+', "\\u002B"), secret] {
            text = text.replace(&form, "***");
        }
    }
    let text = without_url_secrets(&text);
    let text = text.split(is_blank).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None if text.is_empty() => "(empty)".to_owned(),
        None => text,
    }
}

/// Whitespace, control characters, byte-order marks and bidirectional overrides.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || c.is_control() || matches!(c, '\u{feff}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

//! Reads query strings and forms, and rejects what it cannot read with a page.

use axum::body::{Body, to_bytes};
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use percent_encoding::percent_decode;
use serde::de::DeserializeOwned;

use super::failure::Failure;

/// The largest message, 4 MiB, after percent-encoding and with room for the other fields.
const MAX_FORM_BYTES: usize = 16 << 20;

/// The query string. An empty parameter counts as absent, since forms submit their empty fields.
pub(super) struct Params<T>(pub(super) T);

/// A posted form.
pub(super) struct Fields<T>(pub(super) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Params<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        let pairs = parts.uri.query().unwrap_or_default().split('&');
        let query = pairs.filter(|pair| pair.split_once('=').is_some_and(|(_, value)| !value.is_empty()));
        decode(query.collect::<Vec<_>>().join("&").as_bytes(), "address").map(Self)
    }
}

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for Fields<T> {
    type Rejection = Failure;

    async fn from_request(request: Request<Body>, _: &S) -> Result<Self, Failure> {
        let body = to_bytes(request.into_body(), MAX_FORM_BYTES).await.map_err(|_| {
            let text = format!("The form is incomplete, or larger than {} MiB. Send less.", MAX_FORM_BYTES >> 20);
            Failure::new(StatusCode::PAYLOAD_TOO_LARGE, text)
        })?;
        decode(&body, "form").map(Self)
    }
}

fn decode<T: DeserializeOwned>(encoded: &[u8], what: &str) -> Result<T, Failure> {
    // The parser would replace invalid UTF-8, and PostgreSQL rejects NUL.
    if !percent_decode(encoded).decode_utf8().is_ok_and(|text| !text.contains('\0')) {
        return Err(Failure::invalid(format!("The {what} contains NUL or is not UTF-8. Correct it.")));
    }
    serde_urlencoded::from_bytes(encoded).map_err(|error| {
        Failure::invalid(format!("The {what} is not valid ({error}). Correct it, or start from the overview."))
    })
}

/// A text field without surrounding whitespace, unless it is blank.
pub(super) fn optional(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}

pub(super) fn reason(text: &str) -> Result<&str, Failure> {
    const MAX_CHARS: usize = 1_000;
    optional(text).filter(|text| text.chars().count() <= MAX_CHARS).ok_or_else(|| {
        Failure::invalid(format!("The audit log needs a reason of 1 to {MAX_CHARS} characters. Enter one."))
    })
}

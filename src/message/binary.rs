//! Binary bodies. One is stored, and sent wherever only text is allowed, as a text body in Base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The header that marks a binary body. Its value is the content type.
pub(crate) const BINARY_HEADER: &str = "outbox-binary";

/// The content type of bytes that declare none.
#[cfg(feature = "kafka")]
pub(crate) const ANY: &str = "application/octet-stream";

/// A message has the header `outbox-binary`, but its body is not Base64.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the header {BINARY_HEADER} is set, but the body is not Base64: replace the body, or remove the header")]
#[non_exhaustive]
pub struct NotBase64;

/// A body cannot be empty, so zero bytes are one line break.
pub(crate) fn encode(bytes: &[u8]) -> String {
    if bytes.is_empty() { "\n".to_owned() } else { STANDARD.encode(bytes) }
}

/// Ignores whitespace, with which PostgreSQL and `base64` wrap their lines.
pub(crate) fn decode(body: &str) -> Result<Vec<u8>, NotBase64> {
    let symbols: Vec<_> = body.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    STANDARD.decode(symbols).map_err(|_| NotBase64)
}

/// The bytes of a body that has the header. `None` for JSON that is not Base64: producers were free to use
/// the header's name before binary bodies existed.
pub(crate) fn decode_unless_json(body: &str) -> Result<Option<Vec<u8>>, NotBase64> {
    match decode(body) {
        Err(NotBase64) if serde_json::from_str::<serde::de::IgnoredAny>(body).is_ok() => Ok(None),
        bytes => bytes.map(Some),
    }
}

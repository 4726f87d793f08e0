//! The start of a response body, made safe to store and to print.

use std::cmp::Reverse;

/// Leaves room for the status within the length of a stored error.
const MAX_CHARS: usize = 380;

/// A shorter value is no secret, and redacting it would garble the text.
const MIN_SECRET_BYTES: usize = 4;

/// Redacts before it truncates, so that no start of a secret remains.
pub(super) fn of(body: &[u8], mut secrets: Vec<String>) -> String {
    let mut text = String::from_utf8_lossy(body).into_owned();
    secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    for secret in secrets {
        // Some JSON encoders escape these characters of base64.
        for form in [secret.replace('/', "\\/"), secret.replace('+', "\\u002B"), secret] {
            text = text.replace(&form, "***");
        }
    }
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

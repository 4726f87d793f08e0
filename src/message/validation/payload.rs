//! What PostgreSQL stores as `jsonb` and SQS takes as a body. Pure.

use super::{InvalidMessage, MAX_BYTES, refused_character};

/// With the default `max_stack_depth`, PostgreSQL fails at about 15,000 levels, depending on the
/// build. This limit is higher, so that nothing is rejected that such a server stores.
const MAX_DEPTH: usize = 20_000;
const TOO_DEEP: &str = "nested too deeply";

/// Validates a payload, independently of the headers.
///
/// # Errors
/// It is not a single JSON value, contains a character that PostgreSQL or SQS rejects, or exceeds
/// the maximum SQS message size.
pub(crate) fn check_payload(payload: &str) -> Result<(), InvalidMessage> {
    let size = payload_size(payload, MAX_BYTES)?;
    if size > MAX_BYTES { Err(InvalidMessage::TooLarge { size }) } else { Ok(()) }
}

/// Validates a JSON payload. Returns a lower bound of its size, or 0 if it clearly fits in `room`.
pub(crate) fn payload_size(payload: &str, room: usize) -> Result<usize, InvalidMessage> {
    serde_json::from_str::<serde::de::IgnoredAny>(payload)
        .map_err(|error| InvalidMessage::PayloadNotJson(error.to_string()))?;
    if payload.len() > 2 * MAX_DEPTH && depth(payload) > MAX_DEPTH {
        return Err(InvalidMessage::PayloadNotJson(TOO_DEEP.to_owned()));
    }
    if has_nul_escape(payload) {
        return Err(InvalidMessage::NulCharacter("payload"));
    }
    if let Some(character) = refused_in_json(payload) {
        return Err(InvalidMessage::PayloadCharacter(character));
    }
    Ok(least_size(payload, room))
}

/// Validates the characters of a text body, and returns its size.
pub(crate) fn text_body_size(body: &str) -> Result<usize, InvalidMessage> {
    match refused_character(body) {
        Some((_, character)) => Err(InvalidMessage::PayloadCharacter(character)),
        None if body.is_empty() => Err(InvalidMessage::Empty("payload")),
        None => Ok(body.len()),
    }
}

/// The text of [`InvalidMessage::PayloadNotJson`].
pub(super) fn describe_invalid(cause: &str) -> String {
    if cause == TOO_DEEP {
        format!("payload is nested more than {MAX_DEPTH} levels deep: flatten it, or send it as a text body")
    } else {
        format!("payload is not JSON ({cause}): give one JSON value")
    }
}

/// The maximum nesting of valid JSON.
fn depth(json: &str) -> usize {
    let (mut depth, mut deepest, mut in_string) = (0_usize, 0, false);
    let mut bytes = json.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => depth += 1,
            b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// Whether JSON text has an escaped UTF-16 surrogate, paired or not.
#[cfg(feature = "dispatcher")]
pub(crate) fn has_surrogate_escape(json: &str) -> bool {
    escapes(json).any(|code| matches!(code, 0xD800..=0xDFFF))
}

/// Whether JSON text has the escape `\u0000`: legal JSON, refused by `jsonb`.
fn has_nul_escape(json: &str) -> bool {
    escapes(json).any(|code| code == 0)
}

/// The first character that the text of the `jsonb` value will hold and SQS refuses. Control characters stay escapes
/// there; of all others only U+FFFE and U+FFFF are none of XML 1.0.
fn refused_in_json(json: &str) -> Option<char> {
    let escaped = || escapes(json).find(|code| matches!(code, 0xFFFE | 0xFFFF)).and_then(char::from_u32);
    refused_character(json).map(|(_, character)| character).or_else(escaped)
}

/// The codes of the `\uXXXX` escapes in JSON text.
fn escapes(json: &str) -> impl Iterator<Item = u32> + '_ {
    let bytes = json.as_bytes();
    let mut escaped = false;
    bytes.iter().enumerate().filter_map(move |(at, byte)| {
        let is_code = escaped && *byte == b'u';
        escaped = *byte == b'\\' && !escaped;
        let digits = is_code.then(|| json.get(at + 1..at + 5)).flatten()?;
        u32::from_str_radix(digits, 16).ok()
    })
}

/// The fewest bytes that the text of this `jsonb` value can have: never more than it has, so that nothing is refused
/// that would fit. PostgreSQL drops white space and all but the last of equal keys, and writes numbers in its own way.
fn least_size(json: &str, room: usize) -> usize {
    // It adds at most a space to each comma and colon.
    if json.len() <= room / 2 {
        return 0;
    }
    serde_json::from_str(json).map_or(0, |value| least_size_of(&value))
}

fn least_size_of(value: &serde_json::Value) -> usize {
    use serde_json::Value::{Array, Bool, Null, Number, Object, String};
    let between = |members: usize| 2 * members.saturating_sub(1);
    match value {
        Null | Bool(true) => 4,
        Bool(false) => 5,
        Number(number) => number.as_i64().map_or(1, |integer| integer.to_string().len()),
        String(text) => text_size(text),
        Array(items) => 2 + between(items.len()) + items.iter().map(least_size_of).sum::<usize>(),
        Object(members) => {
            let sizes = members.iter().map(|(name, value)| text_size(name) + 2 + least_size_of(value));
            2 + between(members.len()) + sizes.sum::<usize>()
        }
    }
}

/// With quotes and escapes, which PostgreSQL writes as everybody does.
fn text_size(text: &str) -> usize {
    let escapes = text.bytes().map(|byte| match byte {
        b'"' | b'\\' | 0x08 | 0x09 | 0x0A | 0x0C | 0x0D => 1,
        0x00..=0x1F => 5,
        _ => 0,
    });
    2 + text.len() + escapes.sum::<usize>()
}

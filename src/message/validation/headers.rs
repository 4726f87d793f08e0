//! Validates headers given as JSON.

use std::collections::BTreeMap;

use super::{InvalidMessage, check_new_attributes};

/// Validates JSON headers, independently of the payload and of the room that an ordered message must leave.
///
/// # Errors
/// They are not a JSON object with string values, or PostgreSQL or SQS would reject them.
pub(crate) fn check_headers(headers: &str) -> Result<(), InvalidMessage> {
    let headers: BTreeMap<String, String> =
        serde_json::from_str(headers).map_err(|_what_it_holds| InvalidMessage::HeadersNotTexts)?;
    if headers.iter().any(|(name, value)| name.contains('\0') || value.contains('\0')) {
        return Err(InvalidMessage::NulCharacter("headers"));
    }
    // Both of them were checked when the message was written.
    let (event_type, aggregate_type) = ("event", "type");
    let headers = headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    check_new_attributes(event_type, aggregate_type, headers, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_an_object_of_texts_that_sqs_takes() {
        for good in ["{}", r#"{"trace": "00-abc", "cause": "17"}"#] {
            assert_eq!(check_headers(good), Ok(()), "{good}");
        }
        for no_texts in ["", "[]", "null", r#""trace""#, r#"{"trace": 1}"#, r#"{"trace": null}"#, "{} {}"] {
            assert_eq!(check_headers(no_texts), Err(InvalidMessage::HeadersNotTexts), "{no_texts}");
        }
        for refused in
            [r#"{"trace": ""}"#, r#"{"a b": "c"}"#, r#"{"outbox-id": "1"}"#, r#"{"a": "\u0000"}"#, r#"{"a": "\u0001"}"#]
        {
            assert!(!matches!(check_headers(refused), Ok(()) | Err(InvalidMessage::HeadersNotTexts)), "{refused}");
        }
    }
}

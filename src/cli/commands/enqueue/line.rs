//! One line of standard input: a JSON object that becomes a message.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::config::input::time::time;
use crate::display::text::shortened;
use crate::message::NewMessage;
use crate::message::validation::json;

/// Longer keys are truncated in errors.
const MAX_KEY_CHARS: usize = 64;

/// The keys that a line may contain.
const KEYS: [&str; 7] =
    ["aggregate_type", "aggregate_id", "event_type", "payload", "headers", "available_at", "ordered"];

/// Values stay the text that they are: no digit of a number may change.
type Members<'a> = BTreeMap<String, &'a RawValue>;

/// Reads a line. The error says what is wrong with it, and at which key.
pub(super) fn message(line: &str) -> Result<NewMessage, String> {
    let members: Members<'_> = serde_json::from_str(line).map_err(|error| explained(&error))?;
    json::check(line).map_err(|reason| format!("it {reason}"))?;

    if let Some(key) = members.keys().find(|key| !KEYS.contains(&key.as_str())) {
        return Err(format!("the key `{}` is unknown: use {}", shortened(key, MAX_KEY_CHARS), KEYS.join(", ")));
    }

    let value = |key: &str| members.get(key).copied().ok_or_else(|| format!("the key `{key}` is missing"));
    let name = |key| text(key, value(key)?);
    // null is as good as nothing
    let given = |key| members.get(key).map(|value| value.get()).filter(|value| *value != "null");

    let available_at = given("available_at").map(|value| {
        let value: String = serde_json::from_str(value).unwrap_or_default();
        time(&value).map_err(|remedy| format!("`available_at` is not a timestamp: {remedy}"))
    });
    let ordered = given("ordered").map(|value| {
        serde_json::from_str(value)
            .map_err(|_| "`ordered` is not a boolean: use true or false, without quotes".to_owned())
    });

    let message = NewMessage {
        aggregate_type: name("aggregate_type")?,
        aggregate_id: name("aggregate_id")?,
        event_type: name("event_type")?,
        payload: value("payload")?.get().to_owned(),
        headers: given("headers").map_or_else(|| Ok(BTreeMap::new()), headers)?,
        available_at: available_at.transpose()?,
        ordered: ordered.unwrap_or(Ok(true))?,
    };
    message.validate().map_err(|error| error.to_string())?;
    Ok(message)
}

fn headers(value: &str) -> Result<BTreeMap<String, String>, String> {
    let headers: Members<'_> = serde_json::from_str(value)
        .map_err(|_| r#"`headers` is not an object: expected {"NAME": "VALUE"}"#.to_owned())?;
    let read = |(name, value): (String, _)| {
        let value = text(&format!("headers.{}", shortened(&name, MAX_KEY_CHARS)), value)?;
        Ok((name, value))
    };
    headers.into_iter().map(read).collect()
}

fn text(key: &str, value: &RawValue) -> Result<String, String> {
    let is_number = value.get().starts_with(|c: char| c == '-' || c.is_ascii_digit());
    let what = if is_number { "a number" } else { "not a string" };
    serde_json::from_str(value.get()).map_err(|_| format!("`{key}` is {what}: use a quoted string"))
}

/// For `serde_json` every line is line 1.
fn explained(error: &serde_json::Error) -> String {
    if error.is_data() {
        return "it is not a JSON object: write one JSON object per line".to_owned();
    }
    let text = error.to_string().replace(&format!(" at line {} column", error.line()), " at column");
    format!("it is not JSON ({text}): write one JSON object per line")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(changes: &str) -> Result<NewMessage, String> {
        let line = format!(r#"{{"aggregate_type":"order","aggregate_id":"order-1","event_type":"e"{changes}}}"#);
        message(&line)
    }

    #[test]
    fn a_time_is_read_as_json_has_it_and_as_psql_prints_it() {
        for time in [
            "2026-12-01T09:30:00.5Z",
            "2026-12-01 09:30:00.5+00",
            "2026-12-01 15:00:00.5+05:30",
            "2026-12-01 04:30:00.5-05",
        ] {
            let read = read(&format!(r#","payload":1,"available_at":"{time}""#)).unwrap();
            assert_eq!(read.available_at.unwrap().to_rfc3339(), "2026-12-01T09:30:00.500+00:00", "{time}");
        }
    }

    #[test]
    fn null_stands_for_nothing_but_in_a_payload() {
        let read = read(r#","payload":null,"headers":null,"available_at":null,"ordered":null"#).unwrap();
        assert_eq!(read, NewMessage::from_json("order", "order-1", "e", "null"));
    }

    #[test]
    fn an_error_names_the_key_that_is_to_blame() {
        for (changes, expected) in [
            ("", "the key `payload` is missing"),
            (r#","payload":1,"header":{}"#, "the key `header` is unknown"),
            (r#","payload":1,"headers":[]"#, "`headers` is not an object"),
            (r#","payload":1,"headers":{"n":1}"#, "`headers.n` is a number"),
            (r#","payload":1,"headers":{"n":true}"#, "`headers.n` is not a string"),
            (
                r#","payload":1,"available_at":"2026-12-01 09:30:00""#,
                "`available_at` is not a timestamp: include the UTC offset",
            ),
            (r#","payload":1,"available_at":1764581400"#, "`available_at` is not a timestamp"),
            (r#","payload":1,"ordered":"no""#, "`ordered` is not a boolean"),
            (r#","payload":{"note":["\ud83c"]}"#, "it contains an unpaired UTF-16 surrogate at `note`"),
            (r#","payload":1,"payload":2"#, "it has the key `payload` twice"),
        ] {
            let error = read(changes).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
        let number = message(r#"{"aggregate_type":"order","aggregate_id":42,"event_type":"e","payload":1}"#);
        assert_eq!(number.unwrap_err(), "`aggregate_id` is a number: use a quoted string");
    }
}

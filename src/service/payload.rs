//! JSON payloads. An error names the field, and never quotes a value.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Deserializer;

/// Fails unless the payload's own type reads back every member that it writes.
pub(super) fn encode<T: Serialize + DeserializeOwned>(payload: &T) -> Result<String, String> {
    let mut json = Vec::new();
    serde_path_to_error::serialize(payload, &mut serde_json::Serializer::new(&mut json))
        .map_err(|error| format!("`{}` cannot be written as JSON: check its `Serialize`", error.path()))?;
    let json = String::from_utf8(json).map_err(|error| error.to_string())?;

    let mut ignored = None;
    let note = |path: serde_ignored::Path<'_>| ignored = Some(path.to_string());
    let read_back: T = serde_ignored::deserialize(&mut Deserializer::from_str(&json), note)
        .or_else(|_| decode(&json))
        .map_err(|problem| format!("its own type cannot read it back: {problem}"))?;
    // A struct's tag is ignored too, but nothing is lost with it.
    match ignored.filter(|_| serde_json::to_value(read_back).ok() != serde_json::to_value(payload).ok()) {
        Some(path) => Err(format!("`{path}` is written but never read: make `Serialize` and `Deserialize` agree")),
        None => Ok(json),
    }
}

pub(super) fn decode<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    // Tracking the path allocates for every key, so only a failure pays for it.
    serde_json::from_str(json).map_err(|error| {
        match serde_path_to_error::deserialize::<_, T>(&mut Deserializer::from_str(json)) {
            Err(at) if at.path().iter().len() > 0 => format!("`{}`: {}", at.path(), without_values(&error)),
            _ => without_values(&error),
        }
    })
}

/// Keeps only those parts of serde's messages that come from the type.
fn without_values(error: &serde_json::Error) -> String {
    const WITH_EXPECTATION: [&str; 5] =
        ["invalid type", "invalid value", "invalid length", "unknown variant", "unknown field"];

    let text = error.to_string();
    if !error.is_data() {
        return format!("unexpected syntax: {text}");
    }
    let text = text.rsplit_once(" at line ").map_or(&*text, |(text, _position)| text);
    let problem = WITH_EXPECTATION.into_iter().find(|problem| text.starts_with(problem));
    match problem.zip(text.rsplit_once(", expected ")) {
        Some((problem, (_value, expected))) => format!("{problem}, expected {expected}"),
        None if text.starts_with("missing field `") => text.to_owned(),
        None => "its type rejects the value".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Serialize, Deserialize)]
    struct Paid {
        rate: f64,
        carrier: Option<Carrier>,
        at: Option<chrono::NaiveDate>,
    }

    #[derive(Debug, Serialize, Deserialize)]
    enum Carrier {
        Post,
    }

    #[test]
    fn an_error_names_the_field_without_its_value() {
        for (json, expected) in [
            (r#"{"rate": "s3cret, expected s3cret"}"#, "`rate`: invalid type, expected f64"),
            (r#"{"rate": 1, "carrier": "s3cret"}"#, "`carrier`: unknown variant, expected `Post`"),
            (r#"{"rate": 1, "at": "s3cret"}"#, "`at`: its type rejects the value"),
            ("{}", "missing field `rate`"),
            (r#"{"rate": 1} s3cret"#, "unexpected syntax: trailing characters at line 1 column 13"),
        ] {
            assert_eq!(decode::<Paid>(json).unwrap_err(), expected);
        }
    }

    #[test]
    fn the_tag_of_a_struct_is_no_loss() {
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "type")]
        struct Tagged {
            cents: i64,
        }

        assert_eq!(encode(&Tagged { cents: 1 }).unwrap(), r#"{"type":"Tagged","cents":1}"#);
    }

    #[test]
    fn a_number_that_json_lacks_is_rejected() {
        let error = encode(&Paid { rate: f64::NAN, carrier: None, at: None }).unwrap_err();
        assert_eq!(error, "its own type cannot read it back: `rate`: invalid type, expected f64");
    }
}

//! JSON payloads. An error names the field, and never quotes a value.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Deserializer;

use self::outline::Outline;

mod outline;

/// Fails only if its own type cannot read it at all. That is for a call's result, which must not be lost.
#[cfg(feature = "dispatcher")]
pub(super) fn encode_readable<T: Serialize + DeserializeOwned>(value: &T) -> Result<String, String> {
    let json = write(value)?;
    decode::<T>(&json).map_err(|problem| format!("its own type cannot read it back: {problem}"))?;
    Ok(json)
}

/// Fails unless the payload's own type reads back what it writes.
pub(super) fn encode<T: Serialize + DeserializeOwned>(payload: &T) -> Result<String, String> {
    let json = write(payload)?;

    let mut ignored = None;
    let note = |path: serde_ignored::Path<'_>| ignored = Some(path.to_string());
    let read_back: T = serde_ignored::deserialize(&mut Deserializer::from_str(&json), note)
        .or_else(|_| decode(&json))
        .map_err(|problem| format!("its own type cannot read it back: {problem}"))?;

    let (sent, arrived) = (outline(payload)?, outline(&read_back)?);
    // A struct's tag is ignored too, but nothing is lost with it.
    if sent.differences(&arrived).next().is_none() {
        return Ok(json);
    }
    if let Some(path) = ignored {
        return Err(format!("`{path}` is written but never read: make `Serialize` and `Deserialize` agree"));
    }

    // A serializer that hashes or encrypts a field changes it on every trip, on purpose. A loss happens only once.
    let Ok(read_twice) = decode::<T>(&write(&read_back)?) else { return Ok(json) };
    let arrived_twice = outline(&read_twice)?;

    // So does a field that is lost, and gets a random default. But that differs between two readings of one JSON.
    let (same_reading, other_reading) = (outline(&read_back)?, outline(&decode::<T>(&json)?)?);
    let is_random = |path| arrived.agrees_at(path, &same_reading) && !arrived.agrees_at(path, &other_reading);

    let lost = sent.differences(&arrived).find(|path| arrived.agrees_at(path, &arrived_twice) || is_random(path));
    lost.map_or(Ok(json), |path| Err(would_change(path)))
}

fn write(payload: &impl Serialize) -> Result<String, String> {
    let mut json = Vec::new();
    serde_path_to_error::serialize(payload, &mut serde_json::Serializer::new(&mut json))
        .map_err(|error| format!("`{}` cannot be written as JSON: check its `Serialize`", error.path()))?;
    String::from_utf8(json).map_err(|error| error.to_string())
}

fn outline(payload: &impl Serialize) -> Result<Outline, String> {
    Outline::of(payload).map_err(|_| "it cannot be written as JSON: check its `Serialize`".to_owned())
}

fn would_change(path: &str) -> String {
    let subject = if path.is_empty() { "it".to_owned() } else { format!("`{path}`") };
    format!(
        "{subject} would not arrive as it was sent: JSON has no NaN, infinity or `Some(None)`, and `Serialize` and \
         `Deserialize` must agree"
    )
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
    use std::collections::{HashMap, HashSet};

    use serde::{Deserialize, Serializer};
    use serde_json::{Value, json};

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

    #[derive(Serialize, Deserialize)]
    struct Field<T> {
        value: T,
    }

    #[track_caller]
    fn assert_changes<T: Serialize + DeserializeOwned>(value: T, path: &str) {
        assert_eq!(encode(&Field { value }).unwrap_err(), would_change(path));
    }

    #[test]
    fn a_value_that_would_arrive_as_none_is_rejected() {
        assert_changes(Some(f64::NAN), "value");
        assert_changes(Some(f32::NEG_INFINITY), "value");
        assert_changes(Some(None::<u8>), "value");
        assert_changes(vec![None, Some(1.0), Some(f64::NAN)], "value[]");
        assert_changes(HashMap::from([("rate".to_owned(), Some(f64::NAN))]), "value.rate");
    }

    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(rename(serialize = "couponCode"))]
        coupon: Option<String>,
        #[serde(default, rename(deserialize = "amount"))]
        cents: i64,
    }

    #[test]
    fn a_field_that_is_renamed_one_way_is_rejected_wherever_it_is() {
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "kind")]
        enum Tagged {
            Paid(Renamed),
        }

        #[derive(Serialize, Deserialize)]
        struct Flat {
            #[serde(flatten)]
            inner: Renamed,
        }

        let with_coupon = || Renamed { coupon: Some("s3cret".to_owned()), cents: 0 };
        assert_changes(Tagged::Paid(with_coupon()), "value.couponCode");
        assert_changes(Tagged::Paid(Renamed { coupon: None, cents: 5 }), "value.cents");
        assert_changes(Flat { inner: with_coupon() }, "value.couponCode");
        assert!(encode(&with_coupon()).unwrap_err().contains("is written but never read"));
    }

    #[test]
    fn sets_small_floats_skipped_fields_and_json_nulls_pass() {
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "type")]
        struct Harmless {
            tags: HashSet<u32>,
            prices: HashMap<u128, f32>,
            #[serde(skip)]
            _cached: u8,
            #[serde(skip_serializing_if = "Option::is_none")]
            absent: Option<u8>,
            document: Value,
            metadata: Option<Value>,
        }

        let harmless = Harmless {
            tags: (0..100).collect(),
            prices: HashMap::from([(u128::MAX, 0.1), (1, 16_777_216.0)]),
            _cached: 1,
            absent: None,
            document: json!({"a": null, "b": [null, 1, -1, 0.1, -0.0]}),
            metadata: Some(Value::Null),
        };
        assert_eq!(encode(&harmless).err(), None);
    }

    #[test]
    fn a_random_default_hides_no_lost_field() {
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "kind")]
        enum Payment {
            Charge {
                #[serde(rename(serialize = "chargeId"), default = "random_id")]
                id: u64,
            },
        }

        fn random_id() -> u64 {
            std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0)
        }

        assert_changes(Payment::Charge { id: 7 }, "value.chargeId");
    }

    #[test]
    fn a_serializer_may_convert_its_field_but_hides_no_other_loss() {
        fn digest<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_str(&format_args!("digest of {text}"))
        }

        #[derive(Serialize, Deserialize)]
        struct Customer {
            #[serde(serialize_with = "digest")]
            email: String,
            score: Option<f64>,
        }

        let customer = |score| Customer { email: "a".to_owned(), score };
        assert_eq!(encode(&customer(None)).unwrap(), r#"{"email":"digest of a","score":null}"#);
        assert_changes(customer(Some(f64::NAN)), "value.score");
    }
}

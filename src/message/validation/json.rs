//! JSON text that PostgreSQL would reject, or silently change.

use std::borrow::Cow;
use std::collections::HashSet;

/// An object that is still open.
#[derive(Default)]
struct Object<'a> {
    keys: HashSet<Cow<'a, str>>,
    /// Whose value is next.
    key: Cow<'a, str>,
}

/// Checks valid JSON for duplicate keys, of which `jsonb` keeps the last, and unpaired surrogates.
///
/// # Errors
/// A description that follows a subject, as in "the payload ...".
pub(crate) fn check(json: &str) -> Result<(), String> {
    let mut objects: Vec<Object<'_>> = Vec::new();
    let mut rest = json;

    while let Some(at) = rest.find(['{', '}', '"']) {
        let (sign, behind) = (rest.as_bytes()[at], &rest[at + 1..]);
        rest = behind;
        match sign {
            b'{' => objects.push(Object::default()),
            b'}' => drop(objects.pop()),
            _ => {
                let (text, end) = behind.split_at(length(behind));
                rest = end.get(1..).unwrap_or_default();
                let text = unescaped(text).ok_or_else(|| unpaired_surrogate(objects.last()))?;
                let is_key = rest.trim_ascii_start().starts_with(':');
                if let Some(object) = objects.last_mut().filter(|_| is_key) {
                    if !object.keys.insert(text.clone()) {
                        let key = shown(&text);
                        return Err(format!(
                            "has the key `{key}` twice in one object, and one would be lost: keep one"
                        ));
                    }
                    object.key = text;
                }
            }
        }
    }
    Ok(())
}

/// Whether valid JSON has a number that `jsonb` would change: it drops the sign of `-0.0`, and makes an integer
/// of `1e16`. It also spells out `1e-7`, but that reads as the same float.
pub(crate) fn has_number_that_jsonb_changes(json: &str) -> bool {
    let mut rest = json;
    while let Some(at) = rest.find(|sign: char| sign == '"' || sign == '-' || sign.is_ascii_digit()) {
        rest = &rest[at..];
        if let Some(behind) = rest.strip_prefix('"') {
            rest = behind.get(length(behind) + 1..).unwrap_or_default();
            continue;
        }

        let end = rest.find(|sign: char| !sign.is_ascii_digit() && !"+-.eE".contains(sign)).unwrap_or(rest.len());
        let (number, behind) = rest.split_at(end);
        let is_negative_zero = number.starts_with("-0") && number.trim_matches(['-', '0', '.']).is_empty();
        let is_scaled_up = number.split_once(['e', 'E']).is_some_and(|(_, exponent)| !exponent.starts_with('-'));
        if is_negative_zero || is_scaled_up {
            return true;
        }
        rest = behind;
    }
    false
}

/// Truncates a key for an error message.
fn shown(key: &str) -> String {
    key.chars().take(64).collect()
}

fn unpaired_surrogate(object: Option<&Object<'_>>) -> String {
    let place = object.map_or_else(String::new, |object| format!(" at `{}`", shown(&object.key)));
    format!("contains an unpaired UTF-16 surrogate{place}, such as a truncated emoji: complete or remove it")
}

/// Up to the quote that ends this string.
fn length(text: &str) -> usize {
    let mut is_escaped = false;
    let ends = |byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    };
    text.bytes().position(ends).unwrap_or(text.len())
}

/// The text that a string means: `a` and `\u0061` are one. `None`: an escape is half of a pair, and its other half is missing.
fn unescaped(text: &str) -> Option<Cow<'_, str>> {
    if !text.contains('\\') {
        return Some(text.into());
    }
    serde_json::from_str(&format!("\"{text}\"")).ok().map(Cow::Owned)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_duplicate_key_is_named_at_any_depth() {
        for (text, key) in [
            (r#"{"amount":100,"amount":250}"#, "amount"),
            (r#"{"lines":[{"id":1},{"id":2,"x":"}","id" : 3}]}"#, "id"),
            (r#"{"a":{"b":{}, "b":null}}"#, "b"),
            (r#"{"a":1,"\u0061":2}"#, "a"),
            (r#"{"say \"a\"":1,"say \"a\"":2}"#, r#"say "a""#),
        ] {
            assert!(check(text).unwrap_err().contains(&format!("`{key}` twice")), "{text}");
        }
    }

    #[test]
    fn equal_keys_of_different_objects_and_equal_values_are_fine() {
        for text in [
            r#"[{"a":1},{"a":1}]"#,
            r#"{"a":{"a":{"a":"a"}},"b":["a","a"]}"#,
            r#"{"a":"\"a\":","b":"a","A":"{\\"}"#,
            r#"[1e400,"x","x"]"#,
            r#""text""#,
            "7",
        ] {
            assert_eq!(check(text), Ok(()), "{text}");
        }
    }

    #[test]
    fn an_unpaired_surrogate_is_found_with_its_key() {
        for (text, place) in [
            (r#""\ud83c""#, "surrogate,"),
            (r#"{"a":{"b":1},"c":"x\udf81"}"#, "surrogate at `c`,"),
            (r#"{"a":[{"b":1},"\ud83c\ud83c"]}"#, "surrogate at `a`,"),
        ] {
            assert!(check(text).unwrap_err().contains(place), "{text}");
        }
        assert_eq!(check(r#"{"a":"\ud83c\udf81 \\ud83c"}"#), Ok(()));
    }

    #[test]
    fn only_negative_zero_and_large_floats_are_changed_by_jsonb() {
        for changed in ["-0.0", "-0", r#"{"a\"":[1,-0.0]}"#, "[1e16]", "-1.5E+300"] {
            assert!(has_number_that_jsonb_changes(changed), "{changed}");
        }
        for kept in ["0.0", "-0.01", "-10", "1e-7", "[true,false,10]", r#"{"1e5":"\" -0.0"}"#] {
            assert!(!has_number_that_jsonb_changes(kept), "{kept}");
        }
    }

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(json!(null)),
            any::<i32>().prop_map(|n| json!(n)),
            "\\PC{0,6}|[\\\\\"{}:,]{0,6}".prop_map(|s| json!(s))
        ];
        leaf.prop_recursive(4, 32, 4, |inner| {
            let members = prop::collection::btree_map("[ab\\\\\"{}:é]{0,2}", inner.clone(), 0..4);
            prop_oneof![
                prop::collection::vec(inner, 0..4).prop_map(Value::from),
                members.prop_map(|members| json!(members))
            ]
        })
    }

    proptest! {
        #[test]
        fn only_duplicate_keys_are_rejected(value in value()) {
            let text = value.to_string();
            prop_assert_eq!(check(&text), Ok(()));
            let twice = format!(r#"[{text},{{"again":{text},"again":{text}}}]"#);
            prop_assert!(check(&twice).is_err());
        }
    }
}

//! Indents JSON without parsing its values, so that no digit, escape or key order changes.

use serde::de::IgnoredAny;

/// Deeper levels get no line of their own, which bounds the size of the result.
const MAX_DEPTH: usize = 8;

/// Text that is not JSON is returned unchanged.
pub(crate) fn indented(json: &str) -> String {
    if serde_json::from_str::<IgnoredAny>(json).is_err() {
        return json.to_owned();
    }

    let mut out = String::with_capacity(json.len());
    let (mut depth, mut is_quoted, mut is_escaped, mut previous) = (0, false, false, ' ');
    for c in json.chars() {
        if is_quoted {
            (is_quoted, is_escaped) = (is_escaped || c != '"', !is_escaped && c == '\\');
            out.push(c);
            continue;
        }

        if c.is_ascii_whitespace() {
            continue;
        }

        let (has_opened, closes) = (matches!(previous, '{' | '['), matches!(c, '}' | ']'));
        if (has_opened != closes || previous == ',') && depth <= MAX_DEPTH {
            out.push('\n');
            out.extend(std::iter::repeat_n("  ", depth - usize::from(closes)));
        } else if previous == ':' {
            out.push(' ');
        }

        depth = depth + usize::from(matches!(c, '{' | '[')) - usize::from(closes);
        (is_quoted, previous) = (c == '"', c);
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_spelling() {
        let json = r#"{"b" :[1.10,12345678901234567890123, {}], "a":"x\\\"{, :\\"}"#;
        let expected =
            "{\n  \"b\": [\n    1.10,\n    12345678901234567890123,\n    {}\n  ],\n  \"a\": \"x\\\\\\\"{, :\\\\\"\n}";
        assert_eq!(indented(json), expected);
    }

    #[test]
    fn other_text_is_unchanged() {
        assert_eq!(indented("]] {a,  b"), "]] {a,  b");
    }

    #[test]
    fn deep_nesting_does_not_inflate_the_text() {
        let json = "[".repeat(20_000) + &"]".repeat(20_000);
        assert!(indented(&json).len() < json.len() + 500);
    }
}

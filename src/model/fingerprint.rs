//! Groups error messages by cause.
//!
//! Errors contain ids, sizes, times and quoted values. Without those, thousands of distinct errors
//! often reduce to a few.

use sha2::{Digest as _, Sha256};

use crate::model::outcome::{RESPONSE, without_response, without_verdict};

/// Stands for what was removed.
const REMOVED: &str = "*";

/// How much of a normalized response counts. Where its stored text ends depends on the ids in it.
const RESPONSE_CHARS: usize = 200;

/// Pairs of quotes. The apostrophe is among them only where it does not stand inside of a word.
const QUOTES: [(char, char); 6] = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’'), ('«', '»')];

/// An error text without ids, numbers and quoted parts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint {
    text: String,
    /// Set if the text lacks what a handler has said, so that the key cannot be computed from it.
    stored_key: Option<String>,
}

impl Fingerprint {
    /// Replaces each quoted part and each word containing a digit with `*`, and collapses
    /// whitespace. A handler's response keeps its status, and the words in its JSON strings.
    #[must_use]
    pub fn of(error: &str) -> Self {
        Self::verbatim(of_response(error).unwrap_or_else(|| normalized(error)))
    }

    /// The key of an error's cause, if some readers cannot compute it, because they lack the handler's text.
    pub(crate) fn key_to_store(error: &str) -> Option<String> {
        error.contains(RESPONSE).then(|| Self::of(without_verdict(error)).key())
    }

    /// The cause of an error whose text is withheld, with the key that those see who may read it.
    pub(crate) fn of_withheld(error: &str, key: &str) -> Self {
        let summary = Self::of(without_verdict(error));
        let text = format!("{}{RESPONSE}(withheld, cause {key})", without_response(&summary.text));
        Self { text, stored_key: Some(key.to_owned()) }
    }

    /// For a text whose names are the cause.
    pub(crate) const fn verbatim(text: String) -> Self {
        Self { text, stored_key: None }
    }

    /// Whether this is its key or its text.
    pub(crate) fn is(&self, key_or_text: &str) -> bool {
        self.text == key_or_text || self.key().eq_ignore_ascii_case(key_or_text)
    }

    /// Whether this text may be an error with this fingerprint, or a part of one.
    pub(crate) fn resembles(&self, text: &str) -> bool {
        let own = words(&self.text);
        let overlaps = |other: &String| !other.is_empty() && (own.contains(other) || other.contains(&own));
        !own.is_empty() && [words(text), words(&Self::of(text).text)].iter().any(overlaps)
    }

    /// The normalized error message.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The short key that operators use: the first eight hexadecimal digits of its SHA-256.
    #[must_use]
    pub fn key(&self) -> String {
        if let Some(key) = &self.stored_key {
            return key.clone();
        }
        let digest = Sha256::digest(self.text.as_bytes());
        format!("{:08x}", u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]))
    }
}

/// In lower case, without punctuation and without words that contain a digit.
fn words(text: &str) -> String {
    let words = text.split(|c: char| !c.is_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty() && !word.contains(char::is_numeric)).collect();
    words.join(" ").to_lowercase()
}

fn normalized(text: &str) -> String {
    let text = without_quoted(text);
    let previous_words = std::iter::once("").chain(text.split_whitespace());
    let word =
        |(word, previous): (&str, &str)| if previous == "(SQLSTATE" { word.to_owned() } else { without_ids(word) };
    text.split_whitespace().zip(previous_words).map(word).collect::<Vec<_>>().join(" ")
}

/// `None` unless the error has the form `... HTTP 500 ...; response: ...`.
fn of_response(error: &str) -> Option<String> {
    let (summary, body) = error.split_once(RESPONSE)?;
    let (context, status) = summary.split_at(summary.find("HTTP ")?);
    let (status, reason) = status.split_at_checked("HTTP 500".len())?;
    let body = if body.starts_with(['{', '[', '"']) { normalized(&json_words(body)) } else { normalized(body) };
    let body: String = body.chars().take(RESPONSE_CHARS).collect();
    let summary = format!("{} {status} {}", normalized(context), normalized(reason));
    Some(format!("{}{RESPONSE}{}", summary.trim(), body.trim_end()))
}

/// Removes one level of quoting from JSON, which may be truncated. Its strings hold the cause.
fn json_words(json: &str) -> String {
    let parts = json.split("\\\"").map(|part| part.replace("\":", ": ").replace('"', ""));
    parts.collect::<Vec<_>>().join("\"")
}

fn without_quoted(text: &str) -> String {
    let mut left = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let after = &rest[c.len_utf8()..];
        let end = QUOTES.iter().find(|(open, _)| *open == c).and_then(|(_, close)| end_of_quoted(*close, &left, after));
        if let Some(end) = end {
            left.push_str(REMOVED);
            rest = &after[end..];
        } else {
            left.push(c);
            rest = after;
        }
    }
    left
}

/// Where what follows a quoted part begins, if one begins here.
fn end_of_quoted(close: char, before: &str, after: &str) -> Option<usize> {
    // A quote ends at one that is escaped as often: JSON in an error text is quoted twice. Other backslashes in front of
    // that one belong to what is quoted, as in `"C:\\"`.
    let escapes = backslashes_at_end(before);
    let mut ends = after
        .match_indices(close)
        .filter(|(at, _)| backslashes_at_end(&after[..*at]) % (2 * (escapes + 1)) == escapes)
        .map(|(at, _)| at + close.len_utf8());
    if close != '\'' {
        return ends.next();
    }
    let in_word = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || REMOVED.contains(c));
    if in_word(before.chars().next_back()) {
        return None;
    }
    ends.find(|end| !in_word(after[*end..].chars().next()))
}

fn backslashes_at_end(text: &str) -> usize {
    text.len() - text.trim_end_matches('\\').len()
}

/// A run of characters that ids and numbers are made of becomes `*` if it holds a digit. Punctuation at its ends stays.
fn without_ids(word: &str) -> String {
    let mut left = String::with_capacity(word.len());
    let mut rest = word;
    while let Some(c) = rest.chars().next() {
        let end = end_of_run(rest);
        if end == 0 {
            left.push(c);
            rest = &rest[c.len_utf8()..];
            continue;
        }
        let (run, after) = rest.split_at(end);
        rest = after;
        if !run.contains(char::is_numeric) {
            left.push_str(run);
            continue;
        }
        let core = run.trim_matches(|c: char| !c.is_alphanumeric());
        let start = run.find(core).unwrap_or(0);
        left.push_str(&run[..start]);
        left.push_str(REMOVED);
        left.push_str(&run[start + core.len()..]);
    }
    left
}

/// A comma is part of a run only between two digits: `1,048,577`.
fn end_of_run(text: &str) -> usize {
    let mut before = None;
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        let digit = |c: Option<char>| c.is_some_and(char::is_numeric);
        let of_number = c == ',' && digit(before) && digit(chars.peek().map(|(_, next)| *next));
        if !(c.is_alphanumeric() || "-_.:/@+#%~".contains(c) || of_number) {
            return at;
        }
        before = Some(c);
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of(error: &str) -> String {
        Fingerprint::of(error).text().to_owned()
    }

    #[test]
    fn ids_numbers_and_quoted_parts_are_removed() {
        for (error, left) in [
            ("retries exhausted after 12 attempts: timeout", "retries exhausted after * attempts: timeout"),
            ("order-42: total 13.50 EUR at 2026-01-01T00:00:00Z.", "*: total * EUR at *."),
            ("account 'Ann O'Hara' is closed", "account * is closed"),
            ("the queue's key isn't there", "the queue's key isn't there"),
            ("no field `amount` in \"{\\\"a\\\": 1}\"", "no field * in *"),
            ("{\\\"error\\\": \\\"order 7 is closed\\\"}", "{\\*: \\*}"),
            ("request 6f1c0a3e-8a2b-4d7c-9e01-aabbccddeeff (id=77)", "request * (id=*)"),
            ("  line one\n\tline  two ", "line one line two"),
            (r#"no folder "C:\\" and no "\"D:\\\"""#, "no folder * and no *"),
            (r#"{\"path\": \"C:\\\\\"} of \"a \\\"b\\\" c\""#, r"{\*: \*} of \*"),
            ("it failed (SQLSTATE 23505) at row 7", "it failed (SQLSTATE 23505) at row *"),
            ("10.0.0.1:5432 refused", "* refused"),
            ("an “odd” and «odder» one", "an * and * one"),
            ("it's 'open", "it's 'open"),
            ("", ""),
        ] {
            assert_eq!(of(error), left, "{error}");
        }
    }

    #[test]
    fn errors_of_one_cause_have_one_key_of_eight_digits() {
        let key = |error| Fingerprint::of(error).key();
        assert_eq!(key("order-1: 300 bytes"), key("order-77: 1,048,577 bytes"));
        assert_ne!(key("order-1: 300 bytes"), key("order-1: closed"));
        assert_eq!(key(""), "e3b0c442");
    }

    #[test]
    fn a_response_keeps_its_status_and_cause() {
        for (error, left) in [
            ("HTTP 520; response: order-7 failed", "HTTP 520; response: * failed"),
            (
                r#"after 3 attempts: HTTP 400 Bad Request; response: {"error":"account \"Ann\" is closed","id":7}"#,
                "after * attempts: HTTP 400 Bad Request; response: {error: account * is closed,id: *}",
            ),
        ] {
            assert_eq!(of(error), left);
        }
    }

    #[test]
    fn truncated_responses_of_one_cause_are_grouped() {
        let stored = |id| of(&format!("HTTP 500; response: order {id} {}", "stack frame ".repeat(50))[..400]);
        assert_eq!(stored(7), stored(70_000));
    }

    /// Two error texts of one cause: the same words, and ids, numbers and quoted parts of their own.
    fn of_one_cause() -> impl Strategy<Value = (String, String)> {
        let drawn_twice = |pattern: &'static str| (pattern, pattern).boxed();
        let quoted = ("\\PC{0,9}", "\\PC{0,9}").prop_map(|(one, other)| (format!("{one:?}"), format!("{other:?}")));
        let part = prop_oneof![
            3 => "[a-z]{1,8}(n't|'s)?".prop_map(|word| (word.clone(), word)),
            1 => drawn_twice("[0-9]{1,3}(,[0-9]{3}){0,2}(\\.[0-9]{1,9})?"),
            1 => drawn_twice("[a-z]{1,5}[-_:/#][0-9]{1,19}"),
            1 => drawn_twice("[0-9a-f]{7}[0-9](-[0-9a-f]{4}){3}"),
            1 => drawn_twice("'[a-z0-9 \"]{0,9}'|`[^`\\\\]{0,9}`"),
            2 => quoted,
        ];
        let between = proptest::sample::select(vec![" ", ": ", ", ", " (", ") ", "; "]);
        proptest::collection::vec((part, between), 0..9).prop_map(|parts| {
            parts.into_iter().fold((String::new(), String::new()), |(one, other), ((part, its_other), between)| {
                (one + &part + between, other + &its_other + between)
            })
        })
    }

    proptest! {
        #[test]
        fn other_ids_numbers_and_quoted_parts_of_any_length_make_no_other_fingerprint((one, other) in of_one_cause()) {
            prop_assert_eq!(of(&one), of(&other), "{} | {}", one, other);
        }

        #[test]
        fn a_fingerprint_has_no_digit_is_no_longer_and_is_its_own(error in "\\PC*|[a-c0-2 '\"`:.\u{2018}\u{2019}*\\\\-]*") {
            let once = of(&error);
            prop_assert!(!once.contains(char::is_numeric), "{once}");
            prop_assert!(once.len() <= error.len());
            prop_assert_eq!(of(&once), once);
        }
    }
}

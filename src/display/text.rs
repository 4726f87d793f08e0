//! Names, numbers, times and tables for a terminal or a page.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};

use crate::model::shell::is_obeyed;

#[cfg(feature = "cli")]
mod tables;

#[cfg(feature = "cli")]
pub(crate) use tables::{excerpt, fields, fitted, table, wrapped};

/// What no `Duration` can hold is reported as this.
const LONGEST: Duration = Duration::from_hours(100 * 365 * 24);

/// Text from the database or a library, safe on a terminal: line breaks become blanks, and what a terminal would obey and not show becomes
/// visible (an error text may hold escape sequences, a name a mark that turns the rest of its line around).
pub(crate) fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for part in text.split(['\n', '\r']).map(str::trim).filter(|part| !part.is_empty()) {
        if !line.is_empty() {
            line.push(' ');
        }
        for c in part.chars() {
            if is_obeyed(c) { line.extend(c.escape_default()) } else { line.push(c) }
        }
    }
    line
}

/// Like [`one_line`], but points out surrounding whitespace, which makes it a different name.
pub(crate) fn exact_name(name: &str) -> String {
    if name == name.trim() { one_line(name) } else { one_line(&format!("{name:?} (with whitespace)")) }
}

/// The first so many characters, and a mark if there are more.
pub(crate) fn shortened(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// `1 message`, `2 messages`.
pub(crate) fn messages(count: u64) -> String {
    if count == 1 { "1 message".to_owned() } else { format!("{count} messages") }
}

/// A time that an option gave, in a form that reads back as the same time.
pub(crate) fn precise_time(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::AutoSi, true)
}

/// A span of time for people: seconds up to two units, for example `3h 12m`.
pub(crate) fn age(seconds: f64) -> String {
    let whole = Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(LONGEST).as_secs();
    let (days, hours, minutes) = (whole / 86_400, whole / 3_600 % 24, whole / 60 % 60);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{whole}s"),
        (0, 0, minutes) => format!("{minutes}m {}s", whole % 60),
        (0, hours, minutes) => format!("{hours}h {minutes}m"),
        (days, hours, _) => format!("{days}d {hours}h"),
    }
}

/// Names the versions that an exact `--event-type` has left out, if there are any.
pub(crate) fn other_versions(versions: &BTreeSet<String>) -> Option<String> {
    let names: Vec<_> = versions.iter().map(|name| exact_name(name)).collect();
    let names = names.join(", ");
    (!versions.is_empty()).then(|| format!("--event-type matches exactly, so other versions are left out: {names}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_terminal_would_obey_is_seen_instead() {
        for (text, shown) in [
            ("order-\u{202e}7-redro", "order-\\u{202e}7-redro"),
            ("\u{2067}a\u{2069}\u{1b}]0;x\u{7}\u{9b}", "\\u{2067}a\\u{2069}\\u{1b}]0;x\\u{7}\\u{9b}"),
            ("größe 注文 👩\u{200d}🚀", "größe 注文 👩\u{200d}🚀"),
        ] {
            assert_eq!(one_line(text), shown);
        }
    }

    #[test]
    fn a_text_is_cut_only_if_it_is_longer_and_between_characters() {
        assert_eq!(["", "é", "éé", "ééé"].map(|text| shortened(text, 2)), ["", "é", "éé", "éé…"]);
    }

    #[test]
    fn an_age_has_at_most_two_units() {
        let ages = [-1.0, 59.9, 61.0, 3_700.0, 90_000.0, f64::MAX].map(age);
        assert_eq!(ages, ["0s", "59s", "1m 1s", "1h 1m", "1d 1h", "36500d 0h"]);
    }
}

//! Values of options: durations, ids, names.

use std::ffi::OsStr;
use std::fmt;
use std::num::NonZeroU32;
use std::time::Duration;

use clap::builder::{PossibleValue, TypedValueParser};

use crate::message::MessageId;
pub(crate) use crate::model::setting::{bare, database_url, unquoted};

/// Longer than anything sensible, and far inside PostgreSQL's range of dates.
const LONGEST: Duration = Duration::from_hours(100 * 365 * 24);

/// Units that a duration is written in, with their nanoseconds. No minutes: next to seconds they would be hard to compare.
const UNITS: [(&str, u128); 6] = [
    ("d", 86_400_000_000_000),
    ("h", 3_600_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

/// A duration such as `500ms`, `60s` or `7d`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span(pub(crate) Duration);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // a unit without blanks and plurals, so that a default reads like what one would type
        let nanos = self.0.as_nanos();
        let (unit, of_it) =
            UNITS.into_iter().find(|(_, of_it)| nanos > 0 && nanos.is_multiple_of(*of_it)).unwrap_or(("s", 1));
        write!(f, "{}{unit}", nanos / of_it)
    }
}

impl Span {
    /// Any duration, zero included.
    pub(crate) fn any(text: &str) -> Result<Self, String> {
        let text = bare(text);
        // humantime reads `M` as months, but the user may mean minutes.
        if text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") {
            return Err(
                "`M` could be minutes or months: write minutes as 5m, and months as days, for example 150d".to_owned()
            );
        }
        // humantime would read `1 30m` as 130m. A space before three digits separates thousands.
        let digits = |word: &str| word.bytes().take_while(u8::is_ascii_digit).count();
        let mut pairs = text.split_whitespace().zip(text.split_whitespace().skip(1));
        if pairs.any(|(left, right)| left.ends_with(|c: char| c.is_ascii_digit()) && ![0, 3].contains(&digits(right))) {
            return Err("every number needs a unit, for example 1h 30m".to_owned());
        }
        // Each term is checked first, because humantime panics on some sums near `Duration::MAX`.
        let terms = text.as_bytes().chunk_by(|a, b| !a.is_ascii_alphabetic() || b.is_ascii_alphabetic());
        let mut parts = terms.filter_map(|term| str::from_utf8(term).ok()).chain([text]);
        if parts.any(|part| humantime::parse_duration(part).is_ok_and(|duration| duration > LONGEST)) {
            return Err("must be at most 100 years".to_owned());
        }
        let duration = humantime::parse_duration(text)
            .map_err(|_| "expected a number and a unit, for example 500ms, 60s, 15m, 12h or 7d".to_owned())?;
        Ok(Self(duration))
    }

    /// A duration that is not zero.
    pub(crate) fn positive(text: &str) -> Result<Self, String> {
        match Self::any(text)? {
            Self(Duration::ZERO) => Err("must be greater than zero".to_owned()),
            span => Ok(span),
        }
    }
}

/// A duration, or `off`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpanOrOff(pub(crate) Option<Duration>);

impl SpanOrOff {
    /// Any duration, zero included.
    pub(crate) fn any(text: &str) -> Result<Self, String> {
        match bare(text) {
            off if off.eq_ignore_ascii_case("off") => Ok(Self(None)),
            "0" => Ok(Self(Some(Duration::ZERO))),
            _ => Span::any(text).map(|span| Self(Some(span.0))).map_err(|cause| format!("{cause}; or 0, or off")),
        }
    }

    /// A duration that is not zero.
    pub(crate) fn positive(text: &str) -> Result<Self, String> {
        if bare(text).eq_ignore_ascii_case("off") {
            return Ok(Self(None));
        }
        Span::positive(text).map(|span| Self(Some(span.0))).map_err(|cause| format!("{cause}; or off"))
    }
}

impl fmt::Display for SpanOrOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(duration) => Span(duration).fmt(f),
            None => f.write_str("off"),
        }
    }
}

/// Messages per second, written `100/s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate(NonZeroU32);

impl Rate {
    /// A whole number from 1, with or without `/s`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = bare(text);
        let number = text.strip_suffix("/s").unwrap_or(text).parse::<NonZeroU32>();
        match number {
            Ok(rate) if rate.get() <= 1_000_000 => Ok(Self(rate)),
            _ => Err("expected a rate from 1/s to 1000000/s, for example 100/s".to_owned()),
        }
    }

    pub(crate) const fn per_second(self) -> NonZeroU32 {
        self.0
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/s", self.0)
    }
}

/// The id of a row, also as `#17`, or as `'17` from a spreadsheet.
pub(crate) fn message_id(text: &str) -> Result<MessageId, String> {
    match bare(text).trim_start_matches(['#', '\'']).parse::<MessageId>() {
        Ok(id) if id > 0 => Ok(id),
        _ => Err("a message id is a positive integer; find an aggregate's gate with `outbox blocked --aggregate ID`"
            .to_owned()),
    }
}

/// Applies [`bare`] before one of clap's own parsers.
#[derive(Clone)]
pub(crate) struct Bare<P>(pub(crate) P);

impl<P: TypedValueParser> TypedValueParser for Bare<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<P::Value, clap::Error> {
        self.0.parse_ref(command, arg, value.to_str().map_or(value, |text| bare(text).as_ref()))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

/// A name, without surrounding whitespace and quotes.
pub(crate) fn name(text: &str) -> Result<String, String> {
    not_blank(bare(text))
}

/// The entries of a comma-separated list. The list, or each entry, may be in quotes.
pub(crate) fn entries(text: &str) -> impl Iterator<Item = &str> {
    bare(text).split(',').map(bare).filter(|entry| !entry.is_empty())
}

/// The names in an entry whose author has not separated them by commas.
pub(crate) fn words(entry: &str) -> impl Iterator<Item = &str> {
    entry.split(|c: char| c.is_whitespace() || c == ';').map(bare).filter(|word| !word.is_empty())
}

/// A boolean in any common spelling.
pub(crate) fn boolean(text: &str) -> Result<bool, String> {
    match bare(text).to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

/// A count.
pub(crate) fn number(text: &str) -> Result<u32, String> {
    bare(text).parse().map_err(|_| format!("expected an integer from 0 to {}", u32::MAX))
}

/// A string that is not empty or all whitespace.
pub(crate) fn not_blank(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        return Err("must not be empty".to_owned());
    }
    Ok(text.to_owned())
}

/// `NAME=VALUE`, split at the first `=`.
pub(crate) fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !bare(name).is_empty() => Ok((bare(name).to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_surrounding_blanks_and_quotes_are_stripped() {
        for text in ["shop", " shop\t", "\"shop\"", "'shop'", " \" shop \" "] {
            assert_eq!(name(text).as_deref(), Ok("shop"), "{text:?}");
        }
        for text in ["my \"own\" shop", "\"a\" or \"b\"", "\"", "o'clock'", "\"shop'"] {
            assert_eq!(name(text).as_deref(), Ok(text));
        }
        for text in ["", " ", "\"\"", "' '"] {
            assert!(name(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_value_is_read_from_a_file_of_variables_that_keeps_its_quotes() {
        assert_eq!(Span::any("\"90s\""), Ok(Span(Duration::from_secs(90))));
        assert_eq!(Rate::parse("'100/s'"), Ok(Rate(NonZeroU32::new(100).unwrap())));
        assert_eq!((number("\"100\""), message_id(" 7 ")), (Ok(100), Ok(7)));
        assert!(number("-1").is_err() && number("many").is_err());
    }

    #[test]
    fn yes_and_no_have_their_usual_names_in_any_case() {
        assert!(["true", "Yes", "ON", "1", " \"true\" "].iter().all(|text| boolean(text) == Ok(true)));
        assert!(["false", "No", "OFF", "0"].iter().all(|text| boolean(text) == Ok(false)));
        assert!(["", "2", "maybe", "yes and no"].iter().all(|text| boolean(text).is_err()));
    }

    #[test]
    fn a_span_is_read_as_it_is_written() {
        for text in ["0s", "500ms", "1500ms", "10s", "300s", "5h", "1d", "7d"] {
            assert_eq!(Span::any(text).unwrap().to_string(), text);
        }
    }

    #[test]
    fn a_span_that_makes_no_sense_is_refused() {
        for text in ["", "60", "-1s", "1 fortnight", "101y", "584554530000y", "99999999999999999999s"] {
            assert!(Span::any(text).is_err(), "{text}");
        }
        assert!(Span::positive("0ms").is_err());
    }

    #[test]
    fn an_ambiguous_capital_m_is_rejected() {
        for text in ["5M", "5 M", "1h 5M", "5M30s"] {
            assert!(Span::any(text).unwrap_err().contains("minutes or months"), "{text}");
        }
        assert_eq!(Span::any("5m"), Ok(Span(Duration::from_mins(5))));
        assert_eq!(Span::any("2 months"), Span::any("60d 21h 7m 12s"));
    }

    #[test]
    fn a_number_without_a_unit_is_not_joined() {
        for text in ["1 30m", "1 5d", "2h 1\t5s"] {
            assert!(Span::any(text).unwrap_err().contains("needs a unit"), "{text}");
        }
        assert_eq!(Span::any("1 500 ms"), Span::any("1500ms"));
    }

    #[test]
    fn a_sum_at_the_largest_duration_is_rejected() {
        assert!(Span::any("18446744073709551615s 1000000000ns").unwrap_err().contains("100 years"));
    }
}

#[cfg(test)]
mod properties {
    use proptest::prelude::*;
    use test_support::mutation::mutated_text;

    use super::*;

    proptest! {
        #[test]
        fn a_duration_is_the_sum_of_its_terms(hours in 0..9999_u64, minutes in 0..9999_u64, space in " ?") {
            let text = format!("{hours}{space}h{space}{minutes}{space}min");
            prop_assert_eq!(Span::any(&text), Ok(Span(Duration::from_mins(hours * 60 + minutes))));
        }

        #[test]
        fn a_damaged_duration_stays_within_the_limit(text in mutated_text(&["1s 1000000000ns", "1.5h30m", "99y"])) {
            prop_assert!(Span::any(&text).ok().is_none_or(|span| span.0 <= LONGEST));
        }

        #[test]
        fn an_accepted_span_is_bounded_and_round_trips(
            text in "([0-9]{1,20} ?(ns|us|ms|s|sec|m|min|h|d|w|M|y) ?){1,3}|\\PC{0,9}",
        ) {
            if let Ok(span) = Span::any(&text) {
                prop_assert!(span.0 <= LONGEST);
                prop_assert_eq!(Span::any(&span.to_string()), Ok(span));
            }
        }

        #[test]
        fn a_rate_is_bounded_and_round_trips(rate in 0u32..2_000_000) {
            let read = Rate::parse(&format!("{rate}/s"));
            prop_assert_eq!(read.is_ok(), (1..=1_000_000).contains(&rate));
            prop_assert_eq!(Rate::parse(&rate.to_string()), read.clone());
            if let Ok(read) = read {
                prop_assert_eq!(read.to_string(), format!("{rate}/s"));
            }
        }
    }
}

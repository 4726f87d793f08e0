//! The one reader of points in time, for commands, files and the console.

use chrono::{DateTime, Utc};

use super::values::{Span, bare};
use crate::model::moment::Moment;

const EXAMPLE: &str = "2027-01-31T08:00:00Z";
/// Beside RFC 3339: an offset without minutes, as psql prints it, and a time without seconds.
const FORMATS: [&str; 2] = ["%Y-%m-%d %H:%M:%S%.f %#z", "%Y-%m-%d %H:%M %#z"];

/// A point in time, with its offset from UTC.
pub(crate) fn time(text: &str) -> Result<DateTime<Utc>, String> {
    let text = bare(text);
    if !text.contains(':') && text.matches('-').count() < 2 {
        return Err(format!("expected a date, time and UTC offset, for example {EXAMPLE}"));
    }
    // chrono would read `27` as the year 27, also after a blank.
    let year_digits = text.trim_start_matches(['+', '-']).bytes().take_while(u8::is_ascii_digit).count();
    if year_digits < 4 {
        return Err(format!("start with the year, which has four digits, for example {EXAMPLE}"));
    }
    let uniform = text.to_ascii_uppercase().replace("UTC", "Z").replace("GMT", "Z").replace('T', " ");
    let relaxed = || FORMATS.iter().find_map(|format| Some(DateTime::parse_from_str(&uniform, format).ok()?.to_utc()));
    text.parse().ok().or_else(relaxed).ok_or_else(|| {
        let has_offset = uniform.split_once(':').is_some_and(|(_, rest)| rest.contains(['Z', '+', '-']));
        let remedy = if has_offset { "write a valid date, time and UTC offset" } else { "include the UTC offset" };
        format!("{remedy}, for example {EXAMPLE}")
    })
}

/// A time, or a duration before now: `2h` or `2h ago`.
pub(crate) fn moment(text: &str) -> Result<Moment, String> {
    let text = bare(text);
    if text.contains(':') || text.matches('-').count() > 1 {
        let expected = |cause| format!("expected a duration such as 15m, or a time with its offset: {cause}");
        return time(text).map(Moment::At).map_err(expected);
    }
    let span = Span::any(text.strip_suffix(" ago").unwrap_or(text));
    span.map(|span| Moment::Ago(span.0))
        .map_err(|cause| format!("{cause}; or a time with its offset, such as {EXAMPLE}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_time_needs_no_seconds() {
        let expected = Moment::At("2026-12-20T08:00:00Z".parse().unwrap());
        for text in ["2026-12-20T08:00Z", "2026-12-20 08:00 UTC", "2026-12-20 8:00 gmt", "2026-12-20 09:00+01"] {
            assert_eq!(moment(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_duration_may_end_in_ago() {
        for text in ["2h", "2h ago", "'2 hours ago'"] {
            assert_eq!(moment(text), Ok(Moment::Ago(Duration::from_hours(2))), "{text}");
        }
    }

    #[test]
    fn a_rejected_moment_names_its_cause() {
        for (text, cause) in [
            ("27-01-31T08:00:00Z", "four digits"),
            ("T027-01-31T08:00:00Z", "four digits"),
            ("31.01.2027 08:00 UTC", "four digits"),
            ("2027-01-31 08:00", "include the UTC offset"),
            ("2027-01-31 08:00 CET", "include the UTC offset"),
            ("2027-01-31 08:00 UTC+2", "a valid date"),
            ("2027-02-30T08:00:00Z", "a valid date"),
            ("5M ago", "minutes or months"),
            ("yesterday", "a number and a unit"),
        ] {
            assert!(moment(text).unwrap_err().contains(cause), "{text}");
        }
    }
}

#[cfg(test)]
mod properties {
    use chrono::{Datelike as _, FixedOffset};
    use proptest::prelude::*;
    use proptest::sample::select;
    use test_support::mutation::mutated_text;

    use super::*;

    const SAMPLES: &[&str] =
        &["2027-01-31T08:00:00.5+05:30", "2026-12-20 08:00 UTC", "2026-12-01 09:30:00-05", "1h 30.5m ago"];

    proptest! {
        #[test]
        fn every_notation_gives_the_same_time(
            minutes in 0..60_000_000_i64,
            quarters in -48..=56,
            format in select(&["%FT%T%:z", "%F %T%.6f%z", "%Ft%R%:z", "%F %R %z", " \"%F %T %:z\"\r"][..]),
        ) {
            let at = DateTime::from_timestamp(minutes * 60, 0).unwrap();
            let text = at.with_timezone(&FixedOffset::east_opt(quarters * 900).unwrap()).format(format).to_string();
            prop_assert_eq!(time(&text), Ok(at));
            prop_assert_eq!(moment(&text), Ok(Moment::At(at)));
        }

        #[test]
        fn a_short_year_is_never_read(text in "[Tt ]?[+-]?[0-9]{1,3}-0[1-9]-1[0-9][T ]08:00(:00)?(Z| UTC|\\+01)") {
            prop_assert!(time(&text).is_err() && moment(&text).is_err());
        }

        #[test]
        fn a_damaged_time_keeps_its_written_year(text in mutated_text(SAMPLES)) {
            if let Ok(Moment::At(at)) = moment(&text) {
                // An offset can cross the turn of the year.
                let years = [-1, 0, 1].map(|shift| format!("{:04}", (at.year() + shift).abs()));
                prop_assert!(years.iter().any(|year| text.contains(year)), "{at}");
            }
        }
    }
}

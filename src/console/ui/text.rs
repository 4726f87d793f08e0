//! Names, sentences, numbers and times.

use chrono::{DateTime, SecondsFormat, Utc};
use maud::{Markup, html};
use tokio::time::Instant;

use crate::display::text::{age, exact_name, one_line, shortened};

const MAX_NAME_CHARS: usize = 300;
const MAX_TEXT_CHARS: usize = 4_000;

/// A user's name for something. Invisible characters and surrounding whitespace become visible.
pub(crate) fn name(text: &str) -> Markup {
    html! { bdi { (shortened(&exact_name(text), MAX_NAME_CHARS)) } }
}

/// A user's text, such as an error or a reason.
pub(crate) fn quote(text: &str) -> Markup {
    html! { bdi { (shortened(&one_line(text), MAX_TEXT_CHARS)) } }
}

/// One of the program's own sentences, in which backticks mark code.
pub(crate) fn prose(text: &str) -> Markup {
    let text = shortened(&one_line(text), MAX_TEXT_CHARS);
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// With thousands separators.
pub(crate) fn number(count: impl TryInto<u64>) -> String {
    indicatif::HumanCount(count.try_into().unwrap_or(0)).to_string()
}

/// `1 gate`, `1,200 gates`.
pub(crate) fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = number(count);
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

pub(crate) fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 10.0 { format!("{per_second:.1}/s") } else { number(per_second as u64) + "/s" }
}

/// In UTC. The script rewrites it in the reader's zone.
pub(crate) fn time(at: DateTime<Utc>) -> Markup {
    html! {
        time datetime=(at.to_rfc3339_opts(SecondsFormat::Millis, true)) { (at.format("%Y-%m-%d %H:%M:%S UTC")) }
    }
}

/// How long ago, with the time as a tooltip.
pub(crate) fn since(at: DateTime<Utc>, now: DateTime<Utc>) -> Markup {
    html! {
        time.age datetime=(at.to_rfc3339_opts(SecondsFormat::Millis, true)) { (age((now - at).as_seconds_f64())) }
    }
}

/// The age of a cached reading, if it matters.
pub(crate) fn as_of(started: Instant) -> Markup {
    let seconds = started.elapsed().as_secs_f64();
    html! { @if seconds >= 3.0 { span.muted { " · as of " (age(seconds)) " ago" } } }
}

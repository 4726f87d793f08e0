//! The wording of resolutions.

use crate::display::gates::aggregates;
use crate::display::text::one_line;
use crate::operator::resolution::{Answer, NewContents};

/// What was done to a message.
pub(crate) const fn past(resolution: Answer<'_>) -> &'static str {
    match resolution {
        Answer::Retry => "retried",
        Answer::Replace(_) => "replaced",
        Answer::Skip => "skipped",
    }
}

/// What of a message is replaced.
pub(crate) const fn new(resolution: Answer<'_>) -> &'static str {
    match resolution.new_contents() {
        Some(NewContents { payload: None, headers: None, without_headers: [] }) => "type or body format",
        Some(NewContents { payload: None, .. }) => "headers",
        Some(NewContents { headers: None, without_headers: [], .. }) | None => "payload",
        Some(_) => "payload and headers",
    }
}

/// What will become of a message.
pub(crate) const fn outcome(resolution: Answer<'_>) -> &'static str {
    match resolution {
        Answer::Retry => "is retried: it is pending with its attempts reset, and will fail again if the cause persists",
        Answer::Replace(_) => "is replaced: it is pending with its attempts reset; the previous contents are archived",
        Answer::Skip => "is skipped, its aggregate continues",
    }
}

/// Describes a bulk action for confirmation. With `include_blocked`, not every message is a head.
pub(crate) fn question(resolution: Answer<'_>, count: usize, state: &str, include_blocked: bool) -> String {
    let noun = if count == 1 { "message" } else { "messages" };
    let place = if include_blocked {
        "including any behind a head".to_owned()
    } else {
        format!("the {} of {}", heads(count), aggregates(count))
    };
    let what = format!("{count} {state} {noun}, {place}");

    match resolution {
        Answer::Retry => format!("this sends {what}, again"),
        Answer::Replace(NewContents { payload: None, headers: None, without_headers: without_headers @ [_, ..] }) => {
            let names: Vec<_> = without_headers.iter().map(|name| format!("`{}`", one_line(name))).collect();
            format!("this sends {what}, each without the header {}", names.join(", "))
        }
        Answer::Replace(_) => {
            format!("this sends {what}, each with the same new {}", new(resolution))
        }
        Answer::Skip => {
            format!("this skips {what}, without ever sending {}", if count == 1 { "it" } else { "them" })
        }
    }
}

const fn heads(count: usize) -> &'static str {
    if count == 1 { "head" } else { "heads" }
}

pub(crate) const fn were(count: usize) -> &'static str {
    if count == 1 { "was" } else { "were" }
}

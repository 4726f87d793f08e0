//! The differences between two payloads, or two sets of headers.

use std::time::Duration;

use maud::{Markup, html};
use similar::{ChangeTag, TextDiff};

use super::json::indented;
use super::text::number;
use crate::display::text::shortened;

const CONTEXT_LINES: usize = 3;
const MAX_LINES: usize = 1_000;
const MAX_LINE_CHARS: usize = 2_000;
/// After this, the diff is still correct but no longer minimal.
const TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) fn diff(label: &str, old: &str, new: &str) -> Markup {
    let diff = TextDiff::configure().timeout(TIMEOUT).diff_lines(old, new);
    let groups = diff.grouped_ops(CONTEXT_LINES);

    // `None` separates the groups.
    let mut lines = groups.iter().enumerate().flat_map(|(index, group)| {
        let changes = group.iter().flat_map(|operation| diff.iter_changes(operation)).map(Some);
        (index > 0).then_some(None).into_iter().chain(changes)
    });
    let shown: Vec<_> = lines.by_ref().take(MAX_LINES).collect();
    let omitted = lines.count();

    html! {
        h3 { (label) }
        pre.diff tabindex="0" role="group" aria-label={ "Changes to " (label) } {
            @for change in shown {
                @if let Some(change) = change {
                    @let line = change.value();
                    @let text = shortened(&line.strip_suffix('\n').unwrap_or(line).replace('\r', "␍"), MAX_LINE_CHARS);
                    @match change.tag() {
                        ChangeTag::Delete => del { "- " (text) },
                        ChangeTag::Insert => ins { "+ " (text) },
                        ChangeTag::Equal => span { "  " (text) },
                    }
                } @else { span.muted { "  ⋯" } }
            }
        }
        @if omitted > 0 { p.detail { (number(omitted)) " more lines of this diff are not shown." } }
    }
}

/// Compares JSON in one layout, so that the diff shows values and not whitespace.
pub(crate) fn changes(label: &str, old: &str, new: &str) -> Markup {
    let (old_json, new_json) = (indented(old), indented(new));
    if old_json == new_json { diff(label, old, new) } else { diff(label, &old_json, &new_json) }
}

//! The notice for aggregates that wait for a predecessor.

use maud::{Markup, html};

use super::layout::{Tone, notice};
use super::link::{self, repair_href, stop_waiting_href};
use super::text::{counted, prose, quote, since};
use crate::console::connection::Live;
use crate::display::waits::lacks;
use crate::inspect::waits::Wait;

/// The threshold of `OutboxPredecessorMissing`.
const LONG_WAIT_SECONDS: f64 = 40.0;

/// Names what each of these aggregates lacks, of `total` that wait, and how to bring it back.
pub(crate) fn finding(inbox: &Live, waits: &[Wait], total: u64) -> Option<(Tone, Markup)> {
    let tone = if waits.first()?.age_seconds > LONG_WAIT_SECONDS { Tone::Bad } else { Tone::Warning };
    let body = html! {
        div {
            strong { "Waiting for a missing message in " (inbox.name) @if total > 1 { ": " (counted(total, "aggregate")) } "." }
            ul.notes {
                @for wait in waits {
                    li {
                        (link::aggregate(&inbox.name, &wait.aggregate_id)) " has waited " (since(wait.since, inbox.now()))
                        " for " (quote(&lacks(wait))) "."
                        @if !wait.missing.is_empty() { " " a href=(stop_waiting_href(&inbox.name, &wait.aggregate_id)) { "Stop waiting" } }
                    }
                }
            }
            @for sentence in inbox.wait_remedies().advice(waits) { p.detail { (prose(&sentence)) } }
        }
        @if inbox.repair_planner().is_some() { a.button href=(repair_href(&inbox.name)) { "Repair" } }
    };
    Some((tone, body))
}

/// The same as a notice, which is empty without a wait.
pub(crate) fn wait_notice(inbox: &Live, waits: &[Wait], total: u64) -> Markup {
    html! { @if let Some((tone, body)) = finding(inbox, waits, total) { (notice(tone, &body)) } }
}

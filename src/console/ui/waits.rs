//! The notice for aggregates that wait for a predecessor, and the way to the repair.

use maud::{Markup, html};

use super::layout::{Tone, notice};
use super::link::{self, repair_href, stop_waiting_href};
use super::text::{counted, prose, quote, since};
use crate::console::app::App;
use crate::console::connection::Live;
use crate::display::waits::lacks;
use crate::inspect::waits::Wait;

/// The threshold of `OutboxPredecessorMissing`.
const LONG_WAIT_SECONDS: f64 = 40.0;

/// Names what each of these aggregates lacks, of `total` that wait, and how to bring it back.
pub(crate) fn finding(app: &App, inbox: &Live, waits: &[Wait], total: u64) -> Option<(Tone, Markup)> {
    let tone = if waits.first()?.age_seconds > LONG_WAIT_SECONDS { Tone::Bad } else { Tone::Warning };
    let body = html! {
        div {
            strong { "Waiting for a missing message in " (inbox.name) @if total > 1 { ": " (counted(total, "aggregate")) } "." }
            ul.notes {
                @for wait in waits {
                    li {
                        (link::aggregate(&inbox.name, &wait.aggregate_id)) " has waited " (since(wait.since, inbox.now()))
                        " for " (quote(&lacks(wait))) "."
                        @if !wait.missing.is_empty() && inbox.allows_all() { " " a href=(stop_waiting_href(&inbox.name, &wait.aggregate_id)) { "Stop waiting" } }
                    }
                }
            }
            @for sentence in inbox.wait_remedies().advice(waits) { p.detail { (prose(&sentence)) } }
        }
        (repair_button(app, inbox, "Repair"))
    };
    Some((tone, body))
}

/// The same as a notice, which is empty without a wait.
pub(crate) fn wait_notice(app: &App, inbox: &Live, waits: &[Wait], total: u64) -> Markup {
    html! { @if let Some((tone, body)) = finding(app, inbox, waits, total) { (notice(tone, &body)) } }
}

/// Leads to the inbox's repair, or names the roles that it needs. It is empty if the console knows no producer.
pub(crate) fn repair_button(app: &App, inbox: &Live, label: &str) -> Markup {
    html! {
        @if inbox.repair_planner().is_some() {
            @match app.check_repair(inbox) {
                Ok(()) => a.button href=(repair_href(&inbox.name)) { (label) },
                Err(refusal) => p.detail { (refusal.text) },
            }
        }
    }
}

//! How `outbox status` describes the messages that are not done.
//!
//! The table stores a message that waits for a predecessor as `dead`. It needs no decision, so the text counts it apart.

use crate::display::gates::aggregates;
use crate::display::text::{self, exact_name};
use crate::inspect::backlog::HotAggregate;
use crate::inspect::stats::{Stats, StatusCount};

/// The number of messages in each state.
pub(super) fn depth_text(stats: &Stats) -> String {
    let stored = stats.depth.iter().map(|StatusCount { status, count }| match status.as_str() {
        "dead" => ("dead", dead(stats)),
        other => (other, *count),
    });
    let waiting = (stats.waiting_for_predecessors > 0).then_some(("waiting", stats.waiting_for_predecessors));

    let rows = stored.chain(waiting).map(|(status, count)| [status.to_owned(), count.to_string()]);
    text::table(["status", "messages"], rows)
}

fn dead(stats: &Stats) -> i64 {
    let stored = stats.depth.iter().find(|depth| depth.status == "dead").map_or(0, |depth| depth.count);
    stored - stats.waiting_for_predecessors
}

/// Stands for the oldest message's age when none has been due. Any that is not yet due is then a scheduled one.
pub(super) fn what_is_left(stats: &Stats, is_owed: bool) -> String {
    let counts = [(dead(stats), "dead"), (stats.waiting_for_predecessors, "waiting"), (stats.not_yet_due, "scheduled")];
    let present = counts.into_iter().filter(|(count, _)| *count > 0);
    let present: Vec<_> = present.map(|(count, state)| format!("{count} {state}")).collect();
    let left = if present.is_empty() { "none".to_owned() } else { format!("none is due ({})", present.join(", ")) };

    if is_owed { format!("{left}, but an inbox is owed done messages") } else { left }
}

/// `None` unless a few aggregates hold the backlog.
pub(super) fn hot_aggregates_text(hot: &[HotAggregate]) -> Option<String> {
    if hot.is_empty() {
        return None;
    }

    let rows = hot.iter().map(|aggregate| [exact_name(&aggregate.aggregate_id), aggregate.due_messages.to_string()]);
    Some(format!(
        "{}\nNearly all due messages belong to {}. An aggregate is delivered in order, so more dispatchers or a \
         higher concurrency will not help. Check the producer, or make each delivery faster.",
        text::table(["hot aggregate", "due messages"], rows),
        aggregates(hot.len())
    ))
}

//! How the commands and the console word the advice on a kind of gate.

use super::text::{self, messages, one_line, shortened};
use crate::inspect::gate_kinds::{KindCount, KindCounts};
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::operator::overrides::Override;
use crate::operator::{OverridableGate, Reordered};

/// Maximum entries of a list in text output; JSON has them all.
pub(crate) const LISTED: usize = 10;

/// For a gate whose destination has neither confirmed nor rejected a send.
pub(crate) const UNCONFIRMED_SEND: &str = "It may have arrived, since a send was never confirmed or rejected. A retry \
    is still safe, because the consumer drops a duplicate.";

/// Such as `30 ChangedReplay gates`.
pub(crate) fn counted(count: u64, kind: GateKind) -> String {
    format!("{count} {} {}", kind.code(), if count == 1 { "gate" } else { "gates" })
}

/// The last cell of a list's row. The error of a gate that guards a promise would be cut off, and ends
/// in a hint to retry, so the cell refers to [`explanations`] instead.
pub(crate) fn error_cell(kinds: impl IntoIterator<Item = GateKind>, error: &str, max_chars: usize) -> String {
    match kinds.into_iter().find(|kind| kind.guards_promise()) {
        Some(kind) => format!("{}: explained below", kind.code()),
        None => shortened(&one_line(error), max_chars),
    }
}

/// A paragraph for each kind in a list that needs a decision. Its only command looks at a message. The waits for a
/// predecessor are left out, because the list is followed by them.
pub(crate) fn explanations(kinds: &KindCounts) -> impl Iterator<Item = String> {
    kinds.needing_decision().filter(|(kind, _)| *kind != GateKind::MissingPredecessor).map(explanation)
}

fn explanation((kind, KindCount { gates, sample_id }): (GateKind, KindCount)) -> String {
    let guidance = kind.guidance();
    format!(
        "{}: {}\n{}\n{}\nLook at {} with `outbox show row:{sample_id}`.",
        counted(gates, kind),
        guidance.meaning,
        guidance.retry,
        guidance.check,
        if gates == 1 { "it" } else { "the first" },
    )
}

/// All that the table says about the kinds of one message, and the next commands. `None` unless it is dead.
pub(crate) fn advice(id: MessageId, kinds: &[GateKind], shows_payload: bool) -> Option<String> {
    let next = match kinds {
        [] => return None,
        [GateKind::Failed] => format!("once the cause is fixed, run `outbox retry row:{id}`"),
        _ => steps_to_decide(id, kinds, shows_payload),
    };
    let paragraphs: Vec<_> = kinds.iter().map(|kind| fields(*kind)).chain([next]).collect();
    Some(paragraphs.join("\n\n"))
}

fn fields(kind: GateKind) -> String {
    let guidance = kind.guidance();
    let fields = [
        ("gate", guidance.code),
        ("meaning", guidance.meaning),
        ("check first", guidance.check),
        ("retry", guidance.retry),
        ("replace", guidance.replace),
        ("skip", guidance.skip),
    ];
    text::fields(fields.map(|(name, text)| (name, text.to_owned())))
}

/// None of these commands changes anything, so pasting them cannot replace the decision.
fn steps_to_decide(id: MessageId, kinds: &[GateKind], shows_payload: bool) -> String {
    let look = if shows_payload {
        String::new()
    } else {
        format!("look at its contents with `outbox show row:{id} --payload`\n")
    };
    if kinds.contains(&GateKind::KeyExpired) {
        return format!(
            "{look}if the provider has executed it, write the call's return value as JSON into a file, and add \
             --result-file=PATH and --reason to a retry of row:{id}\nif it has not, preview \
             `outbox retry row:{id} --not-executed --reason=checked --dry-run`, and then repeat that without --dry-run"
        );
    }

    let retry = if kinds.contains(&GateKind::InvalidContent) {
        String::new()
    } else if kinds.contains(&GateKind::RefusedButRecorded) {
        format!(" or `outbox retry row:{id} --apply-again --reason=missing --dry-run`")
    } else if let Some(gate) = kinds.iter().copied().find_map(OverridableGate::of) {
        format!(" or `outbox retry row:{id} --override={} --reason=checked --dry-run`", gate.kind().code())
    } else {
        format!(" or `outbox retry row:{id} --dry-run`")
    };
    let out_of_order = if kinds.contains(&GateKind::LateArrival) {
        "\nif the order cannot be restored and does not matter, add --out-of-order"
    } else {
        ""
    };
    format!(
        "{look}once you have decided, preview it with `outbox skip row:{id} --reason=dismissed --dry-run`{retry}, \
         and then repeat that without --dry-run{out_of_order}"
    )
}

/// What an action can do to the gates that it overrides, with their count.
pub(crate) fn override_warning(it: &Override) -> String {
    let gates = counted(it.ids.len() as u64, it.kind);
    format!("The selection has {gates}. {} {}", it.consequence, it.kind.guidance().check)
}

/// What an operator confirms before late messages take their places, without a final period. `None` if nothing
/// else changes.
pub(crate) fn reordering_warning(reordered: &[Reordered]) -> Option<String> {
    let count = reordered.iter().filter(|it| it.changes_anything()).count();
    let moved = reordered.iter().map(|it| it.moved.len() as u64).sum();
    let action = format!(
        "All late messages of {} are applied before their successors, and {} will move to the end",
        aggregates(count),
        messages(moved)
    );
    let tried = tried_successors(reordered).map_or_default(|tried| format!("; {tried}"));
    (count > 0).then(|| format!("{action}{tried}"))
}

/// The lines of a result that say how late messages took their places, or would.
pub(crate) fn reordered_lines(reordered: &[Reordered], is_dry_run: bool) -> Vec<String> {
    let changed: Vec<_> = reordered.iter().filter(|it| it.changes_anything()).collect();
    if changed.is_empty() {
        return Vec::new();
    }

    let would_be = if is_dry_run { "would be " } else { "" };
    let mut lines = vec![format!("{would_be}reordered: {}", aggregates(changed.len()))];
    for Reordered { aggregate_id, admitted, moved, .. } in changed.iter().take(LISTED) {
        let moved: Vec<_> = moved.iter().map(|it| it.id).collect();
        let (aggregate_id, admitted, moved) = (one_line(aggregate_id), with_ids(admitted), with_ids(&moved));
        lines.push(format!("  {aggregate_id}: {admitted} admitted, {moved} moved to the end"));
    }
    if changed.len() > LISTED {
        lines.push(format!("  and {} more, use --json to list all", changed.len() - LISTED));
    }
    lines.extend(tried_successors(reordered));
    lines
}

fn tried_successors(reordered: &[Reordered]) -> Option<String> {
    let ids: Vec<_> = reordered.iter().flat_map(|it| it.tried.iter().copied()).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "already tried, and to be tried again with the same idempotency key: {}. If such a try called a \
             provider, that call may have taken effect before the late message",
            with_ids(&ids)
        )
    })
}

fn with_ids(ids: &[MessageId]) -> String {
    format!("{}{}", messages(ids.len() as u64), listed(ids))
}

/// The first ids, in parentheses.
pub(crate) fn listed(ids: &[MessageId]) -> String {
    let first: Vec<_> = ids.iter().take(LISTED).map(ToString::to_string).collect();
    match ids.len() {
        0 => String::new(),
        1..=LISTED => format!(" ({})", first.join(", ")),
        _ => format!(" ({}, ...)", first.join(", ")),
    }
}

/// `1 aggregate`, `2 aggregates`.
pub(crate) fn aggregates(count: usize) -> String {
    if count == 1 { "1 aggregate".to_owned() } else { format!("{count} aggregates") }
}

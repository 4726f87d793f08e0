//! How the commands and the console word the advice on a kind of gate.

use super::text::{self, one_line, shortened};
use crate::inspect::gate_kinds::{KindCount, KindCounts};
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::operator::overrides::Override;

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

/// A paragraph for each kind in a list that needs a decision. Its only command looks at a message.
pub(crate) fn explanations(kinds: &KindCounts) -> impl Iterator<Item = String> {
    kinds.needing_decision().map(explanation)
}

/// The same for a list that is followed by its waits, which say more than their kind does.
pub(crate) fn explanations_without_waits(kinds: &KindCounts) -> impl Iterator<Item = String> {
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
    let retry = if kinds.contains(&GateKind::InvalidContent) {
        String::new()
    } else if kinds.contains(&GateKind::RefusedButRecorded) {
        format!(" or `outbox retry row:{id} --apply-again --reason=missing --dry-run`")
    } else {
        format!(" or `outbox retry row:{id} --dry-run`")
    };
    let reorder = if kinds.contains(&GateKind::LateArrival) {
        "with the operator role, see whether the order can be restored: `outbox reorder --dry-run`\n"
    } else {
        ""
    };
    format!(
        "{look}{reorder}once you have decided, preview it with `outbox skip row:{id} --reason=dismissed --dry-run`{retry}, \
         and then repeat that without --dry-run"
    )
}

/// What an action can do to the gates that it overrides, with their count.
pub(crate) fn override_warning(it: &Override) -> String {
    let gates = counted(it.ids.len() as u64, it.kind);
    format!("The selection has {gates}. {} {}", it.consequence, it.kind.guidance().check)
}

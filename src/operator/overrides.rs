//! The gates on which an action overrides a promise.

use super::resolution::Answer;
use crate::inspect;
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::store::{Store, StoreError};

/// A kind of gate whose retry or replacement can apply an effect twice, and so has to
/// [name it](super::Action::overriding). The other gates that keep a promise each have a method of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OverridableGate {
    /// A restored producer has sent another version of a message that the inbox has.
    ChangedReplay,
    /// The inbox has another message with the same producer's id.
    ConflictingId,
    /// The message may have been applied before.
    PossibleDuplicate,
    /// The handler reported success without committing `outbox_apply`.
    NotApplied,
    /// A Rust function lost its transaction, and may have gone on writing.
    TransactionEnded,
}

impl OverridableGate {
    pub(crate) const ALL: [Self; 5] =
        [Self::ChangedReplay, Self::ConflictingId, Self::PossibleDuplicate, Self::NotApplied, Self::TransactionEnded];

    pub(crate) const fn kind(self) -> GateKind {
        match self {
            Self::ChangedReplay => GateKind::ChangedReplay,
            Self::ConflictingId => GateKind::ConflictingId,
            Self::PossibleDuplicate => GateKind::PossibleDuplicate,
            Self::NotApplied => GateKind::NotApplied,
            Self::TransactionEnded => GateKind::TransactionEnded,
        }
    }

    pub(crate) fn of(kind: GateKind) -> Option<Self> {
        Self::ALL.into_iter().find(|gate| gate.kind() == kind)
    }

    /// Reads a kind's name, in any case.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|gate| gate.kind().code().eq_ignore_ascii_case(text.trim()));
        found.ok_or_else(|| {
            format!(
                "expected one of {}; for any other gate, `outbox show` says what a retry needs",
                Self::ALL.map(|gate| gate.kind().code()).join(", ")
            )
        })
    }
}

/// The selected gates of one kind that guards a promise.
#[derive(Clone, Debug)]
pub(crate) struct Override {
    pub(crate) kind: GateKind,
    /// In ascending order, and never empty.
    pub(crate) ids: Vec<MessageId>,
    /// What the action can do to each of them.
    pub(crate) consequence: &'static str,
}

/// What this resolution of these messages would override, the most serious kind first. Call it before
/// resolving them, while they are still dead. A late message overrides nothing if it `takes_its_place`.
pub(crate) async fn overrides(
    store: &Store,
    resolution: Answer<'_>,
    ids: &[MessageId],
    takes_its_place: impl Fn(MessageId) -> bool,
) -> Result<Vec<Override>, StoreError> {
    let kinds = inspect::gate_kinds(store, ids).await?;
    let guarding = GateKind::ALL.into_iter().filter(|kind| kind.guards_promise());
    let all = guarding.map(|kind| {
        let mut ids = kinds.ids_of(kind);
        ids.retain(|id| kind != GateKind::LateArrival || !takes_its_place(*id));
        Override { kind, ids, consequence: consequence(kind, resolution) }
    });
    Ok(all.filter(|it| !it.ids.is_empty()).collect())
}

pub(super) const fn consequence(kind: GateKind, resolution: Answer<'_>) -> &'static str {
    let guidance = kind.guidance();
    match resolution {
        Answer::Retry => guidance.retry,
        Answer::Replace(_) => guidance.replace,
        Answer::Skip => guidance.skip,
    }
}

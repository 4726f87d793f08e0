//! The gates on which an action overrides a promise.

use super::resolution::Answer;
use crate::inspect;
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::store::{Store, StoreError};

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

const fn consequence(kind: GateKind, resolution: Answer<'_>) -> &'static str {
    let guidance = kind.guidance();
    match resolution {
        Answer::Retry => guidance.retry,
        Answer::Replace(_) | Answer::ReplaceContents(_) => guidance.replace,
        Answer::Skip => guidance.skip,
    }
}

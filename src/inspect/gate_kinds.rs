//! Reads the kinds of dead messages, and counts gates by kind.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use super::calls::{self, CallState};
use crate::inbox::effects::Effect;
use crate::message::MessageId;
use crate::model::error_code::ErrorCode;
use crate::model::gate_kind::GateKind;
use crate::store::{Store, StoreError, failed};

/// Messages per statement, so that each is short.
const PAGE: usize = 1_000;

/// The kinds of some dead messages.
#[derive(Debug, Default)]
pub(crate) struct GateKinds(BTreeMap<MessageId, Vec<GateKind>>);

impl GateKinds {
    /// All kinds of a message, the most serious first. It has none unless it is dead.
    pub(crate) fn all(&self, id: MessageId) -> &[GateKind] {
        self.0.get(&id).map_or(&[], Vec::as_slice)
    }

    /// The kind that decides the advice on a message that was dead when it was listed.
    pub(crate) fn main(&self, id: MessageId) -> GateKind {
        self.all(id).first().copied().unwrap_or(GateKind::Failed)
    }

    /// The messages of this kind, by ascending id.
    pub(crate) fn ids_of(&self, kind: GateKind) -> Vec<MessageId> {
        self.0.iter().filter(|(_, kinds)| kinds.contains(&kind)).map(|(id, _)| *id).collect()
    }
}

/// The kinds of those of these messages that are dead.
pub(crate) async fn gate_kinds(store: &Store, ids: &[MessageId]) -> Result<GateKinds, StoreError> {
    let mut found = BTreeMap::new();
    for ids in ids.chunks(PAGE) {
        let query = sqlx::query_file!("src/inspect/sql/gate_kinds.sql", ids);
        let rows = query.fetch_all(store.executor()).await.map_err(failed("read the kinds of gates"))?;
        let with_effect: Vec<_> = rows.iter().filter(|row| row.has_effect).map(|row| row.id).collect();
        let effects = effects(store, &with_effect, rows.iter().all(|row| row.has_privilege)).await?;
        let aggregates: Vec<_> = rows.iter().filter(|row| row.has_waits).map(|row| row.aggregate_id.as_str()).collect();
        let waiting = waiting_gates(store, &aggregates).await?;
        let claimed: Vec<_> =
            rows.iter().filter(|row| row.has_calls && row.lease_version > 0).map(|row| row.id).collect();
        let calls = calls::of(store, &claimed).await?;

        for row in rows {
            let mut kinds = GateKind::stored_with(row.lease_version, row.error_code.as_deref());
            let code = ErrorCode::parse(row.error_code.as_deref());

            // A message that was a gate before the wait began keeps its code.
            if waiting.contains(&row.id) && !kinds.contains(&GateKind::MissingPredecessor) {
                kinds.push(GateKind::MissingPredecessor);
            }

            if matches!(calls.get(&row.id), Some(CallState::KeyExpired { .. })) {
                kinds.push(GateKind::KeyExpired);
            }

            // The records decide this, as they do for a retry.
            match effects.get(&row.id) {
                Some(Effect::Refused) => kinds.push(GateKind::RefusedButRecorded),
                Some(Effect::Unapplied) => kinds.push(GateKind::NotApplied),
                _ if code == Some(ErrorCode::TransactionEnded) => kinds.push(GateKind::TransactionEnded),
                _ if code == Some(ErrorCode::Crashed) => kinds.push(GateKind::Crashed),
                _ if kinds.is_empty() => kinds.push(GateKind::Failed),
                _ => {}
            }
            kinds.sort_unstable();
            found.insert(row.id, kinds);
        }
    }
    Ok(GateKinds(found))
}

/// The gates at which these aggregates wait for a predecessor.
async fn waiting_gates(store: &Store, aggregates: &[&str]) -> Result<BTreeSet<MessageId>, StoreError> {
    if aggregates.is_empty() {
        return Ok(BTreeSet::new());
    }
    let query = sqlx::query_file_scalar!("src/inspect/sql/gate_waits.sql", aggregates as &[&str]);
    query.fetch_all(store.executor()).await.map(BTreeSet::from_iter).map_err(failed("read the kinds of gates"))
}

/// A login with the privilege calls `outbox_effects` itself, which a consumer with an older schema has too.
async fn effects(
    store: &Store,
    ids: &[MessageId],
    has_privilege: bool,
) -> Result<BTreeMap<MessageId, Effect>, StoreError> {
    if ids.is_empty() {
        return Ok(BTreeMap::new());
    }
    let rows = if has_privilege {
        let query = sqlx::query_file!("src/inspect/sql/gate_effects.sql", ids);
        query.map(|row| (row.id, row.effect)).fetch_all(store.executor()).await
    } else {
        let query = sqlx::query_file!("src/inspect/sql/gate_read_effects.sql", ids);
        query.map(|row| (row.id, row.effect)).fetch_all(store.executor()).await
    };
    rows.map(BTreeMap::from_iter).map_err(failed("read the kinds of gates"))
}

/// The gates of one kind in a list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KindCount {
    pub(crate) gates: u64,
    /// The lowest of their ids.
    pub(crate) sample_id: MessageId,
}

/// The gates of a list by their main kind. In JSON, it maps each kind to its number of gates.
#[derive(Clone, Debug, Default)]
pub(crate) struct KindCounts(BTreeMap<GateKind, KindCount>);

impl KindCounts {
    pub(crate) fn add(&mut self, kind: GateKind, id: MessageId) {
        self.add_count(kind, KindCount { gates: 1, sample_id: id });
    }

    fn add_count(&mut self, kind: GateKind, more: KindCount) {
        let count = self.0.entry(kind).or_insert(KindCount { gates: 0, ..more });
        count.gates += more.gates;
        count.sample_id = count.sample_id.min(more.sample_id);
    }

    /// The counts of several lists together.
    pub(crate) fn total<'a>(lists: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut total = Self::default();
        for (kind, count) in lists.into_iter().flat_map(|list| &list.0) {
            total.add_count(*kind, *count);
        }
        total
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, kind: GateKind) -> bool {
        self.0.contains_key(&kind)
    }

    pub(crate) fn gates_of(&self, kind: GateKind) -> u64 {
        self.0.get(&kind).map_or(0, |count| count.gates)
    }

    /// Every kind but `Failed`, the most serious first. "Fix the cause and retry" is wrong for these.
    pub(crate) fn needing_decision(&self) -> impl Iterator<Item = (GateKind, KindCount)> {
        self.0.iter().filter(|(kind, _)| **kind != GateKind::Failed).map(|(kind, count)| (*kind, *count))
    }

    pub(crate) fn needs_decision(&self) -> bool {
        self.needing_decision().next().is_some()
    }
}

impl FromIterator<(GateKind, MessageId)> for KindCounts {
    fn from_iter<I: IntoIterator<Item = (GateKind, MessageId)>>(gates: I) -> Self {
        let mut counts = Self::default();
        for (kind, id) in gates {
            counts.add(kind, id);
        }
        counts
    }
}

impl Serialize for KindCounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(kind, count)| (kind, count.gates)))
    }
}

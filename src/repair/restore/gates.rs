//! The gates that a comparison meets: those in the inbox, and those at the producer that keep messages from it.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};

use super::survey::Survey;
use crate::inspect;
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::repair::reconcile::waits::AtProducer;
use crate::repair::reconcile::{Difference, Kind};
use crate::store::{Store, StoreError, failed};

/// Messages or aggregates per statement, so that each is short.
const PAGE: usize = 1_000;

/// A message that a comparison counts as `late` or `gated`.
#[derive(Debug)]
pub(super) struct InboxGate {
    /// The producer's id.
    pub(super) id: MessageId,
    pub(super) is_late: bool,
    /// `None` if it has been resolved since, or is a replay of a gate.
    pub(super) kind: Option<GateKind>,
    pub(super) received_at: DateTime<Utc>,
}

/// A dead message at the producer. The inbox waits for it, or lacks later messages of its aggregate.
#[derive(Debug)]
pub(super) struct ProducerGate {
    pub(super) aggregate_id: String,
    pub(super) id: MessageId,
    /// How many missing messages no backfill can store ahead of it.
    kept_back: u64,
}

/// Looks up the gates among these differences of an inbox and this source.
pub(super) async fn in_inbox(
    inbox: &Store,
    source: &str,
    differences: &[Difference],
) -> Result<Vec<InboxGate>, StoreError> {
    let mut gates = Vec::new();

    for kind in [Kind::Late, Kind::Gated] {
        let of_kind = differences.iter().filter(|difference| difference.kind == kind);
        let ids: Vec<_> = of_kind.flat_map(|difference| difference.ids.iter().copied()).collect();

        for ids in ids.chunks(PAGE) {
            let query = sqlx::query_file!("src/repair/restore/sql/received_gates.sql", source, ids);
            let rows = query.fetch_all(inbox.executor()).await.map_err(failed("read the records of gates"))?;

            let message_ids: Vec<_> = rows.iter().map(|row| row.message_id).collect();
            let kinds = inspect::gate_kinds(inbox, &message_ids).await?;
            gates.extend(rows.into_iter().map(|row| InboxGate {
                id: row.id,
                is_late: kind == Kind::Late,
                kind: kinds.all(row.message_id).first().copied(),
                received_at: row.received_at,
            }));
        }
    }
    Ok(gates)
}

/// Finds the gates of the aggregates in which the inbox needs, or would overtake, an unsent message.
pub(super) async fn at_producer(outbox: &Store, survey: &Survey) -> Result<Vec<ProducerGate>, StoreError> {
    let behind_unsent = survey.missing_behind_unsent();
    let awaited = survey.awaited().filter(|(_, awaited)| awaited.at_producer == AtProducer::Unsent);
    let aggregates: BTreeSet<_> =
        awaited.map(|(_, awaited)| awaited.aggregate_id.as_str()).chain(behind_unsent.keys().copied()).collect();

    let mut gates = Vec::new();
    for aggregates in Vec::from_iter(aggregates).chunks(PAGE) {
        let query = sqlx::query_file!("src/repair/restore/sql/dead_heads.sql", aggregates as &[&str]);
        let rows = query.fetch_all(outbox.executor()).await.map_err(failed("search for gates"))?;
        gates.extend(rows.into_iter().map(|row| ProducerGate {
            kept_back: behind_unsent.get(row.aggregate_id.as_str()).copied().unwrap_or(0),
            aggregate_id: row.aggregate_id,
            id: row.id,
        }));
    }
    Ok(gates)
}

/// How many missing messages are behind these gates.
pub(super) fn kept_back(gates: &[ProducerGate]) -> u64 {
    gates.iter().map(|gate| gate.kept_back).sum()
}

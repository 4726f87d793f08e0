//! Repair: a replacement that the database validates as a whole message.
//!
//! `replace.sql` stays beside `outbox_repair`, which would reject replacements that released programs
//! accept.

use serde_json::json;
use sqlx::PgConnection;

use super::resolution::NewContents;
use crate::inspect;
use crate::message::{MessageId, Status};
use crate::model::gate_kind::GateKind;
use crate::model::target::Death;
use crate::store::{Store, StoreError, failed};

/// What a replacement changes besides [`NewContents`]. The default changes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repair<'a> {
    /// The new aggregate type, which may select another destination.
    pub aggregate_type: Option<&'a str>,
    /// The new aggregate id. If the old one is invalid, its later messages move too.
    pub aggregate_id: Option<&'a str>,
    /// The new event type.
    pub event_type: Option<&'a str>,
    /// Sends the new payload, or else the one that was written, as a text body.
    pub is_text: bool,
}

/// The result of a repair.
pub(crate) enum Repaired {
    /// It is pending. These later messages moved to its new aggregate.
    Done { moved: Vec<MessageId> },
    /// Nothing changed, for this reason.
    Rejected(String),
    /// It was resolved concurrently.
    Changed,
}

/// The gates that hold a placeholder instead of their contents.
pub(super) async fn placeholders(store: &Store, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    // The headers say so too, but a reader's dry run may not read them.
    Ok(inspect::gate_kinds(store, ids).await?.ids_of(GateKind::InvalidContent))
}

/// Repairs one blocked head. `audit` is the operator and the reason; without it, this is a dry run.
pub(super) async fn repair_gate(
    store: &Store,
    tx: &mut PgConnection,
    (death, status): (&Death, Status),
    contents: NewContents<'_>,
    repair: Repair<'_>,
    audit: Option<(&str, &str)>,
) -> Result<Repaired, StoreError> {
    let changes = json!({
        "status": status,
        "aggregate_type": repair.aggregate_type,
        "aggregate_id": repair.aggregate_id,
        "event_type": repair.event_type,
        "is_text": repair.is_text,
        "payload": contents.payload,
        "headers": contents.headers,
        "without_headers": contents.without_headers,
    });

    let (by, reason) = audit.unzip();
    let row = sqlx::query_file!(
        "src/operator/sql/repair.sql",
        death.id,
        death.lease_version,
        changes,
        by,
        reason,
        audit.is_none()
    )
    .fetch_one(store.within(tx))
    .await
    .map_err(failed("replace"))?;

    Ok(match (row.problem, row.repaired.split_first()) {
        (Some(problem), _) => Repaired::Rejected(problem),
        (None, Some((_, moved))) => Repaired::Done { moved: moved.to_vec() },
        (None, None) => Repaired::Changed,
    })
}

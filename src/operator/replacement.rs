//! A replacement, which the database validates as a whole message.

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
pub struct NewFields<'a> {
    /// The new aggregate type, which may select another destination.
    pub aggregate_type: Option<&'a str>,
    /// The new aggregate id. If the old one is invalid, its later messages move too.
    pub aggregate_id: Option<&'a str>,
    /// The new event type.
    pub event_type: Option<&'a str>,
    /// Sends the new payload, or else the one that was written, as a text body.
    pub is_text: bool,
}

/// The result of a replacement.
pub(crate) enum Replacement {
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

/// Replaces one blocked head. `audit` is the operator and the reason; without it, this is a dry run.
pub(crate) async fn replace_head(
    store: &Store,
    tx: &mut PgConnection,
    (death, status): (&Death, Status),
    contents: NewContents<'_>,
    fields: NewFields<'_>,
    audit: Option<(&str, &str)>,
) -> Result<Replacement, StoreError> {
    let changes = json!({
        "status": status,
        "aggregate_type": fields.aggregate_type,
        "aggregate_id": fields.aggregate_id,
        "event_type": fields.event_type,
        "is_text": fields.is_text,
        "payload": contents.payload,
        "headers": contents.headers,
        "without_headers": contents.without_headers,
    });

    let (by, reason) = audit.unzip();
    let row = sqlx::query_file!(
        "src/operator/sql/replace.sql",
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
        (Some(problem), _) => Replacement::Rejected(problem),
        (None, Some((_, moved))) => Replacement::Done { moved: moved.to_vec() },
        (None, None) => Replacement::Changed,
    })
}

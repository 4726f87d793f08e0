//! The messages that an inbox lacks on purpose. They are not lost, and no repair stores them.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};

use super::show::Row;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// Why an inbox goes on without a message.
pub(crate) enum LeftOut {
    /// An operator has ended the wait for it.
    GivenUp { by: String, at: DateTime<Utc>, reason: String },
    /// The inbox does not take its event type.
    Discarded,
    /// It is not meant for this inbox, as a repair has found.
    Excluded,
}

/// What the inbox leaves out of these messages of an outbox that has used these sources.
pub(crate) async fn left_out(
    inbox: &Store,
    sent: &[Row],
    sources: &[String],
) -> Result<BTreeMap<MessageId, LeftOut>, StoreError> {
    let (ids, groups): (Vec<_>, Vec<_>) = sent.iter().map(|row| (row.id, row.aggregate_id.clone())).unzip();
    let query = sqlx::query_file!("src/inspect/sql/left_out.sql", &ids, &groups, sources);
    let rows = query.fetch_all(inbox.executor()).await.map_err(failed("search for messages that are left out"))?;

    let reasons = rows.into_iter().map(|row| {
        let why = match row.by.zip(row.reason) {
            Some((by, reason)) => LeftOut::GivenUp { by, at: row.noted_at, reason },
            None if row.state == "discarded" => LeftOut::Discarded,
            None => LeftOut::Excluded,
        };
        (row.id, why)
    });
    Ok(reasons.collect())
}

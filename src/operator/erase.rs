//! Erasure of personal data: select the messages first, then erase them in batches.

use serde::Serialize;

use super::error::OperatorError;
use super::resolution::AnswerError;
use crate::message::{MessageId, Status, UnknownStatus};
use crate::registry::consumers::{self, Owed};
use crate::store::{Store, StoreError, failed};

/// Maximum messages per statement and transaction.
const BATCH: usize = 500;

/// Which messages to erase.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum EraseTarget<'a> {
    /// All messages of this aggregate, including its unordered ones.
    Aggregate(&'a str),
    /// These messages.
    Messages(&'a [MessageId]),
}

/// What an erasure covers, in id order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Erased {
    /// Messages that lose their payload, headers, archived contents and error texts.
    pub erased: Vec<MessageId>,
    /// The unsent ones among them, which will never be sent.
    pub skipped: Vec<MessageId>,
}

/// A fixed selection of messages to erase. Messages that are written later are left alone.
#[derive(Debug)]
pub struct Erasure {
    planned: Erased,
}

impl Erasure {
    /// Selects the messages that still have data. Read-only.
    ///
    /// # Errors
    /// The target is unknown; a message is in flight, or is unsent or owed to an inbox without
    /// `skip_unsent`; or the database failed.
    pub async fn new(store: &Store, target: EraseTarget<'_>, skip_unsent: bool) -> Result<Self, OperatorError> {
        let mut ids = match target {
            EraseTarget::Aggregate(aggregate_id) => match ids_of_aggregate(store, aggregate_id).await? {
                ids if ids.is_empty() => return Err(OperatorError::NothingToErase),
                ids => ids,
            },
            EraseTarget::Messages(ids) => ids.to_vec(),
        };
        ids.sort_unstable();
        ids.dedup();

        let mut planned = Erased::default();
        for batch in ids.chunks(BATCH) {
            let found = erasable(store, batch).await?;
            if matches!(target, EraseTarget::Messages(_))
                && let Some(id) = batch.iter().find(|id| found.iter().all(|message| message.id != **id))
            {
                return Err(AnswerError::Unknown(*id).into());
            }
            if !skip_unsent && let Some(Owed { id, inbox }) = consumers::owed(store, batch).await?.into_iter().next() {
                return Err(OperatorError::Owed { id, inbox });
            }

            for Erasable { id, status, .. } in found.into_iter().filter(|message| message.has_data) {
                check(id, status, skip_unsent)?;
                planned.erased.push(id);
                planned.skipped.extend((status != Status::Done).then_some(id));
            }
        }

        Ok(Self { planned })
    }

    /// What [`execute`](Self::execute) would do.
    #[must_use]
    pub const fn planned(&self) -> &Erased {
        &self.planned
    }

    /// Erases the selected messages, and audits each.
    ///
    /// # Errors
    /// A message has been claimed since the selection, or the database failed. Earlier batches
    /// stay erased: select again for the rest.
    pub async fn execute(self, store: &Store, by: &str, reason: &str) -> Result<Erased, OperatorError> {
        let Erased { erased, skipped: confirmed } = self.planned;
        let mut skipped = Vec::new();
        // Newest first. Skipping a gate earlier would release messages that are yet to be erased.
        for batch in erased.rchunks(BATCH) {
            let check = |id, status| check(id, status, confirmed.binary_search(&id).is_ok());
            skipped.extend(erase(store, batch, check, by, reason).await?);
        }
        skipped.sort_unstable();
        Ok(Erased { erased, skipped })
    }
}

const fn check(id: MessageId, status: Status, may_skip: bool) -> Result<(), OperatorError> {
    match status {
        Status::Processing => Err(OperatorError::InFlight(id)),
        Status::Pending | Status::Dead if !may_skip => Err(OperatorError::Unsent { id, status }),
        Status::Pending | Status::Dead | Status::Done => Ok(()),
    }
}

/// A message that is stored, or that the audit log mentions.
#[derive(Debug)]
pub(crate) struct Erasable {
    pub(crate) id: MessageId,
    /// `Done` for a purged message.
    pub(crate) status: Status,
    /// False once it is erased.
    pub(crate) has_data: bool,
}

fn parse(id: MessageId, status: &str) -> Result<Status, StoreError> {
    status.parse().map_err(|error: UnknownStatus| StoreError::Row { step: "erase", id, reason: error.to_string() })
}

/// Includes the aggregate's unordered messages.
async fn ids_of_aggregate(store: &Store, aggregate_id: &str) -> Result<Vec<MessageId>, StoreError> {
    sqlx::query_file_scalar!("src/operator/sql/erase_aggregate.sql", aggregate_id)
        .fetch_all(store.executor())
        .await
        .map_err(failed("list the aggregate's messages"))
}

/// The known messages among these, in id order.
async fn erasable(store: &Store, ids: &[MessageId]) -> Result<Vec<Erasable>, StoreError> {
    let rows = sqlx::query_file!("src/operator/sql/erasable.sql", ids)
        .fetch_all(store.executor())
        .await
        .map_err(failed("list the messages to erase"))?;
    let rows = rows.into_iter().map(|row| {
        let status = row.status.map_or(Ok(Status::Done), |status| parse(row.id, &status))?;
        Ok(Erasable { id: row.id, status, has_data: row.has_data })
    });
    rows.collect()
}

/// Erases the messages in one transaction, if `check` accepts each under its row lock. Skips
/// the unsent ones first, and returns their ids.
async fn erase<E: From<StoreError>>(
    store: &Store,
    ids: &[MessageId],
    check: impl Fn(MessageId, Status) -> Result<(), E>,
    by: &str,
    reason: &str,
) -> Result<Vec<MessageId>, E> {
    let failed = failed("erase");
    let mut tx = store.begin().await.map_err(&failed)?;

    let lock = sqlx::query_file!("src/operator/sql/erase_lock.sql", ids);
    let rows = lock.fetch_all(store.within(&mut tx)).await.map_err(&failed)?;
    for row in &rows {
        check(row.id, parse(row.id, &row.status)?)?;
    }

    let mut skipped = Vec::new();
    for status in [Status::Dead, Status::Pending].map(Status::as_str) {
        let (ids, versions): (Vec<_>, Vec<_>) =
            rows.iter().filter(|row| row.status == status).map(|row| (row.id, row.lease_version)).unzip();
        let skip = sqlx::query_file_scalar!("src/operator/sql/skip.sql", &ids, &versions, by, reason, status);
        skipped.extend(skip.fetch_all(store.within(&mut tx)).await.map_err(&failed)?);
    }

    if !skipped.is_empty() {
        let unpark = sqlx::query_file_scalar!("src/operator/sql/unpark_next.sql", &skipped);
        unpark.fetch_all(store.within(&mut tx)).await.map_err(&failed)?;
        sqlx::query_file!("src/store/sql/wake.sql").execute(store.within(&mut tx)).await.map_err(&failed)?;
    }

    let erase = sqlx::query_file_scalar!("src/operator/sql/erase.sql", ids, by, reason);
    erase.fetch_all(store.within(&mut tx)).await.map_err(&failed)?;
    tx.commit().await.map_err(&failed)?;
    Ok(skipped)
}

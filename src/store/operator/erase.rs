//! Erase: removes what messages said, and keeps the record that they existed.

use crate::message::{MessageId, Status, UnknownStatus};
use crate::store::{Store, StoreError, failed};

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

impl Store {
    /// Includes the aggregate's unordered messages.
    pub(crate) async fn ids_of_aggregate(&self, aggregate_id: &str) -> Result<Vec<MessageId>, StoreError> {
        sqlx::query_file_scalar!("src/store/operator/sql/erase_aggregate.sql", aggregate_id)
            .fetch_all(self.executor())
            .await
            .map_err(failed("list the aggregate's messages"))
    }

    /// The known messages among these, in id order.
    pub(crate) async fn erasable(&self, ids: &[MessageId]) -> Result<Vec<Erasable>, StoreError> {
        let rows = sqlx::query_file!("src/store/operator/sql/erasable.sql", ids)
            .fetch_all(self.executor())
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
    pub(crate) async fn erase<E: From<StoreError>>(
        &self,
        ids: &[MessageId],
        check: impl Fn(MessageId, Status) -> Result<(), E>,
        by: &str,
        reason: &str,
    ) -> Result<Vec<MessageId>, E> {
        let failed = failed("erase");
        let mut tx = self.begin().await.map_err(&failed)?;
        let lock = sqlx::query_file!("src/store/operator/sql/erase_lock.sql", ids);
        let rows = lock.fetch_all(self.within(&mut tx)).await.map_err(&failed)?;
        for row in &rows {
            check(row.id, parse(row.id, &row.status)?)?;
        }
        let mut skipped = Vec::new();
        for status in [Status::Dead, Status::Pending].map(Status::as_str) {
            let (ids, versions): (Vec<_>, Vec<_>) =
                rows.iter().filter(|row| row.status == status).map(|row| (row.id, row.lease_version)).unzip();
            let skip = sqlx::query_file_scalar!("src/store/operator/sql/skip.sql", &ids, &versions, by, reason, status);
            skipped.extend(skip.fetch_all(self.within(&mut tx)).await.map_err(&failed)?);
        }
        if !skipped.is_empty() {
            let unpark = sqlx::query_file_scalar!("src/store/operator/sql/unpark_next.sql", &skipped);
            unpark.fetch_all(self.within(&mut tx)).await.map_err(&failed)?;
            sqlx::query_file!("src/store/operator/sql/wake.sql")
                .execute(self.within(&mut tx))
                .await
                .map_err(&failed)?;
        }
        let erase = sqlx::query_file_scalar!("src/store/operator/sql/erase.sql", ids, by, reason);
        erase.fetch_all(self.within(&mut tx)).await.map_err(&failed)?;
        tx.commit().await.map_err(&failed)?;
        Ok(skipped)
    }
}

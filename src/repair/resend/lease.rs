//! The transitions of a running resend. Each is fenced by the version of its lease.

use std::num::NonZeroU32;
use std::time::Duration;

use sqlx::{PgConnection, Postgres, Transaction};

use super::holds;
use super::items::{Item, columns};
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// Longer than a request, and short enough to wait for after a kill.
const LEASE: Duration = Duration::from_secs(15);

/// The right to run one resend.
#[derive(Debug)]
pub(crate) struct ResendLease {
    store: Store,
    id: i64,
    version: i64,
}

pub(crate) enum LeaseError {
    /// This resend was cancelled or taken over.
    Lost(i64),
    Store(StoreError),
}

impl From<sqlx::Error> for LeaseError {
    fn from(error: sqlx::Error) -> Self {
        Self::Store(failed("advance the resend")(error))
    }
}

/// `None` if it is leased, or not running.
pub(super) async fn lease_resend(
    store: &Store,
    id: i64,
    rate: Option<NonZeroU32>,
) -> Result<Option<ResendLease>, StoreError> {
    let rate = rate.map(|rate| i64::from(rate.get()));
    let query = sqlx::query_file_scalar!("src/repair/resend/sql/acquire.sql", id, LEASE.as_secs_f64(), rate);
    let version = query.fetch_optional(store.executor()).await.map_err(failed("lease the resend"))?;
    Ok(version.map(|version| ResendLease { store: store.clone(), id, version }))
}

/// Returns whether it was running. It stays so until its last hold is released, so that an
/// interrupted cancellation is visible and can be repeated.
pub(super) async fn cancel_resend(store: &Store, id: i64, by: &str, reason: &str) -> Result<bool, StoreError> {
    let cancel = async {
        loop {
            let mut tx = holds::begin_resending(store).await?;
            let revoke = sqlx::query_file!("src/repair/resend/sql/revoke.sql", id);
            if revoke.execute(store.within(&mut tx)).await?.rows_affected() == 0 {
                return Ok(false);
            }
            let held = sqlx::query_file_scalar!("src/repair/resend/sql/held.sql", id);
            let held = held.fetch_all(store.within(&mut tx)).await?;
            if held.is_empty() {
                let cancel = sqlx::query_file_scalar!("src/repair/resend/sql/cancel.sql", id, by, reason);
                cancel.fetch_one(store.within(&mut tx)).await?;
                return tx.commit().await.map(|()| true);
            }
            holds::release_resend_holds(store, &mut tx, &held, id).await?;
            tx.commit().await?;
        }
    };
    cancel.await.map_err(failed("cancel the resend"))
}

impl ResendLease {
    pub(crate) async fn renew(&self) -> Result<(), LeaseError> {
        Ok(self.fence(Some(LEASE)).await?.commit().await?)
    }

    /// Also marks the resend done if every message has a result.
    pub(crate) async fn release(&self) -> Result<(), LeaseError> {
        let mut tx = self.fence(None).await?;
        sqlx::query_file!("src/repair/resend/sql/finish.sql", self.id).execute(self.store.within(&mut tx)).await?;
        Ok(tx.commit().await?)
    }

    /// The first pending item of each of the next aggregates.
    pub(crate) async fn heads(&self, after: &str, limit: usize) -> Result<Vec<Item>, LeaseError> {
        let query = sqlx::query_file_as!(Item, "src/repair/resend/sql/heads.sql", self.id, after, limit as i64);
        Ok(query.fetch_all(self.store.executor()).await?)
    }

    pub(crate) async fn hold(&self, heads: &[Item]) -> Result<(), LeaseError> {
        let mut tx = self.fence(Some(LEASE)).await?;
        holds::hold_for_resends(&self.store, &mut tx, &columns(heads).0, None).await?;
        Ok(tx.commit().await?)
    }

    /// Stores the results of heads, and returns the new heads. Releases aggregates that have none.
    pub(crate) async fn record(&self, finished: Vec<(Item, String)>) -> Result<Vec<Item>, LeaseError> {
        let (heads, results): (Vec<_>, Vec<_>) = finished.into_iter().unzip();
        let (mut aggregates, ids) = columns(&heads);
        let mut tx = self.fence(Some(LEASE)).await?;
        self.mark(&mut tx, &ids, &results, &[]).await?;
        let query = sqlx::query_file_as!(Item, "src/repair/resend/sql/successors.sql", self.id, &aggregates, &ids);
        let successors = query.fetch_all(self.store.within(&mut tx)).await?;
        aggregates.retain(|aggregate| successors.iter().all(|next| next.aggregate_id != *aggregate));
        holds::release_resend_holds(&self.store, &mut tx, &aggregates, self.id).await?;
        tx.commit().await?;
        Ok(successors)
    }

    /// Copies and marks items in one transaction, up to the first locked aggregate.
    /// Returns the id of the copy, if any, for each marked item.
    pub(crate) async fn copy(&self, items: &[Item]) -> Result<Vec<Option<MessageId>>, LeaseError> {
        let (_, ids) = columns(items);
        let mut tx = self.fence(Some(LEASE)).await?;
        let query = sqlx::query_file!("src/repair/resend/sql/copy.sql", self.id, &ids);
        let rows = query.fetch_all(self.store.within(&mut tx)).await?;
        let (ids, results, copies): (Vec<_>, Vec<_>, Vec<_>) =
            rows.into_iter().map(|row| (row.id, row.result, row.copy_id)).collect();
        self.mark(&mut tx, &ids, &results, &copies).await?;
        tx.commit().await?;
        Ok(copies)
    }

    /// Those of the copies that compete with live messages for a dispatcher.
    pub(crate) async fn unclaimed(&self, copies: &[MessageId]) -> Result<Vec<MessageId>, LeaseError> {
        let query = sqlx::query_file_scalar!("src/repair/resend/sql/unclaimed.sql", copies);
        Ok(query.fetch_all(self.store.executor()).await?)
    }

    async fn mark(
        &self,
        tx: &mut PgConnection,
        ids: &[MessageId],
        results: &[String],
        copies: &[Option<MessageId>],
    ) -> sqlx::Result<()> {
        let query = sqlx::query_file_scalar!("src/repair/resend/sql/record.sql", self.id, ids, results, copies as _);
        query.fetch_one(self.store.within(tx)).await.map(drop)
    }

    async fn fence(&self, extension: Option<Duration>) -> Result<Transaction<'static, Postgres>, LeaseError> {
        let mut tx = holds::begin_resending(&self.store).await?;
        let seconds = extension.map(|extension| extension.as_secs_f64());
        let query = sqlx::query_file!("src/repair/resend/sql/renew.sql", self.id, self.version, seconds);
        let renewed = query.execute(self.store.within(&mut tx)).await?;
        if renewed.rows_affected() == 1 { Ok(tx) } else { Err(LeaseError::Lost(self.id)) }
    }
}

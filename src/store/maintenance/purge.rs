//! Purge: done rows are kept for a while, and not for ever.

use std::time::Duration;

use crate::store::{Position, Store, StoreError, failed};
use crate::telemetry::repeated::{Repeated, repeated};

/// A purge is many calls.
static UNCOUNTED: Repeated = Repeated::new();

/// What one step of a purge did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purged {
    /// Rows deleted.
    pub rows: u64,
    /// No row that has been done for so long is left behind `reached`.
    pub ended: bool,
    /// Where the next step continues.
    pub reached: Position,
}

impl Store {
    /// Scans up to `limit` rows that have been done for `done_for`, from a position on (`None`: from the front), and deletes
    /// them. Never a row in another state, nor one that was sent before an earlier row of its aggregate, as long as that is
    /// unfinished, nor one that an inbox's handler has not applied. Waits for no lock.
    /// Then deletes the expired records of an inbox and of resends.
    ///
    /// # Errors
    /// A statement failed.
    #[doc(hidden)]
    pub async fn purge(&self, from: Option<Position>, limit: u32, done_for: Duration) -> Result<Purged, StoreError> {
        let from = from.unwrap_or(Position::FRONT);
        let row = sqlx::query_file!(
            "src/store/maintenance/sql/purge.sql",
            done_for.as_secs_f64(),
            i64::from(limit),
            from.at,
            from.id
        )
        .fetch_one(self.executor())
        .await
        .map_err(failed("purge"))?;
        let rows = row.purged.len();
        if rows > 0 {
            self.count_purged(rows).await;
        }
        let reached = Position { at: row.reached_at, id: row.reached_id };
        let ended =
            row.ended && self.purge_records(limit, done_for).await? && self.purge_resends(limit, done_for).await?;
        Ok(Purged { rows: rows as u64, ended, reached })
    }

    /// Takes the turn to purge, for so long: `false` while it is another dispatcher's. So a fleet purges as much as one of it.
    ///
    /// # Errors
    /// The statement failed; it may be nobody's turn until this one would have ended.
    #[doc(hidden)]
    pub async fn purge_turn(&self, lasts: Duration) -> Result<bool, StoreError> {
        let taken = sqlx::query_file!("src/store/maintenance/sql/purge_turn.sql", lasts.as_secs_f64());
        let taken = taken.fetch_optional(self.executor()).await.map_err(failed("schedule a purge"))?;
        Ok(taken.is_some())
    }

    /// The rows are gone, counted or not.
    async fn count_purged(&self, rows: usize) {
        let counted =
            sqlx::query_file!("src/store/maintenance/sql/purge_count.sql", rows as i64).execute(self.executor()).await;
        if let Err(error) = counted {
            repeated!(UNCOUNTED, warn, %error, rows, "purged rows are missing from outbox_purged_total");
        }
    }
}

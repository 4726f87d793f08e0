//! The holds of resends. An aggregate has one hold, which passes to whoever still needs it.

use sqlx::{PgConnection, Postgres, Transaction};

use crate::store::Store;

impl Store {
    /// A transaction for the methods below. Without its lock, a hold could pass to a resend that
    /// is just finishing the aggregate, and never be released.
    pub(in crate::store) async fn begin_resending(&self) -> sqlx::Result<Transaction<'static, Postgres>> {
        let mut tx = self.transaction().await?;
        sqlx::query_file!("src/store/resend/sql/lock.sql").fetch_one(self.within(&mut tx)).await?;
        Ok(tx)
    }

    /// Holds those of the aggregates that a resend still needs.
    pub(in crate::store) async fn hold_for_resends(
        &self,
        tx: &mut PgConnection,
        aggregates: &[String],
        except: Option<i64>,
    ) -> sqlx::Result<()> {
        sqlx::query_file!("src/store/resend/sql/hold.sql", aggregates, except).execute(self.within(tx)).await?;
        Ok(())
    }

    /// Deletes the holds of one resend, or of any. Returns whether there was one.
    pub(in crate::store) async fn drop_resend_holds(
        &self,
        tx: &mut PgConnection,
        aggregates: &[String],
        resend: Option<i64>,
    ) -> sqlx::Result<bool> {
        let query = sqlx::query_file!("src/store/resend/sql/unhold.sql", aggregates, resend);
        Ok(query.execute(self.within(tx)).await?.rows_affected() > 0)
    }

    /// Lets live messages continue, unless an operator or another resend needs the hold.
    #[cfg(feature = "sqs")]
    pub(super) async fn release_resend_holds(
        &self,
        tx: &mut PgConnection,
        aggregates: &[String],
        resend: i64,
    ) -> sqlx::Result<()> {
        if aggregates.is_empty() || !self.drop_resend_holds(tx, aggregates, Some(resend)).await? {
            return Ok(());
        }
        self.hold_for_resends(tx, aggregates, Some(resend)).await?;
        let ready = sqlx::query_file!("src/store/resend/sql/unpark.sql", aggregates).execute(self.within(tx)).await?;
        if ready.rows_affected() > 0 {
            sqlx::query_file!("src/store/operator/sql/wake.sql").execute(self.within(tx)).await?;
        }
        Ok(())
    }
}

//! The holds of resends. An aggregate has one hold, which passes to whoever still needs it.

use sqlx::{PgConnection, Postgres, Transaction};

use crate::store::Store;

/// A transaction for the methods below. Without its lock, a hold could pass to a resend that
/// is just finishing the aggregate, and never be released.
pub(crate) async fn begin_resending(store: &Store) -> sqlx::Result<Transaction<'static, Postgres>> {
    let mut tx = store.transaction().await?;
    sqlx::query_file!("src/repair/resend/sql/lock.sql").fetch_one(store.within(&mut tx)).await?;
    Ok(tx)
}

/// Holds those of the aggregates that a resend still needs.
pub(crate) async fn hold_for_resends(
    store: &Store,
    tx: &mut PgConnection,
    aggregates: &[String],
    except: Option<i64>,
) -> sqlx::Result<()> {
    sqlx::query_file!("src/repair/resend/sql/hold.sql", aggregates, except).execute(store.within(tx)).await?;
    Ok(())
}

/// Deletes the holds of one resend, or of any. Returns whether there was one.
pub(crate) async fn drop_resend_holds(
    store: &Store,
    tx: &mut PgConnection,
    aggregates: &[String],
    resend: Option<i64>,
) -> sqlx::Result<bool> {
    let query = sqlx::query_file!("src/repair/resend/sql/unhold.sql", aggregates, resend);
    Ok(query.execute(store.within(tx)).await?.rows_affected() > 0)
}

/// Lets live messages continue, unless an operator or another resend needs the hold.
pub(super) async fn release_resend_holds(
    store: &Store,
    tx: &mut PgConnection,
    aggregates: &[String],
    resend: i64,
) -> sqlx::Result<()> {
    if aggregates.is_empty() || !drop_resend_holds(store, tx, aggregates, Some(resend)).await? {
        return Ok(());
    }
    hold_for_resends(store, tx, aggregates, Some(resend)).await?;
    let ready = sqlx::query_file!("src/repair/resend/sql/unpark.sql", aggregates).execute(store.within(tx)).await?;
    if ready.rows_affected() > 0 {
        sqlx::query_file!("src/store/sql/wake.sql").execute(store.within(tx)).await?;
    }
    Ok(())
}

//! Finds what a handler writes outside its transaction, for `outbox dev --chaos` and for tests.
//!
//! The handler runs to its end, and its commit fails. A table that has changed nevertheless was
//! written through another connection. This needs no knowledge of the handler's libraries.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sqlx::{AssertSqlSafe, Connection as _, PgConnection};

use crate::store::{Store, StoreError, failed};

const STEP: &str = "roll a delivery back";

/// Runs `delivery` while no handler of this inbox can commit. Returns its result, and the tables that
/// changed in the meantime.
pub(crate) async fn rolled_back<T>(
    inbox: &Store,
    delivery: impl Future<Output = T>,
) -> Result<(T, BTreeSet<String>), StoreError> {
    // Outside the pool: if this future is dropped, the session ends and takes the trigger with it.
    let mut connection = inbox.acquire().await.map_err(failed(STEP))?.detach();
    let run = async {
        sqlx::query_file!("src/inbox/sql/rollback_function.sql").execute(&mut connection).await?;
        sqlx::query_file!("src/inbox/sql/rollback_begin.sql").execute(&mut connection).await?;
        let before = states(&mut connection).await?;
        let result = delivery.await;
        sqlx::query_file!("src/inbox/sql/rollback_end.sql").execute(&mut connection).await?;
        let changed = changed_since(&before, &mut connection).await?;
        connection.close().await?;
        Ok((result, changed))
    };
    run.await.map_err(failed(STEP))
}

/// The tables that change within this time.
pub(crate) async fn changing(inbox: &Store, within: Duration) -> Result<BTreeSet<String>, StoreError> {
    let run = async {
        let mut connection = inbox.acquire().await?;
        let before = states(&mut connection).await?;
        tokio::time::sleep(within).await;
        changed_since(&before, &mut connection).await
    };
    run.await.map_err(failed(STEP))
}

pub(crate) async fn changed_since(before: &States, connection: &mut PgConnection) -> sqlx::Result<BTreeSet<String>> {
    let after = states(connection).await?;
    Ok(after.into_iter().filter(|(name, state)| before.get(name) != Some(state)).map(|(name, _)| name).collect())
}

type States = BTreeMap<String, String>;

pub(crate) async fn states(connection: &mut PgConnection) -> sqlx::Result<States> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/table_states.sql").fetch_one(&mut *connection).await?;
    // PostgreSQL has quoted the names in it.
    let query = sqlx::query_as(AssertSqlSafe(query.unwrap_or_default())).persistent(false);
    Ok(query.fetch_all(connection).await?.into_iter().collect())
}

//! Pooler: whether a connection leads to a pooler in transaction mode, found out before anything is set on it.

use std::time::Duration;

use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, Row as _};

/// How often two connections are compared. A pooler that is busy may have given what was free a moment ago to somebody else.
const ROUNDS: usize = 3;

/// A second connection that has to wait for so long waits for the first: it leads to a pooler in session mode that has no more.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens a connection, and a second one for a moment. A pooler in transaction mode lends both the same connection to the server, or
/// one of them now this and now that. Nobody else does.
///
/// # Errors
/// There is no connection to be had, or the pooler is in statement mode, where no transaction holds together.
pub(in crate::store) async fn detect(options: &PgConnectOptions) -> Result<bool, sqlx::Error> {
    let mut one = PgConnection::connect_with(options).await?;
    let compared = tokio::time::timeout(PROBE_TIMEOUT, compare(&mut one, options)).await;
    // the server itself refuses whoever may open no second one
    let detect = compared.is_ok_and(|compared| compared.unwrap_or(false));
    if detect {
        one.begin().await?.rollback().await?;
    }
    let _told = one.close().await;
    Ok(detect)
}

async fn compare(one: &mut PgConnection, options: &PgConnectOptions) -> Result<bool, sqlx::Error> {
    let mut other = PgConnection::connect_with(options).await?;
    let first = (backend(one).await?, backend(&mut other).await?);
    let mut is_shared = first.0 == first.1;
    for _ in 1..ROUNDS {
        is_shared = is_shared || (backend(one).await?, backend(&mut other).await?) != first;
    }
    other.close().await?;
    Ok(is_shared)
}

/// The process of the server that answers. Asked without a prepared statement, which such a pooler may not know.
async fn backend(connection: &mut PgConnection) -> Result<i32, sqlx::Error> {
    connection.fetch_one("SELECT pg_backend_pid()").await?.try_get(0)
}

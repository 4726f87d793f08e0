//! Detects a pooler in transaction mode, before anything is set on the connection.
//!
//! The queries are not prepared, because a prepared statement would stay on a shared connection.

use std::time::Duration;

use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, Row as _};

/// PostgreSQL records which settings came in the startup packet. A pooler consumes that packet,
/// and passes the client's `application_name` on with `SET`.
const GOT_STARTUP_PACKET: &str = "SELECT source = 'client' AND setting = 'outbox' \
                                  FROM pg_catalog.pg_settings WHERE name = 'application_name'";

/// Behind a pooler, session mode counts as proven after this many rounds. One round suffices
/// unless other clients reorder its idle connections.
const ROUNDS: usize = 8;

/// How long the second connection may wait for a backend.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether backends may be shared with other clients. In doubt, those of a pooler are: that costs
/// only speed, whereas a leaked setting changes the application's query plans.
///
/// # Errors
/// No connection could be opened, or the pooler is in statement mode.
pub(in crate::store) async fn detect(options: &PgConnectOptions) -> Result<bool, sqlx::Error> {
    let mut one = PgConnection::connect_with(options).await?;
    let is_direct = one.fetch_one(GOT_STARTUP_PACKET).await.and_then(|row| row.try_get(0)).unwrap_or(false);
    // Compare in either case: some other pooler may forward the packet.
    let rounds = if is_direct { 1 } else { ROUNDS };
    let is_shared = shares_backends(&mut one, options, rounds).await.unwrap_or(!is_direct);
    if is_shared {
        one.begin().await?.rollback().await?;
    }
    let _closed = one.close().await;
    Ok(is_shared)
}

/// `None` if a query failed, or no second connection is available.
async fn shares_backends(one: &mut PgConnection, options: &PgConnectOptions, rounds: usize) -> Option<bool> {
    let first = backend(one).await?;
    let connecting = async {
        let mut other = PgConnection::connect_with(options).await.ok()?;
        backend(&mut other).await.map(|second| (other, second))
    };
    let (mut other, second) = tokio::time::timeout(PROBE_TIMEOUT, connecting).await.ok()??;
    // A pooler that reuses the last backend gives both clients the same one. One that rotates them
    // changes the backend between two consecutive queries of one client.
    let mut is_shared = first == second;
    for _ in 0..rounds {
        is_shared = is_shared
            || backend(&mut other).await? != second
            || backend(one).await? != first
            || backend(one).await? != first;
    }
    let _closed = other.close().await;
    Some(is_shared)
}

async fn backend(connection: &mut PgConnection) -> Option<i32> {
    connection.fetch_one("SELECT pg_backend_pid()").await.ok()?.try_get(0).ok()
}

/// The error for an operation that would leave settings or locks on a shared backend.
pub(in crate::store) fn needs_session() -> sqlx::Error {
    let message = "the database URL points to a pooler in transaction mode, which keeps no session: connect \
                   directly to PostgreSQL, or use session mode";
    sqlx::Error::Configuration(message.into())
}

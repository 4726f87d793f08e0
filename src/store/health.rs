//! Whether a connection is still usable.

use std::io::ErrorKind;
use std::time::Duration;

use sqlx::PgExecutor;

/// Timeout for the health check of a connection.
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection that was idle this long is checked before use.
pub(super) const PING_AFTER_IDLE: Duration = Duration::from_secs(1);

/// Whether the server accepts writes.
pub(super) async fn is_writable(database: impl PgExecutor<'_>) -> Result<bool, sqlx::Error> {
    let read_only = sqlx::query_file_scalar!("src/store/sql/read_only.sql").fetch_one(database).await?;
    Ok(read_only == "off")
}

/// Without a timeout, a half-open connection would occupy its pool slot forever.
pub(crate) async fn with_timeout<T>(
    within: Duration,
    answer: impl Future<Output = Result<T, sqlx::Error>>,
) -> Result<T, sqlx::Error> {
    let answered = tokio::time::timeout(within, answer).await;
    answered.unwrap_or_else(|_| Err(std::io::Error::from(ErrorKind::TimedOut).into()))
}

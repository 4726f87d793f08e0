//! Waits for what other tasks and processes do. A wait fails when progress stops, so a busy machine
//! makes a test slower, but does not fail it.
//!
//! Progress means that a message becomes done or dead in one of the test's databases.

use std::time::Duration;

use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _};
use tokio::time::{Instant, sleep, timeout};

use super::database::urls_of_this_test;

/// How long a wait tolerates no progress, unless its test names another time.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Beside a running producer, progress never stops. So a wait also ends after this many timeouts.
const MAX_TIMEOUTS: u32 = 10;

/// A test may have locked a table, or stopped its server.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// Polls until `check` holds. Fails after [`STALL_TIMEOUT`] without progress.
pub async fn eventually<F: Future<Output = bool>>(what: &str, check: impl Fn() -> F) {
    eventually_within(STALL_TIMEOUT, what, check).await;
}

/// Like [`eventually`], for a condition that may take longer without any progress.
pub async fn eventually_within<F: Future<Output = bool>>(stall_timeout: Duration, what: &str, check: impl Fn() -> F) {
    let mut watchdog = Watchdog::new(stall_timeout);
    while !check().await {
        assert!(!watchdog.has_expired().await, "not after {:.0?}: {what}", watchdog.started.elapsed());
        sleep(Duration::from_millis(10)).await;
    }
}

/// A deadline that progress postpones.
#[derive(Debug)]
pub struct Watchdog {
    stall_timeout: Duration,
    started: Instant,
    progressed: Instant,
    counted: Instant,
    finished: Option<i64>,
}

impl Watchdog {
    /// Starts now.
    pub fn new(stall_timeout: Duration) -> Self {
        let now = Instant::now();
        Self { stall_timeout, started: now, progressed: now, counted: now, finished: None }
    }

    /// Counts messages only three times per timeout, so that the usual short wait opens no connection.
    pub async fn has_expired(&mut self) -> bool {
        if self.counted.elapsed() < self.stall_timeout / 3 {
            return false;
        }
        let finished = Box::pin(finished_messages()).await;
        self.counted = Instant::now();
        if self.finished.replace(finished).is_some_and(|before| finished > before) {
            self.progressed = self.counted;
        }
        self.progressed.elapsed() >= self.stall_timeout || self.started.elapsed() >= MAX_TIMEOUTS * self.stall_timeout
    }
}

async fn finished_messages() -> i64 {
    let mut finished = 0;
    for url in urls_of_this_test() {
        if let Ok(Ok(count)) = timeout(COUNT_TIMEOUT, finished_in(&url)).await {
            finished += count;
        }
    }
    finished
}

/// Counts in every outbox and inbox of a database.
async fn finished_in(url: &str) -> sqlx::Result<i64> {
    // Tests read the logged statements, and must not take these for the product's.
    let mut connection = url.parse::<PgConnectOptions>()?.disable_statement_logging().connect().await?;
    // Tests count the sessions that wait for a lock, and this must not remain as one of them.
    sqlx::query("SET lock_timeout = '1ms'").execute(&mut connection).await?;
    let schemas = "SELECT quote_ident(schemaname) FROM pg_tables WHERE tablename = 'outbox_migrations'";
    let schemas: Vec<String> = sqlx::query_scalar(schemas).fetch_all(&mut connection).await?;
    let mut finished = 0;
    for schema in schemas {
        let count = format!("SELECT count(*) FROM {schema}.outbox WHERE status IN ('done', 'dead')");
        finished += sqlx::query_scalar::<_, i64>(AssertSqlSafe(count)).fetch_one(&mut connection).await?;
    }
    connection.close().await?;
    Ok(finished)
}

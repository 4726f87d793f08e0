//! Opens the connection pool, configures its connections and discards broken ones.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgExecutor, Postgres};

use super::executor::Begin;
use super::login::{self, Login, Renewal};
use super::pooler;
use super::url::target;
use crate::migrate;
use crate::store::{Store, StoreError, failed};

/// What a connection of a dispatcher is set to.
///
/// The statements here are written so that there is one good plan for each, whatever the statistics say. `enable_seqscan`
/// keeps PostgreSQL from another one while the table is empty, and a generic plan then is as good as one made afresh, which
/// costs 1 to 3 ms a claim: more than the claim. Plans that cannot avoid what is off seem so expensive that PostgreSQL would
/// compile them (`jit`), for a second. Read committed, since each statement is a transaction and means to see
/// what is there now. And commits wait for the disk, whatever the server is set to: a claim that a crash took back would
/// have its lease version given out again (P4).
const SESSION: &str = "SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off; SET jit = off; \
                       SET default_transaction_isolation = 'read committed'; \
                       SET tcp_user_timeout = '20s'; \
                       SELECT set_config('client_connection_check_interval', '5s', false) \
                       WHERE version() !~* 'visual|msvc|mingw|windows'; \
                       SELECT set_config('synchronous_commit', 'local', false) \
                       WHERE current_setting('synchronous_commit') = 'off'";

/// How long a caller waits for a free connection, and a new connection for the server.
pub(in crate::store) const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection may take to show that it is well.
pub(in crate::store) const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection that was idle for so long has to show it before it is used.
const PING_AFTER_IDLE: Duration = Duration::from_secs(1);

/// How long connections may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Store {
    /// Opens a pool of up to `max_connections` and checks that the server answers. A pooler in transaction mode (`PgBouncer`) is noticed
    /// and used as [`connect_through_pooler`](Self::connect_through_pooler) does.
    ///
    /// # Errors
    /// The URL is malformed, or the server cannot be reached within 10 s. Neither error repeats the password.
    pub async fn connect(url: &str, max_connections: u32) -> Result<Self, StoreError> {
        let url = url.to_owned();
        Self::log_in_by(Login::new(move || Ok(url.clone())), max_connections).await
    }

    /// As [`connect`](Self::connect), with a login that can change: it is asked for anew when the server refuses the one it was given.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), or the login is not known.
    pub async fn log_in_by(login: Login, max_connections: u32) -> Result<Self, StoreError> {
        // it is large, and part of whatever waits for it
        let opening = async {
            let (options, schema) = login.options().await?;
            let is_pooled = probe(&options).await? || login.is_pooled;
            Ok(Self::open(login, options, schema.as_deref(), max_connections, is_pooled))
        };
        Box::pin(opening).await
    }

    /// As [`connect`](Self::connect), through a pooler in transaction mode (`PgBouncer`), which keeps neither prepared statements nor
    /// settings. Each statement takes two more round trips. [`listen`](Self::listen) and [`migrate`](Self::migrate) do not work.
    ///
    /// # Errors
    /// As [`connect`](Self::connect).
    pub async fn connect_through_pooler(url: &str, max_connections: u32) -> Result<Self, StoreError> {
        let url = url.to_owned();
        Self::log_in_by(Login::new(move || Ok(url.clone())).through_pooler(), max_connections).await
    }

    fn open(
        login: Login,
        options: PgConnectOptions,
        schema: Option<&str>,
        max_connections: u32,
        is_pooled: bool,
    ) -> Self {
        let pool = PgPoolOptions::new()
            .max_connections(max_connections)
            .acquire_timeout(ACQUIRE_TIMEOUT)
            // Every caller repeats a failed statement anyway: no ping before each one.
            .test_before_acquire(false)
            .before_acquire(|connection, meta| {
                Box::pin(async move {
                    if meta.idle_for >= PING_AFTER_IDLE {
                        with_timeout(PING_TIMEOUT, connection.ping()).await?;
                    }
                    Ok(true)
                })
            });
        let renewal = Some(Arc::new(Renewal::new(login, is_pooled)));
        let begin = Begin::in_schema(schema);
        let store = |pool| Self { pool, is_pooled, renewal, within: None, begin, schema: schema.map(Arc::from) };
        if is_pooled {
            return store(pool.connect_lazy_with(options.statement_cache_capacity(0)));
        }
        let search_path = schema.map(|schema| format!("; SET search_path = {}", migrate::quoted(schema)));
        let session: Arc<str> = format!("{SESSION}{}", search_path.unwrap_or_default()).into();
        let pool = pool
            // Not startup parameters: poolers refuse those.
            .after_connect(move |connection, _| {
                let session = AssertSqlSafe(Arc::clone(&session));
                Box::pin(async move {
                    connection.execute(session).await?;
                    Ok(())
                })
            })
            // After a failover it leads to a server that only reads, for as long as it lives. A new one finds the primary.
            .after_release(|connection, _| Box::pin(with_timeout(PING_TIMEOUT, is_writable(connection))))
            .connect_lazy_with(options);
        store(pool)
    }

    /// Opens a connection. Where the login is refused, it is asked for anew, and tried once more.
    pub(in crate::store) async fn log_in<T, F>(&self, open: impl Fn() -> F) -> Result<T, sqlx::Error>
    where
        F: Future<Output = Result<T, sqlx::Error>>,
    {
        let Some(renewal) = &self.renewal else { return open().await };
        if renewal.is_due() {
            renewal.renew(&self.pool).await?;
        }
        match open().await {
            Err(error) if login::is_refused(&error) => {
                renewal.renew(&self.pool).await?;
                let opened = open().await?;
                tracing::info!(refused = %error, "the login to the database has changed; the new one is used");
                Ok(opened)
            }
            opened => opened,
        }
    }

    /// A connection of the pool.
    pub(in crate::store) async fn acquire(&self) -> Result<PoolConnection<Postgres>, sqlx::Error> {
        self.log_in(|| self.pool.acquire()).await
    }

    /// Closes every connection once it has had its last reply, or after 2 s. The store is of no use afterwards.
    ///
    /// Call it before a process ends that used a pooler: PgBouncer before 1.21 gives replies that nobody waited for to whoever
    /// comes next (seen with 1.18).
    pub async fn close(&self) {
        let _late = tokio::time::timeout(CLOSE_TIMEOUT, self.pool.close()).await;
    }

    /// Whether the server takes writes. A standby does not, nor does a primary that is set to only read.
    ///
    /// # Errors
    /// The statement failed.
    pub async fn is_writable(&self) -> Result<bool, StoreError> {
        is_writable(self.executor()).await.map_err(failed("ask whether the server takes writes"))
    }

    /// Whether what writes can work: see [`is_writable`](Self::is_writable).
    ///
    /// # Errors
    /// The server only reads, or the statement failed.
    pub async fn check_writable(&self) -> Result<(), StoreError> {
        if self.is_writable().await? { Ok(()) } else { Err(StoreError::OnlyReads) }
    }
}

/// Whether what this leads to can be written to.
async fn is_writable(database: impl PgExecutor<'_>) -> Result<bool, sqlx::Error> {
    let read_only = sqlx::query_file_scalar!("src/store/connection/sql/read_only.sql").fetch_one(database).await?;
    Ok(read_only == "off")
}

/// A pool repeats a refused connection until its time is up and then says only that. A connection ahead of it fails at once, and
/// with the reason. Whether it leads to a pooler in transaction mode.
async fn probe(options: &PgConnectOptions) -> Result<bool, StoreError> {
    let answered = with_timeout(ACQUIRE_TIMEOUT, pooler::detect(options)).await;
    answered.map_err(|source| StoreError::Connect { target: target(options), source })
}

/// A connection whose link is gone would keep its place in the pool for ever.
pub(in crate::store) async fn with_timeout<T>(
    within: Duration,
    answer: impl Future<Output = Result<T, sqlx::Error>>,
) -> Result<T, sqlx::Error> {
    let answered = tokio::time::timeout(within, answer).await;
    answered.unwrap_or_else(|_| Err(std::io::Error::from(ErrorKind::TimedOut).into()))
}

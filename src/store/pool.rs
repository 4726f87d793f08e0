//! Opens the connection pool, configures its connections and discards broken ones.
//!
//! Each statement has one generic plan, with sequential scans off and hash joins allowed. Replanning
//! would add milliseconds to each claim, and nested loops over its CTEs far more.
//!
//! Each outbox, inbox and direct route has its own pool. In a shared pool, a change of `search_path`
//! would discard a connection's plans, and one dispatcher's results would wait for another's
//! statements.

use std::sync::Arc;
use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection, PgPool, Postgres, Row as _};
use tokio::time::Instant;

use super::Store;
use super::error::{StoreError, failed};
use super::executor::Begin;
use super::growth::{Growth, Openings};
use super::health::{PING_AFTER_IDLE, PING_TIMEOUT, is_writable, with_timeout};
use super::login::{self, Address, Login, Renewal, Resolved};
use super::url::target;
use crate::store;

/// Session settings for a dispatcher's connections.
///
/// Each statement is written to have one good plan, whatever the statistics are. Disabling
/// `enable_seqscan` prevents a different plan while the table is empty. A generic plan is then as
/// good as a custom one, whose planning takes 1 to 3 ms, longer than the claim itself. Plans that
/// cannot avoid a disabled node look so expensive that `jit` would compile them for a second.
///
/// Isolation is read committed because each statement must see the latest commits. Commits are
/// never asynchronous, and reach a synchronous standby: if a crash or a failover undid a claim, its
/// lease version would be issued twice (P4), and an inbox would lose what it has confirmed (P10).
const SESSION: &str = "SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off; SET jit = off; \
                       SET default_transaction_isolation = 'read committed'; \
                       SET tcp_user_timeout = '20s'; \
                       SELECT set_config('client_connection_check_interval', '5s', false) \
                       WHERE version() !~* 'visual|msvc|mingw|windows'; \
                       SELECT set_config('synchronous_commit', 'on', false) \
                       WHERE current_setting('synchronous_commit') = 'off'";

/// Timeout for acquiring a pooled connection or opening a new one.
pub(crate) const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long connections may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Store {
    /// Opens a pool of up to `max_connections` and checks that the server responds. Detects a
    /// pooler in transaction mode (`PgBouncer`), and then behaves like
    /// [`connect_through_pooler`](Self::connect_through_pooler).
    ///
    /// # Errors
    /// The URL is malformed, or the server cannot be reached within 10 s. Neither error repeats the password.
    pub async fn connect(url: &str, max_connections: u32) -> Result<Self, StoreError> {
        let url = url.to_owned();
        Self::log_in_by(Login::new(move || Ok(url.clone())), max_connections).await
    }

    /// Like [`connect`](Self::connect), with credentials that can rotate. They are fetched again
    /// when the server rejects them.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), or the credentials could not be fetched.
    pub async fn log_in_by(login: Login, max_connections: u32) -> Result<Self, StoreError> {
        // Boxed, because this large future would inflate every caller's.
        let opening = async {
            let resolved = login.resolve().await?;
            let is_pooled = probe(&login, &resolved.options).await? || login.is_pooled;
            // Pools connect lazily, so this one costs nothing unless it is queried.
            let catalog = Self::open(login.clone(), resolved.clone(), None, 1, is_pooled).with_query_timeout();
            let schema = login.schema.select(resolved.schema.clone(), &catalog).await;
            catalog.close().await;
            Ok(Self::open(login, resolved, schema?.as_deref(), max_connections, is_pooled))
        };
        Box::pin(opening).await
    }

    /// As [`connect`](Self::connect), through a pooler in transaction mode (`PgBouncer`), which keeps neither prepared statements nor
    /// settings. Each statement takes two more round trips.
    /// Notifications and [`migrate`](Self::migrate) do not work.
    ///
    /// # Errors
    /// As [`connect`](Self::connect).
    pub async fn connect_through_pooler(url: &str, max_connections: u32) -> Result<Self, StoreError> {
        let url = url.to_owned();
        Self::log_in_by(Login::new(move || Ok(url.clone())).through_pooler(), max_connections).await
    }

    fn open(
        login: Login,
        Resolved { options, version, .. }: Resolved,
        schema: Option<&str>,
        max_connections: u32,
        is_pooled: bool,
    ) -> Self {
        let pool = PgPoolOptions::new()
            .max_connections(max_connections)
            .acquire_timeout(ACQUIRE_TIMEOUT)
            // Every caller retries a failed statement anyway: no ping before each one.
            .test_before_acquire(false)
            .before_acquire(|connection, meta| {
                Box::pin(async move {
                    if meta.idle_for >= PING_AFTER_IDLE {
                        with_timeout(PING_TIMEOUT, connection.ping()).await?;
                    }
                    Ok(true)
                })
            });

        let renewal = Some(Arc::new(Renewal::new(login, is_pooled, version)));
        let begin = Begin::in_schema(schema);
        let openings = Arc::new(Openings::default());
        let observed = Arc::clone(&openings);
        let store = |pool: PgPool| Self {
            is_pooled,
            renewal,
            growth: Some(Arc::new(Growth::new(pool.clone(), observed))),
            begin,
            schema: schema.map(Arc::from),
            arrivals: Some(tokio::sync::watch::Sender::default()),
            ..Self::new(pool)
        };

        if is_pooled {
            return store(pool.connect_lazy_with(options.statement_cache_capacity(0)));
        }

        let search_path = schema.map(|schema| format!("; SET search_path = {}", store::quoted(schema)));
        let session: Arc<str> = format!("{SESSION}{}", search_path.unwrap_or_default()).into();
        let pool = pool
            // Not startup parameters: poolers reject those.
            .after_connect(move |connection, _| {
                let openings = Arc::clone(&openings);
                let session = AssertSqlSafe(Arc::clone(&session));
                Box::pin(async move {
                    openings.observe(connection.execute(session)).await?;
                    Ok(())
                })
            })
            // After a failover a connection may be read-only for good. A new one reaches the primary.
            .after_release(|connection, _| Box::pin(with_timeout(PING_TIMEOUT, is_writable(connection))))
            .connect_lazy_with(options);
        store(pool)
    }

    /// Opens a connection. If authentication fails, refreshes the credentials and retries once.
    pub(crate) async fn log_in<T, F>(&self, open: impl Fn() -> F) -> Result<T, sqlx::Error>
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
                tracing::info!(refused = %error, "the database credentials changed; using the new ones");
                Ok(opened)
            }
            opened => opened,
        }
    }

    /// Whether a session setting would leak to other clients. A pooler that was only assumed may
    /// not exist.
    pub(crate) async fn shares_backends(&self) -> Result<bool, sqlx::Error> {
        let options = self.pool.connect_options();
        Ok(self.is_pooled && Box::pin(with_timeout(ACQUIRE_TIMEOUT, detect(&options))).await?)
    }

    /// A connection of the pool.
    pub(crate) async fn acquire(&self) -> Result<PoolConnection<Postgres>, sqlx::Error> {
        self.take(|| self.pool.acquire()).await
    }

    /// Runs `acquire`, which takes a connection from the pool, with current credentials. A refused
    /// connection is reported with its cause.
    pub(crate) async fn take<T, F>(&self, acquire: impl Fn() -> F) -> Result<T, sqlx::Error>
    where
        F: Future<Output = Result<T, sqlx::Error>>,
    {
        let take = || async {
            match &self.growth {
                Some(growth) => growth.take(&acquire).await,
                None => acquire().await,
            }
        };
        Box::pin(self.log_in(take)).await
    }

    /// From now on, this store and its clones keep only the connections that they need: one while
    /// few [messages](Self::count_messages) pass, and none while they are unused.
    pub(crate) fn spare_connections(&self) {
        if let Some(growth) = &self.growth {
            growth.spare();
        }
    }

    /// Lets a sparing pool close its last connection at once, unless another statement follows.
    pub(crate) fn end_linger(&self) {
        if let Some(growth) = &self.growth {
            growth.demand().end_linger(Instant::now());
        }
    }

    /// Whether [`spare_connections`](Self::spare_connections) was called.
    pub(crate) fn is_sparing(&self) -> bool {
        self.growth.as_ref().is_some_and(|growth| growth.demand().is_sparing)
    }

    /// Reports traffic, which lets a sparing store use its whole pool.
    pub(crate) fn count_messages(&self, messages: usize) {
        if let Some(growth) = &self.growth {
            growth.demand().count_messages(messages, Instant::now());
        }
    }

    /// `None` if the caller owns the pool, or the URL cannot be read now.
    pub(crate) fn address(&self) -> Option<Address> {
        self.renewal.as_ref()?.login.address()
    }

    /// Closes the pool, waiting up to 2 s for outstanding responses. The store is unusable
    /// afterwards.
    ///
    /// Call this before exiting if you use a pooler: PgBouncer before 1.21 can deliver an unread
    /// response to the next client (seen with 1.18).
    pub async fn close(&self) {
        let closing = async {
            self.pool.close().await;
            if let Some(shared) = &self.shared {
                shared.close().await;
            }
        };
        let _late = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
    }

    /// Whether the server accepts writes. A standby or a read-only primary does not.
    ///
    /// # Errors
    /// The statement failed.
    pub(crate) async fn is_writable(&self) -> Result<bool, StoreError> {
        is_writable(self.executor()).await.map_err(failed("check whether the server accepts writes"))
    }

    /// Fails unless the server accepts writes.
    ///
    /// # Errors
    /// The server is read-only, or the statement failed.
    pub async fn check_writable(&self) -> Result<(), StoreError> {
        if self.is_writable().await? { Ok(()) } else { Err(StoreError::OnlyReads) }
    }
}

/// Connects outside the pool, and returns whether the peer is a pooler in transaction mode. This
/// fails immediately and with the cause, whereas the pool would retry and report only a timeout.
async fn probe(login: &Login, options: &PgConnectOptions) -> Result<bool, StoreError> {
    let answered = with_timeout(ACQUIRE_TIMEOUT, detect(options)).await;
    answered.map_err(|source| login.failure(target(options), source))
}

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
pub(crate) async fn detect(options: &PgConnectOptions) -> Result<bool, sqlx::Error> {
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
pub(crate) fn needs_session() -> sqlx::Error {
    let message = "the database URL points to a pooler in transaction mode, which keeps no session: connect \
                   directly to PostgreSQL, or use session mode";
    sqlx::Error::Configuration(message.into())
}

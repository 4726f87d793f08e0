//! The outbox table, seen from the dispatcher: every transition of a row is one SQL statement.
//!
//! Each call is one short transaction (P5). Times are the database's (P6). A transition whose precondition no longer
//! holds changes nothing and says so.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgConnectOptions, PgDatabaseError, PgPoolOptions};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection, PgExecutor, PgPool, Postgres, Transaction};

use connection::line::{Begin, Line, To};
use connection::login::Renewal;

use crate::database_error::describe;
use crate::migrate::{self, MigrateError, Migrated, RolePrefix, RolesError, SchemaError};
use crate::model::check::ONLY_READS;
use crate::telemetry::health::Obstacle;

mod connection;
mod dispatch;
mod inspection;
mod maintenance;
mod operator;

pub use connection::login::{Account, Login, Said};
pub use connection::session::Session;
pub use dispatch::claim::{Claim, ClaimRequest, Look, QueueOf, Window};
pub(crate) use dispatch::destination::FoundTrouble;
pub use dispatch::destination::{InTrouble, WaitsForRoute};
pub(crate) use dispatch::finalize::Recorded;
pub use dispatch::finalize::{Finalize, Finalized, Release};
pub use dispatch::listen::{Listener, News};
pub use dispatch::position::Position;
pub use dispatch::route_lease::RouteConflict;
pub(crate) use dispatch::route_lease::{RouteLease, RouteTable};
pub use inspection::gates::{Gate, GateFilter, GateGroup, GateOrder};
pub use inspection::history::{History, HistoryPart, PassedOver};
pub use inspection::inversion::Inversions;
pub use inspection::left::Left;
pub use inspection::show::{Contents, Head, HeldBy, Row};
pub use inspection::stats::{AttemptsCount, Stats, StatusCount};
pub use inspection::surroundings::Surroundings;
pub use inspection::verify::{Finding, Found, FoundOfAKind, QueueChange, QueueChanges, Verification, Verified};
pub use maintenance::park::{Parked, Swept};
pub use maintenance::purge::Purged;
pub use maintenance::sample::Sample;
pub use operator::answer::{Answer, AnswerError, Death, NewContents, Overtaken, Replaced};
pub use operator::audit::{Answered, AuditFilter};
pub use operator::hold::{Hold, HoldError, HoldKind};
pub use operator::marks::Marks;
pub use operator::recover::{Recovered, Untried};
pub use operator::source::{NewSource, SourceError};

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
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a dispatcher waits for the answer to a statement. Its statements take milliseconds. A link that swallowed one, or the answer,
/// says nothing ever again.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// How long a connection may take to show that it is well.
const WELL_WITHIN: Duration = Duration::from_secs(2);

/// A connection that was idle for so long has to show it before it is used.
const MAY_BE_LOST_AFTER: Duration = Duration::from_secs(1);

/// How long connections may take to close.
const CLOSE_WITHIN: Duration = Duration::from_secs(2);

/// The database did not do what it was asked to.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The URL cannot be read. Its text is not repeated here: it may hold a password.
    #[error(
        "DATABASE_URL is not a PostgreSQL URL: write it as postgres://user:password@host:5432/database \
         (percent-encode special characters of the password)"
    )]
    Url,
    /// The URL asks for a protection that the driver does not have.
    #[error("DATABASE_URL has the parameter `{0}`, which is not known: use sslmode, sslrootcert, sslcert and sslkey")]
    UrlProtection(String),
    /// No connection could be opened.
    #[error("cannot connect to PostgreSQL at {target}: {}{}", describe(.source), remedy(.source))]
    Connect {
        /// `user@host:port/database`.
        target: String,
        /// What the driver said.
        source: sqlx::Error,
    },
    /// A statement failed.
    #[error("{step}: {}{}{}", describe(.source), detail(.source), remedy_of_statement(.source))]
    Query {
        /// The store operation.
        step: &'static str,
        /// What the driver said.
        source: sqlx::Error,
    },
    /// A standby, or a primary that refuses writes.
    #[error("{ONLY_READS}")]
    OnlyReads,
    /// A row holds what this version does not know.
    #[error("{step}: row {id}: {reason}")]
    Row {
        /// The store operation.
        step: &'static str,
        /// The row.
        id: i64,
        /// What it holds.
        reason: String,
    },
}

impl StoreError {
    /// Whether the fault lies with a row's values and not with the database: a data exception, a violated constraint, or
    /// what somebody's trigger raises (SQLSTATE classes 22, 23 and P0). Repeating the statement would fail again.
    #[must_use]
    pub fn is_of_a_row(&self) -> bool {
        matches!(self, Self::Query { source, .. } if has_sqlstate(source, &["22", "23", "P0"]))
    }
}

impl From<&StoreError> for Obstacle {
    fn from(error: &StoreError) -> Self {
        let is_of_the_schema = matches!(error, StoreError::Query { source, .. } if has_sqlstate(source, OF_THE_SCHEMA));
        if is_of_the_schema || error.is_of_a_row() { Self::Rejected(error.to_string()) } else { Self::Outage }
    }
}

/// SQLSTATEs for an unsupported feature, a missing object or privilege, and an object in the wrong state.
const OF_THE_SCHEMA: &[&str] = &["0A", "42", "55000"];

fn has_sqlstate(error: &sqlx::Error, prefixes: &[&str]) -> bool {
    let code = error.as_database_error().and_then(sqlx::error::DatabaseError::code);
    code.is_some_and(|code| prefixes.iter().any(|prefix| code.starts_with(prefix)))
}

/// PostgreSQL's DETAIL and HINT, for errors about the schema. Those of other errors can quote a payload.
fn detail(error: &sqlx::Error) -> String {
    let server = error.as_database_error().and_then(|error| error.try_downcast_ref::<PgDatabaseError>());
    let Some(server) = server.filter(|_| has_sqlstate(error, OF_THE_SCHEMA)) else { return String::new() };
    let parts: Vec<_> = server.detail().into_iter().chain(server.hint()).collect();
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(" ")) }
}

/// What to do about a connection that could not be opened.
fn remedy(error: &sqlx::Error) -> &'static str {
    let remedies = [
        (
            "invalid peer certificate",
            "; name the host as its certificate does, and give the authority that signed it by sslrootcert",
        ),
        ("valid client certificate", "; give one by sslcert and sslkey"),
        ("server does not support TLS", "; switch it on in the server (ssl = on)"),
        ("no encryption", "; set sslmode=verify-full in DATABASE_URL"),
        (
            "transaction blocks not allowed",
            "; this pooler is in statement mode: set its pool_mode to transaction or session",
        ),
        ("No such file", "; see that the files or the socket that DATABASE_URL names are there"),
        (
            "authentication failed",
            "; check user and password in DATABASE_URL, or, where a token of RDS is the password, that the role is a member of \
             rds_iam and that the AWS identity may rds-db:connect as it",
        ),
        // whoever was asked for the login has said it
        ("error with configuration", ""),
    ];
    let text = error.to_string();
    let remedy = remedies.into_iter().find(|(said, _)| text.contains(said));
    remedy.map_or("; check host and port, and that the server runs", |(_, remedy)| remedy)
}

/// What to do about a statement that failed, where that is known.
fn remedy_of_statement(error: &sqlx::Error) -> &'static str {
    match error.as_database_error().and_then(sqlx::error::DatabaseError::code).as_deref() {
        Some("42501") => "; log in as a member of a role that may, see docs/operations/security.md",
        // a prepared statement that is not there, or is another one's
        Some("26000" | "42P05") => "; DATABASE_URL leads to a pooler in transaction mode: use --pgbouncer",
        _ => "",
    }
}

/// Whether what this leads to can be written to.
async fn is_writable(database: impl PgExecutor<'_>) -> Result<bool, sqlx::Error> {
    let read_only = sqlx::query_file_scalar!("src/store/connection/sql/read_only.sql").fetch_one(database).await?;
    Ok(read_only == "off")
}

/// A pool repeats a refused connection until its time is up and then says only that. A connection ahead of it fails at once, and
/// with the reason. Whether it leads to a pooler in transaction mode.
async fn try_out(options: &PgConnectOptions) -> Result<bool, StoreError> {
    let answered = in_time(ACQUIRE_TIMEOUT, connection::pooler::is_met(options)).await;
    answered.map_err(|source| StoreError::Connect { target: target(options), source })
}

/// A connection whose link is gone would keep its place in the pool for ever.
async fn in_time<T>(within: Duration, answer: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, sqlx::Error> {
    let answered = tokio::time::timeout(within, answer).await;
    answered.unwrap_or_else(|_| Err(std::io::Error::from(ErrorKind::TimedOut).into()))
}

/// Where a connection leads, without the password.
fn target(options: &PgConnectOptions) -> String {
    let (user, host, port) = (options.get_username(), options.get_host(), options.get_port());
    format!("{user}@{host}:{port}/{}", options.get_database().unwrap_or(user))
}

/// Names the step that failed.
fn failed(step: &'static str) -> impl Fn(sqlx::Error) -> StoreError {
    move |source| StoreError::Query { step, source }
}

/// The outbox of one database.
#[derive(Clone, Debug)]
pub struct Store {
    pool: PgPool,
    /// Through a pooler in transaction mode.
    is_pooled: bool,
    /// Unless the pool is the caller's.
    renewal: Option<Arc<Renewal>>,
    /// How long the answer to a statement may take.
    within: Option<Duration>,
    begin: Begin,
    /// Where the outbox is, if that was said.
    schema: Option<Arc<str>>,
}

impl Store {
    /// Uses a pool the caller has. A dispatcher needs three connections: claims, finalizes and maintenance overlap.
    ///
    /// Set `enable_seqscan = off` and `plan_cache_mode = force_generic_plan` on them, as [`connect`](Self::connect) does;
    /// or `enable_bitmapscan = off` and `plan_cache_mode = force_custom_plan`. A plan made while the table was empty, or
    /// while nothing but the empty table was analyzed, may read every due row once it is not. And set `jit = off`: costs
    /// mean nothing to these plans, and PostgreSQL may compile for a second what runs for 2 ms.
    ///
    /// Leave `synchronous_commit` on: a crash of the server must not take a claim back.
    ///
    /// Close connections that only read when they come back, as [`connect`](Self::connect) does: after a failover they
    /// would be used for as long as they live.
    #[must_use]
    pub const fn new(pool: PgPool) -> Self {
        Self { pool, is_pooled: false, renewal: None, within: None, begin: Begin::plain(), schema: None }
    }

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
            let is_pooled = try_out(&options).await? || login.is_pooled;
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
                    if meta.idle_for >= MAY_BE_LOST_AFTER {
                        in_time(WELL_WITHIN, connection.ping()).await?;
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
            .after_release(|connection, _| Box::pin(in_time(WELL_WITHIN, is_writable(connection))))
            .connect_lazy_with(options);
        store(pool)
    }

    /// For a dispatcher: a statement that has no answer within 10 s has failed.
    pub(crate) fn impatient(self) -> Self {
        Self { within: Some(ANSWER_WITHIN), ..self }
    }

    /// Whether it goes through a pooler in transaction mode, which passes no notifications on.
    #[must_use]
    pub const fn is_pooled(&self) -> bool {
        self.is_pooled
    }

    /// Opens a connection. Where the login is refused, it is asked for anew, and tried once more.
    async fn log_in<T, F>(&self, open: impl Fn() -> F) -> Result<T, sqlx::Error>
    where
        F: Future<Output = Result<T, sqlx::Error>>,
    {
        let Some(renewal) = &self.renewal else { return open().await };
        if renewal.is_due() {
            renewal.renew(&self.pool).await?;
        }
        match open().await {
            Err(error) if connection::login::is_refused(&error) => {
                renewal.renew(&self.pool).await?;
                let opened = open().await?;
                tracing::info!(refused = %error, "the login to the database has changed; the new one is used");
                Ok(opened)
            }
            opened => opened,
        }
    }

    /// A connection of the pool.
    async fn acquire(&self) -> Result<PoolConnection<Postgres>, sqlx::Error> {
        self.log_in(|| self.pool.acquire()).await
    }

    /// To the server by any connection.
    fn line(&self) -> Line<'_> {
        self.through(if self.is_pooled { To::OwnTransaction(self, None) } else { To::Pool(self) })
    }

    fn through<'c>(&self, to: To<'c>) -> Line<'c> {
        Line { to, within: self.within, begin: self.begin.clone() }
    }

    /// A transaction of several statements.
    #[expect(
        clippy::disallowed_methods,
        reason = "two statements: the second needs a snapshot younger than the locks of the first"
    )]
    async fn begin(&self) -> Result<Transaction<'static, Postgres>, sqlx::Error> {
        self.pool.begin_with(self.begin.sql()).await
    }

    /// To the server in this transaction.
    fn within<'t>(&self, tx: &'t mut PgConnection) -> Line<'t> {
        self.through(if self.is_pooled { To::PooledTransaction(tx) } else { To::Connection(tx) })
    }

    /// The pool, for the caller's own transactions.
    #[must_use]
    pub const fn pool(&self) -> &PgPool {
        &self.pool
    }

    /// Closes every connection once it has had its last reply, or after 2 s. The store is of no use afterwards.
    ///
    /// Call it before a process ends that used a pooler: PgBouncer before 1.21 gives replies that nobody waited for to whoever
    /// comes next (seen with 1.18).
    pub async fn close(&self) {
        let _late = tokio::time::timeout(CLOSE_WITHIN, self.pool.close()).await;
    }

    /// Applies missing migrations; see [`migrate::run`]. Creates the schema that was asked for, if there is none of its name.
    ///
    /// # Errors
    /// As [`migrate::run`].
    pub async fn migrate(&self) -> Result<Migrated, MigrateError> {
        if let Some(schema) = &self.schema {
            migrate::create_schema(&self.pool, schema).await?;
        }
        migrate::run(&self.pool).await
    }

    /// Creates what a consumer needs, and nothing of an outbox; see [`migrate::create_consumer`]. Creates the schema that was asked for, if
    /// there is none of its name.
    ///
    /// # Errors
    /// As [`migrate::create_consumer`].
    pub async fn migrate_consumer(&self) -> Result<(), sqlx::Error> {
        if let Some(schema) = &self.schema {
            migrate::create_schema(&self.pool, schema).await?;
        }
        migrate::create_consumer(&self.pool).await
    }

    /// Puts the order guard around every insert; see [`migrate::guard_inserts`].
    ///
    /// # Errors
    /// As [`migrate::guard_inserts`].
    pub async fn guard_inserts(&self) -> Result<(), sqlx::Error> {
        migrate::guard_inserts(&self.pool).await
    }

    /// Creates roles and gives them their rights; see [`migrate::grant_roles`].
    ///
    /// # Errors
    /// As [`migrate::grant_roles`].
    pub async fn grant_roles(&self, prefix: &RolePrefix) -> Result<Vec<String>, RolesError> {
        migrate::grant_roles(&self.pool, prefix).await
    }

    /// Whether the server takes writes. A standby does not, nor does a primary that is set to only read.
    ///
    /// # Errors
    /// The statement failed.
    pub async fn is_writable(&self) -> Result<bool, StoreError> {
        is_writable(self.line()).await.map_err(failed("ask whether the server takes writes"))
    }

    /// Whether what writes can work: see [`is_writable`](Self::is_writable).
    ///
    /// # Errors
    /// The server only reads, or the statement failed.
    pub async fn check_writable(&self) -> Result<(), StoreError> {
        if self.is_writable().await? { Ok(()) } else { Err(StoreError::OnlyReads) }
    }

    /// Whether the schema fits this program; see [`migrate::check`].
    ///
    /// # Errors
    /// As [`migrate::check`].
    pub async fn check_schema(&self) -> Result<(), SchemaError> {
        migrate::check(self.line()).await
    }
}

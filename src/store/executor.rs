//! Executes statements, directly or through a pooler in transaction mode (PgBouncer).
//!
//! Such a pooler assigns a server connection for one transaction. The driver describes a statement
//! before executing it, so both steps must share a transaction. Named statements and session
//! settings would leak to the next client. Each statement therefore runs unnamed, in its own
//! transaction, with local settings.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use sqlx::error::BoxDynError;
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgArguments, PgQueryResult, PgRow, PgStatement, PgTypeInfo};
use sqlx::{
    AssertSqlSafe, Connection as _, Describe, Either, Error, Execute, Executor, PgConnection, Postgres,
    SqlSafeStr as _, SqlStr,
};

use super::user_text::with_texts_noted;
use super::{Store, quoted};
use crate::model::user_text;

/// Starts a transaction with the settings of `SESSION` on any connection; the schema is appended.
/// If the client disappears, the server aborts it after 10 s. Until then it keeps its locks, and
/// everything queues behind an `ALTER TABLE` that waits for them.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL plan_cache_mode = force_generic_plan; \
                                SET LOCAL enable_seqscan = off; SET LOCAL jit = off; \
                                SET LOCAL idle_in_transaction_session_timeout = '10s'; \
                                SELECT set_config('synchronous_commit', 'on', true) \
                                WHERE current_setting('synchronous_commit') = 'off'";

/// The SQL that starts a transaction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Begin(Option<Arc<str>>);

impl Begin {
    /// Sets `search_path` to the schema, if there is one.
    pub(crate) fn in_schema(schema: Option<&str>) -> Self {
        Self(schema.map(|schema| format!("{BEGIN}; SET LOCAL search_path = {}", quoted(schema)).into()))
    }

    /// Leaves `search_path` unchanged.
    pub(crate) const fn plain() -> Self {
        Self(None)
    }

    pub(crate) fn sql(&self) -> SqlStr {
        self.0.as_ref().map_or(SqlStr::from_static(BEGIN), |begin| AssertSqlSafe(Arc::clone(begin)).into_sql_str())
    }
}

/// A sqlx executor with a query timeout and pooler support.
#[derive(Debug)]
pub(crate) struct StoreExecutor<'c> {
    pub(crate) to: To<'c>,
    /// The query timeout.
    pub(crate) within: Option<Duration>,
    /// Used if the statement needs its own transaction.
    pub(crate) begin: Begin,
}

/// Where a statement goes.
#[derive(Debug)]
pub(crate) enum To<'c> {
    /// To any connection of the pool, or to the shared one.
    Pool(&'c Store),
    /// To this one.
    Connection(&'c mut PgConnection),
    /// Through the pooler, by this one.
    PooledConnection(&'c mut PoolConnection<Postgres>),
    /// In a transaction of its own, by any connection of the pool, with these settings besides; through a pooler or not.
    OwnTransaction(&'c Store, Option<&'static str>),
    /// Through the pooler, in a transaction that has begun.
    PooledTransaction(&'c mut PgConnection),
}

type Step = Either<PgQueryResult, PgRow>;

/// An operation in progress on a pooled connection. If it does not complete, the connection is
/// closed instead of returned. A pooler would pin a server connection for the open transaction. And
/// once PgBouncer before 1.21 has delivered another client's response, all later ones are out of
/// step.
struct Exchange<'c> {
    connection: &'c mut PoolConnection<Postgres>,
    is_over: bool,
}

impl Drop for Exchange<'_> {
    fn drop(&mut self) {
        if !self.is_over {
            self.connection.close_on_drop();
        }
    }
}

impl Exchange<'_> {
    async fn run<'q>(
        mut self,
        begin: Begin,
        settings: Option<&'static str>,
        query: impl Execute<'q, Postgres> + 'q,
    ) -> Result<Vec<Step>, Error> {
        let steps = in_a_transaction(self.connection, begin, settings, query).await;
        self.is_over = steps.as_ref().err().is_none_or(|error| error.as_database_error().is_some());
        steps
    }
}

async fn without_a_transaction<'q>(store: &Store, query: impl Execute<'q, Postgres> + 'q) -> Result<Vec<Step>, Error> {
    if let Some(mut shared) = store.borrow_shared().await? {
        let steps: Result<_, _> = shared.connection().fetch_many(query).try_collect().await;
        shared.give_back(steps.is_err()).await;
        return steps;
    }
    store.acquire().await?.fetch_many(query).try_collect().await
}

async fn in_a_transaction<'q>(
    connection: &mut PgConnection,
    begin: Begin,
    settings: Option<&'static str>,
    query: impl Execute<'q, Postgres> + 'q,
) -> Result<Vec<Step>, Error> {
    let mut tx = connection.begin_with(begin.sql()).await?;
    if let Some(settings) = settings {
        tx.execute(settings).await?;
    }
    let steps = tx.fetch_many(Unnamed(query)).try_collect().await?;
    tx.commit().await?;
    Ok(steps)
}

/// The error for a statement whose request or response the network may have dropped.
async fn with_timeout<T>(within: Duration, answer: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let late = |_elapsed| {
        let within = humantime::format_duration(within);
        Error::Io(std::io::Error::new(ErrorKind::TimedOut, format!("no response within {within}")))
    };
    tokio::time::timeout(within, answer).await.map_err(late)?
}

impl To<'_> {
    async fn exchange<'q>(self, begin: Begin, query: impl Execute<'q, Postgres> + 'q) -> Result<Vec<Step>, Error> {
        let mut own;
        let (connection, settings) = match self {
            Self::PooledConnection(connection) => (connection, None),
            Self::OwnTransaction(store, settings) => {
                if let Some(mut shared) = store.borrow_shared().await? {
                    let steps = in_a_transaction(shared.connection(), begin, settings, query).await;
                    shared.give_back(steps.is_err()).await;
                    return steps;
                }
                own = store.acquire().await?;
                (&mut own, settings)
            }
            Self::Pool(_) | Self::Connection(_) | Self::PooledTransaction(_) => unreachable!("needs no transaction"),
        };
        Exchange { connection, is_over: false }.run(begin, settings, query).await
    }
}

impl<'c> To<'c> {
    fn fetch_many<'e, 'q: 'e, E>(self, begin: Begin, query: E) -> BoxStream<'e, Result<Step, Error>>
    where
        'c: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        let steps: BoxFuture<'e, Result<Vec<Step>, Error>> = match self {
            Self::Connection(connection) => return connection.fetch_many(query),
            Self::PooledTransaction(connection) => return connection.fetch_many(Unnamed(query)),
            Self::Pool(store) => Box::pin(without_a_transaction(store, query)),
            Self::PooledConnection(_) | Self::OwnTransaction(..) => Box::pin(self.exchange(begin, query)),
        };
        stream::once(steps).map_ok(|steps| stream::iter(steps).map(Ok)).try_flatten().boxed()
    }
}

impl<'c> Executor<'c> for StoreExecutor<'c> {
    type Database = Postgres;

    fn fetch_many<'e, 'q: 'e, E>(self, query: E) -> BoxStream<'e, Result<Step, Error>>
    where
        'c: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        let mut steps = self.to.fetch_many(self.begin, query);
        if user_text::watches_rows() {
            steps = steps.map_ok(|step| step.map_right(with_texts_noted)).boxed();
        }

        let Some(within) = self.within else { return steps };
        let steps = with_timeout(within, steps.try_collect::<Vec<_>>());
        stream::once(steps).map_ok(|steps| stream::iter(steps).map(Ok)).try_flatten().boxed()
    }

    fn fetch_optional<'e, 'q: 'e, E>(self, query: E) -> BoxFuture<'e, Result<Option<PgRow>, Error>>
    where
        'c: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        Box::pin(async move {
            let steps: Vec<_> = self.fetch_many(query).try_collect().await?;
            Ok(steps.into_iter().find_map(Either::right))
        })
    }

    fn prepare_with<'e>(self, sql: SqlStr, types: &'e [PgTypeInfo]) -> BoxFuture<'e, Result<PgStatement, Error>>
    where
        'c: 'e,
    {
        match self.to {
            To::Pool(store) | To::OwnTransaction(store, _) => store.pool.prepare_with(sql, types),
            To::PooledConnection(to) => to.prepare_with(sql, types),
            To::Connection(to) | To::PooledTransaction(to) => to.prepare_with(sql, types),
        }
    }

    fn describe<'e>(self, sql: SqlStr) -> BoxFuture<'e, Result<Describe<Postgres>, Error>>
    where
        'c: 'e,
    {
        match self.to {
            To::Pool(store) | To::OwnTransaction(store, _) => store.pool.describe(sql),
            To::PooledConnection(to) => to.describe(sql),
            To::Connection(to) | To::PooledTransaction(to) => to.describe(sql),
        }
    }
}

/// A statement that leaves nothing behind on the server.
struct Unnamed<E>(E);

impl<'q, E: Execute<'q, Postgres>> Execute<'q, Postgres> for Unnamed<E> {
    fn sql(self) -> SqlStr {
        self.0.sql()
    }

    fn statement(&self) -> Option<&PgStatement> {
        self.0.statement()
    }

    fn take_arguments(&mut self) -> Result<Option<PgArguments>, BoxDynError> {
        self.0.take_arguments()
    }

    fn persistent(&self) -> bool {
        false
    }
}

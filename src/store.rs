//! The outbox table, seen from the dispatcher: every transition of a row is one SQL statement.
//!
//! Each call is one short transaction (P5). Times are the database's (P6). A transition whose precondition no longer
//! holds changes nothing and says so.

use std::sync::Arc;
use std::time::Duration;

use sqlx::{PgConnection, PgPool, Postgres, Transaction};

use connection::executor::{Begin, StoreExecutor, To};
use connection::login::Renewal;
use error::failed;

use crate::migrate::{self, MigrateError, Migrated, RolePrefix, RolesError, SchemaError};

mod connection;
mod dispatch;
mod error;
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
pub use error::StoreError;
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

/// How long a dispatcher waits for the answer to a statement. Its statements take milliseconds. A link that swallowed one, or the answer,
/// says nothing ever again.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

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

    /// For a dispatcher: a statement that has no answer within 10 s has failed.
    pub(crate) fn with_query_timeout(self) -> Self {
        Self { within: Some(QUERY_TIMEOUT), ..self }
    }

    /// Whether it goes through a pooler in transaction mode, which passes no notifications on.
    #[must_use]
    pub const fn is_pooled(&self) -> bool {
        self.is_pooled
    }

    /// To the server by any connection.
    fn executor(&self) -> StoreExecutor<'_> {
        self.through(if self.is_pooled { To::OwnTransaction(self, None) } else { To::Pool(self) })
    }

    fn through<'c>(&self, to: To<'c>) -> StoreExecutor<'c> {
        StoreExecutor { to, within: self.within, begin: self.begin.clone() }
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
    fn within<'t>(&self, tx: &'t mut PgConnection) -> StoreExecutor<'t> {
        self.through(if self.is_pooled { To::PooledTransaction(tx) } else { To::Connection(tx) })
    }

    /// The pool, for the caller's own transactions.
    #[must_use]
    pub const fn pool(&self) -> &PgPool {
        &self.pool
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

    /// Whether the schema fits this program; see [`migrate::check`].
    ///
    /// # Errors
    /// As [`migrate::check`].
    pub async fn check_schema(&self) -> Result<(), SchemaError> {
        migrate::check(self.executor()).await
    }
}

//! Schema migrations, version checks and database roles.
//!
//! # The design of the table
//!
//! * There is one table, which is purged with DELETE. With partitions, a claim would search each.
//! * A message is never deleted on success. Bounds, the inversion check and the repeat of a lost write
//!   all read recent done messages.
//! * One CHECK constraint calls a function, because PostgreSQL parses each constraint anew for every
//!   statement.
//! * Each rare kind of INSERT has a trigger with a condition. One unconditional trigger would save 5%
//!   of the instructions of `outbox_enqueue`, but call a function for every row of a bulk INSERT.
//! * `size_bytes` is a generated column, because a trigger would lock each row again at every UPDATE.
//! * A trigger copies a producer's delay to `scheduled_at`, because backoff, release and unparking
//!   overwrite `available_at`. `outbox_due_at` is the one definition of when an age starts.
//! * A new message enters only two of the seven secondary indexes. Released programs rely on all seven.
//! * The order guard's table is logged, because a prepared transaction must keep its row locks in a crash, and
//!   `max_prepared_transactions` can be raised at any restart.
//! * A producer shows the order guard's key in `application_name`. A new guard row is invisible until
//!   it commits, other roles cannot read a query, and an advisory lock per aggregate would fill the
//!   lock table in a bulk enqueue.
//! * ORM models map a view that is always empty. `INSERT ... RETURNING` needs `SELECT`, which on the
//!   table would expose other producers' payloads.

use std::sync::Arc;
use std::time::Duration;

use sqlx::migrate::MigrateError as SqlxMigrateError;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, PgExecutor, PgPool};

use crate::database_error::{describe, describe_migration, describe_with_remedy};
use crate::store::quoted;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

pub(crate) mod adopt;
pub(crate) mod defaults;
pub(crate) mod drift;
mod history;
pub(crate) mod inbox;
mod index;
pub(crate) mod install;
pub(crate) mod pause;
#[cfg(feature = "config-file")]
pub(crate) mod role_prefix;
pub(crate) mod roles;
#[cfg(feature = "config-file")]
pub(crate) mod row_security;
pub(crate) mod script;
mod seal;
pub(crate) mod source;

pub(crate) use drift::check_drift;
pub(crate) use drift::fix::fix_drift;
#[cfg(feature = "console")]
pub(crate) use install::installation;
#[cfg(feature = "config-file")]
pub(crate) use install::wait_for_predecessors;
pub(crate) use install::waits_for_predecessors;
pub(crate) use install::{
    check_schema, has_legacy_form, install_roles, migrate, migrate_consumer, migrate_inbox, require_apply,
    require_apply_for,
};
pub(crate) use roles::RoleSet;
#[cfg(feature = "config-file")]
pub(crate) use roles::{RoleStanding, extend_roles, responder_statement, standing};
#[cfg(feature = "config-file")]
pub(crate) use script::{Membership, grant_memberships};
pub(crate) use source::{check_identity, own_source, set_source, source};

pub use roles::{RolePrefix, RolesError};
pub(crate) use script::Script;

/// Lowest and highest PostgreSQL major version this is tested on.
pub(crate) const POSTGRES_VERSIONS: std::ops::RangeInclusive<i32> = 15..=19;

/// SQLSTATE of a table that does not exist.
const UNDEFINED_TABLE: &str = "42P01";

/// SQLSTATE of a lock timeout.
const LOCK_NOT_AVAILABLE: &str = "55P03";

/// SQLSTATE of a deadlock.
const DEADLOCK: &str = "40P01";

/// Producers queue behind a migration that waits for a lock, so the wait is short. It exceeds
/// `deadlock_timeout`, after which PostgreSQL cancels a blocking autovacuum.
const LOCK_TIMEOUT: &str = "SET lock_timeout = '2s'";

/// The delay before a retry, in which queued sessions proceed.
pub(crate) const LET_PASS: Duration = Duration::from_secs(5);

const HIDDEN: &str = "row level security hides the outbox from this role: run `outbox migrate` as the owner of the \
                      tables, which prints the statements that disable it";

pub(crate) static LOCKED_OUT: LogRateLimiter = LogRateLimiter::new();

/// A migration failed or was rejected. Earlier migrations stay applied.
#[derive(Debug, thiserror::Error)]
pub enum MigrateError {
    /// The server is older than this project is tested on.
    #[error("PostgreSQL {found} is too old: use version {oldest} or later", oldest = POSTGRES_VERSIONS.start())]
    ServerTooOld {
        /// The server's major version.
        found: i32,
    },
    /// The schema requires a newer program.
    #[error(
        "the database has schema version {found}, this program supports up to {known}: use the newer program, \
         migrations only go forward"
    )]
    Newer {
        /// Version in the database.
        found: i64,
        /// Version this program was built with.
        known: i64,
    },
    /// A migration's own statement failed.
    #[error("migrate: {}", describe_migration(.0))]
    Failed(#[from] SqlxMigrateError),
    /// A database query failed.
    #[error("read the schema version: {}", describe(.0))]
    Query(#[from] sqlx::Error),
}

/// The database is not at the version this program needs.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    /// No migration is recorded.
    #[error(
        "the database has no outbox, or a schema-only dump or a test cleaner left its migration history empty: \
         run `outbox migrate` first"
    )]
    Unmigrated,
    /// An older release migrated this database.
    #[error("the database has schema version {found}, this program needs {known}: run `outbox migrate`")]
    Older {
        /// Version in the database.
        found: i64,
        /// Version this program was built with.
        known: i64,
    },
    /// The schema requires a newer program.
    #[error("the database has schema version {found}, this program supports up to {known}: use the newer program")]
    Newer {
        /// Version in the database.
        found: i64,
        /// Version this program was built with.
        known: i64,
    },
    /// A database query failed.
    #[error("read the schema version: {}", describe_with_remedy(.0))]
    Query(#[from] sqlx::Error),
}

/// The schema versions before and after migrating.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migrated {
    /// Schema version before; 0 if there was none.
    pub from: i64,
    /// Schema version now.
    pub to: i64,
}

/// The schema version this program was built with.
#[must_use]
pub fn known_version() -> i64 {
    history::files().iter().map(|migration| migration.version).max().unwrap_or(0)
}

/// Applies pending migrations. Concurrent callers are serialized. Waits for long transactions,
/// blocking other sessions for at most 2 s at a time. A newer, compatible schema is left unchanged.
/// An empty migration history, as after a schema-only dump, is first restored from the catalog.
/// Default privileges do not apply to a new installation; the roles that this affects are logged.
///
/// # Errors
/// The server is too old, the schema requires a newer program, or a statement failed.
pub(crate) async fn run(pool: &PgPool) -> Result<Migrated, MigrateError> {
    let found = sqlx::query_file_scalar!("src/schema/sql/server_version.sql").fetch_one(pool).await?;
    if found < *POSTGRES_VERSIONS.start() {
        return Err(MigrateError::ServerTooOld { found });
    }

    let known = known_version();
    let Installed { version: mut from, oldest_program } = installed(pool).await?.unwrap_or_default();
    if oldest_program > known {
        return Err(MigrateError::Newer { found: from, known });
    }

    // sqlx would send DDL even then, which ends a blue/green deployment of RDS.
    if from > known || from == known && history::is_complete(pool).await? {
        return Ok(Migrated { from, to: from });
    }

    while let Err(error) = apply(pool, &mut from).await {
        if index::is_needed(&error) {
            let own = limited(pool).await?;
            let built = index::build(&own).await;
            own.close().await;
            if built.map_err(SqlxMigrateError::Execute)? {
                continue;
            }
        } else if !is_locked_out(&error) {
            return Err(error.into());
        }

        let error = describe_migration(&error);
        let hint = "see pg_stat_activity for the oldest xact_start";
        repeated!(
            LOCKED_OUT, warn, %error, hint,
            "blocked by a long transaction or another migration; retrying"
        );
        tokio::time::sleep(LET_PASS).await;
    }

    Ok(Migrated { from, to: known })
}

/// A connection of its own that does not wait long for a lock, and searches for names where those of the pool do.
pub(crate) async fn limited(pool: &PgPool) -> Result<PgPool, sqlx::Error> {
    let path = sqlx::query_file_scalar!("src/schema/sql/search_path.sql").fetch_one(pool).await?;
    let settings: Arc<str> = format!("{LOCK_TIMEOUT}; SET search_path = {path}").into();
    let limited = PgPoolOptions::new().max_connections(1).after_connect(move |connection, _| {
        let settings = AssertSqlSafe(Arc::clone(&settings));
        Box::pin(async move { connection.execute(settings).await.map(|_| ()) })
    });
    Ok(limited.connect_lazy_with((*pool.connect_options()).clone()))
}

/// Creates a schema for the outbox, unless there is one.
pub(crate) async fn create_schema(pool: &PgPool, schema: &str) -> Result<(), sqlx::Error> {
    let exists = || sqlx::query_file_scalar!("src/schema/sql/schema_exists.sql", schema).fetch_one(pool);
    if !exists().await?
        && let Err(error) = pool.execute(AssertSqlSafe(format!("CREATE SCHEMA IF NOT EXISTS {}", quoted(schema)))).await
        // Of two replicas that create it at once, one gets a unique violation.
        && !exists().await?
    {
        return Err(error);
    }
    Ok(())
}

/// Sets `from` if the history had to be restored.
async fn apply(pool: &PgPool, from: &mut i64) -> Result<(), SqlxMigrateError> {
    let own = limited(pool).await?;
    let applied = async {
        if *from == 0 {
            *from = history::restore(&own).await?.unwrap_or(0);
            history::create(&own).await?;
        }
        history::check_preconditions(&own, *from).await?;
        history::migrator(*from == 0).run(&own).await
    }
    .await;
    // a migration that failed left its connection with the lock that keeps other migrations out
    own.close().await;
    applied
}

fn is_locked_out(error: &SqlxMigrateError) -> bool {
    let (SqlxMigrateError::Execute(error) | SqlxMigrateError::ExecuteMigration(error, _)) = error else { return false };
    is_lock_conflict(error)
}

/// Whether another transaction's locks caused the error, so that a retry can succeed.
pub(crate) fn is_lock_conflict(error: &sqlx::Error) -> bool {
    let code = error.as_database_error().and_then(sqlx::error::DatabaseError::code);
    matches!(code.as_deref(), Some(LOCK_NOT_AVAILABLE | DEADLOCK))
}

/// Checks that the schema has this program's version, or a newer, compatible one.
///
/// # Errors
/// The schema is missing, older, or requires a newer program; or the query failed.
pub(crate) async fn check(database: impl PgExecutor<'_>) -> Result<(), SchemaError> {
    let known = known_version();
    match installed(database).await? {
        None => Err(SchemaError::Unmigrated),
        Some(Installed { version: found, .. }) if found < known => Err(SchemaError::Older { found, known }),
        Some(schema) if schema.oldest_program > known => Err(SchemaError::Newer { found: schema.version, known }),
        Some(_) => Ok(()),
    }
}

/// The schema that a database has.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Installed {
    pub(crate) version: i64,
    /// The lowest [`known_version`] of a program that may use it.
    oldest_program: i64,
}

/// `None`: the database is not migrated.
pub(crate) async fn installed(database: impl PgExecutor<'_>) -> Result<Option<Installed>, sqlx::Error> {
    let row = match sqlx::query_file!("src/schema/sql/schema_version.sql").fetch_one(database).await {
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(UNDEFINED_TABLE) => return Ok(None),
        other => other?,
    };
    if row.version.is_none() && row.has_row_security {
        return Err(sqlx::Error::Configuration(HIDDEN.into()));
    }
    // a schema always allows the program that made it
    let oldest = |version: i64| row.oldest_program.map_or(version, |oldest| oldest.min(version));
    Ok(row.version.map(|version| Installed { version, oldest_program: oldest(version) }))
}

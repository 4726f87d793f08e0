//! How errors of the database driver are displayed.

/// The error as a user should read it.
///
/// sqlx appends "at line N" to a server error. That is a line of PostgreSQL's source code, and
/// readers mistake it for a line of their own input.
pub(crate) fn describe(error: &sqlx::Error) -> String {
    match error {
        sqlx::Error::Database(error) => error.message().to_owned(),
        sqlx::Error::Configuration(cause) => cause.to_string(),
        sqlx::Error::PoolTimedOut => "no connection became available in time: look for slow statements and \
                                      exhausted connection limits in pg_stat_activity"
            .to_owned(),
        other => other.to_string(),
    }
}

/// [`describe`], with the remedy if the role lacks a privilege.
#[cfg(feature = "dispatcher")]
pub(crate) fn describe_with_remedy(error: &sqlx::Error) -> String {
    const INSUFFICIENT_PRIVILEGE: &str = "42501";

    match error.as_database_error().and_then(sqlx::error::DatabaseError::code).as_deref() {
        Some(INSUFFICIENT_PRIVILEGE) => {
            format!("{}; grant this login a role of `outbox migrate --roles`", describe(error))
        }
        _ => describe(error),
    }
}

/// [`describe`] for a failed migration.
#[cfg(feature = "dispatcher")]
pub(crate) fn describe_migration(error: &sqlx::migrate::MigrateError) -> String {
    use sqlx::migrate::MigrateError::{Execute, ExecuteMigration};

    match error {
        Execute(cause) => format!("while executing migrations: {}", describe(cause)),
        ExecuteMigration(cause, version) => format!("while executing migration {version}: {}", describe(cause)),
        other => other.to_string(),
    }
}

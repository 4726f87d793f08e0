//! How errors of the database driver are displayed.

/// The error as a user should read it.
///
/// sqlx appends "at line N" to a server error. That is a line of PostgreSQL's source code, and
/// readers mistake it for a line of their own input.
pub(crate) fn describe(error: &sqlx::Error) -> String {
    match error {
        sqlx::Error::Database(error) => error.message().to_owned(),
        sqlx::Error::Configuration(cause) => cause.to_string(),
        other => other.to_string(),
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

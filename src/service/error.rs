//! The one error of the API for services.

use std::fmt;

use crate::database_error::describe;
use crate::enqueue::explain;

/// A call of this module has failed. Its text names the cause and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    kind: ErrorKind,
    text: String,
    source: Option<sqlx::Error>,
}

/// What a caller can do about an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The message violates a limit, or its payload would lose data. A retry cannot help.
    InvalidMessage,
    /// sqlx has rolled the transaction back, because a nested `begin` was cancelled. Retry the transaction.
    NoTransaction,
    /// Another transaction has held the aggregate's lock for longer than `lock_timeout`. Retry yours.
    LockTimeout,
    /// A deadlock or a serialization failure. Retry the transaction.
    Conflict,
    /// The outbox or the inbox is missing, or needs a migration.
    OutdatedSchema,
    /// A setting, a route or a privilege is wrong.
    Configuration,
    /// The database is unavailable, or has rejected a statement for another reason.
    Database,
    /// The pipeline did not shut down cleanly. Its messages are retried when their leases expire.
    Shutdown,
}

impl Error {
    /// The kind of this error.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// A statement that calls a function of this schema has failed.
    pub(super) fn of_statement(schema: &str, error: sqlx::Error) -> Self {
        let code = error.as_database_error().and_then(sqlx::error::DatabaseError::code).unwrap_or_default();
        let (kind, remedy) = match &*code {
            "55P03" => (ErrorKind::LockTimeout, explain(&error)),
            "40001" | "40P01" => (ErrorKind::Conflict, "; retry the transaction"),
            "3F000" | "42883" | "42P01" => (
                ErrorKind::OutdatedSchema,
                "; check the schema's name, and run `outbox migrate` or `Service::migrate`, which installs an \
                 outbox only after `route`, `send_to`, `handle_own` or `outbox`",
            ),
            "42501" => (ErrorKind::Configuration, "; name this login as the service's `login`, and migrate again"),
            "23514" | "54001" => (ErrorKind::InvalidMessage, explain(&error)),
            code if code.starts_with("22") => (ErrorKind::InvalidMessage, ""),
            _ => (ErrorKind::Database, ""),
        };
        Self { kind, text: format!("schema {schema}: {}{remedy}", describe(&error)), source: Some(error) }
    }
}

impl ErrorKind {
    pub(super) fn because(self, text: impl fmt::Display) -> Error {
        Error { kind: self, text: text.to_string(), source: None }
    }
}

//! Finds out why a pool gets no connection.
//!
//! The driver retries a refused connection, discards the cause, and finally reports a timeout. Only
//! a connection outside the pool shows the cause.

use std::io::ErrorKind;
use std::time::Duration;

use sqlx::error::DatabaseError;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, PgConnection};
use tokio::time::timeout;

/// The limit of the server, the database or the role is reached.
const TOO_MANY_CONNECTIONS: &str = "53300";
/// The server is starting or stopping.
const CANNOT_CONNECT_NOW: &str = "57P03";

const TIMEOUT: Duration = Duration::from_millis(1_500);

/// The error with which the server refuses a connection, if it is one that the driver retries.
pub(crate) async fn find(options: &PgConnectOptions) -> Option<sqlx::Error> {
    let attempt = async { PgConnection::connect_with(options).await?.close().await };
    let error = timeout(TIMEOUT, Box::pin(attempt)).await.ok()?.err()?;
    remedy(&error).map(|_| error)
}

pub(super) fn is_limit(error: &sqlx::Error) -> bool {
    error.as_database_error().and_then(DatabaseError::code).is_some_and(|code| code == TOO_MANY_CONNECTIONS)
}

/// `None` if the error is no refusal.
pub(super) fn remedy(error: &sqlx::Error) -> Option<&'static str> {
    match error {
        sqlx::Error::Io(io) if io.kind() == ErrorKind::ConnectionRefused => {
            Some("; check host and port, and that the server is running")
        }
        sqlx::Error::Database(server) => match server.code().as_deref() {
            Some(TOO_MANY_CONNECTIONS) => Some(limit_remedy(server.message())),
            Some(CANNOT_CONNECT_NOW) => Some("; wait until the server accepts connections"),
            _ => None,
        },
        _ => None,
    }
}

/// The three limits share their SQLSTATE. A translated message gets the remedy that names them all.
fn limit_remedy(message: &str) -> &'static str {
    if message.contains("for role") {
        "; raise the role's CONNECTION LIMIT, or use fewer replicas or a lower --database-connections"
    } else if message.contains("for database") {
        "; raise the database's CONNECTION LIMIT, or use fewer replicas or a lower --database-connections"
    } else {
        "; raise max_connections or the CONNECTION LIMIT, or use fewer replicas or a lower --database-connections"
    }
}

//! The store's error type, and the remedy that each failure suggests.

use std::fmt;
use std::future::Future;
use std::io::ErrorKind;

use humantime::format_duration;
use sqlx::postgres::PgDatabaseError;
use tokio::time::{Instant, timeout_at};

use super::refusal;
use crate::database_error::{describe, describe_with_remedy};
use crate::model::check::{CHECK_TIMEOUT, Check, READ_ONLY, State};
use crate::telemetry::health::Obstacle;

/// PgBouncer uses this SQLSTATE for all errors of its own.
pub(super) const PROTOCOL_VIOLATION: &str = "08P01";
const UNKNOWN_PREPARED_STATEMENT: &str = "26000";
const INVALID_AUTHORIZATION: &str = "28000";
const INVALID_PASSWORD: &str = "28P01";
const INSUFFICIENT_PRIVILEGE: &str = "42501";
const DUPLICATE_PREPARED_STATEMENT: &str = "42P05";

/// Where a URL is taken to come from, unless its login says otherwise.
pub(super) const DEFAULT_SETTING: &str = "DATABASE_URL";

const CHECK_SERVER: &str = "; check host and port, and that the server is running";

/// A database operation failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The URL is malformed. The error omits it, since it may contain a password.
    Url,
    /// The URL has a TLS parameter that would have no effect, or a parameter with an invalid value.
    UrlProtection(String),
    /// No connection could be opened.
    Connect {
        /// `user@host:port/database`.
        target: String,
        /// Where the URL was read, such as the name of a variable.
        setting: String,
        /// The driver's error.
        source: sqlx::Error,
    },
    /// A statement failed.
    Query {
        /// The store operation.
        step: &'static str,
        /// The driver's error.
        source: sqlx::Error,
    },
    /// The server is a standby or a read-only primary.
    OnlyReads,
    /// A row contains a value that this version does not recognize.
    Row {
        /// The store operation.
        step: &'static str,
        /// The row.
        id: i64,
        /// The unrecognized value.
        reason: String,
    },
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setting = if let Self::Connect { setting, .. } = self { setting } else { DEFAULT_SETTING };
        f.write_str(&self.naming(setting))
    }
}

impl StoreError {
    /// The cause and the remedy, for a database whose URL is in `setting`.
    pub(crate) fn naming(&self, setting: &str) -> String {
        match self {
            Self::Url => format!(
                "{setting} is not a PostgreSQL URL: write it as postgres://user:password@host:5432/database \
                 (percent-encode special characters of the password)"
            ),
            Self::UrlProtection(parameter) => format!("{setting} {}", parameter_problem(parameter)),
            Self::Connect { target, source, .. } => {
                format!(
                    "cannot connect to PostgreSQL at {target}: {}{}",
                    describe(source),
                    connect_remedy(source, setting)
                )
            }
            Self::Query { source, .. } if self.is_pause() => describe(source),
            Self::Query { step, source } => {
                format!("{step}: {}{}{}", describe(source), detail(source), query_remedy(source, setting))
            }
            Self::OnlyReads => READ_ONLY.to_owned(),
            Self::Row { step, id, reason } => format!("{step}: row {id}: {reason}"),
        }
    }

    /// Whether a row's values caused the error: a data exception, a constraint violation, or an
    /// exception raised by a trigger (SQLSTATE classes 22, 23 and P0). A retry would fail again.
    #[must_use]
    pub fn is_of_a_row(&self) -> bool {
        matches!(self, Self::Query { source, .. } if has_sqlstate(source, &["22", "23", "P0"]))
    }

    /// Whether the database refuses to send or receive, because it may be a copy.
    pub(crate) fn is_pause(&self) -> bool {
        matches!(self, Self::Query { source, .. } if has_sqlstate(source, &[PAUSED]))
    }
}

impl From<&StoreError> for Obstacle {
    fn from(error: &StoreError) -> Self {
        let is_schema_error = matches!(error, StoreError::Query { source, .. } if has_sqlstate(source, SCHEMA_ERRORS));
        if error.is_pause() {
            Self::Paused(error.to_string())
        } else if is_schema_error || error.is_of_a_row() {
            Self::Rejected(error.to_string())
        } else {
            Self::Outage
        }
    }
}

/// The SQLSTATE with which `outbox_admit` refuses.
const PAUSED: &str = "OBOX2";

/// SQLSTATEs for an unsupported feature, a missing object or privilege, and an object in the wrong state.
const SCHEMA_ERRORS: &[&str] = &["0A", "42", "55000"];

pub(crate) fn has_sqlstate(error: &sqlx::Error, prefixes: &[&str]) -> bool {
    let code = error.as_database_error().and_then(sqlx::error::DatabaseError::code);
    code.is_some_and(|code| prefixes.iter().any(|prefix| code.starts_with(prefix)))
}

/// A read-only transaction, a missing privilege, a missing function, or a missing table.
pub(crate) fn is_refusal(error: &sqlx::Error) -> bool {
    has_sqlstate(error, &["25006", "42501", "42883", "42P01"])
}

/// Whether PostgreSQL has denied a privilege, in this error or one of its sources.
#[cfg(feature = "cli")]
pub(crate) fn is_denial(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut chain = std::iter::successors(Some(error), |error| (*error).source());
    chain.any(|error| error.downcast_ref().is_some_and(|error| has_sqlstate(error, &[INSUFFICIENT_PRIVILEGE])))
}

/// PostgreSQL's DETAIL and HINT, for errors about the schema. Those of other errors can quote a payload.
fn detail(error: &sqlx::Error) -> String {
    let server = error.as_database_error().and_then(|error| error.try_downcast_ref::<PgDatabaseError>());
    let Some(server) = server.filter(|_| has_sqlstate(error, SCHEMA_ERRORS)) else { return String::new() };
    let parts: Vec<_> = server.detail().into_iter().chain(server.hint()).collect();
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(" ")) }
}

/// Why a parameter of the URL was rejected. Its value is never shown.
fn parameter_problem(name: &str) -> String {
    let remedy = match name {
        "sslmode" | "ssl-mode" => "use disable, allow, prefer, require, verify-ca or verify-full",
        "port" => "use a number up to 65535",
        "hostaddr" => "use an IP address",
        "statement-cache-capacity" => "use a whole number",
        "sslrootcert" | "ssl-root-cert" | "ssl-ca" | "sslcert" | "ssl-cert" | "sslkey" | "ssl-key" => {
            "name a PEM file of at most 8 MiB"
        }
        "jdbc:" => {
            return "is a JDBC URL: write it as postgres://user:password@host:5432/database, and pass any \
                    currentSchema as the schema"
                .to_owned();
        }
        "host" => {
            return "has several hosts, which is not supported: use one address that leads to the primary, such as \
                    your provider's writer endpoint, a Kubernetes service or HAProxy"
                .to_owned();
        }
        "#" => return "has a TLS parameter after a `#`, where it has no effect: write the `#` as %23".to_owned(),
        _ => {
            return format!(
                "has the parameter `{name}`, which is not supported: use sslmode, sslrootcert, sslcert and sslkey"
            );
        }
    };

    format!("has an invalid value for `{name}`: {remedy}")
}

/// The remedy for a connection that could not be opened with the URL in `setting`.
fn connect_remedy(error: &sqlx::Error, setting: &str) -> String {
    if let Some(remedy) = refusal::remedy(error) {
        return remedy.to_owned();
    }
    match error {
        // The source of the URL or password names its own remedy.
        sqlx::Error::Configuration(_) => String::new(),
        sqlx::Error::Tls(_) => format!(
            "; check that the server has ssl = on, and any certificate files in {setting}. A root certificate, \
             channel_binding, gssencmode and require_auth each need TLS here, also in a PG* variable"
        ),
        // How rustls reports a failed handshake.
        sqlx::Error::Io(io) if io.kind() == ErrorKind::InvalidData => certificate_remedy(&io.to_string()).to_owned(),
        sqlx::Error::Io(io) if io.kind() == ErrorKind::NotFound => {
            format!("; check that the files or the socket named in {setting} exist")
        }
        sqlx::Error::Database(server) => match server.code().as_deref() {
            Some(INVALID_PASSWORD) => credentials_remedy(setting),
            Some(INVALID_AUTHORIZATION | PROTOCOL_VIOLATION) => rejection_remedy(server.message(), setting),
            _ => CHECK_SERVER.to_owned(),
        },
        _ => CHECK_SERVER.to_owned(),
    }
}

fn credentials_remedy(setting: &str) -> String {
    format!(
        "; check user and password in {setting}; with RDS IAM authentication, check that the role is a member of \
         rds_iam and that the AWS identity has rds-db:connect for it"
    )
}

/// OpenSSL accepts the first two kinds of certificate. Only the text tells them apart, since this crate may be
/// built without its own dependency on rustls.
fn certificate_remedy(problem: &str) -> &'static str {
    if problem.contains("UnsupportedCertVersion") {
        "; the server's certificate is X.509 version 1: issue it again with a subjectAltName"
    } else if problem.contains("CaUsedAsEndEntity") {
        "; the server's certificate is its own CA: issue it again with basicConstraints=CA:FALSE, or from a separate CA"
    } else if problem.contains("not valid for name") {
        "; use the host name in the server's certificate, or set sslmode=verify-ca to verify only who signed it"
    } else {
        "; use the host name in the server's certificate, and set sslrootcert to the CA that signed it"
    }
}

/// These causes share their SQLSTATE, so only the server's message tells them apart.
fn rejection_remedy(message: &str, setting: &str) -> String {
    let encrypt = format!("; set sslmode=verify-full in {setting}");
    let check_credentials = credentials_remedy(setting);

    let remedies = [
        ("valid client certificate", "; provide one with sslcert and sslkey"),
        ("no encryption", &encrypt),
        (
            "transaction blocks not allowed",
            "; this pooler is in statement mode: set its pool_mode to transaction or session",
        ),
        ("authentication failed", &check_credentials),
        ("no such user", &check_credentials),
        ("no more connections allowed", "; raise this limit of the pooler, or use fewer replicas"),
    ];
    remedies
        .into_iter()
        .find(|(cause, _)| message.contains(cause))
        .map_or(CHECK_SERVER, |(_, remedy)| remedy)
        .to_owned()
}

/// The remedy for a failed statement, if one is known.
fn query_remedy(error: &sqlx::Error, setting: &str) -> String {
    match error.as_database_error().and_then(sqlx::error::DatabaseError::code).as_deref() {
        Some(INSUFFICIENT_PRIVILEGE) => {
            "; connect as a role that has this privilege, see docs/operations/security.md".to_owned()
        }
        Some(UNKNOWN_PREPARED_STATEMENT | DUPLICATE_PREPARED_STATEMENT) => {
            format!("; {setting} points to a pooler in transaction mode: use --pgbouncer")
        }
        _ => refusal::remedy(error).unwrap_or_default().to_owned(),
    }
}

/// Names the step that failed.
pub(crate) fn failed(step: &'static str) -> impl Fn(sqlx::Error) -> StoreError {
    move |source| StoreError::Query { step, source }
}

/// A check whose query failed or timed out.
pub(crate) struct Unchecked {
    pub(crate) state: State,
    pub(crate) finding: String,
}

impl Unchecked {
    pub(crate) fn new(error: &sqlx::Error) -> Self {
        if let Some(remedy) = refusal::remedy(error) {
            let finding = format!("PostgreSQL refused the connection: {}{remedy}", describe(error));
            return Self { state: State::Unknown, finding };
        }
        match error.as_database_error() {
            Some(_) => Self {
                state: State::Problem,
                finding: format!("PostgreSQL rejected the query: {}", describe_with_remedy(error)),
            },
            None => Self {
                state: State::Unknown,
                finding: format!("no response from PostgreSQL ({}): check again", describe(error)),
            },
        }
    }

    pub(crate) fn late() -> Self {
        let timeout = format_duration(CHECK_TIMEOUT);
        let finding =
            format!("no response from PostgreSQL within {timeout}: inspect pg_stat_activity, then check again");
        Self { state: State::Unknown, finding }
    }

    pub(crate) fn of(self, name: &'static str) -> Check {
        Check::new(name, self.state, self.finding)
    }
}

pub(crate) async fn query_by<T>(
    deadline: Instant,
    query: impl Future<Output = Result<T, sqlx::Error>>,
) -> Result<T, Unchecked> {
    match timeout_at(deadline, query).await {
        Ok(result) => result.map_err(|error| Unchecked::new(&error)),
        Err(_) => Err(Unchecked::late()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_error_gets_no_prefix_and_no_second_remedy() {
        let source = sqlx::Error::Configuration("No such file: create it".into());
        let error = StoreError::Connect { target: "db".into(), setting: DEFAULT_SETTING.into(), source };
        assert_eq!(error.to_string(), "cannot connect to PostgreSQL at db: No such file: create it");
    }

    #[test]
    fn only_the_remedy_names_the_setting() {
        let source = std::io::Error::new(ErrorKind::NotFound, "no /run/DATABASE_URL").into();
        let text =
            StoreError::Connect { target: "db".into(), setting: DEFAULT_SETTING.into(), source }.naming("BILLING_URL");
        assert!(text.ends_with("no /run/DATABASE_URL; check that the files or the socket named in BILLING_URL exist"));
    }

    #[test]
    fn the_remedy_depends_on_the_error_kind() {
        let remedy = |kind| connect_remedy(&std::io::Error::new(kind, "any text").into(), "DATABASE_URL");
        assert!(remedy(ErrorKind::NotFound).contains("socket"));
        assert!(remedy(ErrorKind::InvalidData).contains("sslrootcert"));
        assert_eq!(remedy(ErrorKind::ConnectionRefused), CHECK_SERVER);
    }
}

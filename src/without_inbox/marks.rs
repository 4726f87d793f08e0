//! An operator's view of a consumer's database: its marks, late messages, settings and audit log.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;
use sqlx::AssertSqlSafe;
use tokio::time::Instant;

use super::SCHEMA;
use crate::database_error::describe;
use crate::model::check::{CHECK_TIMEOUT, Check, DRIFT, State};
use crate::model::shell::shell_word;
use crate::store::health::with_timeout;
use crate::store::{Store, StoreError, failed, quoted};

/// A late or unknown message that is neither applied nor dismissed.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct LateMessage {
    /// The number by which it is admitted or dismissed.
    pub entry: i64,
    /// `None` if the legacy `outbox_consume` reported it.
    pub consumer: Option<String>,
    /// `None` if a dead-letter queue replaced the deduplication id, and for the legacy form.
    pub source: Option<String>,
    /// `None` for the legacy form.
    pub aggregate_type: Option<String>,
    /// The message group.
    pub aggregate_id: String,
    /// The id in the producer's outbox.
    pub id: i64,
    /// `late` or `unknown`.
    pub result: String,
    /// `overtaken`, `expired`, `same_id` or `legacy_mark`.
    pub cause: String,
    /// `open`, or `admitted` until the consumer has applied it.
    pub state: String,
    /// When it first arrived.
    pub received_at: DateTime<Utc>,
}

/// What happens to a [`LateMessage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resolution {
    /// The consumer applies it, out of order. Refused for an unknown message.
    Admit,
    /// The same, even if it may have been applied already.
    AdmitUnknown,
    /// It is never applied, and its stored copy is deleted.
    Dismiss,
}

/// How the legacy marks in `outbox_consumed` relate to a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Assignment<'a> {
    /// It wrote them for messages of this source. From now on each form sees what the other applies.
    Source(&'a str),
    /// It wrote none for this source.
    NotSource(&'a str),
    /// It wrote none, except for the sources that are assigned to it.
    Nothing,
}

/// One action of an operator.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct AuditRecord {
    /// Rises with each action.
    pub id: i64,
    /// When.
    pub acted_at: DateTime<Utc>,
    /// The name that the operator gave.
    pub acted_by: String,
    /// The database role.
    pub role: String,
    /// `admit`, `dismiss`, `assign` or `retention`.
    pub action: String,
    /// What it changed.
    pub subject: String,
    /// The reason given.
    pub reason: String,
}

/// Why an entry cannot be resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// There is no such unresolved entry.
    #[error(
        "entry {0} does not exist or is resolved: take the number from the column `entry` of `outbox consumer late`"
    )]
    NotListed(i64),
    /// The legacy form stores no message.
    #[error("entry {0} comes from outbox_consume, which stores no message: apply it manually, then dismiss it")]
    NotStored(i64),
    /// It needs [`Resolution::AdmitUnknown`].
    #[error(
        "entry {0} may have been applied already: check the consumer's data, then dismiss it or use --allow-unknown"
    )]
    Unknown(i64),
}

/// Where the marks of consumers are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Marks {
    /// The database.
    pub(crate) database: String,
    /// Whether the schema has some in which this connection creates tables.
    pub(crate) are_here: bool,
    /// Other schemas that have some.
    pub(crate) others: Vec<String>,
}

/// Whether `migrate_consumer` has created the record of late messages in this schema.
pub(crate) async fn has_consumer_schema(store: &Store) -> Result<bool, StoreError> {
    let found = sqlx::query_file_scalar!("src/without_inbox/sql/installed.sql").fetch_one(store.executor()).await;
    found.map_err(failed("search for the tables of consumers"))
}

/// Searches for the marks of consumers.
pub(crate) async fn marks(store: &Store) -> Result<Marks, StoreError> {
    let found = sqlx::query_file_as!(Marks, "src/without_inbox/sql/marks.sql").fetch_one(store.executor()).await;
    found.map_err(failed("search for the marks of consumers"))
}

/// A warning for each such change, in the consumer schemas that this role may use.
pub(crate) async fn consumer_drift(store: &Store) -> Result<Vec<Check>, StoreError> {
    sqlx::query_file!("src/without_inbox/sql/drift.sql", SCHEMA)
        .map(|row| Check::new(if row.is_broken { DRIFT } else { "consumer functions" }, State::Warning, row.finding))
        .fetch_all(store.executor())
        .await
        .map_err(failed("compare the consumer schema"))
}

/// Unresolved late and unknown messages after the entry `after`, oldest first.
pub(crate) async fn late_messages(
    store: &Store,
    after: Option<i64>,
    limit: u32,
) -> Result<Vec<LateMessage>, StoreError> {
    sqlx::query_file_as!(LateMessage, "src/without_inbox/sql/late.sql", after.unwrap_or(0), i64::from(limit))
        .fetch_all(store.executor())
        .await
        .map_err(failed("list late messages"))
}

/// Resolves and audits all of these entries, or returns a [`Refusal`] and changes none.
pub(crate) async fn resolve_late(
    store: &Store,
    entries: &[i64],
    resolution: Resolution,
    by: &str,
    reason: &str,
) -> Result<Result<(), Refusal>, StoreError> {
    let (admits, allows_unknown) = (resolution != Resolution::Dismiss, resolution == Resolution::AdmitUnknown);
    let refused = sqlx::query_file!("src/without_inbox/sql/resolve.sql", entries, admits, allows_unknown, by, reason)
        .fetch_optional(store.executor())
        .await
        .map_err(failed("resolve late messages"))?;
    Ok(refused.map_or(Ok(()), |refused| match refused.is_stored {
        None => Err(Refusal::NotListed(refused.entry)),
        Some(false) => Err(Refusal::NotStored(refused.entry)),
        Some(true) => Err(Refusal::Unknown(refused.entry)),
    }))
}

/// A warning for each schema that has unresolved late messages, among those that this role may use.
///
/// Never worse than a warning: a consumer's backlog must not keep a dispatcher from starting.
pub(crate) async fn late_checks(store: &Store) -> Vec<Check> {
    late_checks_until(store, Instant::now() + CHECK_TIMEOUT).await
}

pub(crate) async fn late_checks_until(store: &Store, deadline: Instant) -> Vec<Check> {
    let findings = with_timeout(deadline - Instant::now(), late_findings(store)).await.unwrap_or_else(|error| {
        vec![format!("cannot count late messages ({}): run `outbox consumer late`", describe(&error))]
    });
    findings.into_iter().map(|finding| Check::new("late messages", State::Warning, finding)).collect()
}

async fn late_findings(store: &Store) -> Result<Vec<String>, sqlx::Error> {
    let mut findings = Vec::new();
    for schema in sqlx::query_file_scalar!("src/without_inbox/sql/schemas.sql").fetch_all(store.executor()).await? {
        let count = AssertSqlSafe(format!("SELECT {}.outbox_late_count()", quoted(&schema)));
        let count: i64 = sqlx::query_scalar(count).fetch_one(store.executor()).await?;
        if count > 0 {
            let schema = shell_word(&schema);
            findings.push(format!("{count} not applied by a consumer: see `outbox consumer late --schema={schema}`"));
        }
    }
    Ok(findings)
}

/// Says whether the legacy marks in `outbox_consumed` are this consumer's. Audited, and safe to repeat.
///
/// # Errors
/// A name is empty, or the statement failed.
pub(crate) async fn assign_marks(
    store: &Store,
    consumer: &str,
    assignment: Assignment<'_>,
    by: &str,
    reason: &str,
) -> Result<(), StoreError> {
    let (source, has_marks) = match assignment {
        Assignment::Source(source) => (source, true),
        Assignment::NotSource(source) => (source, false),
        Assignment::Nothing => ("", false),
    };
    let query = sqlx::query_file_scalar!("src/without_inbox/sql/assign.sql", consumer, source, has_marks, by, reason);
    query.fetch_one(store.executor()).await.map(drop).map_err(failed("assign the legacy marks"))
}

/// How long the consumers of this schema keep single ids.
pub(crate) async fn consumer_retention(store: &Store) -> Result<Duration, StoreError> {
    let seconds = sqlx::query_file_scalar!("src/without_inbox/sql/retention.sql").fetch_one(store.executor()).await;
    Ok(Duration::from_secs(seconds.map_err(failed("read the retention of ids"))?.max(0) as u64))
}

/// Changes `consumer_retention`, also for ids that are recorded already. Audited.
///
/// # Errors
/// The duration is out of PostgreSQL's range, or the statement failed.
pub(crate) async fn set_consumer_retention(
    store: &Store,
    retention: Duration,
    by: &str,
    reason: &str,
) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/without_inbox/sql/set_retention.sql", retention.as_secs_f64(), by, reason);
    query.execute(store.executor()).await.map(drop).map_err(failed("set the retention of ids"))
}

/// What operators did before the record `before`, newest first.
pub(crate) async fn consumer_audit(
    store: &Store,
    before: Option<i64>,
    limit: u32,
) -> Result<Vec<AuditRecord>, StoreError> {
    sqlx::query_file_as!(AuditRecord, "src/without_inbox/sql/audit.sql", before.unwrap_or(i64::MAX), i64::from(limit))
        .fetch_all(store.executor())
        .await
        .map_err(failed("read the consumer audit log"))
}

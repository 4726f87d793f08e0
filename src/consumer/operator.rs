//! What an operator sees and decides in a consumer's database. The operations are methods of `Store`.

use chrono::{DateTime, Utc};
use serde::Serialize;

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

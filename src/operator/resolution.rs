//! Writes retries and skips, each with its audit entry.

use std::collections::HashMap;

use sqlx::{PgConnection, Postgres, Transaction};

use crate::inspect::blocked::{self, Blocked};
use crate::inspect::show::Row;
use crate::message::validation::{InvalidMessage, check_headers, check_payload};
use crate::message::{MessageId, Status};
use crate::model::target::Death;
use crate::store::{Store, StoreError, failed};
use crate::{inbox, inspect, registry};

/// An operator's resolution of a dead message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer<'a> {
    /// Resets its attempts and sends it again.
    Retry,
    /// Retries it with new contents. The old ones are kept in `outbox_replaced`.
    Replace(NewContents<'a>),
    /// Marks it done without sending it.
    Skip,
}

/// Replacement contents for a message. `None` keeps the current value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NewContents<'a> {
    /// The payload, as JSON.
    pub payload: Option<&'a str>,
    /// A JSON object with string values.
    pub headers: Option<&'a str>,
    /// Headers to remove. Names that the message does not have are ignored.
    pub without_headers: &'a [String],
}

impl NewContents<'_> {
    /// Validates the new contents.
    ///
    /// # Errors
    /// The payload or headers are invalid.
    pub fn check(&self) -> Result<(), AnswerError> {
        self.payload.map_or(Ok(()), check_payload).map_err(AnswerError::Payload)?;
        self.headers.map_or(Ok(()), check_headers).map_err(AnswerError::Headers)
    }
}

impl<'a> Answer<'a> {
    /// The new contents, if this resolution replaces any.
    #[must_use]
    pub const fn new_contents(self) -> Option<NewContents<'a>> {
        match self {
            Self::Replace(contents) => Some(contents),
            Self::Retry | Self::Skip => None,
        }
    }
}

/// A message's contents before an operator replaced them. `None` means unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replaced {
    /// The audit log entry of the replacement.
    pub audit_id: i64,
    /// As JSON text.
    pub payload: Option<String>,
    /// As JSON text.
    pub headers: Option<String>,
}

/// A resolution failed or was rejected.
#[derive(Debug, thiserror::Error)]
pub enum AnswerError {
    /// No such row.
    #[error("there is no message {0}: it never existed, or it was purged")]
    Unknown(MessageId),
    /// The row is in another state.
    #[error(
        "message {id} is {status}, {}; see `outbox show {id}`",
        unresolvable(*status)
    )]
    NotDead {
        /// The row.
        id: MessageId,
        /// Its state.
        status: Status,
    },
    /// It would arrive behind a row that it must precede.
    #[error(transparent)]
    Overtaken(#[from] Overtaken),
    /// The message changed concurrently.
    #[error("message {0} changed while it was being resolved: check again with `outbox show {0}`")]
    Changed(MessageId),
    /// The new payload is invalid.
    #[error("the new payload is invalid: {0}")]
    Payload(#[from] InvalidMessage),
    /// The new headers are invalid.
    #[error("the new headers are invalid: {0}")]
    Headers(#[source] InvalidMessage),
    /// A database query failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

const fn unresolvable(status: Status) -> &'static str {
    match status {
        Status::Pending | Status::Processing => {
            "and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and \
             `skip` also accept a head that is held (`outbox hold`) or has no route"
        }
        Status::Done | Status::Dead => "not dead: only a blocked one can be retried, replaced or skipped",
    }
}

/// A later message of the aggregate was sent or is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Overtaken {
    /// It was sent, for example after a manual update or an order gap.
    #[error(
        "message {by}, which comes after message {id} in its aggregate, was sent already: to send {id} now would break the \
         order; skip it, and enqueue a new message if its contents are still needed"
    )]
    Sent {
        /// The dead row.
        id: MessageId,
        /// The last one that was sent.
        by: MessageId,
    },
    /// It is leased and may be in flight.
    #[error(
        "message {by}, which comes after message {id} in its aggregate, is leased and may be in \
         flight: retry once the lease has ended; see `outbox show {by}`"
    )]
    OnItsWay {
        /// The dead row.
        id: MessageId,
        /// The last leased message.
        by: MessageId,
    },
}

impl Overtaken {
    /// The dead row.
    #[must_use]
    pub const fn id(&self) -> MessageId {
        match self {
            Self::Sent { id, .. } | Self::OnItsWay { id, .. } => *id,
        }
    }
}

pub(super) const fn step(answer: Answer<'_>) -> &'static str {
    match answer {
        Answer::Retry => "retry",
        Answer::Replace(_) => "replace",
        Answer::Skip => "skip",
    }
}

/// Commits an action, and wakes the dispatchers.
pub(crate) async fn commit(store: &Store, mut tx: Transaction<'_, Postgres>) -> Result<(), sqlx::Error> {
    sqlx::query_file!("src/store/sql/wake.sql").execute(store.within(&mut tx)).await?;
    tx.commit().await
}

/// Retries or skips these failures, and returns the ids that took it, in order. The others have changed.
///
/// It does not search for overtaken messages: nothing behind a dead head can be claimed.
pub(crate) async fn write(
    store: &Store,
    tx: &mut PgConnection,
    deaths: &[Death],
    status: Status,
    answer: Answer<'_>,
    by: &str,
    reason: Option<&str>,
) -> Result<Vec<MessageId>, StoreError> {
    let ids: Vec<_> = deaths.iter().map(|death| death.id).collect();
    let versions: Vec<_> = deaths.iter().map(|death| death.lease_version).collect();
    let failed = failed(step(answer));

    let status = status.as_str();
    let answered = match answer {
        Answer::Retry => {
            let retry = sqlx::query_file_scalar!("src/operator/sql/retry.sql", &ids, &versions, by, reason, status);
            retry.fetch_all(store.within(tx)).await
        }
        Answer::Replace(_) => unreachable!("a replacement is written by `replacement::replace_head`"),
        Answer::Skip => {
            let skip = sqlx::query_file_scalar!("src/operator/sql/skip.sql", &ids, &versions, by, reason, status);
            skip.fetch_all(store.within(tx)).await
        }
    };

    let mut answered = answered.map_err(&failed)?;
    answered.sort_unstable();

    if answer == Answer::Skip {
        let unpark =
            sqlx::query_file_scalar!("src/operator/sql/unpark_next.sql", &answered).fetch_all(store.within(tx)).await;
        unpark.map_err(&failed)?;
    }
    Ok(answered)
}

/// Those of these rows that must not be sent any more, because a later row of their aggregate was, or may be just now.
pub(crate) async fn overtaken(store: &Store, deaths: &[Death]) -> Result<Vec<Overtaken>, StoreError> {
    let ids: Vec<_> = deaths.iter().map(|death| death.id).collect();
    let rows = sqlx::query_file!("src/operator/sql/overtaken.sql", &ids)
        .fetch_all(store.executor())
        .await
        .map_err(failed("search for later messages that were sent"))?;
    let last: HashMap<_, _> = rows.iter().map(|row| (&row.aggregate_id, (row.last_id, row.is_on_its_way))).collect();
    let overtaken = deaths.iter().filter_map(|death| {
        let (by, is_on_its_way) = *last.get(&death.aggregate_id)?;
        let id = death.id;
        let overtaken = if is_on_its_way { Overtaken::OnItsWay { id, by } } else { Overtaken::Sent { id, by } };
        (by > id).then_some(overtaken)
    });
    Ok(overtaken.collect())
}

/// What a message said before people replaced it, oldest first.
pub(crate) async fn replaced_contents(store: &Store, id: MessageId) -> Result<Vec<Replaced>, StoreError> {
    sqlx::query_file_as!(Replaced, "src/operator/sql/replaced.sql", id)
        .fetch_all(store.executor())
        .await
        .map_err(failed("list replaced contents"))
}

/// Whether a skip would accept this message.
pub(crate) async fn can_skip(store: &Store, row: &Row) -> Result<bool, StoreError> {
    Ok(match row.status {
        Status::Dead => true,
        Status::Pending => is_stuck(store, row).await?,
        Status::Processing => false,
        Status::Done => !inbox::after_grace(store, &[row.id], true).await?.is_empty(),
    })
}

/// A skip also accepts a held or unrouted message behind the head.
async fn is_stuck(store: &Store, row: &Row) -> Result<bool, StoreError> {
    Ok(row.held.is_some()
        || blocked::of(store, row.id).await?.is_some()
        // It last failed before schema 34.
        || row.waits_behind.is_none() && !inspect::failing(store, Some(row.id)).await?.is_empty()
        || registry::is_unrouted(store, &row.aggregate_type).await?)
}

/// Whether this resolution makes sense for a blocked head.
pub(crate) fn suits(answer: Answer<'_>, head: &Blocked) -> bool {
    answer != Answer::Retry || head.state.is_retryable()
}

pub(crate) async fn resolvable(
    store: &Store,
    id: MessageId,
    answer: Answer<'_>,
) -> Result<(Death, Status), AnswerError> {
    let row = inspect::show(store, id).await?.ok_or(AnswerError::Unknown(id))?;
    let status = row.status;
    let is_taken = match status {
        _ if answer == Answer::Skip => can_skip(store, &row).await?,
        Status::Pending => blocked::of(store, id).await?.is_some_and(|head| suits(answer, &head)),
        status => status == Status::Dead,
    };
    if !is_taken {
        return Err(AnswerError::NotDead { id, status });
    }
    let death = Death { id, aggregate_id: row.aggregate_id, lease_version: row.lease_version };
    if answer != Answer::Skip
        && let Some(overtaken) = overtaken(store, std::slice::from_ref(&death)).await?.first()
    {
        return Err((*overtaken).into());
    }
    Ok((death, status))
}

/// Appends a copy of a done message to its aggregate. `None` if it was resolved concurrently.
pub(super) async fn copy_contradicted(
    store: &Store,
    message: Death,
    by: &str,
    reason: Option<&str>,
) -> Result<Option<MessageId>, crate::store::StoreError> {
    let failed = crate::store::failed("apply again");
    let mut tx = store.begin().await.map_err(&failed)?;
    let copies = apply_again(store, &mut tx, &[message], by, reason).await.map_err(&failed)?;
    tx.commit().await.map_err(&failed)?;
    Ok(copies.first().copied())
}

/// Deletes the records of the refused gates among these, and returns copies of the done ones.
pub(super) async fn apply_again(
    store: &Store,
    tx: &mut PgConnection,
    messages: &[Death],
    by: &str,
    reason: Option<&str>,
) -> Result<Vec<MessageId>, sqlx::Error> {
    let (ids, versions): (Vec<_>, Vec<_>) = messages.iter().map(|it| (it.id, it.lease_version)).unzip();
    let query = sqlx::query_file_scalar!("src/operator/sql/apply_again.sql", &ids, &versions, by, reason);
    query.fetch_all(store.within(tx)).await
}

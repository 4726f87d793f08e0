//! Whether a message was applied, judged by its handler's response and its record (P10).
//!
//! Only the SQL function `outbox_effects` decides that. The record of `outbox_apply` is separate from
//! that of the receipt, or the handler would take every stored message for a duplicate.
//!
//! The handler writes the record in its own transaction, because a lease cannot stop a timed-out
//! request from committing after its successor. Receivers and dispatchers never wait for that
//! transaction's lock. The record names its lease, which ties it to one request.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

use super::expects_records;
use crate::message::{MessageId, Status};
use crate::store::{Session, Store, StoreError, failed};

/// Messages that one statement of a verification reads.
pub(crate) const STEP: i64 = 2_000;

/// How long a record may follow its response. Some frameworks commit after they respond.
pub(crate) const COMMIT_GRACE: Duration = Duration::from_secs(1);

/// What became of a message at its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, sqlx::Type)]
#[serde(rename_all = "snake_case")]
#[sqlx(type_name = "text", rename_all = "snake_case")]
pub(crate) enum Effect {
    /// Its record is committed, and no response contradicts that.
    Applied,
    /// It is unfinished, and has no record yet.
    Waiting,
    /// The handler reported success, but committed no record.
    Unapplied,
    /// The handler committed the record, but reported a failure.
    Refused,
    /// It is done, in an inbox where no handler has committed any record.
    Unverified,
    /// An operator skipped, erased or copied it, or its type had no function.
    Resolved,
    /// It was purged, and has no record.
    Purged,
}

impl Effect {
    /// Whether response and record disagree.
    pub(crate) const fn is_contradiction(self) -> bool {
        matches!(self, Self::Unapplied | Self::Refused)
    }

    /// The wording of commands and console.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::Waiting => "not applied yet",
            Self::Unapplied => "not applied",
            Self::Refused => "refused but recorded",
            Self::Unverified => "not recorded as applied",
            Self::Resolved => "skipped, erased or copied",
            Self::Purged => "purged without a record",
        }
    }
}

/// A message whose response and record disagree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Contradiction {
    /// The row id in the inbox.
    pub(crate) id: MessageId,
    /// Its aggregate.
    pub(crate) aggregate_id: String,
    /// If it is done, later messages were not held back.
    pub(crate) status: Status,
    /// `Unapplied` or `Refused`.
    pub(crate) effect: Effect,
    #[serde(skip)]
    pub(crate) lease_version: i64,
    /// Its record may still come.
    #[serde(skip)]
    is_recent: bool,
}

/// The contradictions of an inbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Contradictions {
    /// See [`Effect::Unapplied`].
    pub(crate) unapplied: u64,
    /// See [`Effect::Refused`].
    pub(crate) refused: u64,
    /// The newest of them.
    pub(crate) first: Vec<Contradiction>,
    /// Messages are done, but no handler has committed a record, so nothing can be compared.
    pub(crate) unverified: bool,
}

impl Contradictions {
    /// What [`unverified`](Self::unverified) means, and the remedy.
    pub(crate) const UNVERIFIED: &str = "not verified: that they were applied, since no handler has committed outbox_apply \
        for any message of the inbox; check the webhook URL, and that the handler calls it. From its first call on, \
        the messages so far are listed as not applied, unless you purge them or run \
        `outbox skip --unapplied --older-than 1h --reason TEXT`";

    /// Of both kinds.
    pub(crate) const fn total(&self) -> u64 {
        self.unapplied + self.refused
    }

    /// Whether there is nothing to report.
    pub(crate) const fn is_empty(&self) -> bool {
        self.total() == 0 && !self.unverified
    }

    fn add(&mut self, found: impl IntoIterator<Item = Contradiction>, listed: usize) {
        for contradiction in found {
            *(if contradiction.effect == Effect::Refused { &mut self.refused } else { &mut self.unapplied }) += 1;
            self.first.push(contradiction);
        }
        self.first.sort_by_key(|it| std::cmp::Reverse(it.id));
        self.first.truncate(listed);
    }
}

/// A handler's open transaction, for which the retries of a message wait.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Blocker {
    /// The message that fails.
    pub(crate) id: MessageId,
    /// Its aggregate.
    pub(crate) aggregate_id: String,
    /// The session's process id; `None` for a prepared transaction.
    pub(crate) pid: Option<i32>,
    /// Its role.
    pub(crate) user: Option<String>,
    /// Its `application_name`.
    pub(crate) application: Option<String>,
    /// The age of its transaction, if this role may see that.
    pub(crate) age_seconds: Option<f64>,
}

/// How a request to a handler ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    Success,
    /// A success whose record has not come within [`COMMIT_GRACE`].
    Unrecorded,
    /// The handler's own failure.
    Refusal,
    /// A refusal that another running request can explain: an unmarked 409, or 429.
    Conflict,
    /// There was no response, and the request may still be running.
    Timeout,
}

impl Response {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Unrecorded => "unrecorded",
            Self::Refusal => "refusal",
            Self::Conflict => "conflict",
            Self::Timeout => "timeout",
        }
    }
}

/// Those of these messages that are plainly applied.
pub(crate) async fn confirmed(session: &mut Session, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    let mut connection = session.connection("read records").await?;
    let confirmed = sqlx::query_file_scalar!("src/inbox/sql/confirmed.sql", ids)
        .fetch_all(session.executor(&mut connection))
        .await
        .map_err(failed("read records"))?;
    session.keep(connection);
    Ok(confirmed)
}

/// Notes responses, each with its message and lease version. Returns whether the inbox requires
/// records, and one effect per response: `None` while a refused request may yet commit.
pub(crate) async fn compare(
    session: &mut Session,
    responses: &[(MessageId, i64, Response)],
) -> Result<(bool, Vec<Option<Effect>>), StoreError> {
    let (ids, versions, kinds): (Vec<_>, Vec<_>, Vec<_>) =
        responses.iter().map(|(id, version, response)| (*id, *version, response.as_str())).collect();
    let step = "compare responses with records";
    let mut connection = session.connection(step).await?;
    let row = sqlx::query_file!("src/inbox/sql/compare.sql", &ids, &versions, &kinds as &[&str])
        .fetch_one(session.executor(&mut connection))
        .await
        .map_err(failed(step))?;
    session.keep(connection);
    Ok((row.is_required, row.effects))
}

/// Counts up to 10,000 contradictions, and lists the newest. Its cost does not grow with the
/// table. It leaves out successes of the last second, unless it `may_wait` for their records.
pub(crate) async fn contradictions(store: &Store, listed: usize, may_wait: bool) -> Result<Contradictions, StoreError> {
    let mut all = Contradictions::default();
    if expects_records(store).await? {
        let ids;
        (ids, all.unverified) = suspects(store).await?;
        all.add(after_grace(store, &ids, may_wait).await?, listed);
    }
    Ok(all)
}

/// Like `contradictions`, but reads every message.
pub(crate) async fn all_contradictions(store: &Store, listed: usize) -> Result<Contradictions, StoreError> {
    let mut all = Contradictions::default();
    if !expects_records(store).await? {
        return Ok(all);
    }
    let (suspects, unverified) = suspects(store).await?;
    all.unverified = unverified;
    all.add(after_grace(store, &suspects, true).await?, listed);
    let suspects = BTreeSet::from_iter(suspects);
    let mut next = (!unverified).then_some(MessageId::MAX);
    while let Some(below) = next {
        let query = sqlx::query_file!("src/inbox/sql/applied.sql", below, STEP);
        let mut step = query.fetch_one(store.executor()).await.map_err(failed("search for unapplied messages"))?;
        next = step.reached;
        step.unapplied.retain(|id| !suspects.contains(id));
        all.add(after_grace(store, &step.unapplied, true).await?, listed);
    }
    Ok(all)
}

/// Up to ten transactions of handlers that make retries fail. May read every undelivered row.
pub(crate) async fn blockers(store: &Store) -> Result<Vec<Blocker>, StoreError> {
    if !expects_records(store).await? {
        return Ok(Vec::new());
    }
    let query = sqlx::query_file_as!(Blocker, "src/inbox/sql/blockers.sql");
    query.fetch_all(store.executor()).await.map_err(failed("search for blocking sessions"))
}

/// Whether a message of this inbox is done only with its record; see
/// `require_apply`.
pub(crate) async fn requires_apply(store: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/requires_apply.sql");
    query.fetch_one(store.executor()).await.map_err(failed("read whether outbox_apply is required"))
}

/// Those of these messages whose response and record disagree right now.
async fn contradicted(store: &Store, ids: &[MessageId]) -> Result<Vec<Contradiction>, StoreError> {
    if ids.is_empty() || !expects_records(store).await? {
        return Ok(Vec::new());
    }
    sqlx::query_file!("src/inbox/sql/contradicted.sql", ids, COMMIT_GRACE.as_secs_f64())
        .try_map(|row| {
            Ok(Contradiction {
                id: row.id,
                aggregate_id: row.aggregate_id,
                status: row.status.parse().map_err(sqlx::Error::decode)?,
                effect: row.effect,
                lease_version: row.lease_version,
                is_recent: row.is_recent,
            })
        })
        .fetch_all(store.executor())
        .await
        .map_err(failed("compare responses with records"))
}

/// Like `contradicted`, but gives recent successes time to commit.
pub(crate) async fn after_grace(
    store: &Store,
    ids: &[MessageId],
    may_wait: bool,
) -> Result<Vec<Contradiction>, StoreError> {
    let mut found = contradicted(store, ids).await?;
    let recent: Vec<_> = found.extract_if(.., |it| it.is_recent).map(|it| it.id).collect();
    if may_wait && !recent.is_empty() {
        tokio::time::sleep(COMMIT_GRACE).await;
        found.extend(contradicted(store, &recent).await?);
    }
    Ok(found)
}

/// One step of the scan that keeps `contradictions` cheap. Returns
/// whether it has reached the end.
pub(crate) async fn compare_done(store: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/compare_done.sql");
    query.fetch_one(store.executor()).await.map_err(failed("compare done messages with records"))
}

/// See [`Contradictions::unverified`].
pub(crate) async fn is_unverified(store: &Store) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/unverified.sql");
    query.fetch_one(store.executor()).await.map_err(failed("search for unapplied messages"))
}

/// The messages that may be contradictions, and whether the inbox is unverified.
async fn suspects(store: &Store) -> Result<(Vec<MessageId>, bool), StoreError> {
    let query = sqlx::query_file!("src/inbox/sql/suspects.sql");
    let row = query.fetch_one(store.executor()).await.map_err(failed("search for unapplied messages"))?;
    Ok((row.ids, row.unverified))
}

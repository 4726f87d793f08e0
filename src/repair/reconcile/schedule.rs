//! What a scheduled reconciliation keeps in the producer's database: the progress that its replicas share
//! under a lease, and its last result for the console.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::{DateTime, Utc};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sqlx::types::Json;

use super::pair::{InboxIdentity, Pair};
use super::progress::{Progress, ServerIds, Timing};
use super::scope::Scope;
use crate::model::moment::Moment;
use crate::store::{Store, StoreError, failed, is_refusal};

/// Identifies the schedules that can share their work: those with the same inbox, filters and intervals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScheduleKey {
    digest: String,
    /// The key of version 0.8.0, which is the same for all inboxes with one source.
    former_digest: String,
    inbox_source: String,
}

impl ScheduleKey {
    /// Keep the digest stable, or an upgrade starts each schedule anew.
    pub(crate) fn new(pair: &Pair, timing: Timing, is_default: bool, inbox: &InboxIdentity) -> Self {
        let Scope { source, aggregates, aggregate_types, event_types, since, .. } = &pair.scope;
        let since = since.map(|since| match since {
            Moment::At(time) => json!(time),
            Moment::Ago(age) => json!(age),
        });
        let routes = pair.declared.as_ref().and_then(|declared| declared.routes.as_ref());
        let routes = routes.map(|routes| (&routes.destinations, &routes.aggregate_types));
        let taken_types = pair.declared.as_ref().and_then(|declared| Some(declared.event_types.as_ref()?.0.names()));

        let filters = (source, aggregates, aggregate_types, event_types, since, routes, taken_types);
        let description = json!([inbox.source, filters, timing.older_than, timing.full_every, timing.short_every]);
        // A default schedule compares fewer messages than another with the same settings.
        let description = if is_default { json!(["default", description]) } else { description };
        let digest_of = |value: &Value| BASE64_STANDARD.encode(Sha256::digest(value.to_string()));
        Self {
            digest: digest_of(&json!([description, inbox.place])),
            former_digest: digest_of(&description),
            inbox_source: inbox.source.clone(),
        }
    }
}

/// A schedule's row.
#[derive(Debug)]
pub(crate) struct SharedSchedule {
    /// Set if the caller now has the lease.
    pub(crate) lease_version: Option<i64>,
    /// `None` before the first turn, or if this version cannot read it.
    pub(crate) progress: Option<Progress>,
}

/// Takes the lease if it has expired, or renews the one with `held_version`. A `duration` of zero releases it, and
/// `None` only reads. Returns `None` if this process cannot share a schedule, as on a standby.
pub(crate) async fn lease(
    store: &Store,
    ScheduleKey { digest, inbox_source, .. }: &ScheduleKey,
    held_version: Option<i64>,
    duration: Option<Duration>,
) -> Result<Option<SharedSchedule>, StoreError> {
    let seconds = duration.map(|duration| duration.as_secs_f64());
    let query =
        sqlx::query_file!("src/repair/reconcile/sql/schedule_lease.sql", digest, inbox_source, held_version, seconds);
    let row = match query.fetch_optional(store.executor()).await {
        Err(error) if is_refusal(&error) => None,
        result => result.map_err(failed("lease the schedule"))?,
    };

    Ok(row.map(|row| SharedSchedule {
        lease_version: row.lease_version,
        progress: row.progress.and_then(|json| serde_json::from_str(&json).ok()),
    }))
}

/// The progress that version 0.8.0 has stored, if it was comparing this very inbox, as its server's id shows.
pub(crate) async fn former_progress(
    store: &Store,
    key: &ScheduleKey,
    servers: &ServerIds,
) -> Result<Option<Progress>, StoreError> {
    let query =
        sqlx::query_file_scalar!("src/repair/reconcile/sql/schedule_former.sql", key.former_digest, key.inbox_source);
    let json = match query.fetch_optional(store.executor()).await {
        Err(error) if is_refusal(&error) => None,
        result => result.map_err(failed("read the progress of the schedule"))?.flatten(),
    };

    let progress = json.and_then(|json| serde_json::from_str::<Progress>(&json).ok());
    Ok(progress.filter(|progress| progress.servers.consumer == servers.consumer))
}

/// When a default schedule first ran for this inbox. New routes or intervals make a new schedule, which must not
/// forget a loss that its predecessor has found.
pub(crate) async fn first_run(store: &Store, inbox: &InboxIdentity) -> Result<Option<DateTime<Utc>>, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/schedule_first_run.sql", inbox.source, inbox.place);
    match query.fetch_one(store.executor()).await {
        Err(error) if is_refusal(&error) => Ok(None),
        result => result.map_err(failed("read the first run of the schedule")),
    }
}

/// Returns false, and writes nothing, if another process has taken the lease.
pub(crate) async fn save(
    store: &Store,
    key: &ScheduleKey,
    lease_version: i64,
    progress: &Progress,
) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!(
        "src/repair/reconcile/sql/schedule_save.sql",
        key.digest,
        lease_version,
        Json(progress) as _
    );
    query.fetch_one(store.executor()).await.map_err(failed("store the progress of the schedule"))
}

/// The last result of a schedule.
#[derive(Debug)]
pub(crate) struct Recorded {
    pub(crate) consumer: String,
    pub(crate) finished_at: DateTime<Utc>,
    next_at: DateTime<Utc>,
    pub(crate) compared: i64,
    /// Without the consumer's gates.
    pub(crate) differences: i64,
}

impl Recorded {
    /// Whether two more results should have come by now.
    pub(crate) fn is_overdue(&self, now: DateTime<Utc>) -> bool {
        now - self.next_at > (self.next_at - self.finished_at) * 2
    }
}

/// The next result is due after `every`.
pub(crate) async fn record(
    store: &Store,
    consumer: &str,
    compared: u64,
    differences: u64,
    every: Duration,
) -> Result<(), StoreError> {
    let [compared, differences] = [compared, differences].map(u64::cast_signed);
    let query =
        sqlx::query_file!("src/repair/reconcile/sql/record.sql", consumer, every.as_secs_f64(), compared, differences);
    query.execute(store.executor()).await.map(drop).map_err(failed("record the reconciliation"))
}

pub(crate) async fn recorded(store: &Store) -> Result<Vec<Recorded>, StoreError> {
    let query = sqlx::query_file_as!(Recorded, "src/repair/reconcile/sql/recorded.sql");
    query.fetch_all(store.executor()).await.map_err(failed("read scheduled reconciliations"))
}

/// Whether some schedule keeps recording its results.
pub(crate) async fn is_running(store: &Store) -> Result<bool, StoreError> {
    let now = super::server::server(store).await?.now;
    Ok(recorded(store).await?.iter().any(|result| !result.is_overdue(now)))
}

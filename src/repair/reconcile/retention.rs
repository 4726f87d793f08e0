//! Which messages a purge keeps past their retention, because a schedule still needs them (P10).
//!
//! A purged message can be neither repaired nor named as a predecessor. So a purge keeps those that a schedule lists
//! as missing. That list is capped, so it also keeps all that the schedule has yet to compare:
//!
//! ```text
//!                    expired_before - 7 days     uncompared_since     expired_before
//!  order of sending  ----x-------|--------x-------------|-------------------|------->
//!                     missing          missing          |<-- also kept ---->|
//! ```
//!
//! The second part is one range at which the purge's scan ends, so keeping it costs nothing. It never reaches back
//! more than seven days, because a schedule whose consumer is down looks like one that nobody runs any more.

use std::time::Duration;

use chrono::{DateTime, Utc};

use super::progress::Progress;
use crate::message::MessageId;
use crate::model::moment::Moment;
use crate::store::{Store, StoreError, failed};

/// How long past the retention a message waits for its comparison.
pub(crate) const GRACE: Duration = Duration::from_hours(7 * 24);

/// A schedule with other filters may only be restarting, so its inbox's next one replaces it after this time.
const REPLACED_AFTER: Duration = Duration::from_hours(1);

/// What a purge must leave, for all schedules together.
#[derive(Debug, Default)]
pub(crate) struct Needed {
    pub(crate) missing: Vec<MessageId>,
    /// Also all that were done since then.
    pub(crate) uncompared_since: Option<DateTime<Utc>>,
}

/// What a purge with this retention must leave. The schedules remember that retention, for `kept`.
pub(crate) async fn needed(outbox: &Store, retention: Duration) -> Result<Needed, StoreError> {
    let schedules = current_schedules(outbox, Some(retention)).await?;
    Ok(Needed {
        missing: schedules.iter().flat_map(Schedule::missing).collect(),
        uncompared_since: schedules.iter().filter_map(Schedule::uncompared_since).min(),
    })
}

/// The expired messages that the outbox still has for one schedule.
#[cfg(feature = "cli")]
#[derive(Debug, serde::Serialize)]
pub(crate) struct KeptForSchedule {
    /// `DATABASE.SCHEMA`, or the inbox's source if the schedule's row does not say that.
    pub(crate) consumer: String,
    pub(crate) missing: u64,
    pub(crate) uncompared: u64,
    /// There may be more uncompared ones.
    pub(crate) is_capped: bool,
    /// More messages are missing than the schedule can list, so it compares no further.
    pub(crate) is_list_full: bool,
    /// Set if no process runs the schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stopped_at: Option<DateTime<Utc>>,
}

/// What the last purge has kept, as far as the schedules still need it.
#[cfg(feature = "cli")]
pub(crate) async fn kept(outbox: &Store) -> Result<Vec<KeptForSchedule>, StoreError> {
    const MAX_COUNT: i64 = 10_000;

    let mut kept = Vec::new();
    for schedule in current_schedules(outbox, None).await? {
        let query = sqlx::query_file!(
            "src/repair/reconcile/sql/kept.sql",
            schedule.expired_before,
            &schedule.missing(),
            schedule.uncompared_since(),
            MAX_COUNT
        );
        let counts = query.fetch_one(super::server::read_only(outbox)).await.map_err(failed("count kept messages"))?;
        if counts.missing + counts.uncompared == 0 {
            continue;
        }

        kept.push(KeptForSchedule {
            consumer: schedule.consumer().unwrap_or_else(|| schedule.inbox_source.clone()),
            missing: counts.missing.unsigned_abs(),
            uncompared: counts.uncompared.unsigned_abs(),
            is_capped: counts.uncompared == MAX_COUNT,
            is_list_full: schedule.progress.as_ref().is_some_and(|progress| progress.findings.overflow().is_some()),
            stopped_at: schedule.is_stopped().then_some(schedule.lease_until),
        });
    }
    Ok(kept)
}

/// Leaves out the schedules that another has replaced, as after a deployment that changed a route or an interval.
async fn current_schedules(outbox: &Store, retention: Option<Duration>) -> Result<Vec<Schedule>, StoreError> {
    let seconds = retention.map(|retention| retention.as_secs_f64());
    let query = sqlx::query_file!("src/repair/reconcile/sql/schedules_for_purge.sql", seconds).map(|row| Schedule {
        inbox_source: row.inbox_source,
        lease_until: row.lease_until,
        progress: serde_json::from_str(&row.progress).ok(),
        expired_before: row.expired_before,
        now: row.now,
    });
    let all = query.fetch_all(outbox.executor()).await.map_err(failed("read the progress of schedules"))?;

    let is_current = |schedule: &&Schedule| !all.iter().any(|other| other.replaces(schedule));
    Ok(all.iter().filter(is_current).cloned().collect())
}

/// A schedule's row, as one purge sees it.
#[derive(Clone, Debug)]
struct Schedule {
    inbox_source: String,
    lease_until: DateTime<Utc>,
    /// `None` if this version cannot read it. It then counts as having compared nothing.
    progress: Option<Progress>,
    /// Messages that were done earlier have outlived the retention.
    expired_before: DateTime<Utc>,
    now: DateTime<Utc>,
}

impl Schedule {
    fn is_stopped(&self) -> bool {
        self.lease_until <= self.now
    }

    /// Messages that were done earlier have outlived the grace period too.
    fn overdue_before(&self) -> DateTime<Utc> {
        Moment::Ago(GRACE).resolve(self.expired_before)
    }

    /// The grace period limits these only once the schedule has not run for as long.
    fn missing(&self) -> Vec<MessageId> {
        let is_abandoned = self.lease_until < Moment::Ago(GRACE).resolve(self.now);
        let lost = self.progress.iter().flat_map(Progress::lost);
        lost.filter(|position| !is_abandoned || position.0 >= self.overdue_before())
            .map(|position| position.1)
            .collect()
    }

    /// `None` once all that was sent while the schedule ran is overdue. Later messages no longer wait for it.
    fn uncompared_since(&self) -> Option<DateTime<Utc>> {
        let overdue_before = self.overdue_before();
        let since = self.progress.as_ref().and_then(Progress::uncompared_since).unwrap_or(overdue_before);
        (self.lease_until >= overdue_before).then_some(since.max(overdue_before))
    }

    fn place(&self) -> Option<&str> {
        self.progress.as_ref()?.inbox_place.as_deref()
    }

    /// Unlike the place, this does not depend on how a process reaches the inbox.
    fn consumer(&self) -> Option<String> {
        let mut parts = self.place()?.rsplit('/');
        let (schema, database) = (parts.next()?, parts.next()?);
        Some(format!("{database}.{schema}"))
    }

    /// Whether this schedule has gone on comparing the same inbox after `earlier` stopped.
    fn replaces(&self, earlier: &Self) -> bool {
        let Some(progress) = &self.progress else { return false };
        let has_same_place = self.place().is_some() && self.place() == earlier.place();
        let has_same_identity = self.inbox_source == earlier.inbox_source
            && earlier.consumer().is_none_or(|consumer| self.consumer() == Some(consumer));

        let has_same_scope = earlier.progress.as_ref().is_some_and(|former| {
            (&former.coverage, former.first_run_at) == (&progress.coverage, progress.first_run_at)
        });
        let delay = if has_same_scope { Duration::ZERO } else { REPLACED_AFTER };

        (has_same_place || has_same_identity)
            && earlier.is_stopped()
            && earlier.lease_until < Moment::Ago(delay).resolve(self.lease_until)
    }
}

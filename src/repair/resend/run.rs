//! What both purposes share: the lease, the rate, progress and the final report.

use std::num::NonZeroU32;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::error::ResendError;
use super::items;
use super::items::Item;
use super::lease;
use super::lease::ResendLease;
use super::records;
use super::records::Resend;
use crate::message::MessageId;
use crate::store::Store;
use crate::telemetry::health::Obstacle;

/// How often a waiting resend queries the database.
const POLL: Duration = Duration::from_secs(1);
/// Small batches, so that live messages do not queue behind a burst.
const BATCHES_PER_SECOND: i64 = 10;
/// Maximum problems listed of each kind.
pub(super) const LISTED: usize = 20;

/// Why a resend is not advancing. It continues automatically.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Wait {
    /// The remaining messages were sent recently. The next one is due at this time.
    #[error(
        "SQS would drop the next message as a duplicate until {}, five minutes after it was last sent",
        .0.to_rfc3339_opts(SecondsFormat::Secs, true)
    )]
    Deduplication(DateTime<Utc>),
    /// An open transaction has written to this aggregate.
    #[error("another transaction has locked aggregate {0}")]
    Locked(String),
    /// Dispatchers have not claimed the previous copies for several seconds.
    #[error("dispatchers are not claiming the copies, so it continues slowly: see `outbox status`")]
    Backlog,
    /// The queue or the database failed.
    #[error("{0}; retrying")]
    Outage(String),
}

/// A message that was not resent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// The message.
    pub id: MessageId,
    /// Its aggregate.
    pub aggregate_id: String,
    /// `purged`, `erased`, `unsendable`, or the error that stopped its aggregate.
    pub cause: String,
}

/// How a run ended. Everything was resent only if `resent` equals `selected`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// The totals of all its runs.
    #[serde(flatten)]
    pub resend: Resend,
    /// Up to 20 of each kind.
    pub problems: Vec<Problem>,
}

/// A resend that this process has leased.
#[derive(Debug)]
pub struct Run<F> {
    pub(super) store: Store,
    pub(super) lease: ResendLease,
    pub(super) resend: Resend,
    pub(super) stop: CancellationToken,
    observe: F,
}

/// Reads a resend that can be resumed.
///
/// # Errors
/// It is unknown or has ended, or the database failed.
pub async fn unfinished(store: &Store, id: i64) -> Result<Resend, ResendError> {
    Some(read(store, id).await?).filter(|resend| resend.finished_at.is_none()).ok_or(ResendError::NotRunning(id))
}

/// Ends a resend, even while a process runs it, and releases its holds. Copies that it made stay.
///
/// # Errors
/// It is unknown or has ended, or the database failed.
pub async fn cancel(store: &Store, id: i64, by: &str, reason: &str) -> Result<Resend, ResendError> {
    if lease::cancel_resend(store, id, by, reason).await? {
        read(store, id).await
    } else {
        Err(ResendError::NotRunning(id))
    }
}

async fn read(store: &Store, id: i64) -> Result<Resend, ResendError> {
    records::read_resends(store, Some(id)).await?.pop().ok_or(ResendError::NotRunning(id))
}

impl<F: FnMut(&Resend, Option<&Wait>)> Run<F> {
    /// Leases a resend, and optionally changes its rate. Waits up to 15 s for the lease of a killed
    /// process. `observe` is called after each batch. `stop` interrupts the run, which can be resumed.
    ///
    /// # Errors
    /// It is unknown or has ended, another process is running it, or the database failed.
    pub async fn acquire(
        store: &Store,
        id: i64,
        rate: Option<NonZeroU32>,
        stop: CancellationToken,
        observe: F,
    ) -> Result<Self, ResendError> {
        let store = store.clone().with_query_timeout();
        let first_seen = unfinished(&store, id).await?.lease_until;
        loop {
            let lease = lease::lease_resend(&store, id, rate).await?;
            let resend = unfinished(&store, id).await?;
            match lease {
                Some(lease) => return Ok(Self { store, lease, resend, stop, observe }),
                None if resend.lease_until > first_seen || stop.is_cancelled() => return Err(ResendError::Leased(id)),
                None => sleep(POLL).await,
            }
        }
    }

    /// How many messages all its runs have resent so far.
    pub(crate) const fn resent(&self) -> i64 {
        self.resend.resent
    }

    pub(super) fn batch_size(&self, max: usize) -> usize {
        ((self.resend.rate / BATCHES_PER_SECOND) as usize).clamp(1, max)
    }

    /// How long this many messages take at the rate.
    pub(super) fn time_for(&self, messages: usize) -> Duration {
        Duration::from_secs_f64(messages as f64 / self.resend.rate.max(1) as f64)
    }

    /// Reports progress, and keeps the lease until the next batch is due.
    pub(super) async fn pause(&mut self, until: Instant, wait: Option<Wait>) -> Result<(), ResendError> {
        self.resend = read(&self.store, self.resend.id).await?;
        (self.observe)(&self.resend, wait.as_ref());
        loop {
            let step = until.min(Instant::now() + POLL);
            if self.stop.run_until_cancelled(sleep_until(step)).await.is_none() || step == until {
                return Ok(());
            }
            self.lease.renew().await?;
        }
    }

    /// Waits after a database outage, and returns any other error.
    pub(super) async fn tolerate(&mut self, error: ResendError) -> Result<(), ResendError> {
        let is_outage = matches!(&error, ResendError::Store(error) if matches!(error.into(), Obstacle::Outage));
        if !is_outage {
            return Err(error);
        }
        (self.observe)(&self.resend, Some(&Wait::Outage(error.to_string())));
        self.stop.run_until_cancelled(sleep(POLL)).await.ok_or(error)
    }

    pub(super) async fn finish(self, mut problems: Vec<Problem>) -> Result<Report, ResendError> {
        self.lease.release().await?;
        for cause in ["purged", "erased", "unsendable"] {
            let items = items::resend_items(&self.store, self.resend.id, cause, &Item::default(), LISTED).await?;
            let problem = |Item { aggregate_id, id }| Problem { id, aggregate_id, cause: cause.to_owned() };
            problems.extend(items.into_iter().map(problem));
        }
        Ok(Report { resend: read(&self.store, self.resend.id).await?, problems })
    }
}

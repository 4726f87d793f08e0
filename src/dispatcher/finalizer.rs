//! The finalizer: writes verdicts in batches, and releases untried messages.
//!
//! It retries a write until it succeeds, or else a sent message would be sent again once its lease
//! expires. Retrying is safe: each claim increments a message's lease version, and a write applies
//! only if that is unchanged (P4). After a database outage, it also repeats the writes that a crash
//! may have undone.
//!
//! Successes commit asynchronously. Waiting for the disk costs throughput, and a lost success is only
//! written or sent again. Results do not share the claim's statement, because a failure of either would
//! delay the other.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use self::gathering::Gathering;
use self::statements::{Finalized, Settlement};
use super::capacity::CapacityPermit;
use super::records::Records;
use super::shared::SharedState;
use super::tasks::DATABASE_BACKOFF;
use super::wakeup::{WakeReason, Wakeup};
use crate::model::outcome::Verdict;
use crate::store::{Session, StoreError};
use crate::telemetry::health::{Obstacle, Pulse};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

pub(super) mod gathering;
pub(crate) mod statements;

/// Maximum rows per write.
const MAX_ROWS: usize = 500;

/// The delay before a locked row is retried. The parker holds its locks for about as long.
const BUSY_WAIT: Duration = Duration::from_millis(10);

/// That delay after [`FORCE_AFTER`], when the lock must be that of an open transaction.
const LONG_BUSY_WAIT: Duration = Duration::from_millis(100);

/// How long a lane's last success waits for the lock of the aggregate's next message, which it makes
/// due. After that, only the success is written. The next message then waits for a sweep, which
/// delays it but cannot reorder it.
const FORCE_AFTER: Duration = Duration::from_secs(1);

/// Without a result for this long, the connection returns to the pool.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// PostgreSQL flushes an asynchronous commit within three `wal_writer_delay`: 0.6 s by default.
const FLUSHED_AFTER: Duration = Duration::from_secs(1);

/// A settlement that is not written yet, and the capacity that it still occupies.
struct UnwrittenSettlement {
    settlement: Settlement,
    _permit: CapacityPermit,
    busy_since: Option<Instant>,
}

impl UnwrittenSettlement {
    fn new((settlement, permit): (Settlement, CapacityPermit)) -> Self {
        Self { settlement, _permit: permit, busy_since: None }
    }

    fn still_busy(mut self, now: Instant) -> Self {
        self.settlement.is_forced = now - *self.busy_since.get_or_insert(now) >= FORCE_AFTER;
        self
    }
}

/// What the finalizer does if no further result arrives in time.
enum Due {
    Write,
    FreeConnection,
}

/// The last stage. It writes what the publish stage has decided for each message.
pub(super) struct Finalizer {
    session: Session,
    pulse: Pulse,
    wakeup: Arc<Wakeup>,
    records: Records,
    gathering: Gathering,
    unflushed: UnflushedWrites,
    /// How many statements have failed so far. If this grows during a write, there was an outage.
    failed_statements: u64,
    failed: LogRateLimiter,
    lost_leases: LogRateLimiter,
    rejected: LogRateLimiter,
    rejected_release: LogRateLimiter,
}

impl Finalizer {
    pub(super) fn new(shared: &SharedState, pulse: Pulse, gathering: Gathering) -> Self {
        Self {
            session: shared.store.session(),
            pulse,
            wakeup: Arc::clone(&shared.wakeup),
            records: shared.records.clone(),
            gathering,
            unflushed: UnflushedWrites::default(),
            failed_statements: 0,
            failed: LogRateLimiter::default(),
            lost_leases: LogRateLimiter::default(),
            rejected: LogRateLimiter::default(),
            rejected_release: LogRateLimiter::default(),
        }
    }

    /// Runs until the publish stage has ended and everything is written. Returns how many leases were lost.
    pub(super) async fn run(mut self, mut settlements: mpsc::Receiver<(Settlement, CapacityPermit)>) -> u64 {
        let mut lease_lost = 0;
        let mut is_publish_stage_running = true;
        let mut batch = Vec::with_capacity(MAX_ROWS);
        // Locked rows are retried with the next batch, so that they delay no other.
        let mut busy = Vec::new();

        while is_publish_stage_running || !busy.is_empty() || !batch.is_empty() {
            let room = MAX_ROWS.saturating_sub(batch.len()).max(1);
            let has_batch = !batch.is_empty();

            tokio::select! {
                received = settlements.recv_many(&mut batch, room), if is_publish_stage_running => {
                    is_publish_stage_running = received > 0;
                    for (settlement, permit) in &batch[batch.len() - received..] {
                        self.gathering.add(settlement, permit.urgency, Instant::now());
                    }
                }
                due = self.wait_until_due(has_batch, &busy) => {
                    if matches!(due, Due::FreeConnection) {
                        self.free_connection().await;
                        continue;
                    }
                }
            }

            if !is_publish_stage_running || !busy.is_empty() || self.gathering.is_due(Instant::now()) {
                self.gathering.written(Instant::now());
                let all = batch.drain(..).map(UnwrittenSettlement::new).chain(busy.drain(..)).collect();
                lease_lost += self.settle(all, &mut busy).await;
            }
        }

        lease_lost
    }

    /// Waits for the deadline of what is unwritten. Without any, it waits until the connection is idle.
    async fn wait_until_due(&mut self, has_batch: bool, busy: &[UnwrittenSettlement]) -> Due {
        if !busy.is_empty() {
            tokio::time::sleep(busy_wait(busy)).await;
            return Due::Write;
        }
        if has_batch {
            self.gathering.wait().await;
            return Due::Write;
        }

        if self.session.is_resting() && self.unflushed.is_empty() {
            return std::future::pending().await;
        }
        tokio::time::sleep(IDLE_AFTER).await;
        Due::FreeConnection
    }

    /// Returns the connection to the pool, after confirming that its server has not lost the last results.
    async fn free_connection(&mut self) {
        let unflushed = self.unflushed.take();
        if !unflushed.is_empty() && !self.session.is_unbroken().await {
            self.replay(unflushed).await;
        }
        self.session.rest();
    }

    /// Repeats recent successes after an outage, since a crash may have undone some. Repeating one that
    /// has survived changes nothing, because its message is no longer leased.
    async fn replay(&mut self, mut unflushed: Vec<Settlement>) {
        let mut rewritten = 0;

        // A further outage may undo this replay too.
        loop {
            let failed_before = self.failed_statements;
            unflushed = self.records.replayable(unflushed).await;
            for verdicts in unflushed.chunks(MAX_ROWS) {
                rewritten += count_written(&self.write(verdicts).await);
            }
            if self.failed_statements == failed_before {
                break;
            }
        }

        if rewritten > 0 {
            tracing::info!(messages = rewritten, "rewrote results that the database had lost");
            self.wakeup.wake(WakeReason::LaneEnding);
        }
    }

    /// Writes a batch, and moves its locked rows to `busy`. Returns how many leases were lost.
    async fn settle(&mut self, batch: Vec<UnwrittenSettlement>, busy: &mut Vec<UnwrittenSettlement>) -> u64 {
        self.session.store.count_messages(batch.len());
        let (untried, tried): (Vec<_>, Vec<_>) = batch.into_iter().partition(|it| it.settlement.is_release());
        let verdicts: Vec<_> = tried.iter().map(|it| it.settlement.clone()).collect();
        let releases: Vec<_> = untried.iter().map(|it| it.settlement.clone()).collect();

        // Each row is written only if its lease version is unchanged (P4).
        let failed_before = self.failed_statements;
        let finalized = self.write(&verdicts).await;
        let release_results = self.write(&releases).await;
        metrics::released(count_written(&release_results));

        // A crash of the database may have undone earlier successes, which commit asynchronously.
        let has_reconnected = self.session.may_have_missed_a_crash();
        if has_reconnected || self.failed_statements > failed_before {
            let unflushed = self.unflushed.take();
            self.replay(unflushed).await;
        }
        self.unflushed.add(verdicts, Instant::now());

        // Dropping a settlement frees its capacity, which must happen before the claimer is woken.
        let mut lost_leases = 0;
        let mut has_lane_ended = false;
        for (unwritten, result) in tried.into_iter().zip(finalized).chain(untried.into_iter().zip(release_results)) {
            if result == Some(Finalized::Busy) {
                busy.push(unwritten.still_busy(Instant::now()));
                continue;
            }
            if result == Some(Finalized::LeaseLost) {
                lost_leases += 1;
                self.report_lost_lease(&unwritten.settlement);
            }
            has_lane_ended |= unwritten.settlement.ends_lane;
        }

        if has_lane_ended {
            self.wakeup.wake(WakeReason::LaneEnding);
        }
        lost_leases
    }

    fn report_lost_lease(&self, &Settlement { id, lease_version, .. }: &Settlement) {
        metrics::lease_lost();
        repeated!(
            self.lost_leases,
            warn,
            message.id = id,
            lease.version = lease_version,
            "lost lease; result discarded"
        );
    }

    /// Writes a batch of only verdicts or only releases. Returns one result for each, which is `None` if
    /// the table rejects that row. Such a message is left to its lease, and blocks no other.
    async fn write(&mut self, batch: &[Settlement]) -> Vec<Option<Finalized>> {
        let Some(first) = batch.first() else { return Vec::new() };
        let is_release = first.is_release();

        let error = match self.write_despite_outages(batch, is_release).await {
            Ok(results) => return results.into_iter().map(Some).collect(),
            Err(error) => error,
        };

        if is_release {
            repeated!(
                self.rejected_release,
                error,
                %error,
                rows = batch.len(),
                "messages could not be released; they wait for their lease to expire"
            );
        } else if batch.len() > 1 {
            return self.write_singly(batch).await;
        } else {
            repeated!(
                self.rejected,
                error,
                message.id = first.id,
                %error,
                "the database rejected a result; the message waits for its lease to expire"
            );
        }
        vec![None; batch.len()]
    }

    /// Retries the statement until it succeeds, or until the table rejects one of its rows.
    async fn write_despite_outages(
        &mut self,
        batch: &[Settlement],
        is_release: bool,
    ) -> Result<Vec<Finalized>, StoreError> {
        let mut failures = 0;
        loop {
            let started = Instant::now();
            let write = async {
                if is_release {
                    statements::release(&mut self.session, batch).await
                } else if failures == 0 {
                    statements::finalize(&mut self.session, batch).await
                } else {
                    statements::finalize_again(&mut self.session, batch).await
                }
            };
            let written = self.pulse.during(write).await;
            self.pulse.report(written.as_ref().err().filter(|error| !error.is_of_a_row()).map(Obstacle::from));

            match written {
                Ok(results) => {
                    if failures > 0 {
                        tracing::info!(failures, "writes succeed again");
                    }
                    metrics::wrote(if is_release { "release" } else { "finalize" }, batch.len(), started.elapsed());
                    return Ok(results);
                }
                Err(error) if error.is_of_a_row() => return Err(error),
                Err(error) => {
                    failures += 1;
                    self.failed_statements += 1;
                    repeated!(self.failed, warn, %error, failures, "write failed; retrying");
                    tokio::time::sleep(DATABASE_BACKOFF.full_jitter(failures)).await;
                }
            }
        }
    }

    /// Writes each verdict by itself, since one row must not keep the others from being finalized.
    async fn write_singly(&mut self, batch: &[Settlement]) -> Vec<Option<Finalized>> {
        let mut results = Vec::with_capacity(batch.len());
        for one in batch.chunks(1) {
            results.extend(Box::pin(self.write(one)).await);
        }
        results
    }
}

fn count_written(results: &[Option<Finalized>]) -> usize {
    results.iter().filter(|result| **result == Some(Finalized::Finalized)).count()
}

fn busy_wait(busy: &[UnwrittenSettlement]) -> Duration {
    let is_busy_for_long = |it: &UnwrittenSettlement| it.busy_since.is_some_and(|since| since.elapsed() >= FORCE_AFTER);
    if busy.iter().all(is_busy_for_long) { LONG_BUSY_WAIT } else { BUSY_WAIT }
}

/// Asynchronous commits that may not be durable yet. A crash or a failover can undo them.
#[derive(Debug, Default)]
struct UnflushedWrites(VecDeque<(Instant, Vec<Settlement>)>);

impl UnflushedWrites {
    /// Notes settlements that were just written, with no outage since the previous ones.
    fn add(&mut self, written: Vec<Settlement>, now: Instant) {
        let was_synchronous = written.iter().any(|it| !matches!(it.verdict, Some(Verdict::Done { .. })));
        if was_synchronous {
            // That flushed all earlier commits too.
            self.0.clear();
            return;
        }
        while self.0.front().is_some_and(|(at, _)| now - *at >= FLUSHED_AFTER) {
            self.0.pop_front();
        }
        if !written.is_empty() {
            self.0.push_back((now, written));
        }
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn take(&mut self) -> Vec<Settlement> {
        self.0.drain(..).flat_map(|(_, written)| written).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(id: i64, verdict: Verdict) -> Vec<Settlement> {
        vec![Settlement { id, verdict: Some(verdict), ..Settlement::default() }]
    }

    fn done(id: i64) -> Vec<Settlement> {
        result(id, Verdict::Done { broker_message_id: None, broker_sequence: None })
    }

    #[tokio::test]
    async fn results_stay_unflushed_for_a_second() {
        let (mut unflushed, now) = (UnflushedWrites::default(), Instant::now());
        unflushed.add(done(1), now);
        unflushed.add(done(2), now + FLUSHED_AFTER / 2);
        unflushed.add(done(3), now + FLUSHED_AFTER);
        assert_eq!(unflushed.take(), [done(2), done(3)].concat());
        assert!(unflushed.is_empty());
    }

    #[tokio::test]
    async fn a_synchronous_commit_flushes_earlier_ones() {
        let (mut unflushed, now) = (UnflushedWrites::default(), Instant::now());
        unflushed.add(done(1), now);
        unflushed.add(result(2, Verdict::Dead { error: "x".into() }), now);
        assert!(unflushed.is_empty());
    }
}

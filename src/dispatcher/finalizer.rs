//! The finalizer: writes verdicts in bulk, and hands back what was not tried.
//!
//! It repeats a write until the database took it: the message was sent, and the row must say so before its lease ends
//! and somebody sends it again. Repeating is safe, since every write is fenced (P4). After the database was away it also repeats what a
//! crash may have taken back.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use self::statements::{Finalized, Recorded, Release};
use super::capacity::Permit;
use super::records::Records;
use super::tasks::DATABASE_BACKOFF;
use super::wakeup::{Reason, Wakeup};
use crate::message::{Message, MessageId};
use crate::model::outcome::Verdict;
use crate::store::{Session, StoreError};
use crate::telemetry::health::{Obstacle, Pulse};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

pub(crate) mod statements;

/// Most rows of one write.
const MAX_ROWS: usize = 500;

/// How long a row whose lane continues waits for others to be written with, unless a batch of them has come together. One that
/// ends its lane does not wait: the next row of its aggregate does. Short, since a row that waits is held all the while.
const LINGER: Duration = Duration::from_millis(5);

/// Wait before a row that somebody else has locked is asked for again. A parker holds its locks for about as long.
const BUSY_WAIT: Duration = Duration::from_millis(10);

/// The same, for a row that has been locked for longer than a parker would: somebody's open transaction.
const LONG_BUSY_WAIT: Duration = Duration::from_millis(100);

/// Without anything to write for so long, the connection goes back to the pool.
const REST_AFTER: Duration = Duration::from_secs(1);

/// A row whose neighbour has been locked for so long is finalized all the same.
const INSIST_AFTER: Duration = Duration::from_secs(1);

/// How one claimed row leaves this dispatcher.
#[derive(Debug)]
pub(super) struct Finish {
    how: How,
    #[expect(dead_code, reason = "given back when this is dropped")]
    permit: Permit,
    busy_since: Option<Instant>,
}

#[derive(Debug)]
enum How {
    /// It was tried.
    Verdict(Recorded),
    /// It was not.
    Release(Release),
}

impl Finish {
    pub(super) const fn verdict(recorded: Recorded, permit: Permit) -> Self {
        Self { how: How::Verdict(recorded), permit, busy_since: None }
    }

    pub(super) const fn release(message: &Message, permit: Permit) -> Self {
        Self { how: How::Release(Release::new(message)), permit, busy_since: None }
    }

    const fn ends_lane(&self) -> bool {
        match &self.how {
            How::Verdict(recorded) => recorded.finalize.ends_lane,
            How::Release(_) => true,
        }
    }

    const fn lease(&self) -> (MessageId, i64) {
        match &self.how {
            How::Verdict(Recorded { finalize, .. }) => (finalize.id, finalize.lease_version),
            How::Release(release) => (release.id, release.lease_version),
        }
    }

    /// It was busy, again or for the first time.
    fn keep(mut self, now: Instant) -> Self {
        let since = *self.busy_since.get_or_insert(now);
        if let How::Verdict(recorded) = &mut self.how {
            recorded.finalize.insists = now - since >= INSIST_AFTER;
        }
        self
    }

    fn is_busy_for_long(&self, now: Instant) -> bool {
        self.busy_since.is_some_and(|since| now - since >= INSIST_AFTER)
    }
}

pub(super) struct Finalizer {
    session: Session,
    pulse: Pulse,
    wakeup: Arc<Wakeup>,
    records: Records,
    batch_size: u32,
    unsure: Unsure,
    /// The database did not answer since `unsure` was written.
    was_away: bool,
    failed: Repeated,
    lost_leases: Repeated,
    refused: Repeated,
    refused_hand_back: Repeated,
}

impl Finalizer {
    pub(super) fn new(session: Session, pulse: Pulse, wakeup: Arc<Wakeup>, records: Records, batch_size: u32) -> Self {
        Self {
            session,
            pulse,
            wakeup,
            records,
            batch_size,
            unsure: Unsure::default(),
            was_away: false,
            failed: Repeated::default(),
            lost_leases: Repeated::default(),
            refused: Repeated::default(),
            refused_hand_back: Repeated::default(),
        }
    }

    /// Runs until the publish stage has ended and everything is written. Returns how many leases were lost.
    pub(super) async fn run(mut self, mut finishes: mpsc::Receiver<Finish>) -> u64 {
        let enough = self.batch_size as usize;
        let mut lease_lost = 0;
        let mut more = true;
        let mut batch = Vec::with_capacity(MAX_ROWS);
        let mut write_by = Instant::now();
        // locked by somebody else: each is written with whatever comes next, so that it holds up no other
        let mut busy: Vec<Finish> = Vec::new();
        while more || !busy.is_empty() || !batch.is_empty() {
            let room = MAX_ROWS.saturating_sub(batch.len()).max(1);
            tokio::select! {
                received = finishes.recv_many(&mut batch, room), if more => {
                    more = received > 0;
                    if received == batch.len() {
                        write_by = Instant::now() + LINGER;
                    }
                }
                () = tokio::time::sleep_until(write_by), if !batch.is_empty() => {}
                () = tokio::time::sleep(busy_wait(&busy)), if !busy.is_empty() => {}
                () = tokio::time::sleep(REST_AFTER), if batch.is_empty() && busy.is_empty() && !self.is_resting() => {
                    self.rest().await;
                    continue;
                }
            }
            let is_urgent = !more || batch.len() >= enough || batch.iter().any(Finish::ends_lane);
            if is_urgent || !busy.is_empty() || Instant::now() >= write_by {
                batch.append(&mut busy);
                lease_lost += self.write(&mut batch, &mut busy).await;
            }
        }
        lease_lost
    }

    fn is_resting(&self) -> bool {
        self.session.is_resting() && self.unsure.is_empty()
    }

    /// Gives the connection back once the last results are sure: the server that wrote them is still there.
    async fn rest(&mut self) {
        self.was_away = !self.unsure.is_empty() && !self.session.is_unbroken().await;
        self.write_again().await;
        self.session.rest();
    }

    /// Writes the last results again if the database was away: a crash may have taken them back. Those that it has answer that their
    /// lease is lost.
    async fn write_again(&mut self) {
        let mut unsure = self.unsure.take();
        let mut lost = 0;
        while std::mem::take(&mut self.was_away) {
            unsure = self.records.replayable(unsure).await;
            for verdicts in unsure.chunks(MAX_ROWS) {
                let answers = self.finalize(verdicts).await;
                lost += answers.iter().filter(|answer| **answer == Some(Finalized::Finalized)).count();
            }
        }
        if lost > 0 {
            tracing::info!(messages = lost, "rewrote results that the database had lost");
            self.wakeup.wake(Reason::LaneEnded);
        }
    }

    async fn write(&mut self, batch: &mut Vec<Finish>, busy: &mut Vec<Finish>) -> u64 {
        let (tried, untried): (Vec<_>, Vec<_>) =
            batch.drain(..).partition(|finish| matches!(finish.how, How::Verdict(_)));
        let verdicts: Vec<_> = tried
            .iter()
            .filter_map(|finish| match &finish.how {
                How::Verdict(recorded) => Some(recorded.clone()),
                How::Release(_) => None,
            })
            .collect();
        let held: Vec<_> = untried
            .iter()
            .filter_map(|finish| match &finish.how {
                How::Release(release) => Some(*release),
                How::Verdict(_) => None,
            })
            .collect();
        let finalized = self.finalize(&verdicts).await;
        let released = self.release(&held).await;
        if self.was_away {
            self.write_again().await;
        }
        self.unsure.add(verdicts, Instant::now());
        metrics::released(released.iter().filter(|answer| **answer == Some(Finalized::Finalized)).count());
        let (mut lost, mut lane_ended) = (0, false);
        // each finish that is not kept gives its permit back here, before the claimer is woken
        for (finish, answer) in tried.into_iter().zip(finalized).chain(untried.into_iter().zip(released)) {
            if answer == Some(Finalized::Busy) {
                busy.push(finish.keep(Instant::now()));
                continue;
            }
            if answer == Some(Finalized::LeaseLost) {
                let (id, lease_version) = finish.lease();
                lost += 1;
                metrics::lease_lost();
                repeated!(
                    self.lost_leases,
                    warn,
                    message.id = id,
                    lease.version = lease_version,
                    "lost lease; result discarded"
                );
            }
            lane_ended |= finish.ends_lane();
        }
        if lane_ended {
            self.wakeup.wake(Reason::LaneEnded);
        }
        lost
    }

    /// One answer a verdict; `None`: given up, the row refuses it.
    async fn finalize(&mut self, verdicts: &[Recorded]) -> Vec<Option<Finalized>> {
        if verdicts.is_empty() {
            return Vec::new();
        }
        let mut failures = 0;
        loop {
            let started = Instant::now();
            let written = if failures == 0 {
                self.pulse.during(statements::record(&mut self.session, verdicts)).await
            } else {
                self.pulse.during(statements::record_again(&mut self.session, verdicts)).await
            };
            self.pulse.report(obstacle(&written));
            match written {
                Ok(answers) => {
                    report_success(failures);
                    metrics::wrote("finalize", verdicts.len(), started.elapsed());
                    return answers.into_iter().map(Some).collect();
                }
                Err(error) if error.is_of_a_row() && verdicts.len() > 1 => return self.finalize_singly(verdicts).await,
                Err(error) if error.is_of_a_row() => {
                    repeated!(self.refused, error, message.id = verdicts[0].finalize.id, %error, "the database rejected a result; the message waits for its lease to expire");
                    return vec![None];
                }
                Err(error) => self.wait_for_database(&error, &mut failures).await,
            }
        }
    }

    /// One row must not keep the others from being finalized.
    async fn finalize_singly(&mut self, verdicts: &[Recorded]) -> Vec<Option<Finalized>> {
        let mut answers = Vec::with_capacity(verdicts.len());
        for verdict in verdicts {
            answers.extend(Box::pin(self.finalize(std::slice::from_ref(verdict))).await);
        }
        answers
    }

    /// One answer per row; `None`: given up, the row refuses it.
    async fn release(&mut self, untried: &[Release]) -> Vec<Option<Finalized>> {
        if untried.is_empty() {
            return Vec::new();
        }
        let mut failures = 0;
        loop {
            let started = Instant::now();
            let written = self.pulse.during(statements::release(&mut self.session, untried)).await;
            self.pulse.report(obstacle(&written));
            match written {
                Ok(answers) => {
                    report_success(failures);
                    metrics::wrote("release", untried.len(), started.elapsed());
                    return answers.into_iter().map(Some).collect();
                }
                Err(error) if error.is_of_a_row() => {
                    repeated!(self.refused_hand_back, error, %error, rows = untried.len(), "messages could not be released; they wait for their lease to expire");
                    return vec![None; untried.len()];
                }
                Err(error) => self.wait_for_database(&error, &mut failures).await,
            }
        }
    }

    async fn wait_for_database(&mut self, error: &StoreError, failures: &mut u32) {
        *failures += 1;
        self.was_away = true;
        repeated!(self.failed, warn, %error, failures, "write failed; retrying");
        tokio::time::sleep(DATABASE_BACKOFF.full_jitter(*failures)).await;
    }
}

/// A row that the table rejects is left to its lease, and blocks no other.
fn obstacle<T>(written: &Result<T, StoreError>) -> Option<Obstacle> {
    written.as_ref().err().filter(|error| !error.is_of_a_row()).map(Obstacle::from)
}

/// A write went through.
fn report_success(failures: u32) {
    if failures > 0 {
        tracing::info!(failures, "writes succeed again");
    }
}

/// How long to wait until asking for busy rows again.
fn busy_wait(busy: &[Finish]) -> Duration {
    let now = Instant::now();
    if busy.iter().all(|finish| finish.is_busy_for_long(now)) { LONG_BUSY_WAIT } else { BUSY_WAIT }
}

/// PostgreSQL has them on disk after three times `wal_writer_delay`, which is 0.6 s unless somebody changed it.
const SETTLED_AFTER: Duration = Duration::from_secs(1);

/// The results of the last second. To write them twice is safe: each is fenced.
#[derive(Debug, Default)]
pub(super) struct Unsure(VecDeque<(Instant, Vec<Recorded>)>);

impl Unsure {
    /// These were written just now, by a database that has not been away since the ones before.
    pub(super) fn add(&mut self, written: Vec<Recorded>, now: Instant) {
        let waited_for_disk = written.iter().any(|recorded| !matches!(recorded.finalize.verdict, Verdict::Done { .. }));
        if waited_for_disk {
            // and with it for all that was written before
            self.0.clear();
            return;
        }
        while self.0.front().is_some_and(|(at, _)| now - *at >= SETTLED_AFTER) {
            self.0.pop_front();
        }
        if !written.is_empty() {
            self.0.push_back((now, written));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All of them, to be written again.
    pub(super) fn take(&mut self) -> Vec<Recorded> {
        self.0.drain(..).flat_map(|(_, written)| written).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::held;
    use crate::dispatcher::finalizer::statements::Finalize;
    use crate::model::outcome::Verdict;

    fn insists(finish: &Finish) -> bool {
        matches!(&finish.how, How::Verdict(recorded) if recorded.finalize.insists)
    }

    #[test]
    fn a_verdict_insists_once_it_has_been_busy_for_a_second_since_the_first_time() {
        let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
        let finalize = Finalize::new(&held("a", 1).message, done);
        let finish = Finish::verdict(Recorded { finalize, queue: None }, Permit::none());
        let now = Instant::now();
        assert!(!insists(&finish) && !finish.is_busy_for_long(now + INSIST_AFTER));
        let mut finish = finish.keep(now);
        for (after, expected) in [
            (Duration::ZERO, false),
            (INSIST_AFTER / 2, false),
            (INSIST_AFTER.mul_f64(0.999), false),
            (INSIST_AFTER, true),
            (2 * INSIST_AFTER, true),
        ] {
            finish = finish.keep(now + after);
            assert_eq!((insists(&finish), finish.is_busy_for_long(now + after)), (expected, expected), "{after:?}");
        }
    }

    #[test]
    fn a_row_to_hand_back_is_asked_for_less_often_and_never_insists() {
        let now = Instant::now();
        let finish = Finish::release(&held("a", 1).message, Permit::none()).keep(now).keep(now + INSIST_AFTER);
        assert!(!insists(&finish) && finish.is_busy_for_long(now + INSIST_AFTER));
    }

    fn result(id: i64, verdict: Verdict) -> Vec<Recorded> {
        vec![Recorded { finalize: Finalize::new(&held("a", id).message, verdict), queue: None }]
    }

    fn done(id: i64) -> Vec<Recorded> {
        result(id, Verdict::Done { broker_message_id: None, broker_sequence: None })
    }

    fn ids(unsure: &mut Unsure) -> Vec<i64> {
        unsure.take().iter().map(|recorded| recorded.finalize.id).collect()
    }

    #[tokio::test]
    async fn results_are_unsure_for_a_second() {
        let (mut unsure, now) = (Unsure::default(), Instant::now());
        unsure.add(done(1), now);
        unsure.add(done(2), now + SETTLED_AFTER / 2);
        unsure.add(done(3), now + SETTLED_AFTER);
        assert_eq!(ids(&mut unsure), [2, 3]);
        assert!(unsure.is_empty());
    }

    #[tokio::test]
    async fn a_write_that_waited_for_the_disk_settles_all_before_it() {
        let (mut unsure, now) = (Unsure::default(), Instant::now());
        unsure.add(done(1), now);
        unsure.add(result(2, Verdict::Dead { error: "x".into() }), now);
        assert!(unsure.is_empty());
    }
}

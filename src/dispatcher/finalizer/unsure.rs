//! Unsure results: written, and not on disk yet for all we know. finalize.sql does not wait for the disk where everything was published, so
//! a crash of the database, or a failover, can take the last of them back.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::model::outcome::Verdict;
use crate::store::Recorded;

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
    use crate::store::Finalize;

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

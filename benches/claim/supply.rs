//! An endless supply of messages: a contender drains a copy of a backlog, and then gets a new one.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use ordered_outbox::MessageId;
use sqlx::PgConnection;

use super::scenario::Scenario;
use super::worker::{Contender, Worker};
use bench_support::database::Database;

const STALL_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Default)]
pub(crate) struct Sample {
    pub(crate) messages: u64,
    pub(crate) took: Duration,
    /// A part of `took`.
    pub(crate) parking: Duration,
}

impl Sample {
    pub(crate) fn total(samples: &[Self]) -> Self {
        Self {
            messages: samples.iter().map(|sample| sample.messages).sum(),
            took: samples.iter().map(|sample| sample.took).sum(),
            parking: samples.iter().map(|sample| sample.parking).sum(),
        }
    }

    pub(crate) fn rate(&self) -> f64 {
        self.messages as f64 / self.took.as_secs_f64()
    }

    pub(crate) fn parking_percent(&self) -> f64 {
        100.0 * self.parking.div_duration_f64(self.took)
    }
}

pub(crate) struct Supply<'a> {
    scenario: &'a Scenario,
    template: &'a Database,
    contender: Contender,
    drain: Drain,
    /// Messages that were finalized, but belong to no sample yet. A sample may end inside a claim.
    surplus: u64,
}

impl<'a> Supply<'a> {
    pub(crate) async fn new(scenario: &'a Scenario, template: &'a Database, contender: Contender) -> Self {
        Self { scenario, template, contender, drain: Drain::new(scenario, template, contender).await, surplus: 0 }
    }

    /// Times every round, also one that finds nothing. Copying and checking the order are not timed.
    pub(crate) async fn take(&mut self, messages: u64) -> Sample {
        let mut sample = Sample { messages, ..Sample::default() };
        let mut stalled = Duration::ZERO;
        while self.surplus < messages {
            if self.drain.left == 0 {
                self.drain = Drain::new(self.scenario, self.template, self.contender).await;
            }
            let start = Instant::now();
            let round = self.drain.worker.round().await;
            let took = start.elapsed();
            sample.took += took;
            sample.parking += round.parking;
            stalled = if round.messages.is_empty() { stalled + took } else { Duration::ZERO };
            assert!(stalled < STALL_TIMEOUT, "{} messages are never claimed", self.drain.left);
            self.surplus += round.messages.len() as u64;
            self.drain.record(round.messages);
        }
        self.surplus -= messages;
        sample
    }
}

struct Drain {
    worker: Worker,
    left: u64,
    last_ids: HashMap<String, MessageId>,
    _snapshot: Option<PgConnection>,
    // Dropped after its connections.
    _database: Database,
}

impl Drain {
    async fn new(scenario: &Scenario, template: &Database, contender: Contender) -> Self {
        let database = template.copy().await;
        Self {
            worker: Worker::connect(contender, &database).await,
            left: scenario.table.deliverable,
            last_ids: HashMap::new(),
            _snapshot: if scenario.has_old_snapshot { Some(database.old_snapshot().await) } else { None },
            _database: database,
        }
    }

    fn record(&mut self, messages: Vec<(String, MessageId)>) {
        for (aggregate, id) in messages {
            assert!(self.last_ids.insert(aggregate, id) < Some(id), "message {id} is repeated or out of order");
            self.left = self.left.checked_sub(1).expect("more messages were claimed than can be delivered");
        }
    }
}

//! Seeded histories: every committed message ends applied once, waiting, or reported.
//!
//! The consumers' database is real. Outboxes and queues are simulated, so that a seed repeats its
//! history. `CONSUMER_SEEDS=100` runs more of them.

use std::collections::{BTreeSet, VecDeque};

use ordered_outbox::internals::{Assignment, LateMessage, Resolution};
use ordered_outbox::without_inbox::{self, Delivery};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::fixture::{Fixture, delivery, order, redriven};
use test_support::Postgres;

const SOURCES: [&str; 3] = ["shop", "shop-1", "refunds"];
const CONSUMERS: [&str; 2] = ["billing", "shipping"];
const TYPES: [&str; 2] = ["order", "customer"];
const TABLES: [&str; 4] =
    ["outbox_consumer_marks", "outbox_consumer_ids", "outbox_consumer_redriven", "outbox_consumer_late"];

fn seeds() -> impl Iterator<Item = (u64, Postgres)> {
    let count = std::env::var("CONSUMER_SEEDS").map_or(4, |count| count.parse().unwrap());
    (0..count).zip(Postgres::all().into_iter().map(|(postgres, _)| postgres).cycle())
}

/// One consumer's queue for one aggregate type of one outbox.
#[derive(Default)]
struct Queue {
    consumer: &'static str,
    source: usize,
    aggregate_type: &'static str,
    committed: Vec<Delivery>,
    waiting: VecDeque<Delivery>,
    dead_letters: Vec<Delivery>,
}

/// What really happened, by consumer and payload. A payload names its source and id.
#[derive(Clone, Default)]
struct Truth {
    applied: BTreeSet<(String, String)>,
    dismissed: BTreeSet<(String, String)>,
}

struct World {
    db: Fixture,
    rng: StdRng,
    /// All start at 1, so that the ids of different outboxes collide.
    last_ids: [i64; SOURCES.len()],
    queues: Vec<Queue>,
    truth: Truth,
    backup: Truth,
    results: BTreeSet<String>,
}

impl World {
    async fn new(seed: u64, postgres: Postgres) -> Self {
        let mut queues = Vec::new();
        for consumer in CONSUMERS {
            for source in 0..SOURCES.len() {
                queues.extend(TYPES.map(|aggregate_type| Queue {
                    consumer,
                    source,
                    aggregate_type,
                    ..Queue::default()
                }));
            }
        }
        let (db, rng) = (Fixture::with(postgres, without_inbox::SCHEMA).await, StdRng::seed_from_u64(seed));
        let (last_ids, truth, backup, results) = Default::default();
        Self { db, rng, last_ids, queues, truth, backup, results }
    }

    async fn step(&mut self) {
        let at = self.rng.random_range(0..self.queues.len());
        let queue = &mut self.queues[at];
        let (consumer, source, aggregate_type) = (queue.consumer, queue.source, queue.aggregate_type);
        match self.rng.random_range(0..100) {
            0..12 => self.commit(source, aggregate_type),
            12..22 => queue.dead_letters.extend(queue.waiting.pop_front()),
            22..28 => queue.waiting.extend(queue.dead_letters.drain(..).map(redriven)),
            28..32 => queue.waiting.extend(queue.dead_letters.drain(..)),
            32..34 => self.restore_outbox(source),
            34..37 => self.resolve().await,
            37 => self.db.execute(&format!("DELETE FROM outbox_consumer_ids WHERE id % 3 = {}", at % 3)).await,
            38..42 => {
                for delivery in without_inbox::admitted(&self.db.pool, consumer).await.unwrap() {
                    self.receive(consumer, &delivery).await;
                }
            }
            fate => {
                let Some(delivery) = queue.waiting.front().cloned() else { return };
                if fate < 46 {
                    // the consumer crashes before its commit
                    return drop(self.db.begin(consumer, &delivery).await.unwrap());
                }
                // otherwise the delete is lost
                if fate >= 54 {
                    queue.waiting.pop_front();
                }
                self.receive(consumer, &delivery).await;
            }
        }
    }

    fn commit(&mut self, source: usize, aggregate_type: &str) {
        self.last_ids[source] += 1;
        let aggregate_id = self.rng.random_range(41..=42).to_string();
        let message = delivery(SOURCES[source], aggregate_type, &aggregate_id, self.last_ids[source]);
        for queue in self.queues.iter_mut().filter(|it| it.source == source && it.aggregate_type == aggregate_type) {
            queue.committed.push(message.clone());
            queue.waiting.push_back(message.clone());
        }
    }

    /// Its last messages are sent again, and its ids jump ahead.
    fn restore_outbox(&mut self, source: usize) {
        self.last_ids[source] += 3;
        for queue in self.queues.iter_mut().filter(|queue| queue.source == source) {
            queue.waiting.extend(queue.committed.iter().rev().take(2).rev().cloned());
        }
    }

    async fn back_up_consumers(&mut self) {
        self.db.execute(&TABLES.map(|table| format!("CREATE TABLE backup_{table} AS TABLE {table};")).concat()).await;
        self.backup = self.truth.clone();
    }

    /// The queues have deleted what was applied since the backup, so everything is sent again.
    async fn restore_consumers(&mut self) {
        let restore =
            |table| format!("DELETE FROM {table}; INSERT INTO {table} OVERRIDING SYSTEM VALUE TABLE backup_{table};");
        self.db.execute(&TABLES.map(restore).concat()).await;
        self.truth = self.backup.clone();
        for queue in &mut self.queues {
            queue.waiting.extend(queue.committed.iter().cloned());
        }
    }

    async fn receive(&mut self, consumer: &str, delivery: &Delivery) {
        let key = (consumer.to_owned(), delivery.payload.clone());
        let result = self.db.receive_as(consumer, delivery).await;
        match result.as_str() {
            "new" => assert!(self.truth.applied.insert(key), "applied twice: {delivery:?}"),
            "duplicate" => assert!(self.truth.applied.contains(&key), "dropped: {delivery:?}"),
            _ => {}
        }
        self.results.insert(result);
    }

    async fn reported(&self) -> Vec<(LateMessage, (String, String))> {
        let stored = "SELECT consumer, message::json ->> 'payload' FROM outbox_consumer_late
                      WHERE message IS NOT NULL ORDER BY entry";
        let stored = sqlx::query_as(stored).fetch_all(&self.db.pool).await.unwrap();
        let listed = self.db.store.late_messages(None, 10_000).await.unwrap();
        assert_eq!(listed.len(), stored.len());
        listed.into_iter().zip(stored).collect()
    }

    /// The operator trusts `late`, and checks the consumer's data for `unknown`.
    async fn resolve(&mut self) {
        for (listed, key) in self.reported().await {
            // the dismissal of a copy may have changed it
            let late = self.db.store.late_messages(Some(listed.entry - 1), 1).await.unwrap().remove(0);
            let is_applied = self.truth.applied.contains(&key);
            assert!(!is_applied || late.result == "unknown", "late, but applied: {late:?}");
            let resolution = match self.rng.random_range(0..8) {
                0..3 => continue,
                choice if choice == 3 || is_applied => {
                    self.truth.dismissed.insert(key);
                    Resolution::Dismiss
                }
                _ if late.result == "late" => Resolution::Admit,
                _ => Resolution::AdmitUnknown,
            };
            self.db.resolve(&[late.entry], resolution).await.unwrap();
        }
    }

    async fn assert_nothing_is_lost(&self) {
        let reported = self.reported().await.into_iter().map(|(_, key)| key).collect();
        for queue in &self.queues {
            for message in &queue.committed {
                let key = (queue.consumer.to_owned(), message.payload.clone());
                let is_waiting =
                    queue.waiting.iter().chain(&queue.dead_letters).any(|it| it.payload == message.payload);
                let is_known =
                    [&self.truth.applied, &self.truth.dismissed, &reported].iter().any(|it| it.contains(&key));
                assert!(is_waiting || is_known, "lost: {key:?}");
            }
        }
    }
}

#[tokio::test]
async fn every_message_ends_applied_once_waiting_or_reported() {
    for (seed, postgres) in seeds() {
        println!("seed {seed}");
        let mut world = World::new(seed, postgres).await;
        for round in 0..10 {
            for _ in 0..100 {
                world.step().await;
            }
            world.assert_nothing_is_lost().await;
            match round {
                2 => world.back_up_consumers().await,
                3 => world.restore_consumers().await,
                _ => {}
            }
        }
        assert_eq!(world.results.len(), 4, "not every result occurred: {:?}", world.results);
    }
}

#[tokio::test]
async fn old_and_new_replicas_apply_nothing_twice() {
    for (seed, postgres) in seeds() {
        let (db, mut rng) = (Fixture::with(postgres, without_inbox::SCHEMA).await, StdRng::seed_from_u64(seed));
        db.assign("billing", Assignment::Source("shop-1")).await;
        let mut applied = BTreeSet::new();
        for step in 0..150 {
            let id = step / 2 + rng.random_range(1..6);
            let is_new = match rng.random_range(0..5) {
                0 | 1 => db.is_new("42", id).await,
                2 => db.receive([redriven(order(id))]).await == "new",
                _ => db.receive([order(id)]).await == "new",
            };
            assert_eq!(is_new, applied.last() < Some(&id), "seed {seed}, message {id}");
            applied.extend(is_new.then_some(id));
        }
        for late in db.store.late_messages(None, 1000).await.unwrap() {
            assert!(late.result == "unknown" || !applied.contains(&late.id), "seed {seed}: {late:?}");
        }
    }
}

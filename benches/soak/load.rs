//! Producers, and a witness of what became of their messages.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ordered_outbox::{MessageId, NewMessage, enqueue};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;
use tokio::task::JoinSet;
use tokio::time::interval;
use tokio_util::sync::CancellationToken;

use bench_support::count;
use bench_support::samples::{Samples, ms};
use test_support::Database;
use test_support::sqs::Entry;

/// Messages a second.
pub(crate) const RATE: u32 = 200;
/// Transactions under way at a time.
const PRODUCERS: u32 = 4;
/// Aggregates that get messages in turn, five each. Then come others, as new orders do: what is kept of an aggregate for ever would grow.
const AGGREGATES: u64 = 1_000;
const MESSAGES_EACH: u64 = 5;

pub(crate) struct Load {
    stop: CancellationToken,
    producers: JoinSet<()>,
}

impl Load {
    pub(crate) async fn start(database: &Database, witness: &Arc<Mutex<Witness>>) -> Self {
        let pool = PgPoolOptions::new().max_connections(PRODUCERS).connect(database.url()).await.unwrap();
        let (stop, number) = (CancellationToken::new(), Arc::new(AtomicU64::new(0)));
        let mut producers = JoinSet::new();
        for _ in 0..PRODUCERS {
            let (pool, witness, number) = (pool.clone(), Arc::clone(witness), Arc::clone(&number));
            let stop = stop.clone();
            producers.spawn(async move {
                let mut ticks = interval(Duration::from_secs(1) * PRODUCERS / RATE);
                while !stop.is_cancelled() {
                    ticks.tick().await;
                    produce(&pool, &witness, number.fetch_add(1, Ordering::Relaxed)).await;
                }
            });
        }
        Self { stop, producers }
    }

    /// Ends after the last commit.
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        self.producers.join_all().await;
    }
}

async fn produce(pool: &PgPool, witness: &Mutex<Witness>, number: u64) {
    let aggregate = number / (AGGREGATES * MESSAGES_EACH) * AGGREGATES + number % AGGREGATES;
    let payload = format!(r#"{{"number": {number}, "amount": 13.50, "currency": "EUR"}}"#);
    let message = NewMessage::from_json("order", format!("order-{aggregate}"), "OrderPlaced", payload);
    let mut tx = pool.begin().await.unwrap();
    let id = enqueue(&mut tx, &message).await.unwrap();
    witness.lock().unwrap().waiting.insert((message.aggregate_id, id), Instant::now());
    tx.commit().await.unwrap();
}

/// Knows what was committed and not accepted yet, and counts the rest.
#[derive(Default)]
pub(crate) struct Witness {
    waiting: BTreeMap<(String, MessageId), Instant>,
    accepted: u64,
    copies: u64,
    out_of_order: u64,
    latencies: Samples,
}

impl Witness {
    /// A request was taken.
    pub(crate) fn accept(&mut self, entries: &[Entry]) {
        for entry in entries {
            let message = (entry.group.clone(), entry.outbox_id());
            let Some(committed) = self.waiting.remove(&message) else {
                self.copies += 1;
                continue;
            };
            self.accepted += 1;
            self.latencies.push_ms(committed.elapsed());
            let first_of_aggregate = (message.0.clone(), 0);
            self.out_of_order += u64::from(self.waiting.range(first_of_aggregate..message).next().is_some());
        }
    }

    /// From the commit to the acceptance, in ms, of what was accepted since the last call.
    pub(crate) fn take_latencies(&mut self) -> Samples {
        let mut latencies = std::mem::take(&mut self.latencies);
        if latencies.is_empty() {
            // nothing came through: the one that waits longest decides
            latencies.push(self.waiting.values().min().map_or(0.0, |committed| ms(committed.elapsed())));
        }
        latencies
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn is_in_order(&self) -> bool {
        self.out_of_order == 0
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { accepted, copies, out_of_order, waiting, .. } = self;
        let (accepted, lost) = (count(*accepted), waiting.len());
        write!(f, "{accepted} messages accepted, {lost} lost, {out_of_order} out of order, {copies} copies")
    }
}

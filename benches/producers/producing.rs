//! Producers that commit as fast as they can.

use std::time::{Duration, Instant};

use ordered_outbox::{NewMessage, enqueue, enqueue_many};
use sqlx::{PgPool, Postgres, Transaction};
use tokio::task::JoinSet;

use bench_support::database::Database;

const PAYLOAD: &str = r#"{"order": 42, "total_cents": 1999}"#;

/// How a message is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Without checks, and past the order guard.
    Insert,
    /// By the library.
    Enqueue,
    /// By the SQL function.
    Function,
}

impl Way {
    async fn write(self, tx: &mut Transaction<'_, Postgres>, aggregate: String) {
        match self {
            Self::Insert => insert(tx, &aggregate).await,
            Self::Function => {
                let call = sqlx::query_scalar("SELECT outbox_enqueue('order', $1, 'OrderPlaced', $2::text::jsonb)");
                let id: i64 = call.bind(aggregate).bind(PAYLOAD).fetch_one(&mut **tx).await.unwrap();
                assert!(id > 0);
            }
            Self::Enqueue => {
                enqueue(tx, &NewMessage::from_json("order", aggregate, "OrderPlaced", PAYLOAD)).await.unwrap();
            }
        }
    }
}

async fn insert(tx: &mut Transaction<'_, Postgres>, aggregate: &str) {
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
                  SELECT 'order', $1, 'OrderPlaced', $2::text::jsonb \
                  WHERE set_config('outbox.guarded', 'on', true) IS NOT NULL RETURNING id";
    let id: i64 = sqlx::query_scalar(insert).bind(aggregate).bind(PAYLOAD).fetch_one(&mut **tx).await.unwrap();
    assert!(id > 0);
}

/// Transactions a second of so many producers, one message each; at least one each.
pub(crate) async fn turn_of(pool: &PgPool, producers: u32, way: Way, time: Duration) -> f64 {
    let start = Instant::now();
    let mut running = JoinSet::new();
    for _ in 0..producers {
        let pool = pool.clone();
        running.spawn(async move {
            let mut committed = 0;
            while committed == 0 || start.elapsed() < time {
                let mut tx = pool.begin().await.unwrap();
                way.write(&mut tx, format!("order-{:016x}", rand::random::<u64>())).await;
                tx.commit().await.unwrap();
                committed += 1;
            }
            committed
        });
    }
    let committed: u32 = running.join_all().await.into_iter().sum();
    f64::from(committed) / start.elapsed().as_secs_f64()
}

/// How long it takes to write these messages each in a transaction of its own.
pub(crate) async fn singly(database: &Database, messages: usize) -> Duration {
    let pool = database.plain_pool(1).await;
    let start = Instant::now();
    for number in 0..messages {
        let mut tx = pool.begin().await.unwrap();
        insert(&mut tx, &format!("single-{number}")).await;
        tx.commit().await.unwrap();
    }
    let took = start.elapsed();
    pool.close().await;
    took
}

/// The same by one call.
pub(crate) async fn many(database: &Database, messages: usize) -> Duration {
    let pool = database.plain_pool(1).await;
    let message = |number| NewMessage::from_json("order", format!("many-{number}"), "OrderPlaced", PAYLOAD);
    let messages: Vec<_> = (0..messages).map(message).collect();
    let mut tx = pool.begin().await.unwrap();
    let start = Instant::now();
    enqueue_many(&mut tx, &messages).await.unwrap();
    tx.commit().await.unwrap();
    let took = start.elapsed();
    pool.close().await;
    took
}

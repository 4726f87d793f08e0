//! The statements of live traffic: one enqueue, and a claim of a few messages.

use std::time::{Duration, Instant};

use ordered_outbox::internals::{Look, claim_live};
use ordered_outbox::{Store, internals};

use bench_support::database::Database;
use bench_support::table::Table;
use bench_support::{BATCH, ours};

/// What a claim finds at 500 messages a second.
pub(crate) const SMALL_CLAIM: usize = 8;

const ENQUEUE: &str = "SELECT outbox_enqueue('order', gen_random_uuid()::text, 'OrderPlaced', $1::jsonb)";

pub(crate) struct Live {
    store: Store,
    look: Look,
    payload: String,
    _database: Database,
}

impl Live {
    pub(crate) async fn new() -> Self {
        let database = Database::load(&Table::empty()).await;
        let store = database.store(1).await;
        let first = internals::claim(&store, &ours::request(Look::from_the_front(BATCH))).await.unwrap();
        let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(388));
        Self { store, look: Look::after(&first.window, BATCH), payload, _database: database }
    }

    /// Each in a transaction of its own.
    pub(crate) async fn enqueue(&self, messages: u64) -> Duration {
        let start = Instant::now();
        for _ in 0..messages {
            sqlx::query(ENQUEUE).bind(&self.payload).execute(self.store.pool()).await.unwrap();
        }
        start.elapsed()
    }

    /// Only the claims are timed.
    pub(crate) async fn claim(&mut self, claims: u64) -> Duration {
        let mut took = Duration::ZERO;
        for _ in 0..claims {
            self.enqueue(SMALL_CLAIM as u64).await;
            let start = Instant::now();
            let (claim, is_short) = claim_live(&self.store, &ours::request(self.look)).await.unwrap();
            took += start.elapsed();
            assert_eq!((claim.messages.len(), is_short), (SMALL_CLAIM, true));
            self.look = Look::after(&claim.window, BATCH);
            ours::finish(&mut self.store.new_session(), &claim.messages).await;
        }
        took
    }
}

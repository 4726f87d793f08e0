//! A claim of 100 heads whose aggregates have finished many messages under an old snapshot.

use std::time::{Duration, Instant};

use ordered_outbox::internals;
use ordered_outbox::internals::Position;
use ordered_outbox::internals::{Look, Survey};
use sqlx::PgConnection;

use bench_support::database::{Database, execute};
use bench_support::table::Table;
use bench_support::{BATCH, ours};

pub(crate) struct Snapshot {
    survey: Survey,
    is_bounded: bool,
    connection: PgConnection,
    _holder: PgConnection,
    _database: Database,
}

impl Snapshot {
    pub(crate) async fn new(finished: u64, is_bounded: bool) -> Self {
        let database = Database::load(&Table::even(BATCH.into(), finished)).await;
        let (holder, mut connection) = (database.old_snapshot().await, database.connection().await);
        let finish = "UPDATE outbox SET status = 'processing', lease_owner = 'bench', lease_until = now(); \
            UPDATE outbox SET status = 'done', done_at = now(), lease_owner = NULL, lease_until = NULL";
        execute(&mut connection, finish).await;
        let survey = Survey::new(database.store(2).await, Duration::MAX);
        let mut snapshot = Self { survey, is_bounded, connection, _holder: holder, _database: database };
        // the first claim of an aggregate has no bound yet
        snapshot.take(1).await;
        snapshot
    }

    /// The time of so many claims. Writing and finalizing their messages is not timed.
    pub(crate) async fn take(&mut self, claims: u64) -> Duration {
        let (mut session, mut took) = (self.survey.store().new_session(), Duration::ZERO);
        for nth in 0..claims {
            let now = sqlx::query_scalar("SELECT now()").fetch_one(&mut self.connection).await.unwrap();
            execute(&mut self.connection, &Table::even(BATCH.into(), 1).statements[0]).await;
            // once a second, at 1,000 messages/s
            if self.is_bounded && nth % 10 == 0 {
                self.survey.step().await.unwrap();
            }
            let look = Look { takes_over: false, from: Some(Position::new(now, 0)), ..Look::from_the_front(BATCH) };
            let start = Instant::now();
            let messages = internals::claim_in(&mut session, &ours::request(look)).await.unwrap().messages;
            took += start.elapsed();
            assert_eq!(messages.len(), BATCH as usize);
            ours::finish(&mut session, &messages).await;
        }
        took
    }
}

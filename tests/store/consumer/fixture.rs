//! A consumer's database, and short ways to use it.

use ordered_outbox::Store;
use ordered_outbox::internals::{Assignment, Refusal, Resolution};
use ordered_outbox::without_inbox::{self, Arrival, Delivery};
use sqlx::{AssertSqlSafe, PgPool};

use test_support::{Database, Postgres};

pub(super) fn delivery(source: &str, aggregate_type: &str, aggregate_id: &str, id: i64) -> Delivery {
    let number = id.to_string();
    let attributes = [("outbox-id", number.as_str()), ("aggregate-type", aggregate_type)];
    Delivery::new(aggregate_id, &format!("{source}-{id}"), attributes, &format!("{source}/{id}")).unwrap()
}

/// A message of order 42 from the source `shop-1`.
pub(super) fn order(id: i64) -> Delivery {
    delivery("shop-1", "order", "42", id)
}

/// As it returns from a dead-letter queue, which has replaced its deduplication id with a message id.
pub(super) fn redriven(mut delivery: Delivery) -> Delivery {
    delivery.deduplication_id = format!("{:016x}-4000-8000-c0ffeec0ffee", rand::random::<u64>());
    delivery
}

pub(super) struct Fixture {
    pub(super) store: Store,
    /// With PostgreSQL's default settings, as a consumer has them.
    pub(super) pool: PgPool,
    _database: Database,
}

impl Fixture {
    pub(super) async fn new() -> Self {
        Self::with(Postgres::Latest, without_inbox::SCHEMA).await
    }

    pub(super) async fn with(postgres: Postgres, schema: &str) -> Self {
        let database = Database::unmigrated(postgres).await;
        let pool = PgPool::connect(database.url()).await.unwrap();
        let fixture = Self { store: database.store().await, pool, _database: database };
        fixture.execute(schema).await;
        fixture
    }

    pub(super) async fn execute(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&self.pool).await.unwrap();
    }

    pub(super) async fn count(&self, from: &str) -> i64 {
        sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {from}"))).fetch_one(&self.pool).await.unwrap()
    }

    pub(super) async fn begin(&self, consumer: &str, delivery: &Delivery) -> Result<Arrival<'static>, sqlx::Error> {
        without_inbox::deduplicate(self.pool.begin().await.unwrap(), consumer, delivery).await
    }

    pub(super) async fn receive_as(&self, consumer: &str, delivery: &Delivery) -> String {
        match self.begin(consumer, delivery).await.unwrap() {
            Arrival::New(tx) => {
                tx.commit().await.unwrap();
                "new".to_owned()
            }
            other => format!("{other:?}").to_lowercase(),
        }
    }

    /// The results for the consumer `billing`, separated by spaces.
    pub(super) async fn receive(&self, deliveries: impl IntoIterator<Item = Delivery>) -> String {
        let mut results = Vec::new();
        for delivery in deliveries {
            results.push(self.receive_as("billing", &delivery).await);
        }
        results.join(" ")
    }

    /// What a replica with the legacy form does.
    pub(super) async fn is_new(&self, aggregate_id: &str, id: i64) -> bool {
        let query = sqlx::query(include_str!("released/is_new.sql")).bind(aggregate_id).bind(id);
        query.fetch_optional(&self.pool).await.unwrap().is_some()
    }

    pub(super) async fn admitted(&self) -> Vec<Delivery> {
        without_inbox::admitted(&self.pool, "billing").await.unwrap()
    }

    /// Id, cause and state of each unresolved message.
    pub(super) async fn listed(&self) -> String {
        let late = self.store.late_messages(None, 100).await.unwrap();
        late.iter().map(|late| format!("{} {} {}", late.id, late.cause, late.state)).collect::<Vec<_>>().join(", ")
    }

    pub(super) async fn resolve(&self, entries: &[i64], resolution: Resolution) -> Result<(), Refusal> {
        self.store.resolve_late(entries, resolution, "ann", "test").await.unwrap()
    }

    pub(super) async fn assign(&self, consumer: &str, assignment: Assignment<'_>) {
        self.store.assign_marks(consumer, assignment, "ann", "test").await.unwrap();
    }

    /// Runs `second` until it waits for the transaction of `first`, then commits that.
    pub(super) async fn race<T>(&self, first: &Delivery, second: impl Future<Output = T>) -> T {
        let Ok(Arrival::New(tx)) = self.begin("billing", first).await else { panic!("the first is not new") };
        let commit = async {
            let waiting = "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
            test_support::eventually("the second waits", || async { self.count(waiting).await == 1 }).await;
            tx.commit().await.unwrap();
        };
        tokio::join!(second, commit).0
    }
}

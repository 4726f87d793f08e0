//! A database with the table `events`.

use ordered_outbox::Store;
use sqlx::AssertSqlSafe;
use test_support::program::{Outbox, Ran};
use test_support::{Database, Postgres};

pub(super) const TIMESTAMP: &str = "payload jsonb DEFAULT '{}', sent_at timestamptz";
pub(super) const STATUS: &str = "payload jsonb DEFAULT '{}', status text DEFAULT 'ready'";
pub(super) const BY_STATUS: &[&str] = &["--unsent=status = 'ready'", "--mark=status = 'sent'"];

pub(super) fn table(columns: &str) -> String {
    format!(
        "CREATE TABLE events (id bigserial, obsolete int, aggregate_type text DEFAULT 'invoice', \
         aggregate_id text, event_type text DEFAULT 'Issued', {columns})"
    )
}

pub(super) struct Shop {
    pub(super) store: Store,
    pub(super) database: Database,
}

impl Shop {
    pub(super) async fn new(columns: &str) -> Self {
        Self::on(Postgres::Latest, &table(columns)).await
    }

    pub(super) async fn on(postgres: Postgres, table: &str) -> Self {
        let database = Database::on(postgres).await;
        let shop = Self { store: database.store().await, database };
        shop.sql(&format!("{table}; ALTER TABLE events DROP obsolete")).await;
        shop
    }

    pub(super) async fn sql(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(self.store.pool()).await.unwrap();
    }

    pub(super) async fn write(&self, key: &str) {
        self.sql(&format!("INSERT INTO events (aggregate_id) VALUES ('{key}')")).await;
    }

    pub(super) async fn texts(&self, sql: &str) -> Vec<String> {
        sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(self.store.pool()).await.unwrap()
    }

    /// The keys in the outbox. A gate has a `!`, and an unordered message a `#`.
    pub(super) async fn keys(&self) -> Vec<String> {
        self.texts(
            "SELECT concat(regexp_replace(aggregate_id, '#.*', '#'), CASE status WHEN 'dead' THEN '!' END) \
             FROM outbox ORDER BY id",
        )
        .await
    }

    pub(super) fn run(&self, args: &[&str]) -> Ran {
        Outbox::on(&self.database).run(args)
    }

    #[track_caller]
    pub(super) fn adopt(&self, args: &[&str]) -> String {
        let ran = self.run(&[&["adopt", "events"], args].concat());
        assert_eq!(ran.code, 0, "{ran}");
        ran.stdout
    }

    /// The command succeeds, with each of the `warnings`.
    #[track_caller]
    pub(super) fn warns(&self, args: &[&str], warnings: &[&str]) {
        let report = self.adopt(args);
        let given = report.lines().filter(|line| line.starts_with("warning: ")).collect::<Vec<_>>().join("\n");
        assert!(warnings.iter().all(|warning| given.contains(warning)), "{report}");
    }

    /// The command stops with exactly one line for each of the `questions`.
    #[track_caller]
    pub(super) fn asks(&self, args: &[&str], questions: &[&str]) {
        let ran = self.run(&[&["adopt", "events"], args].concat());
        assert_eq!((ran.code, ran.stderr.lines().count()), (1, questions.len()), "{ran}");
        assert!(questions.iter().all(|question| ran.stderr.contains(question)), "{ran}");
    }
}

//! An outbox with the source `shop`, and a consumer in the schema `ledger`.

use ordered_outbox::Store;
use ordered_outbox::store::Login;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;
use test_support::program::{Outbox, Ran};
use test_support::{Database, Postgres};

pub(crate) struct Pair {
    pub(crate) producer: Store,
    pub(crate) consumer: Store,
    pub(crate) database: Database,
}

pub(crate) async fn sql(store: &Store, sql: &str) {
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
}

impl Pair {
    /// The consumer's schema is empty.
    pub(crate) async fn on(postgres: Postgres) -> Self {
        let database = Database::on(postgres).await;
        let producer = database.store().await;
        sql(&producer, "UPDATE outbox_identity SET source = 'shop'; CREATE SCHEMA ledger").await;
        let url = database.url().to_owned();
        let consumer = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema("ledger"), 4).await.unwrap();
        Self { producer, consumer, database }
    }

    pub(crate) async fn inbox() -> Self {
        let pair = Self::on(Postgres::Latest).await;
        pair.consumer.migrate_inbox().await.unwrap();
        pair.consumer.require_apply(false).await.unwrap();
        pair
    }

    pub(crate) async fn marks() -> Self {
        let pair = Self::on(Postgres::Latest).await;
        pair.consumer.migrate_consumer().await.unwrap();
        pair
    }

    /// Messages that were sent an hour ago, in id order.
    pub(crate) async fn send(&self, aggregate: &str, ids: impl IntoIterator<Item = i64>) {
        let insert =
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, created_at, done_at)
            OVERRIDING SYSTEM VALUE
            SELECT id, 'order', $1, 'Paid', '{}', 'done', at, at
            FROM unnest($2) AS id, LATERAL (SELECT now() - interval '1h' + id * interval '1ms' AS at) AS t";
        sqlx::query(insert).bind(aggregate).bind(Vec::from_iter(ids)).execute(self.producer.pool()).await.unwrap();
    }

    /// A message that was created an hour ago, and is sent to `ledger.fifo` now.
    pub(crate) async fn send_now(&self, aggregate: &str, id: i64) {
        let insert = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, created_at,
                                          done_at, queue)
                      OVERRIDING SYSTEM VALUE
                      VALUES ($2, 'order', $1, 'Paid', '{}', 'done', now() - interval '1h', now(), 'ledger.fifo')";
        sqlx::query(insert).bind(aggregate).bind(id).execute(self.producer.pool()).await.unwrap();
    }

    /// Messages 1 to `count` of the aggregate `a` went to `ledger.fifo` an hour ago, and the inbox has them.
    pub(crate) async fn in_agreement(count: i64) -> Self {
        let pair = Self::inbox().await;
        pair.send("a", 1..=count).await;
        sql(&pair.producer, "UPDATE outbox SET queue = 'ledger.fifo'").await;
        for ids in (1..=count).collect::<Vec<_>>().chunks(100) {
            pair.receive("shop", "a", ids.iter().copied()).await;
        }
        pair
    }

    /// The inbox forgets a message, as in a failover.
    pub(crate) async fn lose(&self, id: i64) {
        let delete = format!(
            "WITH lost AS (DELETE FROM outbox_received WHERE outbox_id = {id} RETURNING message_id)
             DELETE FROM outbox WHERE id IN (TABLE lost)"
        );
        sql(&self.consumer, &delete).await;
    }

    /// Stores messages in the inbox. An empty source stands for a redrive.
    pub(crate) async fn receive(&self, source: &str, aggregate: &str, ids: impl IntoIterator<Item = i64>) {
        let record = |id: i64| {
            json!({
                "messageId": "m",
                "body": "{}",
                "attributes": {"MessageGroupId": aggregate, "MessageDeduplicationId": format!("{source}-{id}")},
                "messageAttributes": {"outbox-id": {"stringValue": id.to_string()}},
            })
        };
        let records = ids.into_iter().map(record).collect::<Value>().to_string();
        sqlx::query("SELECT outbox_receive($1)").bind(records).execute(self.consumer.pool()).await.unwrap();
    }

    /// Passes messages to `outbox_deduplicate`. An empty source stands for a redrive.
    pub(crate) async fn apply(
        &self,
        consumer: &str,
        source: &str,
        aggregate: &str,
        ids: impl IntoIterator<Item = i64>,
    ) {
        let query = "SELECT outbox_deduplicate($1, $2 || '-' || id, 'order', $3, id, '{}') FROM unnest($4) AS id";
        let query = sqlx::query(query).bind(consumer).bind(source).bind(aggregate).bind(Vec::from_iter(ids));
        query.execute(self.consumer.pool()).await.unwrap();
    }

    /// Runs a command, given as words.
    pub(crate) fn run(&self, command: &str) -> Ran {
        let outbox = Outbox::on(&self.database).env("CONSUMER_DATABASE_URL", self.database.url());
        outbox.run(&command.split_whitespace().collect::<Vec<_>>())
    }

    #[track_caller]
    pub(crate) fn at_consumer(&self, command: &str) {
        let ran = self.run(&format!("--schema ledger {command}"));
        assert_eq!(ran.code, 0, "{ran}");
    }

    pub(crate) fn reconcile(&self, options: &str) -> Ran {
        self.run(&format!("reconcile --consumer-schema ledger {options}"))
    }

    /// Asserts the differences and the exit code, and returns the summary.
    #[track_caller]
    pub(crate) fn expect(&self, options: &str, differences: &[&str]) -> Value {
        let ran = self.reconcile(&format!("--json {options}"));
        assert_eq!(ran.code, i32::from(!differences.is_empty()), "{ran}");
        let mut lines = lines(&ran);
        let summary = lines.pop().unwrap();
        let short = |line: &Value| {
            let note = if line["overtaken"] == true { " overtaken" } else { "" };
            format!("{} {} {}{note}", line["kind"], line["aggregate_id"], line["ids"]).replace('"', "")
        };
        assert_eq!(lines[1..].iter().map(short).collect::<Vec<_>>(), differences, "{ran}");
        assert_eq!([&lines[0]["kind"], &summary["kind"]], ["start", "summary"]);
        summary
    }
}

pub(crate) fn lines(ran: &Ran) -> Vec<Value> {
    ran.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[track_caller]
pub(crate) fn assert_exit(ran: &Ran, code: i32, text: &str) {
    assert!(ran.code == code && ran.to_string().contains(text), "expected exit {code} and {text:?}: {ran}");
}

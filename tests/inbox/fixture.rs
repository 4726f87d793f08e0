//! An inbox in the schema `ledger`, beside an outbox.

use ordered_outbox::Store;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, PgExecutor};
use test_support::program::{Outbox, Ran};
use test_support::{Database, Postgres};

#[path = "fixture/service.rs"]
pub(crate) mod service;
#[path = "fixture/shop.rs"]
pub(crate) mod shop;

/// Stored, duplicates and gated.
pub(crate) type Counts = (i32, i32, i32);
pub(crate) const STORED: Counts = (1, 0, 0);
pub(crate) const DUPLICATE: Counts = (0, 1, 0);
pub(crate) const GATED: Counts = (0, 0, 1);

pub(crate) const DEDUPLICATION: &str = "/attributes/MessageDeduplicationId";
pub(crate) const CREATED_AT: &str = "/messageAttributes/created-at/stringValue";

pub(crate) struct Inbox {
    pub(crate) store: Store,
    pub(crate) database: Database,
}

impl Inbox {
    pub(crate) async fn new() -> Self {
        Self::on(Postgres::Latest).await
    }

    pub(crate) async fn on(postgres: Postgres) -> Self {
        Self::connect(Database::with_inbox(postgres).await).await.with_known_ids().await
    }

    /// Installs one in this database. Like the others, it does not require `outbox_apply`.
    pub(crate) async fn of(database: Database) -> Self {
        let inbox = Self::connect(database).await;
        inbox.store.migrate_inbox().await.unwrap();
        inbox.store.require_apply(false).await.unwrap();
        inbox.with_known_ids().await
    }

    async fn connect(database: Database) -> Self {
        let url = database.url().to_owned();
        let login = ordered_outbox::store::Login::new(move || Ok(url.clone())).in_schema("ledger");
        Self { store: Store::log_in_by(login, 8).await.unwrap(), database }
    }

    /// Its source is `in`, and its row ids start at 101.
    async fn with_known_ids(self) -> Self {
        self.sql("UPDATE outbox_identity SET source = 'in', location = DEFAULT").await;
        self.sql("SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 100)").await;
        self
    }

    pub(crate) async fn sql(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(self.store.pool()).await.unwrap();
    }

    /// An expression for each message, in id order.
    pub(crate) async fn each(&self, expression: &str) -> Vec<String> {
        let query = format!("SELECT concat({expression}) FROM outbox ORDER BY id");
        sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(self.store.pool()).await.unwrap()
    }

    pub(crate) async fn bodies(&self) -> Vec<String> {
        self.each("payload #>> '{}'").await
    }

    pub(crate) async fn error_codes(&self) -> Vec<String> {
        self.each("split_part(last_error, ':', 1)").await
    }

    pub(crate) async fn receive(&self, records: &[Value]) -> Counts {
        receive(self.store.pool(), &json!(records).to_string()).await.unwrap()
    }

    /// Receives each message after a handler has been called with the first unfinished one of its aggregate and source.
    /// A late one then cannot take its place by itself.
    pub(crate) async fn receive_after_tries(&self, records: &[Value]) -> Counts {
        let mut total = (0, 0, 0);
        for record in records {
            self.try_heads().await;
            let counts = self.receive(std::slice::from_ref(record)).await;
            total = (total.0 + counts.0, total.1 + counts.1, total.2 + counts.2);
        }
        total
    }

    /// Marks the first pending message of each aggregate and source as tried.
    pub(crate) async fn try_heads(&self) {
        let heads =
            "SELECT min(id) FROM outbox WHERE status = 'pending' GROUP BY aggregate_id, headers -> 'outbox:source'";
        self.sql(&format!("UPDATE outbox SET first_tried_at = now() WHERE id IN ({heads})")).await;
    }

    pub(crate) async fn apply(&self, key: &str) -> Result<bool, String> {
        apply(self.store.pool(), key).await
    }

    /// Runs a command, given as words.
    pub(crate) fn run(&self, command: &str) -> Ran {
        self.run_with(command, "")
    }

    pub(crate) fn run_with(&self, command: &str, input: &str) -> Ran {
        let words: Vec<_> = command.split(' ').chain(["--schema=ledger"]).collect();
        Outbox::on(&self.database).with_aws().stdin(input).run(&words)
    }

    /// The output of a command that has to succeed.
    #[track_caller]
    pub(crate) fn ok(&self, command: &str) -> String {
        let ran = self.run(command);
        assert_eq!(ran.code, 0, "{command}: {ran}");
        ran.stdout
    }

    /// The messages that are due, as `--to stdout` prints them.
    pub(crate) fn dispatch(&self) -> Vec<Value> {
        self.ok("run --drain --to stdout").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

pub(crate) async fn receive(database: impl PgExecutor<'_>, records: &str) -> Result<Counts, String> {
    let query = sqlx::query_as("SELECT * FROM outbox_receive($1)").bind(records);
    query.fetch_one(database).await.map_err(|error| error.to_string())
}

pub(crate) async fn apply(database: impl PgExecutor<'_>, key: &str) -> Result<bool, String> {
    sqlx::query_scalar("SELECT outbox_apply($1)").bind(key).fetch_one(database).await.map_err(|error| error.to_string())
}

/// A message of another producer.
pub(crate) fn foreign(body: &str) -> Value {
    json!({
        "messageId": format!("m{:x}", rand::random::<u64>()),
        "body": body,
        "eventSourceARN": "arn:aws:sqs:us-east-1:1:orders.fifo",
        "attributes": {"MessageGroupId": "order-1", "SentTimestamp": "1700000000123"},
        "messageAttributes": {},
    })
}

/// A message of the outbox `shop`, whose body is its id.
pub(crate) fn ours(group: &str, id: i64) -> Value {
    let mut record = foreign(&id.to_string());
    record["attributes"] = json!({"MessageGroupId": group, "MessageDeduplicationId": format!("shop-{id}")});
    record["messageAttributes"] = json!({
        "outbox-id": {"stringValue": id.to_string()},
        "event-type": {"stringValue": "Paid"},
        "aggregate-type": {"stringValue": "order"},
        "created-at": {"stringValue": "2026-01-02T03:04:05.000006Z"},
    });
    record
}

/// A message of another outbox about the aggregate `a`.
pub(crate) fn of(source: &str, id: i64) -> Value {
    let name = format!("{source}-{id}");
    with(with(ours("a", id), "/body", name.as_str()), DEDUPLICATION, name)
}

pub(crate) fn redriven(mut record: Value) -> Value {
    record["attributes"]["MessageDeduplicationId"] = record["messageId"].clone();
    with(record, "/messageId", "redriven")
}

pub(crate) fn timeless(mut record: Value) -> Value {
    record["messageAttributes"].as_object_mut().unwrap().remove("created-at");
    record
}

pub(crate) fn envelope(message: &str) -> String {
    json!({
        "Type": "Notification", "MessageId": "n1", "TopicArn": "arn:aws:sns:us-east-1:1:events.fifo",
        "Message": message, "Timestamp": "", "UnsubscribeURL": "",
        "MessageAttributes": {"event-type": {"Type": "String", "Value": "Moved"}},
    })
    .to_string()
}

pub(crate) fn with(mut record: Value, pointer: &str, value: impl Into<Value>) -> Value {
    *record.pointer_mut(pointer).unwrap() = value.into();
    record
}

#[track_caller]
pub(crate) fn assert_has(text: &impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

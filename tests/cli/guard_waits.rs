//! Transactions that wait for the order guard.

use ordered_outbox::{Store, enqueue, enqueue_many};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use test_support::program::Outbox;
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, Postgres, eventually, message, seed};

use crate::logins::Logins;

/// What released programs run before they insert.
const RELEASED: &str = "INSERT INTO outbox_guard (aggregate_id) VALUES ('KEY') \
                        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false";
const FUNCTION: &str = "SELECT outbox_enqueue('order', 'KEY', 'e', '{}')";

/// Every way in SQL that names the aggregate, by an aggregate of its own.
const WAYS: [(&str, &str); 5] = [
    ("adopted", "SELECT outbox_adopt_lock('{a, KEY, z}')"),
    ("function", FUNCTION),
    ("or-gate", "SELECT outbox_enqueue_or_gate('order', 'KEY', 'e', '{}', '{}', NULL, true, false)"),
    ("timeout", "SET lock_timeout = '1h'; SELECT outbox_enqueue('order', 'KEY', 'e', '{}')"),
    ("trigger", "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('t', 'KEY', 'e', '1')"),
];

struct Session {
    connection: PgConnection,
    pid: i32,
}

impl Session {
    async fn open(database: &Database, application: &str) -> Self {
        let url = format!("{}?application_name={application}", database.url());
        let mut connection = PgConnection::connect(&url).await.unwrap();
        let pid = sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(&mut connection).await.unwrap();
        Self { connection, pid }
    }

    /// In an open transaction that has enqueued for these aggregates.
    async fn holding(database: &Database, aggregates: &[&str]) -> Self {
        let mut holder = Self::open(database, "checkout").await;
        holder.run("BEGIN", "").await.unwrap();
        for aggregate in aggregates {
            holder.run(FUNCTION, aggregate).await.unwrap();
        }
        holder
    }

    async fn run(&mut self, sql: &str, aggregate: &str) -> sqlx::Result<()> {
        sqlx::raw_sql(AssertSqlSafe(sql.replace("KEY", aggregate))).execute(&mut self.connection).await.map(drop)
    }
}

/// Starts a statement that will wait, and returns the pid of its session.
async fn wait(database: &Database, sql: &'static str, aggregate: &'static str) -> i32 {
    let mut session = Session::open(database, "shop").await;
    let pid = session.pid;
    tokio::spawn(async move { session.run(sql, aggregate).await });
    pid
}

async fn until_waiting(store: &Store, sessions: i64) {
    let count = "SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid) \
                 WHERE datname = current_database() AND waitstart < now() - interval '1 second'";
    let count = || sqlx::query_scalar::<_, i64>(count).fetch_one(store.pool());
    eventually("they have waited a second", || async { count().await.unwrap() == sessions }).await;
}

fn status(database: &Database) -> Value {
    Outbox::on(database).run(&["status", "--json"]).json()["guard_waits"].clone()
}

/// The aggregate, the sorted waiters and the holder of each wait, by aggregate.
fn summary(waits: &Value) -> Value {
    let one = |wait: &Value| {
        let mut waiters: Vec<_> = wait["waiters"].as_array().unwrap().iter().map(|it| it["pid"].as_i64()).collect();
        waiters.sort_unstable();
        json!([wait["aggregate_id"], waiters, wait["holder"]["pid"]])
    };
    let mut all: Vec<_> = waits.as_array().unwrap().iter().map(one).collect();
    all.sort_by_key(ToString::to_string);
    all.into()
}

#[tokio::test]
async fn every_producer_names_a_new_aggregate() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let aggregates = [&WAYS.map(|way| way.0)[..], &["with-many", "with-one"]].concat();
        let holder = Session::holding(&database, &aggregates).await;
        let mut waiters = Vec::new();
        for (aggregate, sql) in WAYS {
            waiters.push(wait(&database, sql, aggregate).await);
        }
        for is_one in [false, true] {
            let Session { mut connection, pid } = Session::open(&database, "shop").await;
            waiters.push(pid);
            tokio::spawn(async move {
                let mut tx = connection.begin().await.unwrap();
                if is_one {
                    enqueue(&mut tx, &message("with-one", "e")).await.is_ok()
                } else {
                    enqueue_many(&mut tx, &["zz", "with-many", "b"].map(|id| message(id, "e"))).await.is_ok()
                }
            });
        }
        until_waiting(&database.store().await, 7).await;
        let expected = aggregates.iter().zip(waiters).map(|(id, waiter)| json!([id, [waiter], holder.pid]));
        assert_eq!(summary(&status(&database)), expected.collect::<Value>());
    }
}

#[tokio::test]
async fn producers_keep_their_application_name() {
    let database = Database::new().await;
    let Session { mut connection, .. } = Session::open(&database, "shop").await;
    let mut tx = connection.begin().await.unwrap();
    for (aggregate, sql) in WAYS {
        sqlx::raw_sql(AssertSqlSafe(sql.replace("KEY", aggregate))).execute(&mut *tx).await.unwrap();
    }
    enqueue(&mut tx, &message("a", "e")).await.unwrap();
    enqueue_many(&mut tx, &[message("a", "e"), message("b", "e")]).await.unwrap();
    let name: String = sqlx::query_scalar("SHOW application_name").fetch_one(&mut *tx).await.unwrap();
    assert_eq!(name, "shop");
}

#[tokio::test]
async fn every_role_sees_waits_of_released_programs() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let (database, store) = (logins.database(), logins.database().store().await);
        seed(&store, &[("old", "e")]).await;
        let holder = Session::holding(database, &["old", "new"]).await;
        let mut old = [wait(database, RELEASED, "old").await, wait(database, RELEASED, "old").await];
        old.sort_unstable();
        let new = wait(database, RELEASED, "new").await;
        until_waiting(&store, 3).await;
        for role in ["reader", "operator", "dispatcher"] {
            let waits = summary(&logins.run(role, &["status", "--json"]).json()["guard_waits"]);
            assert_eq!(waits, json!([["old", old, holder.pid], [null, [new], holder.pid]]), "{role}");
        }
    }
}

#[tokio::test]
async fn a_wait_for_another_lock_is_not_reported() {
    let database = Database::new().await;
    let mut first = Session::open(&database, "shop").await;
    first.run("CREATE TABLE orders (id int UNIQUE); INSERT INTO orders VALUES (1)", "").await.unwrap();
    let mut holder = Session::holding(&database, &["a"]).await;
    holder.run("DELETE FROM orders; INSERT INTO orders VALUES (2)", "").await.unwrap();
    wait(&database, "SELECT outbox_enqueue('order', 'KEY', 'e', '{}'); DELETE FROM orders", "b").await;
    wait(&database, "INSERT INTO orders VALUES (2)", "").await;
    until_waiting(&database.store().await, 2).await;
    assert_eq!(status(&database), Value::Null);
}

#[tokio::test]
async fn status_and_check_name_the_sessions() {
    let logins = Logins::on(Postgres::Latest).await;
    let holder = Session::holding(logins.database(), &["order-42"]).await;
    let waiter = wait(logins.database(), FUNCTION, "order-42").await;
    until_waiting(&logins.database().store().await, 1).await;
    let parts = [
        format!("session {waiter} (role outbox, application shop) has waited "),
        format!("the order guard of order-42, which session {} (role outbox, application checkout) holds", holder.pid),
    ];
    let check = logins.run("reader", &["check", "--json"]).json();
    let check = check["checks"].as_array().unwrap().iter().find(|it| it["name"] == "order guard").unwrap();
    assert_eq!(check["state"], "warning");
    for text in [check["finding"].as_str().unwrap(), &logins.run("reader", &["status"]).stdout] {
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    }
}

#[tokio::test]
async fn the_gauges_follow_a_wait() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let running = Running::start(&database, queue.url()).await;
    let mut holder = Session::holding(&database, &["a"]).await;
    wait(&database, FUNCTION, "a").await;
    let has = async |line: &str| running.metrics().await.contains(line);
    eventually("it waits", || has("\noutbox_guard_waiters 1\n")).await;
    holder.run("COMMIT", "").await.unwrap();
    eventually("it has ended", || has("\noutbox_longest_guard_wait_seconds 0\n")).await;
}

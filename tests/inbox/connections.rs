//! The connections of a service with an outbox and three inboxes, each with a route from that outbox.

use std::process::Stdio;
use std::time::Duration;

use ordered_outbox::Store;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;
use test_support::handler::Handler;
use test_support::program::{Outbox, Ran, TempFile};
use test_support::{Database, eventually, eventually_within};
use tokio::process::Child;

const FILE: &str = r#"
listen = "off"

[service.bank.outbox]
route = { one = "inbox:one", two = "inbox:two", three = "inbox:three" }

[service.bank.inbox]
one = { webhook = "${HANDLER}", require-apply = false }
two = { webhook = "${HANDLER}", require-apply = false }
three = { webhook = "${HANDLER}", require-apply = false }
"#;

/// A message that arrives within a test's timeout was announced by a notification.
const RARE_POLLS: &str = "--poll-interval=60s";

/// The locks by which a listener shows its outboxes.
const LISTENING: &str = "pg_locks WHERE locktype = 'advisory' AND classid = 1868722040 AND granted \
                         AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

struct Service {
    handler: Handler,
    file: TempFile,
    /// Its connections are not named `outbox`, unlike the program's.
    store: Store,
    database: Database,
}

impl Service {
    async fn new() -> Self {
        let database = Database::new().await;
        let store = Store::new(sqlx::PgPool::connect(database.url()).await.unwrap());
        let service = Self { handler: Handler::start(), file: TempFile::new(FILE), store, database };
        let migrated = service.run(&["migrate"]);
        assert_eq!(migrated.code, 0, "{migrated}");
        service
    }

    fn variables(&self) -> [(&'static str, String); 3] {
        [
            ("OUTBOX_CONFIG", self.file.path().to_owned()),
            ("BANK_DATABASE_URL", self.database.url().to_owned()),
            ("HANDLER", self.handler.url()),
        ]
    }

    fn run(&self, args: &[&str]) -> Ran {
        self.variables().iter().fold(Outbox::new(), |outbox, (name, value)| outbox.env(name, value)).run(args)
    }

    /// Returns once all four parts listen.
    async fn start(&self, options: &[&str]) -> Child {
        let mut command = test_support::program::async_command();
        command.args(["run", "--service=bank"]).args(options).envs(self.variables());
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        eventually("all parts listen", || async { self.count(LISTENING).await == 4 }).await;
        child
    }

    async fn number(&self, query: String) -> i64 {
        sqlx::query_scalar(AssertSqlSafe(query)).fetch_one(self.store.pool()).await.unwrap()
    }

    async fn count(&self, rows: &str) -> i64 {
        self.number(format!("SELECT count(*) FROM {rows}")).await
    }

    async fn connections(&self) -> i64 {
        self.count("pg_stat_activity WHERE datname = current_database() AND application_name = 'outbox'").await
    }

    async fn enqueue(&self, inbox: &str, messages: usize) {
        let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
                      SELECT $1, $1 || n, 'Paid', '{}' FROM generate_series(1, $2) AS n";
        sqlx::query(insert).bind(inbox).bind(messages as i32).execute(self.store.pool()).await.unwrap();
    }

    async fn has_done(&self, inbox: &str, messages: i64) {
        let done = format!("{inbox}.outbox WHERE status = 'done'");
        eventually("the inbox has delivered", || async { self.count(&done).await == messages }).await;
    }

    /// Waits until every part sleeps, so that only a notification wakes it.
    async fn sleeps(&self) {
        for schema in ["public", "one", "two", "three"] {
            let asleep = format!("{schema}.outbox_sleep WHERE is_called");
            eventually("the part sleeps", || async { self.count(&asleep).await == 1 }).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_backlog_an_idle_service_keeps_a_connection_for_each_part_and_one_to_listen() {
    // On busy cores, its periodic statements wait for each other, which rightly keeps a second connection.
    test_support::run_alone();
    let service = Service::new().await;
    let _running = service.start(&[]).await;
    // Not by a route, which would keep a connection for a minute.
    let record = |n| {
        let attributes =
            json!({ "MessageGroupId": format!("order-{n}"), "MessageDeduplicationId": format!("shop-{n}") });
        json!({ "messageId": format!("m-{n}"), "body": "{}", "attributes": attributes })
    };
    let records = (1..=50).map(record).collect::<Value>().to_string();
    sqlx::query("SELECT two.outbox_receive($1)").bind(records).execute(service.store.pool()).await.unwrap();
    service.has_done("two", 50).await;
    eventually_within(Duration::from_mins(1), "five are left", || async { service.connections().await == 5 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_listener_wakes_every_part() {
    let service = Service::new().await;
    let _running = service.start(&[RARE_POLLS]).await;
    assert_eq!(service.number(format!("SELECT count(DISTINCT pid) FROM {LISTENING}")).await, 1);
    for inbox in ["one", "two", "three"] {
        service.sleeps().await;
        service.enqueue(inbox, 1).await;
        service.has_done(inbox, 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_part_listens_again_after_the_listener_was_cut() {
    let service = Service::new().await;
    let _running = service.start(&[RARE_POLLS]).await;
    let cut = service.number(format!("SELECT max(pid)::bigint FROM {LISTENING}")).await;
    assert_eq!(service.count(&format!("pg_terminate_backend({cut})")).await, 1);
    let others = format!("{LISTENING} AND pid <> {cut}");
    eventually("all parts listen again", || async { service.count(&others).await == 4 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_whose_statements_hang_delays_no_other() {
    let service = Service::new().await;
    let _running = service.start(&[]).await;
    let mut migration = service.store.pool().begin().await.unwrap();
    sqlx::raw_sql("LOCK TABLE one.outbox").execute(&mut *migration).await.unwrap();
    let waiting = "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    eventually("its statements hang", || async { service.count(waiting).await >= 3 }).await;
    service.enqueue("two", 20).await;
    service.has_done("two", 20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_adds_up_the_parts_and_routes_of_a_service() {
    let service = Service::new().await;
    let limit = format!("ALTER DATABASE {} CONNECTION LIMIT 20", service.database.name());
    sqlx::raw_sql(AssertSqlSafe(limit)).execute(service.store.pool()).await.unwrap();
    let ran = service.run(&["check", "--json"]);
    let report: Value = serde_json::from_str(ran.stdout.lines().last().unwrap()).unwrap();
    let budget = report["checks"].as_array().unwrap().last().unwrap();
    let finding = budget["finding"].as_str().unwrap();
    assert_eq!(budget["state"], "warning", "{ran}");
    assert!(finding.contains("up to 29 connections") && finding.contains("keeps 5 when idle"), "{finding}");
}

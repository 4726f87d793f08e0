//! An application with a ledger, an outbox in `public`, and an inbox in `ledger`.

use std::time::Duration;

use ordered_outbox::service::{Error, ErrorKind, Event, EventType, HandlerError, Outbox, Service};
use ordered_outbox::store::Login;
use ordered_outbox::{DispatcherConfig, NewMessage, Store};
use sqlx::{AssertSqlSafe, Executor as _, PgPool, PgTransaction};
use test_support::program::{self, Ran};
use test_support::{Database, Postgres, WithFunction as _, eventually};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::log::Log;

pub(crate) const STEP: EventType<String> = EventType::new("order", "Step");
pub(crate) const BILLED: EventType<String> = EventType::new("invoice", "Billed");

/// Books the payload, and then does what it says.
pub(crate) async fn book(event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(&event.payload).execute(&mut **tx).await?;
    match event.payload.as_str() {
        "reject" => return Err(HandlerError::permanent("closed account")),
        "commit" => _ = tx.execute("COMMIT").await?,
        "continue" => _ = Outbox::new().enqueue(tx, STEP.message(event.aggregate_id, &"next".to_owned())?).await?,
        _ => {}
    }
    Ok(())
}

pub(crate) fn message(event_type: EventType<String>, value: &str) -> NewMessage {
    event_type.message("a", &value.to_owned()).unwrap()
}

/// For a test in which no call or request may time out, however slow the machine is.
pub(crate) fn without_timeouts(config: &mut DispatcherConfig) {
    config.publish_timeout = Duration::from_mins(5);
    config.lease = Duration::from_mins(15);
}

pub(crate) struct App {
    pub(crate) pool: PgPool,
    pub(crate) database: Database,
}

impl App {
    pub(crate) async fn new() -> Self {
        Self::of(Database::with_inbox(Postgres::Latest).await).await
    }

    pub(crate) async fn of(database: Database) -> Self {
        let app = Self::connected_to(database).await;
        app.sql("CREATE TABLE entries (position int GENERATED ALWAYS AS IDENTITY, value text)").await;
        app.sql("GRANT INSERT ON entries TO PUBLIC").await;
        app
    }

    /// For a database that has the ledger already.
    pub(crate) async fn connected_to(database: Database) -> Self {
        Self { pool: PgPool::connect(database.url()).await.unwrap(), database }
    }

    pub(crate) fn service(&self) -> Service {
        Service::new("shop", self.pool.clone()).on(STEP, book)
    }

    pub(crate) fn consumer(&self) -> Service {
        self.service().inbox_schema("ledger")
    }

    pub(crate) async fn enqueue(&self, messages: impl IntoIterator<Item = NewMessage>) -> Vec<i64> {
        let mut tx = self.pool.begin().await.unwrap();
        let ids = Outbox::new().enqueue_many(&mut tx, messages).await.unwrap();
        tx.commit().await.unwrap();
        ids
    }

    pub(crate) async fn steps(&self, values: &[&str]) -> Vec<i64> {
        self.enqueue(values.iter().map(|value| message(STEP, value))).await
    }

    pub(crate) async fn sql(&self, sql: &str) {
        self.pool.execute(AssertSqlSafe(sql)).await.unwrap();
    }

    pub(crate) async fn texts(&self, sql: &str) -> Vec<String> {
        sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(&self.pool).await.unwrap()
    }

    pub(crate) async fn entries(&self) -> Vec<String> {
        self.texts("SELECT value FROM entries ORDER BY position").await
    }

    /// Waits until the messages of this schema have these statuses.
    pub(crate) async fn reaches(&self, schema: &str, statuses: &[&str]) {
        let query = format!("SELECT status FROM {schema}.outbox ORDER BY id");
        eventually(&format!("{schema} has {statuses:?}"), || async { self.texts(&query).await == statuses }).await;
    }

    /// A shutdown waits only a second for the release of its route lease, which a slow machine can exceed.
    pub(crate) async fn expire_route_leases(&self, schema: &str, condition: &str) {
        self.sql(&format!("DELETE FROM {schema}.outbox_destination WHERE kind = 'dispatcher' AND {condition}")).await;
    }

    /// Installs an inbox with the schema of 0.9.0.
    pub(crate) async fn install_released_inbox(&self, schema: &str) {
        self.sql(&format!("CREATE SCHEMA {schema}")).await;
        let url = self.database.url().to_owned();
        let store = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema(schema), 1).await.unwrap();
        test_support::migrate_to(&store, 52).await;
        let mark = concat!("DO $$ BEGIN\n", include_str!("../../src/schema/inbox/mark.sql"), "END $$");
        store.pool().execute(mark).await.unwrap();
        store.pool().close().await;
    }

    /// The lease of a running service of 0.9.0, which records its name nowhere else.
    pub(crate) async fn lease_as_released_service(&self, schema: &str, service: &str) {
        self.sql(&format!(
            "INSERT INTO {schema}.outbox_destination (kind, name, reported_by, routes, routes_until, service)
             VALUES ('dispatcher', '{service}', '{service}', '{{}}', now() + interval '1 hour', '{service}')"
        ))
        .await;
    }

    /// Runs a command of the program, given as words.
    pub(crate) fn run(&self, command: &str) -> Ran {
        program::Outbox::on(&self.database).with_aws().run(&command.split(' ').collect::<Vec<_>>())
    }
}

pub(crate) struct Started {
    stop: CancellationToken,
    task: JoinHandle<Result<(), Error>>,
}

impl Started {
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        self.task.await.unwrap().unwrap();
    }
}

/// Migrates and runs it.
pub(crate) async fn start(service: Service) -> Started {
    service.migrate().await.unwrap();
    let stop = CancellationToken::new();
    let running = service.run(stop.clone().cancelled_owned());
    Started { task: tokio::spawn(async { running.await.inspect_err(|error| eprintln!("{error}")) }), stop }
}

/// The error of a start that must fail on a mistake.
pub(crate) async fn refusal(service: Service) -> String {
    let error = service.run(tokio::time::sleep(Duration::from_mins(1))).await.expect_err("it has started");
    assert_eq!(error.kind(), ErrorKind::Configuration, "{error}");
    error.to_string()
}

/// Migrates and starts it, and stops it once it is past all checks. Call it on a runtime with one thread.
pub(crate) async fn start_and_stop(service: Service) -> Result<(), Error> {
    service.migrate().await?;
    let (log, _logging) = Log::start();
    service.run(eventually("it has started", || async { log.text().contains("the service is dispatching") })).await
}

#[track_caller]
pub(crate) fn assert_has(text: &impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

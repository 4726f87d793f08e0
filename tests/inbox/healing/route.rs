//! A direct route to the inbox `ledger` in the database `bank`. A clone of that database stands in for a backup.

use std::process::Stdio;

use ordered_outbox::Store;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use test_support::program::{Outbox, Ran};
use test_support::running::Running;
use test_support::{Database, Postgres, eventually, execute, seed};
use tokio::process::Child;

use crate::fixture::assert_has;

pub(super) const DRAIN: &str = "run --drain --route=order=inbox:ledger@bank";
pub(super) const HOLD: &str = "hold --destination=inbox:ledger@bank --reason=test";
pub(super) const UNHOLD: &str = "unhold --destination=inbox:ledger@bank";

pub(super) struct Route {
    pub(super) outbox: Store,
    /// The URL that commands get for the producer, whose database also has an inbox `ledger`.
    pub(super) shop: String,
    /// The URL that commands get for the consumer. Assigning a backup to it is a failover.
    pub(super) bank: String,
    /// The producer's is the first.
    databases: Vec<Database>,
}

impl Route {
    /// To a database that the test owns. No dispatcher has run.
    pub(super) async fn to(bank: &str) -> Self {
        Self::between(Database::with_inbox(Postgres::Latest).await, bank).await
    }

    pub(super) async fn between(producer: Database, bank: &str) -> Self {
        Self {
            outbox: producer.store().await,
            shop: producer.url().to_owned(),
            bank: bank.to_owned(),
            databases: vec![producer],
        }
    }

    /// No dispatcher has run.
    pub(super) async fn unused() -> Self {
        let (mut route, bank) = tokio::join!(Self::to(""), Database::with_inbox(Postgres::Latest));
        route.bank = route.keep(bank);
        route
    }

    /// The inbox has Placed.
    pub(super) async fn new() -> Self {
        let route = Self::unused().await;
        route.send(&["Placed"]).await;
        route
    }

    /// The inbox has Placed, and has lost Paid and Packed. No dispatcher has noticed.
    pub(super) async fn after_a_loss() -> Self {
        let mut route = Self::new().await;
        route.lose(&["Paid", "Packed"]).await;
        route
    }

    /// Sends these, and fails over to a backup without them. Returns the former URL.
    pub(super) async fn lose(&mut self, event_types: &[&str]) -> String {
        let backup = self.backup().await;
        self.send(event_types).await;
        std::mem::replace(&mut self.bank, backup)
    }

    /// The URL of a clone of the consumer's database. No dispatcher may be running.
    pub(super) async fn backup(&mut self) -> String {
        let bank = self.databases.iter().find(|database| database.url() == self.bank).unwrap();
        let backup = bank.physical_copy().await;
        self.keep(backup)
    }

    /// Keeps a database until the end of the test, and returns its URL.
    pub(super) fn keep(&mut self, database: Database) -> String {
        let url = database.url().to_owned();
        self.databases.push(database);
        url
    }

    /// Gives the inbox a new server key and loses nothing, like a restart.
    pub(super) async fn change_key(&self) {
        sql(&self.bank, "VACUUM FULL ledger.outbox_watermark").await;
    }

    /// Lets this SQL interval pass in all databases, including the backups.
    pub(super) async fn age(&self, period: &str) {
        for database in &self.databases {
            sql(database.url(), &include_str!("age.sql").replace("PERIOD", period)).await;
        }
    }

    /// Changes the producer's rows without its triggers.
    pub(super) async fn rewrite(&self, statement: &str) {
        sql(&self.shop, &format!("SET session_replication_role = replica; {statement}")).await;
    }

    /// Enqueues these for the order `a`, and drains the outbox.
    pub(super) async fn send(&self, event_types: &[&str]) {
        seed(&self.outbox, &event_types.iter().map(|name| ("a", *name)).collect::<Vec<_>>()).await;
        self.ok(DRAIN);
    }

    #[track_caller]
    pub(super) fn drain(&self, options: &str) {
        self.ok(&format!("{DRAIN} {options}"));
    }

    pub(super) fn program(&self) -> Outbox {
        Outbox::new().env("DATABASE_URL", &self.shop).env("BANK_DATABASE_URL", &self.bank)
    }

    #[track_caller]
    pub(super) fn ok(&self, command: &str) -> Ran {
        succeed(self.program(), command)
    }

    #[track_caller]
    pub(super) fn ok_in_inbox(&self, command: &str) -> Ran {
        succeed(Outbox::new().env("DATABASE_URL", &self.bank).env("OUTBOX_SCHEMA", "ledger"), command)
    }

    /// Runs a dispatcher until it is dropped.
    pub(super) fn start(&self, options: &str) -> Child {
        test_support::program::async_command()
            .args(DRAIN.split(' ').filter(|word| *word != "--drain"))
            .args(["--listen=off", "--log=off", "--breaker-cap=1s"])
            .args(options.split_whitespace())
            .envs([("DATABASE_URL", &self.shop), ("BANK_DATABASE_URL", &self.bank)])
            .stdout(Stdio::null())
            .spawn()
            .unwrap()
    }

    pub(super) async fn sampler(&self) -> Sampler {
        let options = ["--route=card=inbox:ledger", "--sample-interval=100ms", "--log=off"];
        Sampler(Running::begin(&self.databases[0], &options).await)
    }

    pub(super) async fn stored(&self) -> String {
        stored(&self.bank).await
    }

    /// Waits until this query on the outbox returns a row.
    pub(super) async fn until(&self, query: &'static str) {
        eventually(query, || async { execute(&self.outbox, query).await > 0 }).await;
    }

    /// Waits for the last of these event types, and then expects exactly these.
    pub(super) async fn until_stored(&self, expected: &str) {
        let last = expected.rsplit(' ').next().unwrap();
        let bank = Store::connect(&self.bank, 1).await.unwrap();
        let query = || sqlx::query("SELECT FROM ledger.outbox WHERE event_type = $1").bind(last);
        eventually(expected, || async { query().fetch_optional(bank.pool()).await.unwrap().is_some() }).await;
        bank.pool().close().await;
        assert_eq!(self.stored().await, expected);
    }

    /// Why the inbox waits, or else `behind` or `current`.
    pub(super) async fn state(&self) -> String {
        let query = "SELECT coalesce(waits_for, CASE WHEN behind_since IS NULL THEN 'current' ELSE 'behind' END)
                     FROM outbox_direct_consumer WHERE inbox = 'inbox:ledger@bank'";
        sqlx::query_scalar(query).fetch_one(self.outbox.pool()).await.unwrap()
    }

    /// The number of messages of each audited loss.
    pub(super) async fn losses(&self) -> Vec<String> {
        let query = "SELECT after ->> 'messages' FROM outbox_audit WHERE action = 'heal' ORDER BY id";
        sqlx::query_scalar(query).fetch_all(self.outbox.pool()).await.unwrap()
    }

    /// Sends Sent under the strictest limit, and expects neither a wait nor an audited loss.
    pub(super) async fn assert_goes_on(&self, expected: &str) {
        seed(&self.outbox, &[("a", "Sent")]).await;
        self.drain("--heal-limit=0");
        assert_eq!(self.state().await, "current");
        assert_eq!(self.stored().await, expected);
        assert_eq!(self.losses().await, [""; 0]);
    }
}

/// A dispatcher of another route, which exports the metrics of this one from the tables.
pub(super) struct Sampler(Running);

impl Sampler {
    pub(super) async fn until(&self, metric: &str, is_expected: impl Fn(f64) -> bool) {
        let series = format!("{metric}{{queue=\"inbox:ledger@bank\"}} ");
        eventually(metric, || async {
            self.0.metrics().await.lines().filter_map(|line| line.strip_prefix(&series)?.parse().ok()).any(&is_expected)
        })
        .await;
    }

    pub(super) async fn until_equal(&self, metric: &str, expected: u32) {
        self.until(metric, |value| value.total_cmp(&expected.into()).is_eq()).await;
    }
}

#[track_caller]
pub(super) fn succeed(program: Outbox, command: &str) -> Ran {
    let ran = program.run(&command.split(' ').collect::<Vec<_>>());
    assert_has(&ran, "exit 0");
    ran
}

/// A connection that has run these statements.
pub(super) async fn session(url: &str, statements: &str) -> PgConnection {
    let mut connection = PgConnection::connect(url).await.unwrap();
    sqlx::raw_sql(AssertSqlSafe(statements)).execute(&mut connection).await.unwrap();
    connection
}

/// Keeps no connection, since a database with one cannot be cloned.
pub(super) async fn sql(url: &str, statements: &str) {
    session(url, statements).await.close().await.unwrap();
}

/// The event types in the inbox of this database, in order. A gate has its error behind it.
pub(super) async fn stored(url: &str) -> String {
    let mut connection = PgConnection::connect(url).await.unwrap();
    let query = sqlx::query_scalar("SELECT concat(event_type, last_error) FROM ledger.outbox ORDER BY id");
    let stored: Vec<String> = query.fetch_all(&mut connection).await.unwrap();
    connection.close().await.unwrap();
    stored.join(" ")
}

//! A dedicated PostgreSQL server with a ledger, and an outbox or an inbox.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;
use test_support::server::{self, Server};

use crate::entries::{self, Entry, LEDGER};

/// Only processes crash, so fsync would change nothing. Asynchronous commits are still lost.
const CONFIGURATION: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
fsync = off
";

pub(crate) struct Database {
    server: Arc<Server>,
    pub(crate) schema: &'static str,
    pub(crate) url: String,
    pub(crate) pool: PgPool,
}

pub(crate) fn pool(url: &str) -> PgPool {
    PgPoolOptions::new().max_connections(20).acquire_timeout(Duration::from_secs(30)).connect_lazy(url).unwrap()
}

impl Database {
    pub(crate) async fn start(schema: &'static str, migrate: &[&str]) -> Self {
        let shared = test_support::Postgres::Latest.url();
        let programs = server::programs_of(&shared).await.or_else(server::installed);
        let server = Server::create(programs.expect("PostgreSQL is not installed: run `make tools`"));
        server.write("postgresql.conf", CONFIGURATION);
        server.start();
        let url = format!("postgres://outbox@127.0.0.1:{}/postgres", server.port());
        let database = Self { server: Arc::new(server), schema, pool: pool(&url), url };
        database.run(migrate).await.unwrap();
        sqlx::query(LEDGER).execute(&database.pool).await.unwrap();
        database
    }

    /// The same outbox with a second ledger. Its sessions find both in the outbox's schema.
    pub(crate) async fn with_second_ledger(&self) -> Self {
        let url = format!("{}?options=-csearch_path%3D{}", self.url, self.schema);
        let database = Self { server: Arc::clone(&self.server), schema: self.schema, pool: pool(&url), url };
        sqlx::query(LEDGER).execute(&database.pool).await.unwrap();
        database
    }

    pub(crate) fn port(&self) -> u16 {
        self.server.port()
    }

    /// Stops or starts the server without blocking other faults.
    pub(crate) async fn control(&self, action: fn(&Server)) {
        let server = Arc::clone(&self.server);
        tokio::task::spawn_blocking(move || action(&server)).await.unwrap();
    }

    /// A server with this one's data as they are now. It does not run.
    pub(crate) async fn copy(&self, make: fn(&Server) -> Server) -> Server {
        let server = Arc::clone(&self.server);
        tokio::task::spawn_blocking(move || make(&server)).await.unwrap()
    }

    /// Starts the copy at the address of the server, which is stopped.
    pub(crate) async fn replace(&mut self, copy: Server) {
        self.server = Arc::new(copy.at_port(self.port()));
        self.control(Server::start).await;
    }

    /// The program `outbox`, on this database. `PROGRAM` names another build of it.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let program = std::env::var("PROGRAM").ok().filter(|path| !path.is_empty());
        let mut command = Command::new(program.as_deref().unwrap_or(test_support::program::path()));
        command.args(args).env("OUTBOX_SCHEMA", self.schema);
        command.env("DATABASE_URL", &self.url).env_remove("DATABASE_URL_FILE");
        command
    }

    pub(crate) async fn run(&self, args: &[&str]) -> Result<(), String> {
        let output = tokio::process::Command::from(self.command(args)).kill_on_drop(true).output().await.unwrap();
        if output.status.success() {
            return Ok(());
        }
        let text = [output.stdout, output.stderr].concat();
        Err(format!("`outbox {} --schema {}` failed: {}", args.join(" "), self.schema, String::from_utf8_lossy(&text)))
    }

    pub(crate) async fn ledger(&self) -> Vec<Entry> {
        entries::read(&self.pool).await
    }

    pub(crate) async fn has(&self, entry: Entry) -> sqlx::Result<bool> {
        let query = sqlx::query_scalar("SELECT EXISTS (SELECT FROM ledger WHERE (account, sequence) = ($1, $2))");
        query.bind(entry.account).bind(entry.sequence).fetch_one(&self.pool).await
    }

    /// The id, entry and cause of each dead message, unless its aggregate waits for a predecessor.
    pub(crate) async fn gates(&self) -> sqlx::Result<Vec<(i64, Entry, String)>> {
        let schema = self.schema;
        let query = format!(
            "SELECT id, payload #>> '{{}}', last_error FROM {schema}.outbox
             WHERE status = 'dead' AND aggregate_id NOT IN (SELECT aggregate_id FROM {schema}.outbox_wait)"
        );
        let rows: Vec<(i64, String, String)> = sqlx::query_as(sqlx::AssertSqlSafe(query)).fetch_all(&self.pool).await?;
        Ok(rows.into_iter().map(|(id, entry, cause)| (id, serde_json::from_str(&entry).unwrap(), cause)).collect())
    }

    /// The id, status and last error of each message that is not done.
    pub(crate) async fn unfinished(&self) -> sqlx::Result<Vec<(i64, String, String)>> {
        let query = format!(
            "SELECT id, status, coalesce(last_error, '') FROM {}.outbox WHERE status <> 'done' ORDER BY id",
            self.schema
        );
        sqlx::query_as(sqlx::AssertSqlSafe(query)).fetch_all(&self.pool).await
    }
}

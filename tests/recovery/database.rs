//! PostgreSQL servers of a test's own, with the outbox in them.

use std::path::PathBuf;
use std::sync::Arc;

use ordered_outbox::Store;
use tokio::task::spawn_blocking;

use test_support::server::{Server, installed, programs_of};

const CONF: &str = "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off\n";

/// No commit is confirmed before the standby has it.
const WITH_STANDBY: &str = "synchronous_standby_names = '*'\n";

/// `dispatcher` needs its password, nobody else needs any.
const HBA: &str = "host all dispatcher 127.0.0.1/32 scram-sha-256\n\
                   host all,replication all 127.0.0.1/32 trust\n";

/// Stopped and removed with this value.
pub(crate) struct Database(Arc<Server>);

/// The database at this port of 127.0.0.1, for the administrator.
pub(crate) fn url(port: u16) -> String {
    format!("postgres://outbox@127.0.0.1:{port}/postgres")
}

/// `None` if PostgreSQL runs in a container and is not installed here.
async fn programs() -> Option<PathBuf> {
    let programs = programs_of(&test_support::Postgres::Latest.url()).await.or_else(installed);
    assert!(
        programs.is_some() || std::env::var_os("CI").is_none(),
        "no PostgreSQL is installed: apt-get install postgresql"
    );
    programs
}

impl Database {
    /// With the outbox in it.
    pub(crate) async fn start() -> Option<Self> {
        let database = Self::run(Server::create(programs().await?), CONF).await;
        database.migrate().await;
        Some(database)
    }

    /// One, and another that has every commit of it.
    pub(crate) async fn start_with_standby() -> Option<(Self, Self)> {
        let primary = Self::run(Server::create(programs().await?), &format!("{CONF}{WITH_STANDBY}")).await;
        let standby = Self::run(primary.0.standby(), CONF).await;
        primary.migrate().await;
        Some((primary, standby))
    }

    async fn run(server: Server, conf: &str) -> Self {
        server.write("postgresql.conf", conf);
        server.write("pg_hba.conf", HBA);
        let database = Self(Arc::new(server));
        database.start_again().await;
        database
    }

    async fn migrate(&self) {
        let store = Store::connect(&self.url(), 1).await.unwrap();
        store.migrate().await.unwrap();
        // what became of each row, for whoever has to find out why
        sqlx::raw_sql(include_str!("../chaos/history.sql")).execute(store.pool()).await.unwrap();
        store.close().await;
    }

    pub(crate) fn port(&self) -> u16 {
        self.0.port()
    }

    /// For the administrator.
    pub(crate) fn url(&self) -> String {
        url(self.port())
    }

    /// At once, as a crash does.
    pub(crate) async fn crash(&self) {
        self.aside(Server::stop).await;
    }

    /// In order.
    pub(crate) async fn shut_down(&self) {
        self.aside(Server::shut_down).await;
    }

    pub(crate) async fn start_again(&self) {
        self.aside(Server::start).await;
    }

    /// Makes a standby take writes.
    pub(crate) async fn promote(&self) {
        self.aside(Server::promote).await;
    }

    /// Others continue meanwhile.
    async fn aside(&self, act: fn(&Server)) {
        let server = Arc::clone(&self.0);
        spawn_blocking(move || act(&server)).await.unwrap();
    }
}

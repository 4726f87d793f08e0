//! The consumer has a server of its own, which is replaced while two dispatchers run.

use sqlx::{Connection as _, PgConnection};
use test_support::server::{self, Server};
use test_support::wait::STALL_TIMEOUT;
use test_support::{eventually_within, execute, seed};
use tokio::process::Child;

use super::route::{Route, sql};

fn url(server: &Server) -> String {
    format!("postgres://outbox@127.0.0.1:{}/postgres", server.port())
}

struct Bank {
    _dispatchers: [Child; 2],
    route: Route,
    server: Server,
}

impl Bank {
    /// The inbox has Placed.
    async fn new(options: &str) -> Self {
        let shared = test_support::Postgres::Latest.url();
        let programs = server::programs_of(&shared).await.or_else(server::installed);
        let server = Server::create(programs.expect("PostgreSQL is not installed: run `make tools`"));
        server.write("postgresql.conf", "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off");
        server.start();
        let route = Route::to(&url(&server)).await;
        route.ok_in_inbox("migrate --inbox");
        let bank = Self { _dispatchers: [route.start(options), route.start(options)], route, server };
        bank.route.until("SELECT FROM outbox_direct_consumer WHERE server_key IS NOT NULL").await;
        bank.send("Placed", "Placed").await;
        bank
    }

    async fn send(&self, event_type: &str, expected: &str) {
        seed(&self.route.outbox, &[("a", event_type)]).await;
        self.route.until_stored(expected).await;
        self.route.until("SELECT FROM outbox HAVING every(status = 'done')").await;
        self.route.until("SELECT FROM outbox_direct_consumer WHERE behind_since IS NULL").await;
    }

    /// One that gets no further commit.
    fn standby(&self) -> Server {
        let standby = self.server.standby();
        standby.write("postgresql.auto.conf", "");
        standby
    }

    /// A base backup that starts without a promotion, so it has the original's timeline and oids.
    async fn copy(&self) -> Server {
        let copy = self.standby();
        copy.start();
        let mut connection = PgConnection::connect(&url(&copy)).await.unwrap();
        let folder: String = sqlx::query_scalar("SHOW data_directory").fetch_one(&mut connection).await.unwrap();
        copy.shut_down();
        std::fs::remove_file(format!("{folder}/standby.signal")).unwrap();
        copy
    }

    fn replace_with(&mut self, next: Server) {
        self.server.stop();
        self.server = next.at_port(self.server.port());
        self.server.start();
    }

    async fn assert_heals(&self) {
        self.send("Sent", "Placed Paid Sent").await;
        assert_eq!(self.route.losses().await, ["1"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_promoted_standby_heals() {
    let mut bank = Bank::new("").await;
    let standby = bank.standby();
    bank.send("Paid", "Placed Paid").await;
    bank.replace_with(standby);
    bank.server.promote();
    bank.assert_heals().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_standby_is_not_compared_before_its_promotion() {
    let mut bank = Bank::new("").await;
    let standby = bank.standby();
    bank.send("Paid", "Placed Paid").await;
    bank.replace_with(standby);
    seed(&bank.route.outbox, &[("a", "Sent")]).await;
    bank.route.until("SELECT FROM outbox_direct_consumer WHERE trouble LIKE '%read-only%'").await;
    assert_eq!(bank.route.losses().await, [""; 0]);
    bank.server.promote();
    bank.route.until_stored("Placed Paid Sent").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_restored_dump_heals_once_it_is_confirmed() {
    let mut bank = Bank::new("").await;
    let restored = bank.server.restored_from_dump();
    bank.send("Paid", "Placed Paid").await;
    bank.replace_with(restored);

    seed(&bank.route.outbox, &[("a", "Sent")]).await;
    bank.route.until("SELECT FROM outbox_direct_consumer WHERE trouble LIKE '%neither sends nor receives%'").await;
    bank.route.until_stored("Placed").await;

    sql(&bank.route.bank, "SELECT ledger.outbox_confirm_original('ann', 'restored', NULL)").await;
    bank.route.until_stored("Placed Paid Sent").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_copy_of_the_files_heals() {
    let mut bank = Bank::new("").await;
    let copy = bank.copy().await;
    bank.send("Paid", "Placed Paid").await;
    bank.replace_with(copy);
    bank.assert_heals().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_running_dispatcher_notices_a_loss_without_traffic() {
    let mut bank = Bank::new("").await;
    let copy = bank.copy().await;
    bank.send("Paid", "Placed Paid").await;
    let covers_all = "SELECT FROM outbox_direct_consumer WHERE watermark > (SELECT max(done_at) FROM outbox)";
    bank.route.until(covers_all).await;
    bank.replace_with(copy);
    let is_noticed =
        || async { execute(&bank.route.outbox, "SELECT FROM outbox_audit WHERE action = 'heal'").await > 0 };
    // An idle dispatcher looks every 30 s.
    eventually_within(2 * STALL_TIMEOUT, "it is noticed", is_noticed).await;
    bank.route.until_stored("Placed Paid").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_crash_is_no_loss() {
    let bank = Bank::new("--heal-limit=0").await;
    bank.server.stop();
    bank.server.start();
    bank.send("Paid", "Placed Paid").await;
    assert_eq!(bank.route.losses().await, [""; 0]);
}

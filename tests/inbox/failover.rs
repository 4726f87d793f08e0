//! The producer fails over to a standby that has a claim, but not what its request has written. P12

use ordered_outbox::Store;
use sqlx::{Connection as _, Executor as _, PgConnection};
use test_support::program::Outbox;
use test_support::server::{self, Server};
use test_support::{eventually, execute, rows, seed};
use tokio::process::Child;

use crate::fixture::{Inbox, assert_has};

/// An outbox with the unsent messages Placed and Paid, and the inbox `mail` in the same database.
struct Producer {
    server: Server,
    url: String,
    outbox: Store,
}

impl Producer {
    async fn new() -> Self {
        let shared = test_support::Postgres::Latest.url();
        let programs = server::programs_of(&shared).await.or_else(server::installed);
        let server = Server::create(programs.expect("PostgreSQL is not installed: run `make tools`"));
        server.write("postgresql.conf", "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off");
        server.start();
        let url = format!("postgres://outbox@127.0.0.1:{}/postgres", server.port());
        let producer = Self { server, outbox: Store::connect(&url, 2).await.unwrap(), url };
        producer.ok("migrate");
        producer.ok("migrate --inbox --schema=mail");
        seed(&producer.outbox, &[("a", "Placed"), ("a", "Paid")]).await;
        producer
    }

    fn ok(&self, command: &str) {
        let ran = Outbox::new().env("DATABASE_URL", &self.url).run(&command.split(' ').collect::<Vec<_>>());
        assert_has(&ran, "exit 0");
    }

    /// No lease expires, so only the dispatcher's own results can move its messages.
    fn dispatch(&self, route: &str, bank_url: &str) -> Child {
        test_support::program::async_command()
            .args(["run", "--listen=off", "--log=off", "--breaker-cap=1s", "--lease=1h", "--publish-timeout=10m"])
            .args(["--route", route])
            .envs([("DATABASE_URL", self.url.as_str()), ("BANK_DATABASE_URL", bank_url)])
            .spawn()
            .unwrap()
    }

    async fn until(&self, query: &'static str) {
        eventually(query, || async { execute(&self.outbox, query).await > 0 }).await;
    }

    /// Copies the database while `blocker` delays the request. Fails over once the request has `written`
    /// a row, and before its result is finalized.
    async fn fail_over(&mut self, blocker: PgConnection, written: &'static str) {
        self.until("SELECT FROM outbox WHERE status = 'processing'").await;
        let standby = self.server.standby().at_port(self.server.port());
        let _delays_results =
            holding(&self.url, "BEGIN; SELECT FROM outbox WHERE status = 'processing' FOR UPDATE").await;
        blocker.close().await.unwrap();
        self.until(written).await;
        self.server.stop();
        standby.write("postgresql.auto.conf", "");
        standby.start();
        standby.promote();
        self.server = standby;
        self.outbox = Store::connect(&self.url, 2).await.unwrap();
    }

    async fn assert_mail_gets_everything(&self) {
        seed(&self.outbox, &[("a", "Sent")]).await;
        self.until("SELECT FROM mail.outbox WHERE event_type = 'Sent'").await;
        let stored = sqlx::query_scalar("SELECT concat(event_type, last_error) FROM mail.outbox ORDER BY id");
        let stored: Vec<String> = stored.fetch_all(self.outbox.pool()).await.unwrap();
        assert_eq!(stored, ["Placed", "Paid", "Sent"]);
        assert!(rows(&self.outbox).await.iter().all(|(.., attempts)| *attempts == 1));
    }
}

async fn holding(url: &str, lock: &'static str) -> PgConnection {
    let mut connection = PgConnection::connect(url).await.unwrap();
    connection.execute(lock).await.unwrap();
    connection
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_message_whose_debt_was_lost_is_owed_again() {
    let (mut producer, bank) = tokio::join!(Producer::new(), Inbox::new());
    producer.ok("hold --destination=inbox:mail --in-advance --reason=test");
    let blocker = holding(bank.database.url(), "BEGIN; LOCK ledger.outbox_received").await;
    let _running = producer.dispatch("order=inbox:mail+inbox:ledger@bank", bank.database.url());
    producer.fail_over(blocker, "SELECT FROM outbox_debt").await;
    producer.until("SELECT FROM outbox WHERE status = 'done' AND event_type = 'Paid'").await;
    producer.ok("unhold --destination=inbox:mail");
    producer.assert_mail_gets_everything().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_message_whose_store_was_lost_is_stored_again() {
    let mut producer = Producer::new().await;
    let blocker = holding(&producer.url, "BEGIN; LOCK mail.outbox_received").await;
    let _running = producer.dispatch("order=inbox:mail", "");
    producer.fail_over(blocker, "SELECT FROM mail.outbox").await;
    producer.assert_mail_gets_everything().await;
}

//! A database that is stopped, silent or behind a pooler.

use std::net::Ipv4Addr;
use std::time::Duration;

use test_support::link::{Link, State};
use test_support::server::free_port;
use test_support::{Database, eventually};
use tokio::process::Command;
use tokio::time::Instant;
use url::Url;

use crate::fixture::{AGGREGATE, ERROR, MESSAGE, cause, dead, gated, pages};
use crate::process::{Client, Console};

/// Below the 5 s after which a probe gives up, with room for a busy machine.
const PROMPT: Duration = Duration::from_secs(4);
const FAR: &str = "/message?outbox=far&id=1";

/// `default` is healthy, and `far` is the same outbox behind the link.
struct Pair {
    console: Console,
    client: Client,
    link: Link,
    _database: Database,
}

impl Pair {
    async fn new(state: State) -> Self {
        let database = gated(1).await;
        let mut url = Url::parse(database.url()).unwrap();
        let link = Link::new(Ipv4Addr::LOCALHOST, url.port().unwrap()).await;
        link.set(state);
        url.set_port(Some(link.address.port())).unwrap();
        let mut command = Console::command(database.url(), &["--connect=default", "--connect=far,url-env=FAR"]);
        let console = Console::spawn(command.env("FAR", url.as_str())).await;
        let client = console.client().await;
        client.until(MESSAGE, ERROR).await;
        if state == State::Open {
            client.until(FAR, ERROR).await;
        }
        Self { console, client, link, _database: database }
    }

    async fn assert_healthy_one_is_served(&self) {
        for page in pages().iter().map(String::as_str).chain(["/search?q=1"]) {
            let started = Instant::now();
            self.client.get(page).await.is(200).lacks("outbox:outbox");
            assert!(started.elapsed() < PROMPT, "{page}: {:?}", started.elapsed());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_database_does_not_delay_another() {
    let it = Pair::new(State::Open).await;
    it.link.set(State::Cut);
    it.assert_healthy_one_is_served().await;
    it.client.until("/", "far is unavailable").await.has("1 blocked aggregate");
    it.client.get(FAR).await.is(503);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_database_does_not_delay_another() {
    let it = Pair::new(State::Open).await;
    it.link.set(State::Stuck);
    it.assert_healthy_one_is_served().await;
    it.client.until("/", "far is unavailable").await.has("1 blocked aggregate");
}

#[tokio::test(flavor = "multi_thread")]
async fn search_does_not_report_absence_from_a_database_that_it_could_not_read() {
    let it = Pair::new(State::Cut).await;
    it.client.get("/search?q=order-9").await.is(503).has("Not searched");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_was_down_at_startup_is_used_once_it_is_up() {
    let it = Pair::new(State::Cut).await;
    it.client.get(FAR).await.is(503);
    it.link.set(State::Open);
    it.client.until(FAR, ERROR).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_is_used_again_after_an_outage() {
    let it = Pair::new(State::Open).await;
    it.link.set(State::Cut);
    it.client.until("/", "far is unavailable").await;
    it.link.set(State::Open);
    it.client.until(&cause("far"), "1 blocked aggregate").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_does_not_wait_for_a_silent_database() {
    let mut it = Pair::new(State::Open).await;
    it.link.set(State::Stuck);
    it.client.get("/").await;
    assert!(it.console.terminate().await.success());
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn it_reads_and_acts_through_pgbouncer_in_transaction_mode() {
    if Command::new("pgbouncer").arg("--version").output().await.is_err() {
        return assert!(std::env::var_os("CI").is_none(), "pgbouncer is missing (Debian: pgbouncer)");
    }
    let (database, port) = (gated(2).await, free_port());
    let mut url = Url::parse(database.url()).unwrap();
    let settings = format!(
        "[databases]\n* = host=127.0.0.1 port={} user={} password={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
         listen_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 2\n",
        url.port().unwrap(),
        url.username(),
        url.password().unwrap()
    );
    let file = test_support::program::TempFile::new(settings);
    let mut pooler = Command::new("pgbouncer");
    if std::os::unix::fs::MetadataExt::uid(&std::fs::metadata(file.path()).unwrap()) == 0 {
        pooler.args(["-u", "nobody"]);
    }
    let _pooler = pooler.args(["-q", file.path()]).kill_on_drop(true).spawn().unwrap();
    eventually("it listens", || async { tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_ok() }).await;
    url.set_port(Some(port)).unwrap();

    let console = Console::start(url.as_str(), &[]).await;
    let client = console.client().await;
    client.until("/", "2 blocked aggregates").await;
    for page in pages() {
        client.get(&page).await.is(200);
    }
    client.submit(&client.get(AGGREGATE).await.form("/hold").because("x")).await.has("Held in default by");
    client.complete(&client.get(&cause("default")).await.form("/bulk").because("x"), 2).await;
    assert!(dead(&database.store().await).await.is_empty());
}

//! What a real `outbox run` does with a signal: what the log, the probes, the rows and the exit code say of it.

use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};

use test_support::running::ask;
use test_support::sqs::Sqs;
use test_support::{Database, eventually, rows, seed};

/// Less than the grace and the publish timeout that would end a process in place of what is tested, and far more than it needs.
const AT_ONCE: Duration = Duration::from_secs(20);

/// An `outbox run`; killed with this value.
struct Process {
    child: Child,
    log: Lines<BufReader<ChildStderr>>,
}

impl Process {
    fn start(database_url: &str, sqs: &Sqs, arguments: &[&str]) -> Self {
        Self::start_by(test_support::program::async_command(), database_url, sqs, arguments)
    }

    fn start_by(mut program: Command, database_url: &str, sqs: &Sqs, arguments: &[&str]) -> Self {
        let mut child = program
            .args(["--json", "run", "--queue-url", &sqs.create("orders.fifo", &[]), "--poll-interval", "50ms"])
            .args(arguments)
            .env("DATABASE_URL", database_url)
            .env("AWS_ENDPOINT_URL", sqs.endpoint())
            .env("OUTBOX_LISTEN", "127.0.0.1:0")
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let log = BufReader::new(child.stderr.take().unwrap()).lines();
        Self { child, log }
    }

    /// The next line of the log that has this text in it.
    async fn tells(&mut self, text: &str) -> Value {
        while let Some(line) = self.log.next_line().await.unwrap() {
            if line.contains(text) {
                return serde_json::from_str(&line).unwrap();
            }
        }
        panic!("it ended without telling `{text}`");
    }

    async fn signal(&self, name: &str) {
        let id = self.child.id().unwrap().to_string();
        assert!(Command::new("kill").args([name, &id]).status().await.unwrap().success());
    }

    /// Its exit code, and the summary that it printed.
    async fn ends_at_once(self) -> (Option<i32>, Value) {
        let ended = tokio::time::timeout(AT_ONCE, self.child.wait_with_output()).await.expect("it ends at once");
        let ended = ended.unwrap();
        (ended.status.code(), serde_json::from_slice(&ended.stdout).unwrap_or_default())
    }
}

/// Ten are in flight and twenty are claimed behind them.
#[tokio::test]
async fn a_stop_waits_for_a_late_broker_and_hands_back_the_rest_and_reports_each_phase_to_log_and_probes() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let store = database.store().await;
    let names: Vec<_> = (0..10).map(|n| format!("order-{n}")).collect();
    seed(&store, &names.iter().flat_map(|name| [(name.as_str(), "e"); 3]).collect::<Vec<_>>()).await;
    let mut door = sqs.hold_next();
    let mut process = Process::start(database.url(), &sqs, &[]);
    let address = process.tells("dispatching").await["listen"].as_str().unwrap().to_owned();
    let get = async |path| {
        let answer = ask(&address, &format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n")).await;
        (answer.status, answer.body)
    };
    door.arrived().await;
    eventually("it is ready", || async { get("/readyz").await == (200, "ok\n".to_owned()) }).await;

    process.signal("-TERM").await;
    assert_eq!(process.tells("stopping: finishing in-flight requests").await["signal"], "SIGTERM");
    assert_eq!(process.tells("stopping: no longer claiming").await["held"], 30);
    assert_eq!(get("/readyz").await, (503, "stopping\n".to_owned()));
    assert_eq!(get("/healthz").await, (200, "ok\n".to_owned()));
    door.open().await;
    let phase = process.tells("stopping: no requests in flight").await;
    assert_eq!((&phase["published"], &phase["handed_back"]), (&10.into(), &20.into()));
    assert!(process.tells("stopping: all results written").await["since_seconds"].is_number());

    let (code, summary) = process.ends_at_once().await;
    assert_eq!((code, &summary["published"], &summary["released"]), (Some(0), &10.into(), &20.into()));
    let after: Vec<_> = rows(&store).await.into_iter().map(|(_, status, attempts)| (status, attempts)).collect();
    let expected =
        [("done", 1), ("pending", 0), ("pending", 0)].map(|(status, attempts)| (status.to_owned(), attempts));
    assert_eq!(after, std::iter::repeat_n(expected, 10).flatten().collect::<Vec<_>>());
}

/// The broker does not answer, and the table is locked.
#[tokio::test]
async fn when_broker_and_database_hang_a_stop_ends_with_its_grace_and_counts_what_is_left_to_the_lease() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let store = database.store().await;
    seed(&store, &[("order-1", "e"), ("order-2", "e")]).await;
    let mut door = sqs.hold_next();
    let mut process = Process::start(database.url(), &sqs, &["--shutdown-grace", "1s", "--publish-timeout", "30s"]);
    door.arrived().await;
    let mut person = store.pool().begin().await.unwrap();
    sqlx::raw_sql("LOCK TABLE outbox").execute(&mut *person).await.unwrap();
    process.signal("-TERM").await;
    let told = process.tells("shutdown did not complete").await;
    assert_eq!(
        told["error"],
        "shutdown did not complete within the grace period of 1s; messages to be retried \
         when their lease expires: 2"
    );
    assert_eq!(process.ends_at_once().await, (Some(1), Value::Null));
    person.rollback().await.unwrap();
    assert!(rows(&store).await.iter().all(|(_, status, _)| status == "processing"));
}

#[tokio::test]
async fn a_second_signal_ends_it_at_once_whatever_is_in_flight() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    let mut door = sqs.hold_next();
    let mut process = Process::start(database.url(), &sqs, &["--publish-timeout", "30s"]);
    door.arrived().await;
    process.signal("-TERM").await;
    process.tells("stopping: no longer claiming").await;
    process.signal("-INT").await;
    process.tells("exiting immediately").await;
    assert_eq!(process.ends_at_once().await, (Some(1), Value::Null));
    assert_eq!(rows(&store).await, [(1, "processing".to_owned(), 1)]);
}

/// A closing terminal sends it twice.
#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Perl")]
async fn sighup_stops_it_gracefully_however_often_it_comes() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    let mut door = sqs.hold_next();
    // The tests themselves may run under nohup.
    let mut program = Command::new("perl");
    program.args(["-e", "$SIG{HUP} = 'DEFAULT'; exec @ARGV", test_support::program::path()]);
    let mut process = Process::start_by(program, database.url(), &sqs, &["--publish-timeout", "30s"]);
    door.arrived().await;
    process.signal("-HUP").await;
    assert_eq!(process.tells("stopping: finishing in-flight requests").await["signal"], "SIGHUP");
    process.signal("-HUP").await;
    door.open().await;
    assert_eq!(process.ends_at_once().await.0, Some(0));
    assert_eq!(rows(&store).await, [(1, "done".to_owned(), 1)]);
}

#[tokio::test]
async fn under_nohup_sighup_stays_ignored() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let mut nohup = Command::new("nohup");
    nohup.arg(test_support::program::path()).stdin(Stdio::null());
    let mut process = Process::start_by(nohup, database.url(), &sqs, &[]);
    process.tells("dispatching").await;
    process.signal("-HUP").await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    eventually("it still sends", || async { rows(&store).await[0].1 == "done" }).await;
    process.signal("-TERM").await;
    assert_eq!(process.tells("stopping: finishing in-flight requests").await["signal"], "SIGTERM");
}

#[tokio::test]
async fn a_signal_while_the_database_is_waited_for_at_the_start_ends_it_in_order() {
    let sqs = Sqs::start();
    let mute = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("postgres://outbox@{}/outbox", mute.local_addr().unwrap());
    let process = Process::start(&url, &sqs, &[]);
    let _asks = mute.accept().await.unwrap();
    process.signal("-TERM").await;
    let (code, summary) = process.ends_at_once().await;
    assert_eq!((code, &summary["claimed"]), (Some(0), &0.into()));
}

#[tokio::test]
async fn a_signal_while_the_database_is_away_ends_it_in_order_if_nothing_is_held() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let mut process = Process::start(database.url(), &sqs, &[]);
    process.tells("dispatching").await;
    let (server, name) = database.url().rsplit_once('/').unwrap();
    let mut admin = PgConnection::connect(&format!("{server}/postgres")).await.unwrap();
    let close = format!(
        "ALTER DATABASE {name} ALLOW_CONNECTIONS false; \
         SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"
    );
    sqlx::raw_sql(AssertSqlSafe(close)).execute(&mut admin).await.unwrap();
    process.tells("claim failed; retrying").await;
    process.signal("-TERM").await;
    assert_eq!(process.ends_at_once().await.0, Some(0));
}

//! The container image, run as an orchestrator runs it: not as root, with nothing to write to, ended by `docker stop`.
//! `make check-image` builds it and runs these.

use std::process::Command;

use test_support::queue::{Queue, Received};
use test_support::{Database, Postgres, eventually, rows};

/// Runs `docker`, which has to succeed; what it printed.
fn docker(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let [printed, told] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(output.status.success(), "{command:?}: {printed}{told}");
    format!("{printed}{told}").trim_end().to_owned()
}

fn image() -> String {
    std::env::var("OUTBOX_IMAGE").expect("OUTBOX_IMAGE is not set: run `make check-image`")
}

/// An outbox that containers share.
struct Outbox {
    database: Database,
    queue: Queue,
}

impl Outbox {
    async fn new() -> Self {
        Self { database: Database::unmigrated(Postgres::Latest).await, queue: Queue::fifo().await }
    }

    /// `outbox` in a container that may do as little as possible. The servers of the tests are on this machine's loopback.
    fn run(&self, options: &[&str], arguments: &[&str]) -> String {
        let mut command = Command::new("docker");
        command
            .args(["run", "--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges", "--network=host"])
            .args(["DATABASE_URL", "OUTBOX_QUEUE_URL", "OUTBOX_LISTEN"].map(|name| format!("--env={name}")))
            .args(["ENDPOINT_URL", "REGION", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"].map(|n| format!("--env=AWS_{n}")))
            .args(options)
            .arg(image())
            .args(arguments)
            .env("DATABASE_URL", self.database.url())
            .env("OUTBOX_QUEUE_URL", self.queue.url())
            .env("OUTBOX_LISTEN", "127.0.0.1:0");
        docker(&mut command)
    }
}

/// A container in the background; removed with this value.
struct Container(String);

impl Container {
    fn docker(&self, arguments: &[&str]) -> String {
        docker(Command::new("docker").args(arguments).arg(&self.0))
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.docker(&["rm", "--force"]);
    }
}

#[tokio::test]
#[ignore = "`make check-image` builds the image"]
async fn it_migrates_checks_enqueues_and_drains_on_a_disk_that_only_reads() {
    let outbox = Outbox::new().await;
    let run = |arguments: &[&str]| outbox.run(&["--rm"], arguments);
    assert_eq!(run(&["--version"]), format!("outbox {}", env!("CARGO_PKG_VERSION")));
    assert!(run(&["migrate"]).starts_with("migrated the schema from version 0 to "));
    assert!(run(&["check"]).contains("permission to send"));
    let message = ["--aggregate-type=order", "--aggregate-id=order-1", "--event-type=OrderPlaced", "--payload={}"];
    run(&[&["enqueue"], &message[..]].concat());
    assert!(run(&["run", "--drain"]).contains("claimed 1: 1 published"));
    let received: Vec<_> = outbox.queue.receive_all().await.iter().map(Received::outbox_id).collect();
    let stored: Vec<_> = rows(&outbox.database.store().await).await.iter().map(|row| row.0).collect();
    assert_eq!(received, stored);
}

#[tokio::test]
#[ignore = "`make check-image` builds the image"]
async fn it_runs_as_a_number_that_is_not_root_and_docker_stop_ends_it_in_order() {
    let outbox = Outbox::new().await;
    outbox.run(&["--rm"], &["migrate"]);
    let container = Container(outbox.run(&["--detach"], &["run"]));
    eventually("it dispatches", || async { container.docker(&["logs"]).contains("dispatching") }).await;
    let processes = docker(Command::new("docker").args(["top", &container.0, "-eo", "pid,uid,gid"]));
    let [.., user, group] = processes.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{processes}") };
    assert_eq!((user, group), ("65532", "65532"));
    container.docker(&["stop"]);
    assert_eq!(container.docker(&["inspect", "--format={{.State.ExitCode}}"]), "0");
}

/// Process 1 of a container ignores every signal that it does not listen for.
#[tokio::test]
#[ignore = "`make check-image` builds the image"]
async fn docker_stop_ends_a_command_that_waits_for_input_and_need_not_kill_it() {
    let outbox = Outbox::new().await;
    outbox.run(&["--rm"], &["migrate"]);
    let container = Container(outbox.run(&["--detach", "--interactive"], &["enqueue", "--stdin"]));
    let store = outbox.database.store().await;
    let sql =
        "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid())";
    eventually("it is connected", || async { sqlx::query_scalar(sql).fetch_one(store.pool()).await.unwrap() }).await;
    container.docker(&["stop", "--time=20"]);
    assert_eq!(container.docker(&["inspect", "--format={{.State.ExitCode}}"]), "143");
}

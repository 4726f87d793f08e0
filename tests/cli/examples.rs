//! The examples do what they say, on LocalStack: each is run as a process of its own.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use test_support::queue::{Queue, localstack};
use test_support::{Database, execute, rows};

/// Cargo puts examples in a folder beside the program.
fn example(name: &str) -> PathBuf {
    Path::new(test_support::program::path()).with_file_name("examples").join(name)
}

/// Ends with its value.
struct Example {
    child: Child,
    lines: std::io::Lines<BufReader<ChildStdout>>,
}

impl Example {
    fn start(name: &str, database: &Database, environment: &[(&str, &str)]) -> Self {
        let mut command = Command::new(example(name));
        command.env("DATABASE_URL", database.url()).env("AWS_ENDPOINT_URL", localstack());
        command.envs(environment.iter().copied()).stdout(Stdio::piped());
        let mut child =
            command.spawn().unwrap_or_else(|error| panic!("{name}: {error}: run `cargo build --examples` first"));
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    fn next_line(&mut self) -> String {
        self.lines.next().expect("it says something").unwrap()
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        let _gone = self.child.kill();
        let _reaped = self.child.wait();
    }
}

fn outbox(database: &Database, args: &[&str]) {
    let mut command = test_support::program::command();
    command.args(args).env("DATABASE_URL", database.url()).env("AWS_ENDPOINT_URL", localstack());
    let ran = command.output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}

fn produce_with_psql(database: &Database) {
    let ran = Command::new("psql").args(["-X", "--file=examples/producer.sql", database.url()]).output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn an_order_goes_from_the_producer_to_the_ledger_of_the_consumer_once_and_in_order() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    produce_with_psql(&database);

    outbox(&database, &["run", "--drain", "--listen=off", "--queue-url", queue.url()]);
    let mut consumer = Example::start("payment_consumer", &database, &[("QUEUE_URL", queue.url())]);
    assert_eq!(consumer.next_line(), "psql-order-1: OrderPlaced 1999");
    assert_eq!(consumer.next_line(), "psql-order-1: PaymentCaptured 1999");

    // a fresh queue does not know the copies, like the same one after five minutes
    execute(&database.store().await, "UPDATE outbox SET status = 'pending', done_at = NULL").await;
    let queue = Queue::fifo().await;
    outbox(&database, &["run", "--drain", "--listen=off", "--queue-url", queue.url()]);
    let mut consumer = Example::start("payment_consumer", &database, &[("QUEUE_URL", queue.url())]);
    let copies = [consumer.next_line(), consumer.next_line()];
    assert!(
        copies.iter().all(|line| line.starts_with("psql-order-1: message ") && line.ends_with(": Duplicate")),
        "{copies:?}"
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn the_producer_for_psql_writes_both_messages_of_its_order() {
    let database = Database::new().await;
    produce_with_psql(&database);
    assert_eq!(events(&database).await, ["psql-order-1 OrderPlaced", "psql-order-1 PaymentCaptured"]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs psycopg")]
async fn the_producer_in_python_writes_both_messages_of_its_order() {
    let database = Database::new().await;
    // the one that a package manager installs for may not be the first
    let has_psycopg = |python: &&str| {
        Command::new(python).args(["-c", "import psycopg"]).output().is_ok_and(|ran| ran.status.success())
    };
    let Some(python) = ["python3", "/usr/bin/python3"].into_iter().find(has_psycopg) else {
        assert!(std::env::var_os("CI").is_none(), "psycopg is missing (Debian: python3-psycopg)");
        return;
    };
    let ran = Command::new(python).arg("examples/producer.py").env("DATABASE_URL", database.url()).output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    assert_eq!(String::from_utf8_lossy(&ran.stdout), "python-order-1: placed and paid, message 2\n");
    assert_eq!(events(&database).await, ["python-order-1 OrderPlaced", "python-order-1 PaymentCaptured"]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn pgbench_writes_a_message_with_each_of_its_transactions() {
    let database = Database::new().await;
    let pgbench = |args: &[&str]| {
        let ran = Command::new("pgbench").args(args).arg(database.url()).output().unwrap();
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    };
    pgbench(&["--initialize", "--quiet"]);
    pgbench(&["--client=4", "--transactions=25", "--file=examples/pgbench.sql"]);
    assert_eq!(rows(&database.store().await).await.len(), 100);
}

async fn events(database: &Database) -> Vec<String> {
    let events = "SELECT aggregate_id || ' ' || event_type FROM outbox ORDER BY id";
    sqlx::query_scalar(events).fetch_all(database.store().await.pool()).await.unwrap()
}

//! Moves between two servers, while producers write and dispatchers send to one queue.

use std::collections::BTreeMap;
use std::process::Stdio;

use ordered_outbox::Store;
use tokio::process::Child;
use tokio::sync::Mutex;

use test_support::program::Outbox;
use test_support::queue::{Queue, localstack};
use test_support::running::Running;
use test_support::server::{Server, installed};
use test_support::{Database, eventually, execute, seed};

const AGGREGATES: [&str; 3] = ["order-0", "order-1", "order-2"];

struct Shard {
    _dispatcher: Child,
    store: Store,
    url: String,
    _server: Server,
}

impl Shard {
    async fn start(queue: &Queue) -> Self {
        let server = Server::create(installed().unwrap());
        server.write("postgresql.auto.conf", "unix_socket_directories = ''\nfsync = off\n");
        server.start();
        let url = format!("postgres://outbox@127.0.0.1:{}/postgres", server.port());
        let store = Store::connect(&url, 5).await.unwrap();
        store.migrate().await.unwrap();
        let mut command = test_support::program::async_command();
        command.args(["run", "--listen=off", "--queue-url", queue.url()]).stderr(Stdio::null());
        command.env("DATABASE_URL", &url).env("AWS_ENDPOINT_URL", localstack());
        Self { _dispatcher: command.spawn().unwrap(), store, url, _server: server }
    }

    async fn unsent(&self) -> u64 {
        execute(&self.store, "SELECT FROM outbox WHERE status <> 'done'").await
    }
}

/// Runs a step for order-0, without blocking the producers.
async fn step(name: &'static str, from: &Shard, to: &Shard, wait: &'static str) -> i32 {
    let program = Outbox::new().env("DATABASE_URL", &from.url).env("TO_DATABASE_URL", &to.url);
    let run = move || program.run(&["move", name, "--aggregate=order-0", "--reason=test", "--wait", wait]);
    let ran = tokio::task::spawn_blocking(run).await.unwrap();
    println!("{ran}");
    ran.code
}

/// The application's state of an aggregate: its shard, and how many events it has written.
type Directory = [Mutex<(usize, usize)>; 3];

async fn write(shards: &[Shard; 2], directory: &Directory, aggregate: usize) {
    let mut entry = directory[aggregate].lock().await;
    seed(&shards[entry.0].store, &[(AGGREGATES[aggregate], &entry.1.to_string())]).await;
    entry.1 += 1;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn an_aggregate_that_moves_there_and_back_arrives_whole_and_in_order() {
    assert!(installed().is_some() || std::env::var_os("CI").is_none(), "no PostgreSQL is installed");
    if installed().is_none() {
        return;
    }
    let queue = Queue::fifo().await;
    // Ids start at the clock, so the first shard has the lower ones.
    let shards = [Shard::start(&queue).await, Shard::start(&queue).await];
    let directory: Directory = [1, 1, 0].map(|shard| Mutex::new((shard, 0)));
    write(&shards, &directory, 0).await;
    let producers = async {
        // Bounded, so that a slow machine does not get ever more to deliver.
        for aggregate in (0..3).cycle().take(300) {
            write(&shards, &directory, aggregate).await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        std::future::pending::<()>().await;
    };
    let moves = async {
        for (from, to) in [(1, 0), (0, 1)] {
            let (old, new) = (&shards[from], &shards[to]);
            assert_eq!(step("start", old, new, "60s").await, 0);
            // The old shard falls behind, as in an outage.
            execute(&old.store, "INSERT INTO outbox_hold VALUES ('aggregate_type', 'order', 'x', 'x')").await;
            write(&shards, &directory, 0).await;
            directory[0].lock().await.0 = to;
            write(&shards, &directory, 0).await;
            assert_eq!(step("finish", old, new, "1s").await, 1);
            execute(&old.store, "DELETE FROM outbox_hold WHERE kind = 'aggregate_type'").await;
            assert_eq!(step("finish", old, new, "60s").await, 0);
        }
        // Stops the producers between two transactions.
        futures::future::join_all(directory.iter().map(Mutex::lock)).await
    };
    let written = tokio::select! {
        () = producers => unreachable!(),
        written = moves => written,
    };
    eventually("all is sent", || async { shards[0].unsent().await + shards[1].unsent().await == 0 }).await;

    // The strictest consumer: one high-water mark per aggregate, whatever the source.
    let mut marks = BTreeMap::new();
    let mut applied = BTreeMap::<_, Vec<usize>>::new();
    for message in queue.receive_all().await {
        let mark = marks.entry(message.group.clone()).or_insert(0);
        if message.outbox_id() > *mark {
            *mark = message.outbox_id();
            applied.entry(message.group).or_default().push(message.attributes["event-type"].1.parse().unwrap());
        }
    }
    for (aggregate, entry) in AGGREGATES.iter().zip(written) {
        assert_eq!(applied[*aggregate], (0..entry.1).collect::<Vec<_>>(), "{aggregate}");
    }
}

#[tokio::test]
async fn a_message_that_waits_for_a_move_shows_in_the_metrics() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let holds = "INSERT INTO outbox_hold (kind, name, reason, held_by, moving_from, moved_to) \
        SELECT 'aggregate', name, 'x', 'x', moving_from, moved_to \
        FROM (VALUES ('a', 's', NULL), ('b', NULL, 's'), ('idle', NULL, 's'), ('plain', NULL, NULL)) \
            AS v (name, moving_from, moved_to)";
    execute(&store, holds).await;
    seed(&store, &[("a", "e"), ("b", "e"), ("plain", "e")]).await;
    let running = Running::start(&database, queue.url()).await;
    eventually("the gauge is 2", || async { running.metrics().await.contains("\noutbox_waiting_moves 2\n") }).await;
}

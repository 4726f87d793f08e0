//! The README's commands and its query work as they are written.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Stdio;

use tempfile::TempDir;
use test_support::queue::Queue;
use test_support::wait::STALL_TIMEOUT;
use test_support::{Database, kill, seed};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

fn blocks(language: &str) -> Vec<String> {
    let readme = std::fs::read_to_string("README.md").unwrap();
    let fenced = readme.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| block.strip_prefix(language)).map(|block| block.trim().to_owned()).collect()
}

/// The two commands of the first screen, a message's way to SQS, and `outbox dev`.
fn shell_blocks() -> [String; 3] {
    blocks("bash").try_into().expect("each shell block of the README needs a test here")
}

/// A checkout as `make demo` leaves it, but with the test's database.
fn checkout(database: &Database) -> TempDir {
    // For root, the PostgreSQL of `outbox dev` runs as another user.
    let folder = tempfile::Builder::new().permissions(std::fs::Permissions::from_mode(0o755)).tempdir().unwrap();
    for name in ["localstack", "target/debug"] {
        std::fs::create_dir_all(folder.path().join(name)).unwrap();
    }
    std::fs::write(folder.path().join("localstack/env"), format!("export DATABASE_URL='{}'", database.url())).unwrap();
    symlink(test_support::program::path(), folder.path().join("target/debug/outbox")).unwrap();
    folder
}

fn shell(checkout: &TempDir, queue: &Queue, script: &str) -> Command {
    let mut shell = Command::new("bash");
    shell.args(["-euc", &script.replace("orders.fifo", queue.name())]).current_dir(checkout);
    shell.env_remove("DATABASE_URL").env("AWS_ENDPOINT_URL", queue.endpoint()).env("OUTBOX_LISTEN", "127.0.0.1:0");
    shell.kill_on_drop(true);
    shell
}

#[tokio::test]
async fn the_commands_deliver_an_orders_messages_in_order() {
    let database = Database::unmigrated(test_support::Postgres::Latest).await;
    let queue = Queue::fifo().await;
    let [_, to_sqs, _] = shell_blocks();
    let output = shell(&checkout(&database), &queue, &to_sqs).output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let received = queue.receive_all().await;
    let received: Vec<_> = received.iter().map(|it| (&*it.group, &*it.attributes["event-type"].1)).collect();
    assert_eq!(received, [("order-42", "OrderPlaced"), ("order-42", "PaymentCaptured")]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn outbox_dev_then_prints_a_new_message_in_the_same_shell() {
    let database = Database::unmigrated(test_support::Postgres::Latest).await;
    let queue = Queue::fifo().await;
    let checkout = checkout(&database);
    let [_, to_sqs, dev] = shell_blocks();
    let mut dev = shell(&checkout, &queue, &format!("{to_sqs}\nexec {dev}")).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    // The first line follows two migrations and the creation of a server.
    let mut next = async || tokio::time::timeout(4 * STALL_TIMEOUT, lines.next_line()).await.unwrap().unwrap().unwrap();
    while !next().await.starts_with("ready") {}

    let url = std::fs::read_to_string(checkout.path().join(".outbox/database-url")).unwrap();
    seed(&ordered_outbox::Store::connect(url.trim(), 1).await.unwrap(), &[("order-43", "OrderShipped")]).await;
    while !next().await.contains("OrderShipped") {}

    // A kill would leave its server running.
    Command::new("kill").args(["-INT", &dev.id().unwrap().to_string()]).status().await.unwrap();
    dev.wait().await.unwrap();
}

#[tokio::test]
async fn the_order_rule_selects_only_heads_that_are_not_behind_a_gate() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("gated", "1"), ("gated", "2")]).await;
    kill(&store, |_| "refused".to_owned()).await;
    seed(&store, &[("a", "3"), ("a", "4"), ("b", "5")]).await;
    let query = sqlx::query_scalar::<_, i64>(sqlx::AssertSqlSafe(blocks("sql").remove(0)));
    assert_eq!(query.fetch_all(store.pool()).await.unwrap(), [3, 5]);
}

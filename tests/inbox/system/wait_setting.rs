//! `migrate` stores whether an inbox waits for predecessors.

use test_support::program::{Outbox, TempFile};

use super::{FILE, System};
use crate::fixture::assert_has;

async fn is_waiting(system: &System) -> bool {
    let query = sqlx::query_scalar("SELECT waits_for_predecessors FROM ledger.outbox_identity");
    query.fetch_one(system.bank.database.store().await.pool()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_inbox_keeps_the_option_until_another_is_passed() {
    let system = System::new("").await;
    for (option, expected) in [
        ("--log=info", true),
        ("--wait-for-predecessors=false", false),
        ("--log=info", false),
        ("--wait-for-predecessors", true),
    ] {
        let ran = Outbox::on(&system.bank.database).run(&["migrate", "--inbox", "--schema=ledger", option]);
        assert_eq!((ran.code, is_waiting(&system).await), (0, expected), "{ran}");
        assert_eq!(ran.stdout.contains("it does not wait for predecessors"), !expected, "{ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_without_the_key_means_the_default() {
    let mut system = System::new("wait-for-predecessors = false").await;
    system.ok("migrate");
    system.ok("check");
    assert!(!is_waiting(&system).await);

    system.file = TempFile::new(FILE);
    assert_has(&system.run("check"), "bank.ledger has another `wait-for-predecessors` than the file says");
    system.ok("migrate");
    assert!(is_waiting(&system).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_script_sets_it_too() {
    let system = System::new("wait-for-predecessors = false").await;
    system.bank.sql(&system.ok("migrate --print --service=bank.ledger").stdout).await;
    assert!(!is_waiting(&system).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_a_taken_over_queue_until_a_migration_has_declared_it() {
    let system = System::new("taken-over-queue = ['former.fifo']").await;
    system.ok("migrate");
    system.ok("check");

    system.bank.sql("UPDATE ledger.outbox_identity SET taken_over_queues = '{}'").await;

    assert_has(&system.run("check"), "bank.ledger has another `taken-over-queue` than the file says");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_of_a_taken_over_queue_that_the_inbox_does_not_read() {
    let system = System::new("queue-url = 'http://127.0.0.1:1/1/orders.fifo'\ntaken-over-queue = 'order.fifo'").await;
    system.ok("migrate");

    let ran = system.program().with_aws().run(&["check", "--service=bank.ledger"]);

    assert_has(&ran, "bank.ledger does not read order.fifo: correct its `taken-over-queue`");
}

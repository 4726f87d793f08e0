//! `restore` continues from an inbox that has lost more than heals by itself (P13).

use std::process::Stdio;

use tokio::process::Child;

use crate::chain::{Chain, ROUTE, count, enqueue, numbers, outbox, restored, sql};
use crate::service::{Service, run, succeed, wait_until};

const INBOX: &str = "ledger.outbox";
const WAITING: &str = "outbox_direct_consumer WHERE waits_for IS NOT NULL";
const APPROVED: &str = "ledger.outbox_watermark WHERE approved_key IS NOT NULL";

impl Chain {
    /// A dispatcher that waits after any loss.
    fn dispatch(&self, producer: &Service) -> Child {
        let words = format!("run --queue-url {ROUTE} --heal-limit 0 --listen off --log off");
        self.command(producer, &words).stdout(Stdio::null()).spawn().unwrap()
    }

    /// Sends one message, and returns once the watermark covers it.
    async fn send_tracked(&self, producer: &Service, aggregate_type: &str, number: i32) {
        enqueue(producer, aggregate_type, number..=number).await;
        let dispatcher = self.dispatch(producer);
        let covered = "outbox_direct_consumer WHERE watermark > ALL (SELECT done_at FROM outbox)";
        wait_until("the watermark advances", async || count(producer, covered).await == 1).await;
        stop(dispatcher).await;
    }

    async fn dispatch_until_it_waits(&self, producer: &Service) -> Child {
        let dispatcher = self.dispatch(producer);
        wait_until("the inbox waits", async || count(producer, WAITING).await == 1).await;
        dispatcher
    }

    /// The inbox gets exactly these messages, in order, and without a gate.
    async fn assert_receives(&self, expected: impl IntoIterator<Item = i32>) {
        let expected = Vec::from_iter(expected);
        wait_until("the route resumes", async || numbers(&self.billing, INBOX).await.len() >= expected.len()).await;
        assert_eq!(numbers(&self.billing, INBOX).await, expected);
        assert_eq!(count(&self.billing, "ledger.outbox WHERE status = 'dead'").await, 0);
    }

    /// The exit code and the output.
    async fn reconcile_billing(&self, options: &str) -> (i32, String) {
        let mut command = self.orders.command(&format!("reconcile --consumer-schema ledger {options}"));
        let output = run(command.env("CONSUMER_DATABASE_URL", self.billing.database.url())).await;
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }
}

/// A killed dispatcher would keep its leases.
async fn stop(mut dispatcher: Child) {
    succeed(tokio::process::Command::new("sh").arg("-c").arg(format!("kill {}", dispatcher.id().unwrap()))).await;
    dispatcher.wait().await.unwrap();
}

/// Billing is back from a dump with orders 1 and 2, and lacks 3 and 4. Order 1 was purged before the dump.
async fn restored_from_a_dump() -> Option<Chain> {
    let mut chain = Chain::new().await;
    chain.order(1..=1).await;
    chain.orders.ok("purge --older-than 0s").await;
    chain.send_tracked(&chain.orders, "order", 2).await;
    let dump = chain.back_up().await?;
    chain.order(3..=4).await;
    chain.load(&dump).await;
    Some(chain)
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_restore_under_traffic_needs_no_hold_and_no_backup_time() {
    let Some(chain) = restored_from_a_dump().await else { return };
    let _dispatcher = chain.dispatch_until_it_waits(&chain.orders).await;
    let result = std::cell::OnceCell::new();
    let mut last = 4;
    let traffic = wait_until("the restore ends", async || {
        let has_ended = result.get().is_some();
        last += 1;
        enqueue(&chain.orders, "order", last..=last).await;
        has_ended
    });
    tokio::join!(traffic, async { result.set(chain.restore("--producer orders").await).unwrap() });
    assert_eq!(result.get().unwrap().verdict(), (0, vec![]));
    chain.assert_receives(1..=last).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_repeated_restore_needs_no_backup_time_either() {
    let Some(chain) = restored_from_a_dump().await else { return };
    let _dispatcher = chain.dispatch_until_it_waits(&chain.orders).await;
    chain.restore("--producer orders").await;
    wait_until("the wait ends", async || count(&chain.orders, WAITING).await == 0).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (0, vec![]));
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_plan_counts_the_lost_messages_and_ends_no_wait() {
    let Some(chain) = restored_from_a_dump().await else { return };
    let _dispatcher = chain.dispatch_until_it_waits(&chain.orders).await;
    let plan = chain.restore("--producer orders --dry-run").await;
    assert_eq!(plan.document["backfills"][0]["missing"], 2, "{plan:?}");
    assert_eq!(count(&chain.billing, APPROVED).await, 0);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_held_route_does_not_wait_after_its_restore() {
    let Some(chain) = restored_from_a_dump().await else { return };
    chain.orders.ok(&format!("hold --destination {ROUTE} --reason restore")).await;
    let _dispatcher = chain.dispatch(&chain.orders);
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["held"]));
    enqueue(&chain.orders, "order", 5..=5).await;
    chain.orders.ok(&format!("unhold --destination {ROUTE}")).await;
    chain.assert_receives(1..=5).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn an_old_list_of_event_types_keeps_the_inbox_waiting() {
    let Some(chain) = restored_from_a_dump().await else { return };
    chain.billing.ok("migrate --inbox --schema ledger --event-type Placed").await;
    let _dispatcher = chain.dispatch_until_it_waits(&chain.orders).await;
    sql(&chain.orders, "SELECT outbox_enqueue('order', 'order-1', 'Paid', '5')").await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["unclear"]));
    assert_eq!(count(&chain.billing, APPROVED).await, 0);
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_purge_after_the_watermark_is_reported() {
    let Some(chain) = restored_from_a_dump().await else { return };
    sql(&chain.orders, "DELETE FROM outbox WHERE payload IN ('2', '3')").await;
    let _dispatcher = chain.dispatch_until_it_waits(&chain.orders).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["purged"]));
    enqueue(&chain.orders, "order", 5..=5).await;
    chain.assert_receives([1, 2, 4, 5]).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn the_old_shard_of_a_waiting_inbox_goes_first() {
    let (mut chain, shard) = tokio::join!(Chain::new(), outbox());
    chain.send_tracked(&shard, "other", 0).await;
    chain.send_tracked(&chain.orders, "order", 1).await;
    let Some(dump) = chain.back_up().await else { return };
    chain.order(2..=3).await;
    for step in ["start", "finish"] {
        let words = format!("move {step} --aggregate order-1 --reason test --allow other-destination");
        succeed(chain.orders.command(&words).env("TO_DATABASE_URL", shard.database.url())).await;
    }
    enqueue(&shard, "order", 4..=5).await;
    chain.drain(&shard, &format!("--queue-url {ROUTE}")).await;
    chain.load(&dump).await;
    let _dispatchers =
        tokio::join!(chain.dispatch_until_it_waits(&chain.orders), chain.dispatch_until_it_waits(&shard));

    let mut restore = chain.restore_command("--producer new --producer orders");
    assert_eq!(restored(restore.env("NEW_DATABASE_URL", shard.database.url())).await.verdict(), (0, vec![]));
    enqueue(&shard, "order", 6..=6).await;
    chain.assert_receives(0..=6).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_reconciliation_reports_the_lost_messages_at_once() {
    let Some(chain) = restored_from_a_dump().await else { return };
    let _dispatcher = chain.dispatch_until_it_waits(&chain.orders).await;
    let (code, text) = chain.reconcile_billing("").await;
    assert!(code == 1 && text.contains("2 missing") && text.contains("restore --dry-run"), "{text}");
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_repair_is_refused_before_and_during_the_wait() {
    let Some(chain) = restored_from_a_dump().await else { return };
    let unnoticed = chain.reconcile_billing("--repair --reason incident --yes").await;
    let _dispatcher = chain.dispatch_until_it_waits(&chain.orders).await;
    for (code, text) in [unnoticed, chain.reconcile_billing("--repair --reason incident --yes").await] {
        assert!(code == 3 && text.contains("restore --dry-run"), "{text}");
    }
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2]);
}

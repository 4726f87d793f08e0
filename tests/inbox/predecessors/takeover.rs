//! A predecessor was sent before the inbox first read its queue, so an earlier consumer may have handled it.

use serde_json::Value;
use test_support::Postgres;

use super::{LONG_AGO, RECENTLY, after, awaited, column, first, having, in_run, order, upgraded_from, with_link};
use crate::fixture::{Inbox, assert_has, ours};
use crate::handler::Ledger;

const DECLARE: &str = "stop-waiting --taken-over-queue=orders.fifo --reason=switch --yes";

fn after_unread(aggregate: &str, previous: i64, id: i64) -> Value {
    with_link(ours(aggregate, id), &format!("shop-{id} queue - {previous} {LONG_AGO} order Paid"))
}

async fn audited_queues(inbox: &Inbox) -> Vec<String> {
    column(inbox, "SELECT concat_ws(' ', action, name, reason) FROM outbox_audit WHERE kind = 'queue'").await
}

#[tokio::test]
async fn a_new_inbox_waits_for_it() {
    for (postgres, _) in Postgres::all() {
        let inbox = Inbox::on(postgres).await;
        inbox.receive(&[after_unread("a", 1, 2)]).await;
        assert_eq!(order(&inbox).await, "2:MissingPredecessor");

        inbox.receive(&[first(1)]).await;

        assert_eq!(order(&inbox).await, "1 2");
    }
}

#[tokio::test]
async fn an_inbox_of_schema_67_does_not_begin_to_wait_for_it() {
    let inbox = upgraded_from(67, &[]).await;

    inbox.receive(&[after_unread("a", 1, 2)]).await;

    assert_eq!(order(&inbox).await, "2");
}

#[tokio::test]
async fn behind_a_topic_it_is_not_awaited() {
    let inbox = having(&[with_link(ours("a", 2), &format!("shop-2 topic - 1 {LONG_AGO} order Paid"))]).await;

    assert_eq!(order(&inbox).await, "2");
}

#[tokio::test]
async fn only_such_a_wait_names_both_ways_on() {
    let (in_doubt, certain) = (having(&[after_unread("a", 1, 2)]).await, having(&[after(1, 2)]).await);

    let advice = in_doubt.ok("blocked");
    assert_has(&advice, "add --not-taken-over to the repair");
    assert_has(&advice, "--schema=ledger stop-waiting --taken-over-queue=orders.fifo --reason TEXT`");
    assert!(!certain.ok("blocked").contains("taken-over"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_audited_declaration_ends_those_waits_for_good() {
    let ledger = Ledger::start(having(&[after_unread("a", 1, 2)]).await, true, &[]).await;

    assert_has(&ledger.inbox.ok(DECLARE), "orders.fifo is taken over, and 1 aggregate stopped waiting");
    ledger.reaches(&["done"]).await;
    ledger.inbox.receive(&[after_unread("b", 3, 4)]).await;

    ledger.reaches(&["done"; 2]).await;
    assert_eq!(ledger.entries().await, [2, 4]);
    assert_eq!(audited_queues(&ledger.inbox).await, ["abandon orders.fifo switch"]);
}

#[tokio::test]
async fn the_declaration_leaves_a_later_loss_and_a_run_waiting() {
    let later_loss = with_link(ours("b", 4), &format!("shop-4 queue - 3 {RECENTLY} order Paid"));
    let inbox = having(&[in_run(1, 2), later_loss, after_unread("c", 5, 6)]).await;

    inbox.ok(DECLARE);

    assert_eq!(awaited(&inbox).await, ["1", "3"]);
}

#[tokio::test]
async fn the_declaration_covers_no_other_queue() {
    let inbox = having(&[after_unread("a", 1, 2)]).await;

    inbox.ok("migrate --inbox --taken-over-queue=returns.fifo");
    inbox.receive(&[after_unread("b", 3, 4)]).await;

    assert_eq!(awaited(&inbox).await, ["1", "3"]);
}

#[tokio::test]
async fn nothing_is_declared_without_a_confirmation_or_for_an_unknown_queue() {
    let inbox = having(&[after_unread("a", 1, 2)]).await;

    for (options, code, text) in [
        ("orders.fifo --reason=x", 2, "This cannot be undone: confirm with --yes"),
        ("orders.fifo --dry-run", 0, "1 aggregate would stop waiting"),
        ("order.fifo --reason=x --yes", 1, "has never read order.fifo, only [orders.fifo]"),
        ("orders --reason=x --yes", 2, "expected the name or URL of one SQS FIFO queue"),
    ] {
        let ran = inbox.run(&format!("stop-waiting --taken-over-queue={options}"));
        assert_eq!(ran.code, code, "{ran}");
        assert_has(&ran, text);
    }

    assert_eq!((awaited(&inbox).await, audited_queues(&inbox).await), (vec!["1".to_owned()], vec![]));
}

#[tokio::test]
async fn a_migration_declares_it_beforehand_and_once() {
    for is_printed in [false, true] {
        let inbox = Inbox::new().await;
        let migrate = "migrate --inbox --taken-over-queue=https://sqs.eu-west-1.amazonaws.com/1/orders.fifo";
        for _ in 0..2 {
            if is_printed {
                inbox.sql(&inbox.ok(&format!("{migrate} --print"))).await;
            } else {
                inbox.ok(migrate);
            }
        }

        inbox.receive(&[after_unread("a", 1, 2)]).await;

        assert_eq!(order(&inbox).await, "2");
        assert_eq!(audited_queues(&inbox).await, ["abandon orders.fifo the setting taken-over-queue"]);
    }
}

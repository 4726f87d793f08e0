//! Which versions of an event type a command's `--event-type` selects.

use test_support::program::{Outbox, Ran};
use test_support::{execute, seed};

use crate::fixture::{Inbox, assert_has, ours};

/// An inbox beside an outbox that has sent two versions of `Cancelled`. The inbox has lost both.
async fn after_a_loss() -> Inbox {
    let inbox = Inbox::new().await;
    seed(&inbox.database.store().await, &[("a", "Placed"), ("b", "Cancelled"), ("c", "Cancelled.v2")]).await;
    assert_has(&run(&inbox, "run --drain --route=order=inbox:ledger"), "exit 0");
    inbox.sql("DELETE FROM outbox WHERE aggregate_id <> 'a'; DELETE FROM outbox_received WHERE outbox_id > 1").await;
    inbox
}

/// Runs a command on the outbox.
fn run(inbox: &Inbox, command: &str) -> Ran {
    let url = inbox.database.url();
    let outbox = Outbox::on(&inbox.database).env("CONSUMER_DATABASE_URL", url).env("SHOP_DATABASE_URL", url);
    outbox.run(&command.split(' ').collect::<Vec<_>>())
}

#[tokio::test]
async fn reconcile_compares_all_versions_of_a_name() {
    let inbox = after_a_loss().await;
    let ran = run(&inbox, "reconcile --consumer-schema=ledger --older-than=0s --event-type=Cancelled");
    assert_has(&ran, "2 messages compared: 2 missing");
}

#[tokio::test]
async fn resend_missing_sends_all_versions_of_a_name() {
    let inbox = after_a_loss().await;
    run(&inbox, "resend missing --destination=inbox:ledger --event-type=Cancelled --reason=x --yes");
    assert_eq!(inbox.each("event_type").await, ["Placed", "Cancelled", "Cancelled.v2"]);
}

#[tokio::test]
async fn resend_missing_sends_only_a_named_version() {
    let inbox = after_a_loss().await;
    run(&inbox, "resend missing --destination=inbox:ledger --event-type=Cancelled.v2 --reason=x --yes");
    assert_eq!(inbox.each("event_type").await, ["Placed", "Cancelled.v2"]);
}

#[tokio::test]
async fn restore_backfills_all_versions_of_a_name() {
    let inbox = after_a_loss().await;
    let ran = run(&inbox, "restore --producer=shop,event-type=Placed,event-type=Cancelled --reason=x --yes");
    assert_eq!(inbox.each("event_type").await, ["Placed", "Cancelled", "Cancelled.v2"], "{ran}");
}

/// An inbox beside an outbox with a gate of each of these event types.
async fn with_gates(messages: &[(&str, &str)]) -> Inbox {
    let inbox = Inbox::new().await;
    let outbox = inbox.database.store().await;
    seed(&outbox, messages).await;
    execute(&outbox, "UPDATE outbox SET status = 'dead', last_error = 'rejected'").await;
    inbox
}

#[tokio::test]
async fn skip_names_the_versions_that_it_leaves_out() {
    let inbox = with_gates(&[("a", "Paid"), ("b", "Paid.v2"), ("c", "PaidOut")]).await;
    assert_has(
        &run(&inbox, "skip --event-type=Paid --reason=x --yes"),
        "skipped: 1 message (1)\n--event-type matches exactly, so other versions are left out: Paid.v2\nexit 0",
    );
}

#[tokio::test]
async fn retry_names_a_version_if_nothing_else_matches() {
    let inbox = with_gates(&[("a", "Paid.v2")]).await;
    let ran = run(&inbox, "retry --event-type=Paid --yes");
    assert_eq!(ran.code, 1);
    assert_has(&ran, "other versions are left out: Paid.v2");
}

#[tokio::test]
async fn skipping_unapplied_messages_names_the_versions_that_it_leaves_out() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1), ours("b", 2)]).await;
    inbox.dispatch();
    inbox.sql("UPDATE outbox SET event_type = CASE aggregate_id WHEN 'a' THEN 'Paid' ELSE 'Paid.v2' END").await;
    let ran = inbox.run("skip --unapplied --event-type=Paid --reason=old --yes --json");
    assert_eq!(ran.json()["other_versions"], serde_json::json!(["Paid.v2"]));
}

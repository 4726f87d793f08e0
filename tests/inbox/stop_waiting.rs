//! Only `outbox stop-waiting` ends the wait for a predecessor that does not come. P10

use ordered_outbox::operator::{Action, OperatorError};
use serde_json::{Value, json};
use test_support::program::die;

use crate::fixture::{Inbox, assert_has, ours, with};

/// A message that names the one before it, which was sent just now.
fn after(previous: i64, aggregate: &str, id: i64) -> Value {
    let mut record = ours(aggregate, id);
    let link = format!("shop-{id} queue - {previous} 4000000000000000 order Placed");
    record["messageAttributes"]["outbox-link"] = json!({ "stringValue": link });
    record
}

/// In the aggregate `a`, 2 and 3 wait for 1. In `b`, 12 waits for 11.
async fn waiting() -> Inbox {
    let inbox = Inbox::new().await;
    inbox.receive(&[after(1, "a", 2), after(2, "a", 3), after(11, "b", 12)]).await;
    assert_eq!(inbox.each("status").await, ["dead", "pending", "dead"]);
    inbox
}

fn delivered(inbox: &Inbox) -> Vec<Value> {
    inbox.dispatch().iter().map(|line| line["payload"].clone()).collect()
}

#[tokio::test]
async fn it_lets_only_the_named_aggregate_continue() {
    let inbox = waiting().await;

    let text = inbox.ok("stop-waiting a --reason=purged --yes");

    assert_eq!(
        text,
        "stopped waiting: 1 aggregate\n  a lacks shop/1 (Placed)\nEarlier messages of the same aggregate may be missing too.\n"
    );
    assert_eq!(delivered(&inbox), [2, 3]);
}

#[tokio::test]
async fn it_can_end_all_waits() {
    let inbox = waiting().await;

    inbox.ok("stop-waiting --all --reason=purged --yes");

    assert_eq!(inbox.each("status").await, ["pending"; 3]);
}

#[tokio::test]
async fn it_selects_nothing_by_default() {
    assert_eq!(waiting().await.run("stop-waiting --reason=purged --yes").code, 2);
}

#[tokio::test]
async fn it_is_audited() {
    let inbox = waiting().await;
    inbox.ok("stop-waiting a --reason=purged --by=ann --yes");

    let audit = inbox.ok("audit --aggregate=a");

    for part in ["ann", "abandon", "purged"] {
        assert_has(&audit, part);
    }
}

#[tokio::test]
async fn it_names_the_missing_messages_and_asks_first() {
    let inbox = waiting().await;

    let unconfirmed = inbox.run("stop-waiting a b --reason=purged");

    assert_eq!(unconfirmed.code, 2, "{unconfirmed}");
    assert_has(&unconfirmed.stderr, "a lacks shop/1 (Placed)");
    assert_has(&unconfirmed.stderr, "b lacks shop/11 (Placed)");
    assert_eq!(inbox.each("status").await, ["dead", "pending", "dead"]);
}

#[tokio::test]
async fn a_dry_run_lists_the_missing_messages() {
    let inbox = waiting().await;

    let document = inbox.run("stop-waiting a --dry-run --json").json();

    let missing = json!([
        { "source": "shop", "producer_id": "1", "event_type": "Placed", "is_from_topic": false, "is_from_run": false }
    ]);
    let stopped = json!([{ "aggregate_id": "a", "missing": missing }]);
    assert_eq!(document, json!({ "stopped": stopped, "not_waiting": [], "changed": [], "dry_run": true }));
    assert_eq!(inbox.each("status").await, ["dead", "pending", "dead"]);
}

#[tokio::test]
async fn it_fails_for_an_aggregate_that_does_not_wait() {
    let inbox = waiting().await;

    let ran = inbox.run("stop-waiting a typo --reason=purged --yes --json");

    assert_eq!((ran.code, &ran.json()["not_waiting"]), (1, &json!(["typo"])), "{ran}");
    assert_eq!(delivered(&inbox), [2, 3]);
}

#[tokio::test]
async fn a_gate_of_another_kind_outlasts_the_wait() {
    let inbox = Inbox::new().await;
    inbox.receive(&[with(after(1, "a", 2), "/body", "a\0b")]).await;
    assert_has(&inbox.run("retry shop/2").stderr, "its aggregate waits for an earlier message");

    inbox.ok("stop-waiting a --reason=purged --yes");

    assert_eq!(inbox.each("status, ' ', error_code").await, ["dead EscapedContent"]);
}

#[tokio::test]
async fn an_action_on_the_gate_is_refused_with_both_remedies() {
    let inbox = waiting().await;
    let before = inbox.each("outbox").await;

    for command in [
        "retry shop/2",
        "retry shop/2 --dry-run",
        "retry shop/2 --out-of-order --yes",
        "replace shop/2 --set-event-type=Placed --reason=x",
        "skip shop/2 --reason=x",
    ] {
        let ran = inbox.run(command);

        assert_eq!(ran.code, 1, "{ran}");
        assert_has(&ran.stderr, "`reconcile --repair`");
        assert_has(&ran.stderr, "`stop-waiting`");
    }
    assert_eq!(inbox.each("outbox").await, before);
}

#[tokio::test]
async fn the_library_refuses_to_retry_the_gate() {
    let inbox = waiting().await;

    let refused = Action::retry("ann", None).apply(&inbox.store, 101).await.unwrap_err();

    assert!(matches!(refused, OperatorError::Waiting(101)), "{refused}");
}

#[tokio::test]
async fn a_bulk_action_leaves_the_gates_out_and_says_so() {
    for (action, status) in [("retry", "pending"), ("replace --set-event-type=Placed", "pending"), ("skip", "done")] {
        let inbox = waiting().await;
        inbox.receive(&[ours("c", 21)]).await;
        die(&inbox.store, "the account is closed").await;

        let ran = inbox.run(&format!("{action} --aggregate-type=order --reason=x --yes"));

        assert_eq!(ran.code, 1, "{ran}");
        assert_has(&ran.stdout, "rejected: message 101: its aggregate waits for an earlier message");
        assert_eq!(inbox.each("status").await, ["dead", "pending", "dead", status]);
    }
}

#[tokio::test]
async fn a_late_message_is_not_admitted_while_an_earlier_one_is_missing() {
    let inbox = Inbox::new().await;
    inbox.receive(&[after(2, "a", 3)]).await;
    inbox.receive(&[after(1, "a", 2)]).await;

    let ran = inbox.run("retry shop/2 --out-of-order --yes");

    assert_has(&ran.stderr, "it still waits for a missing message");
    assert_eq!(inbox.each("status").await, ["dead", "dead"]);
}

/// The file is that release's `src/operator/sql/retry.sql`.
#[tokio::test]
async fn the_retry_of_0_9_0_ends_no_wait() {
    let inbox = waiting().await;
    let retry = sqlx::query(include_str!("stop_waiting/retry_0_9_0.sql"));
    let retry = retry.bind([101_i64]).bind([0_i64]).bind("ann").bind("routine").bind("dead");

    let error = retry.execute(inbox.store.pool()).await.unwrap_err();

    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "55000");
    assert_eq!(delivered(&inbox), [0; 0]);
}

//! An inbox counts the messages that it discards, and warns about a new type.

use serde_json::{Value, json};
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{eventually, execute};

use crate::fixture::{Inbox, assert_has, ours, receive, with};
use crate::process::Receiving;

const WARNING: &str = "discarded messages of a new event type";

async fn taking_paid() -> Inbox {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --event-type=Paid");
    inbox
}

fn of_type(event_type: &str) -> Value {
    with(ours("a", 1), "/messageAttributes/event-type/stringValue", event_type)
}

/// Each type in `outbox status`, with its count and its state.
fn discards(inbox: &Inbox) -> Vec<String> {
    let status = inbox.run("status --json").json();
    let discards = status["discards"].as_array().into_iter().flatten();
    discards.map(|it| format!("{} {} {}", it["event_type"], it["messages"], it["state"]).replace('"', "")).collect()
}

/// The findings of `outbox check`, which its text would wrap.
fn findings(inbox: &Inbox) -> String {
    inbox.run("check --json --to=stdout").stdout
}

#[tokio::test]
async fn discards_are_counted_by_type_without_its_version() {
    let inbox = taking_paid().await;
    inbox.receive(&["Placed", "Paid", "Placed.v2", "Sent"].map(of_type)).await;
    inbox.receive(&[of_type("Placed")]).await;
    assert_eq!(discards(&inbox), ["Placed 3 new", "Sent 1 new"]);
    assert_has(&inbox.ok("status"), "discarded event type");
}

#[tokio::test]
async fn a_type_keeps_its_first_and_last_time() {
    let inbox = taking_paid().await;
    inbox.receive(&[of_type("Placed")]).await;
    inbox.sql("UPDATE outbox_discard SET first_at = '2020-01-01Z', last_at = '2020-01-01Z'").await;
    inbox.receive(&[of_type("Placed")]).await;
    let discard = &inbox.run("status --json").json()["discards"][0];
    assert_eq!(discard["first_at"], "2020-01-01T00:00:00Z");
    assert!(discard["last_at"].as_str() > discard["first_at"].as_str());
}

#[tokio::test]
async fn a_store_without_discards_counts_nothing() {
    let inbox = taking_paid().await;
    inbox.receive(&[of_type("Paid")]).await;
    assert_eq!(execute(&inbox.store, "SELECT FROM outbox_discard").await, 0);
}

#[tokio::test]
async fn stores_that_discard_the_same_types_wait_for_nothing() {
    let inbox = taking_paid().await;
    inbox.receive(&[of_type("Placed")]).await;
    let mut first = inbox.store.pool().begin().await.unwrap();
    let mut second = inbox.store.pool().begin().await.unwrap();
    for transaction in [&mut first, &mut second] {
        sqlx::query("SET LOCAL lock_timeout = '1ms'").execute(&mut **transaction).await.unwrap();
    }
    // A discard has a record in its aggregate, so the stores of one aggregate do wait for each other.
    let of_other_aggregate = |name| with(ours("b", 2), "/messageAttributes/event-type/stringValue", name);
    for (by_first, by_second) in [("Placed", "Sent"), ("Sent", "Placed")] {
        receive(&mut *first, &json!([of_type(by_first)]).to_string()).await.unwrap();
        receive(&mut *second, &json!([of_other_aggregate(by_second)]).to_string()).await.unwrap();
    }
    first.commit().await.unwrap();
    second.commit().await.unwrap();
    assert_eq!(discards(&inbox), ["Placed 3 new", "Sent 2 new"]);
}

#[tokio::test]
async fn successive_stores_share_one_row() {
    let inbox = taking_paid().await;
    for _ in 0..3 {
        inbox.receive(&[of_type("Placed")]).await;
    }
    assert_eq!(execute(&inbox.store, "SELECT FROM outbox_discard").await, 1);
}

#[tokio::test]
async fn types_beyond_the_limit_are_counted_together() {
    let inbox = taking_paid().await;
    inbox.receive(&(0..503).map(|number| of_type(&format!("Type{number}"))).collect::<Vec<_>>()).await;
    let discards = discards(&inbox);
    assert_eq!((discards.len(), discards[0].as_str()), (501, "* 3 new"));
}

#[tokio::test]
async fn check_warns_until_a_type_is_acknowledged() {
    let inbox = taking_paid().await;
    inbox.receive(&[of_type("Placed")]).await;
    assert_has(&findings(&inbox), &format!("{WARNING}: Placed (1)."));
    inbox.ok("acknowledge --event-type=Placed --reason=unneeded");
    inbox.receive(&[of_type("Placed.v2")]).await;
    assert!(!findings(&inbox).contains(WARNING));
    assert_eq!(discards(&inbox), ["Placed 2 acknowledged"]);
}

#[tokio::test]
async fn check_warns_about_a_rename_beside_an_acknowledged_type() {
    let inbox = taking_paid().await;
    inbox.ok("acknowledge --event-type=Placed --reason=unneeded");
    inbox.receive(&["Placed", "Payed"].map(of_type)).await;
    // Every deployment repeats this, so it must not count as an acknowledgement.
    inbox.ok("migrate --inbox --event-type=Paid");
    assert_has(&findings(&inbox), &format!("{WARNING}: Payed (1)."));
}

#[tokio::test]
async fn a_type_that_was_added_to_the_list_is_not_new() {
    let inbox = taking_paid().await;
    inbox.receive(&[of_type("Placed")]).await;
    inbox.ok("migrate --inbox --event-type=Paid --event-type=Placed");
    assert_eq!(discards(&inbox), ["Placed 1 taken"]);
}

#[tokio::test]
async fn an_acknowledgement_is_audited() {
    let inbox = taking_paid().await;
    inbox.ok("acknowledge --event-type=Placed.v2 --reason=unneeded");
    assert_eq!(inbox.run("audit --json").json()["answers"][0]["after"], json!({"discards": ["Placed"]}));
}

#[tokio::test]
async fn a_type_that_the_inbox_takes_cannot_be_acknowledged() {
    let ran = taking_paid().await.run("acknowledge --event-type=Placed --event-type=Paid --reason=unneeded");
    assert_has(&ran, "the inbox takes Paid, so nothing was acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispatcher_exports_the_counts() {
    let inbox = taking_paid().await;
    inbox.receive(&["Placed", "Placed.v2"].map(of_type)).await;
    let running = Running::begin(&inbox.database, &["--schema=ledger", "--to=stdout"]).await;
    let series = "outbox_discarded_total{event_type=\"Placed\"} 2\n";
    eventually("it is exported", || async { running.metrics().await.contains(series) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispatcher_counts_the_types_that_are_neither_listed_nor_acknowledged() {
    let inbox = taking_paid().await;
    inbox.receive(&["Listed", "Acknowledged", "Renamed", "Renamed.v2"].map(of_type)).await;
    inbox.ok("migrate --inbox --event-type=Paid --event-type=Listed");
    inbox.ok("acknowledge --event-type=Acknowledged --reason=unneeded");

    let running = Running::begin(&inbox.database, &["--schema=ledger", "--to=stdout"]).await;

    eventually("it is exported", || async { running.metrics().await.contains("outbox_new_discarded_types 1\n") }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispatcher_logs_each_new_type_once() {
    let inbox = taking_paid().await;
    let queue = Queue::fifo().await;
    let options = format!("--queue-url={} --to=stdout --sample-interval=200ms", queue.url());
    let mut process = Receiving::start(&inbox, &options);
    let line = "the inbox discards a new event type";
    inbox.receive(&[of_type("Placed")]).await;
    assert_has(&process.logs(line).await, "\"Placed (1)\"");
    inbox.receive(&["Placed", "Sent"].map(of_type)).await;
    assert_has(&process.logs(line).await, "\"Sent (1)\"");
}

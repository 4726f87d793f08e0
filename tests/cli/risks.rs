//! Every form of `replace` warns that the original may have arrived.

use serde_json::json;
use test_support::program::{Outbox, Ran, die};
use test_support::{Database, kill, seed};

const WARNING: &str = "may have arrived before";
const REJECTED: &str = "SqsRejected: InvalidMessageContents";

/// Message 1 has timed out, and message 2 was rejected.
async fn two_gates() -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "Paid"), ("order-2", "Paid")]).await;
    kill(&store, |message| if message.id == 1 { "timed out" } else { REJECTED }.to_owned()).await;
    database
}

fn run(database: &Database, command: &str) -> Ran {
    Outbox::on(database).stdin("{}").run(&command.split(' ').collect::<Vec<_>>())
}

fn replace(database: &Database, options: &str) -> Ran {
    run(database, &format!("replace --payload-file - --reason x {options}"))
}

#[tokio::test]
async fn a_hold_does_not_hide_the_warning() {
    let database = two_gates().await;
    run(&database, "hold order-1 --reason x");
    let ran = replace(&database, "1");
    assert!(ran.stdout.contains("is held") && ran.stdout.contains(WARNING), "{ran}");
}

#[tokio::test]
async fn json_has_the_warning() {
    let database = two_gates().await;
    let [timed_out, rejected] = ["1 --json", "2 --json"].map(|options| replace(&database, options).json());
    assert!(timed_out["warnings"][0].as_str().unwrap().contains(WARNING));
    assert_eq!((&timed_out["may_have_arrived"], rejected), (&json!([1]), json!({"id": 2, "status": "pending"})));
}

#[tokio::test]
async fn a_preview_has_the_warning() {
    let database = two_gates().await;
    for options in ["1 --dry-run", "--event-type Paid --dry-run", "--event-type Paid"] {
        assert!(replace(&database, options).to_string().contains(WARNING), "{options}");
    }
}

#[tokio::test]
async fn a_wait_that_times_out_has_the_warning() {
    let ran = replace(&two_gates().await, "1 --wait=10ms");
    assert!(ran.code == 1 && ran.stdout.contains(WARNING), "{ran}");
}

#[tokio::test]
async fn a_bulk_replacement_lists_those_at_risk() {
    let report = replace(&two_gates().await, "--event-type Paid --yes --json").json();
    assert_eq!([&report["answered"], &report["may_have_arrived"]], [&json!([1, 2]), &json!([1])]);
}

#[tokio::test]
async fn a_later_rejection_does_not_clear_the_risk() {
    let database = two_gates().await;
    run(&database, "retry 1");
    assert_eq!(die(&database.store().await, REJECTED).await, [1]);
    assert!(replace(&database, "--aggregate order-1 --yes").stdout.contains(&format!("1 message (1) {WARNING}")));
}

//! `replace` refuses a message whose original may have arrived, since its consumer would drop the new contents.

use serde_json::json;
use test_support::program::{Outbox, Ran, die};
use test_support::{Database, execute, kill, seed};

const REFUSAL: &str = "Skip it, and enqueue them as a new message";
const TIMED_OUT: &str = "retries exhausted after 12 attempts: timed out";
const REJECTED: &str = "SqsRejected: InvalidMessageContents";

/// Message 1 has timed out, and message 2 was rejected.
async fn two_gates() -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "Paid"), ("order-2", "Paid")]).await;
    kill(&store, |message| if message.id == 1 { TIMED_OUT } else { REJECTED }.to_owned()).await;
    database
}

fn run(database: &Database, command: &str) -> Ran {
    Outbox::on(database).stdin("{}").run(&command.split(' ').collect::<Vec<_>>())
}

fn replace(database: &Database, options: &str) -> Ran {
    run(database, &format!("replace --payload-file - --reason x {options}"))
}

fn is_refused(ran: &Ran) -> bool {
    ran.code == 1 && ran.to_string().contains(REFUSAL)
}

#[tokio::test]
async fn every_form_is_refused_before_it_changes_anything() {
    let database = two_gates().await;

    for options in ["1", "1 --dry-run", "1 --wait=10ms", "1 --set-event-type=Other", "--aggregate=order-1 --yes"] {
        let ran = replace(&database, options);
        assert!(is_refused(&ran), "{options}: {ran}");
    }

    assert_eq!(execute(&database.store().await, "SELECT FROM outbox_replaced").await, 0);
}

#[tokio::test]
async fn an_operator_can_confirm_that_it_was_not_delivered() {
    let ran = replace(&two_gates().await, "1 --not-delivered --json");

    assert_eq!(ran.json(), json!({"id": 1, "status": "pending"}));
}

#[tokio::test]
async fn a_bulk_replacement_leaves_it_out() {
    let ran = replace(&two_gates().await, "--event-type Paid --yes --json");

    let report: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!((ran.code, &report["answered"], &report["refused"][0]["id"]), (1, &json!([2]), &json!(1)));
}

#[tokio::test]
async fn only_an_error_that_leaves_a_doubt_is_refused() {
    for (error, expected) in [
        ("SQS cannot take this message: payload holds '\\u{ffff}'", false),
        ("SQS refused this message: InvalidMessageContents", false),
        ("HTTP 422; response: no total", false),
        ("retries exhausted after 1 attempts: no reply", true),
        ("lease expired after max attempts (worker crash?)", true),
    ] {
        let database = Database::new().await;
        let store = database.store().await;
        seed(&store, &[("order-1", "Paid")]).await;
        die(&store, error).await;

        let ran = replace(&database, "1");
        assert_eq!((is_refused(&ran), ran.code), (expected, i32::from(expected)), "{error}: {ran}");
    }
}

#[tokio::test]
async fn show_says_that_a_message_may_have_arrived_only_after_an_unconfirmed_send() {
    let database = two_gates().await;

    let warns = |id| run(&database, &format!("show {id}")).stdout.contains("may have arrived");

    assert_eq!([warns(1), warns(2)], [true, false]);
}

#[tokio::test]
async fn nothing_on_the_way_to_a_skip_says_that_an_unsent_message_may_have_arrived() {
    let database = Database::new().await;
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('t', 'a b', 'e', '1')";
    execute(&database.store().await, insert).await;
    run(&database, "run --drain --to stdout");
    assert!(run(&database, "blocked").stdout.contains("PreflightRejected"));

    for command in ["show 1", "show 1 --json", "skip 1 --reason x --dry-run", "skip 1 --reason x", "show 1"] {
        let ran = run(&database, command);
        assert!(ran.code == 0 && !ran.to_string().contains("arrived"), "{command}: {ran}");
    }
}

#[tokio::test]
async fn a_later_rejection_does_not_clear_the_doubt() {
    for error in [REJECTED, "HTTP 422; response: no total"] {
        let database = two_gates().await;
        run(&database, "retry 1");
        assert_eq!(die(&database.store().await, error).await, [1]);

        assert!(is_refused(&replace(&database, "1")), "{error}");
    }
}

//! Scheduled heads that block their aggregates.

use ordered_outbox::internals;
use serde_json::{Value, json};
use test_support::program::{Outbox, Ran};
use test_support::{Database, execute, ids, request};

/// Message 2 is due behind the reminder 1. Reminder 3 is alone, and 5 is scheduled behind 4.
async fn reminders() -> Database {
    let database = Database::new().await;
    let enqueue = "SELECT outbox_enqueue('order', id, event, '{}', available_at => now() + days * interval '1 day') \
                   FROM (VALUES ('a', 'Reminded', 7), ('a', 'Paid', 0), ('b', 'Reminded', 7), \
                                ('c', 'Reminded', 7), ('c', 'Expired', 8)) AS m (id, event, days)";
    execute(&database.store().await, enqueue).await;
    database
}

fn run(database: &Database, command: &str) -> Ran {
    Outbox::on(database).stdin(r#"{"total": 1}"#).run(&command.split(' ').collect::<Vec<_>>())
}

/// The id, state and waiting messages of each blocked head.
fn blocked(database: &Database) -> Value {
    let page = run(database, "blocked --json").json();
    page["blocked"].as_array().unwrap().iter().map(|it| json!([it["id"], it["state"], it["waiting"]])).collect()
}

#[tokio::test]
async fn only_a_due_message_makes_it_blocked() {
    let database = reminders().await;
    assert_eq!(blocked(&database), json!([[1, "scheduled", 1]]));
    let status = run(&database, "status --json").json();
    assert_eq!(status["blocked_causes"][0]["text"], "Reminded is scheduled for later");
}

#[tokio::test]
async fn its_age_is_that_of_the_waiting_message() {
    let database = reminders().await;
    let age = "UPDATE outbox SET created_at = now() - (5 - 2 * id) * interval '1 hour' WHERE id < 3";
    execute(&database.store().await, age).await;
    let seconds = run(&database, "blocked --json").json()["blocked"][0]["age_seconds"].as_f64().unwrap();
    assert_eq!(seconds as u64 / 3_600, 1);
}

#[tokio::test]
async fn it_is_found_among_many_reminders() {
    let database = reminders().await;
    let store = database.store().await;
    let more = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, available_at) \
                SELECT 'order', 'other-' || n, 'e', '{}', now() + interval '30 days' FROM generate_series(1, 1001) AS n";
    execute(&store, more).await;
    execute(&store, "UPDATE outbox SET parked = true WHERE id = 2").await;
    assert_eq!(blocked(&database), json!([[1, "scheduled", 1]]));
}

#[tokio::test]
async fn retry_and_skip_unblock_it() {
    for (command, next) in [("retry", 1), ("skip", 2)] {
        for is_by_id in [true, false] {
            let database = reminders().await;
            let cause = run(&database, "blocked --json").json()["blocked"][0]["cause"].as_str().unwrap().to_owned();
            let target = if is_by_id { "1".to_owned() } else { format!("--cause {cause} --yes") };
            let ran = run(&database, &format!("{command} {target} --reason x"));
            assert_eq!(ran.code, 0, "{ran}");
            let claim = internals::claim(&database.store().await, &request("w", 10)).await.unwrap();
            assert_eq!(ids(&claim.messages), [next]);
        }
    }
}

#[tokio::test]
async fn replace_says_that_the_delay_stays() {
    let database = reminders().await;
    let ran = run(&database, "replace 1 --payload-file - --reason x");
    assert!(ran.stdout.starts_with("message 1 is replaced, but message 1 is scheduled for "), "{ran}");
    assert_eq!(blocked(&database), json!([[1, "scheduled", 1]]));
}

#[tokio::test]
async fn a_lone_reminder_cannot_be_retried() {
    assert_eq!(run(&reminders().await, "retry 3").code, 1);
}

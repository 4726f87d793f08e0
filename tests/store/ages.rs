//! An age counts from when a message first became due.

use std::time::Duration;

use ordered_outbox::internals::GateOrder;
use ordered_outbox::operator::Action;
use ordered_outbox::store::GateFilter;
use ordered_outbox::{Store, internals};
use test_support::{Database, execute, fail, kill, make_due, request, seed, untried};

/// Writes a message that is a week old, and became due `hours` ago.
async fn schedule(store: &Store, hours: i32) {
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at, available_at) \
                  VALUES ('order', 'a', 'e', '{}', now() - interval '7 days', now() - $1 * interval '1 hour')";
    sqlx::query(insert).bind(hours).execute(store.pool()).await.unwrap();
}

fn hours(seconds: f64) -> u64 {
    seconds as u64 / 3_600
}

/// In hours, by the sample and by `status`; and how many the console lists.
async fn oldest(store: &Store) -> (Option<u64>, Option<u64>, usize) {
    let sampled = store.sample(Duration::ZERO).await.unwrap().oldest_pending;
    let counted = store.stats().await.unwrap().oldest_undelivered_seconds;
    (sampled.map(|age| hours(age.as_secs_f64())), counted.map(hours), store.oldest_waiting(5).await.unwrap().len())
}

#[tokio::test]
async fn a_scheduled_message_has_no_age() {
    let database = Database::new().await;
    let store = database.store().await;
    schedule(&store, -1).await;
    assert_eq!(oldest(&store).await, (None, None, 0));
}

#[tokio::test]
async fn release_and_backoff_keep_the_age() {
    let database = Database::new().await;
    let store = database.store().await;
    schedule(&store, 2).await;
    internals::claim(&store, &request("w", 1)).await.unwrap();
    internals::release(&store, &[untried(1, 1)]).await.unwrap();
    assert_eq!(oldest(&store).await, (Some(2), Some(2), 1));
    fail(&store, 1, |_| "broken".to_owned()).await;
    assert_eq!(oldest(&store).await, (Some(2), Some(2), 1));
    make_due(&store).await;
    let claim = internals::claim(&store, &request("w", 1)).await.unwrap();
    assert_eq!(hours(claim.messages[0].age.as_secs_f64()), 2);
}

#[tokio::test]
async fn a_gate_and_its_successor_keep_ageing() {
    let database = Database::new().await;
    let store = database.store().await;
    schedule(&store, 3).await;
    schedule(&store, 2).await;
    kill(&store, |_| "broken".to_owned()).await;
    let gate = store.gates(&GateFilter::default(), GateOrder::Oldest(0), 1).await.unwrap().remove(0);
    assert_eq!((hours(gate.age_seconds), gate.oldest_waiting_seconds.map(hours)), (3, Some(2)));
    assert_eq!(hours(store.sample(Duration::ZERO).await.unwrap().oldest_gate.unwrap().as_secs_f64()), 3);
    Action::skip("ann", "obsolete").apply(&store, 1).await.unwrap();
    assert_eq!(oldest(&store).await, (Some(2), Some(2), 1));
}

#[tokio::test]
async fn a_message_sent_early_ages_from_then() {
    let database = Database::new().await;
    let store = database.store().await;
    schedule(&store, -100).await;
    seed(&store, &[("a", "e")]).await;
    Action::retry("ann", None).apply(&store, 1).await.unwrap();
    fail(&store, 1, |_| "broken".to_owned()).await;
    execute(&store, "DELETE FROM outbox WHERE id = 2").await;
    assert_eq!(oldest(&store).await, (Some(0), Some(0), 1));
}

#[tokio::test]
async fn reminders_do_not_hide_a_backoff() {
    let database = Database::new().await;
    let store = database.store().await;
    schedule(&store, 2).await;
    fail(&store, 1, |_| "broken".to_owned()).await;
    let around = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, available_at) \
                  SELECT 'order', 'other-' || n, 'e', '{}', now() + (30 + n % 2 * 60) * interval '1 minute' \
                  FROM generate_series(1, 2002) AS n";
    execute(&store, around).await;
    assert_eq!(oldest(&store).await, (Some(2), Some(2), 1));
}

//! Samples of the table for metrics: what is counted, how exactly, and by whom.

use std::time::Duration;

use futures::future::join_all;
use ordered_outbox::internals::Sample;
use ordered_outbox::{Store, internals};
use sqlx::AssertSqlSafe;

use test_support::{Database, Postgres, execute, request, seed};

const ALWAYS: Duration = Duration::ZERO;
const SELDOM: Duration = Duration::from_hours(1);

async fn sample(store: &Store) -> Sample {
    store.sample(ALWAYS).await.unwrap()
}

/// Whole minutes of an age: what a test takes does not matter.
fn minutes(age: Option<Duration>) -> Option<u64> {
    age.map(|age| age.as_secs() / 60)
}

/// Counts rows; each of an aggregate of its own, unless `aggregate_id` says otherwise.
async fn fill(store: &Store, count: u32, aggregate_id: &str, columns: &str, values: &str) {
    let sql = format!(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, {columns}) \
         SELECT 'order', {aggregate_id}, 'e', '{{}}', {values} FROM generate_series(1, {count}) AS n"
    );
    sqlx::query(AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
}

#[tokio::test]
async fn an_empty_outbox_is_all_zero_and_has_no_ages() {
    let database = Database::new().await;
    let store = database.store().await;
    let found = sample(&store).await;
    assert!(found.taken_at > Duration::from_hours(50 * 365 * 24) && found.took > Duration::ZERO);
    let empty = Sample {
        taken_at: found.taken_at,
        took: found.took,
        pending: 0,
        processing: 0,
        done: 0,
        dead: 0,
        parked: 0,
        expired_leases: 0,
        gated_aggregates: 0,
        held_aggregates: 0,
        waiting_behind_gates: 0,
        by_attempts: vec![0; 7],
        highest_attempts: 0,
        oldest_pending: None,
        oldest_due: None,
        oldest_gate: None,
        oldest_done: None,
        purged: 0,
        unrouted_types: 0,
    };
    assert_eq!(found, empty);
}

#[tokio::test]
async fn a_sample_has_every_state_and_its_oldest_age() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let at = |age: &str| format!("now() - interval '{age}'");
        let both = |age: &str| format!("{0}, {0}", at(age));
        // a gate of two dead messages, with three behind it, of which one is parked; they are older than everything
        fill(&store, 2, "'gated'", "created_at, status", &format!("{}, 'dead'", at("10 hours"))).await;
        fill(&store, 2, "'gated'", "created_at, available_at", &both("9 hours")).await;
        fill(&store, 1, "'gated'", "created_at, parked", &format!("{}, true", at("9 hours"))).await;
        // one more gate, younger
        fill(&store, 1, "'other'", "created_at, status", &format!("{}, 'dead'", at("5 hours"))).await;
        // leased, one expired and with attempts
        let leased = "created_at, status, lease_owner, lease_until, attempts";
        let lease = |age: &str, until: &str, attempts: u32| {
            format!("{}, 'processing', 'w', now() + interval '{until}', {attempts}", at(age))
        };
        fill(&store, 3, "'leased-' || n", leased, &lease("1 hour", "1 hour", 1)).await;
        fill(&store, 2, "'expired-' || n", leased, &lease("4 hours", "-1 second", 5)).await;
        // due for 20 minutes; in backoff, created long ago
        fill(&store, 4, "'due-' || n", "created_at, available_at", &both("20 minutes")).await;
        fill(&store, 1, "'due-1'", "created_at, available_at", &both("30 minutes")).await;
        let backoff = format!("{}, now() + interval '1 minute', 11", at("3 hours"));
        fill(&store, 1, "'backoff'", "created_at, available_at, attempts", &backoff).await;
        fill(&store, 6, "'done-' || n", "status, done_at", &format!("'done', {}", at("7 days"))).await;

        let found = sample(&store).await;
        let counts = [found.pending, found.parked, found.processing, found.done, found.dead, found.expired_leases];
        assert_eq!(counts, [9, 1, 5, 6, 3, 2]);
        assert_eq!((found.gated_aggregates, found.waiting_behind_gates), (2, 3));
        // two behind the gate that are not parked yet, five due; three leases; two expired; one in backoff
        assert_eq!((found.by_attempts, found.highest_attempts), (vec![7, 3, 0, 0, 2, 0, 1], 11));
        // those behind the gate that are not parked yet count, although they cannot be claimed
        assert_eq!(minutes(found.oldest_pending), Some(9 * 60));
        // the one of 30 minutes waits behind the one of 20
        assert_eq!(minutes(found.oldest_due), Some(20));
        assert_eq!(minutes(found.oldest_gate), Some(10 * 60));
        assert_eq!(minutes(found.oldest_done), Some(7 * 24 * 60));

        execute(&store, "UPDATE outbox SET parked = true WHERE aggregate_id = 'gated' AND status = 'pending'").await;
        assert_eq!(
            minutes(sample(&store).await.oldest_pending),
            Some(4 * 60),
            "what waits behind a gate is the gate's"
        );
    }
}

#[tokio::test]
async fn counts_are_exact_up_to_ten_thousand_and_never_less_than_counted_beyond() {
    let database = Database::new().await;
    let store = database.store().await;
    execute(&store, "ALTER TABLE outbox SET (autovacuum_enabled = false)").await;
    fill(&store, 10_000, "'done-' || n", "status, done_at", "'done', now()").await;
    fill(&store, 10_000, "'due-' || n", "available_at", "now()").await;
    assert_eq!((sample(&store).await.done, sample(&store).await.pending), (10_000, 10_000));
    fill(&store, 20_000, "'done-more-' || n", "status, done_at", "'done', now()").await;
    fill(&store, 20_000, "'due-more-' || n", "available_at", "now()").await;
    let found = sample(&store).await;
    assert_eq!((found.done, found.pending), (10_001, 10_001), "nothing is estimated yet");
    execute(&store, "ANALYZE outbox").await;
    let found = sample(&store).await;
    for estimate in [found.done, found.pending] {
        assert!((29_000..=31_000).contains(&estimate), "{estimate}");
    }
    assert_eq!(found.by_attempts, [2_000, 0, 0, 0, 0, 0, 0], "the first and the last thousand");
}

#[tokio::test]
async fn within_an_interval_a_whole_fleet_takes_one_sample_and_everybody_reads_it() {
    let database = Database::new().await;
    let store = database.store().await;
    let first = store.sample(SELDOM).await.unwrap();
    seed(&store, &[("a", "e")]).await;
    let fleet = join_all((0..8).map(|_| store.sample(SELDOM))).await;
    for found in fleet {
        let found = found.unwrap();
        assert_eq!((found.taken_at, found.pending), (first.taken_at, 0));
    }
    execute(&store, "UPDATE outbox_sample SET taken_at = now() - interval '61 minutes'").await;
    let fleet = join_all((0..8).map(|_| store.sample(SELDOM))).await;
    assert!(fleet.into_iter().any(|found| found.unwrap().pending == 1));
    let last = store.sample(SELDOM).await.unwrap();
    assert_eq!(last.pending, 1);
    assert_eq!(store.sample(SELDOM).await.unwrap().taken_at, last.taken_at);
}

#[tokio::test]
async fn whoever_finds_another_one_sampling_does_not_wait_for_it() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut other = store.pool().begin().await.unwrap();
    sqlx::query("SELECT FROM outbox_sample FOR UPDATE").execute(&mut *other).await.unwrap();
    assert_eq!(sample(&store).await.taken_at, Duration::ZERO, "the last there is: none");
    other.rollback().await.unwrap();
    assert!(sample(&store).await.taken_at > Duration::ZERO);
}

#[tokio::test]
async fn a_clock_that_was_set_back_does_not_end_sampling() {
    let database = Database::new().await;
    let store = database.store().await;
    execute(&store, "UPDATE outbox_sample SET taken_at = now() + interval '3 hours'").await;
    seed(&store, &[("a", "e")]).await;
    assert_eq!(store.sample(SELDOM).await.unwrap().pending, 1);
}

#[tokio::test]
async fn the_age_of_a_sample_that_is_read_later_has_grown() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    let first = store.sample(SELDOM).await.unwrap();
    execute(&store, "UPDATE outbox_sample SET oldest_due_at = oldest_due_at - interval '10 minutes'").await;
    let later = store.sample(SELDOM).await.unwrap();
    let grown = later.oldest_due.unwrap().saturating_sub(first.oldest_due.unwrap());
    assert!(grown >= Duration::from_mins(10) && later.taken_at == first.taken_at, "{grown:?}");
}

#[tokio::test]
async fn purged_messages_are_added_up_whoever_purges_them() {
    let database = Database::new().await;
    let store = database.store().await;
    fill(&store, 250, "'done-' || n", "status, done_at", "'done', now() - interval '1 day'").await;
    let batches = join_all((0..3).map(|_| store.purge(None, 100, Duration::from_hours(1)))).await;
    let purged: u64 = batches.into_iter().map(|batch| batch.unwrap().rows).sum();
    while store.purge(None, 100, Duration::from_hours(1)).await.unwrap().rows > 0 {}
    assert!(purged > 0);
    assert_eq!((sample(&store).await.purged, sample(&store).await.done), (250, 0));
}

#[tokio::test]
async fn a_message_that_is_claimed_is_in_processing_and_has_an_attempt() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("b", "e")]).await;
    internals::claim(&store, &request("w", 1)).await.unwrap();
    let found = sample(&store).await;
    assert_eq!((found.pending, found.processing, found.by_attempts), (1, 1, vec![1, 1, 0, 0, 0, 0, 0]));
}

/// Makes the first message of each of these aggregates the gate of a wait for a predecessor.
async fn wait_at_first_message(store: &Store, pattern: &str) {
    let insert = "INSERT INTO outbox_wait (aggregate_id, message_id)
                  SELECT aggregate_id, min(id) FROM outbox WHERE aggregate_id LIKE $1 GROUP BY aggregate_id";
    sqlx::query(insert).bind(pattern).execute(store.pool()).await.unwrap();
}

#[tokio::test]
async fn a_wait_for_a_predecessor_is_no_gate_and_its_messages_have_no_age() {
    let database = Database::new().await;
    let store = database.store().await;
    // The gate of the wait, a successor, and a late message.
    let values = "CASE WHEN n = 2 THEN 'pending' ELSE 'dead' END, now() - interval '1 hour', now() - interval '1 hour'";
    fill(&store, 3, "'order-1'", "status, created_at, available_at", values).await;
    wait_at_first_message(&store, "order-1").await;

    let found = sample(&store).await;
    assert_eq!((found.gated_aggregates, found.oldest_gate), (0, None));
    assert_eq!((found.oldest_pending, found.oldest_due), (None, None));
    // The alert on the backlog subtracts these.
    assert_eq!(found.waiting_behind_gates, 1);
    assert_eq!(store.stats().await.unwrap().gated_aggregates, 0);
}

#[tokio::test]
async fn a_gate_in_front_of_a_wait_still_counts() {
    let database = Database::new().await;
    let store = database.store().await;
    fill(&store, 2, "'order-1'", "status", "'dead'").await;
    execute(&store, "INSERT INTO outbox_wait (aggregate_id, message_id) VALUES ('order-1', 2)").await;

    assert_eq!(sample(&store).await.gated_aggregates, 1);
    assert_eq!(store.stats().await.unwrap().gated_aggregates, 1);
}

#[tokio::test]
async fn the_late_messages_of_a_wait_hide_no_other_gate() {
    let database = Database::new().await;
    let store = database.store().await;
    fill(&store, 10_002, "'waiting'", "status", "'dead'").await;
    wait_at_first_message(&store, "waiting").await;
    fill(&store, 1, "'order-1'", "status", "'dead'").await;

    assert_eq!(sample(&store).await.gated_aggregates, 1);
}

//! The ring of samples behind the console's plots.

use std::time::Duration;

use ordered_outbox::Store;
use ordered_outbox::internals::PastSample;
use sqlx::AssertSqlSafe;

use test_support::{Database, Postgres, execute, kill, seed};

async fn latest(store: &Store) -> PastSample {
    store.sample(Duration::ZERO).await.unwrap();
    store.sample_history().await.unwrap().pop().unwrap()
}

async fn finish(store: &Store, count: u32, ago: &str, skip_reason: Option<&str>) {
    let insert = format!(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at, skip_reason) \
         SELECT 'order', 'done', 'e', '{{}}', 'done', now() - {ago}, $1 FROM generate_series(1, {count}) AS n"
    );
    sqlx::query(AssertSqlSafe(insert)).bind(skip_reason).execute(store.pool()).await.unwrap();
}

/// Records one sample per minute, from and to so many minutes ago. `waiting` is that number.
async fn record(store: &Store, from: u32, to: u32) {
    let record = include_str!("../../src/inspect/sql/sample_record.sql").replace("$1::", "0::");
    let script = format!(
        "DO $$ BEGIN FOR n IN REVERSE {from}..{to} LOOP \
         UPDATE outbox_sample SET taken_at = now() - n * interval '1 minute', pending = n;\n{record}; END LOOP; END $$"
    );
    sqlx::raw_sql(AssertSqlSafe(script)).execute(store.pool()).await.unwrap();
}

#[tokio::test]
async fn a_sample_is_recorded() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "e"), ("a", "e")]).await;
        kill(&store, |_| "boom".into()).await;
        seed(&store, &[("b", "e")]).await;
        execute(&store, "UPDATE outbox SET created_at = now() - interval '1 hour'").await;
        let found = latest(&store).await;
        assert_eq!((found.waiting, found.gated_aggregates, found.oldest_pending_seconds as u64 / 60), (3, 1, 60));
    }
}

#[tokio::test]
async fn a_minute_keeps_only_its_last_sample() {
    let database = Database::new().await;
    let store = database.store().await;
    for count in 1..=5 {
        seed(&store, &[("a", "e")]).await;
        assert_eq!(latest(&store).await.waiting, count);
    }
    // The minute may have changed.
    assert!(store.sample_history().await.unwrap().len() <= 2);
}

#[tokio::test]
async fn the_ring_keeps_the_last_six_hours() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        record(&store, 800, 0).await;
        assert_eq!(execute(&store, "SELECT FROM outbox_sample_history").await, 360);
        let kept: Vec<_> = store.sample_history().await.unwrap().iter().map(|it| it.waiting).collect();
        assert_eq!(kept, (0..360).rev().collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn samples_from_before_a_long_pause_are_not_returned() {
    let database = Database::new().await;
    let store = database.store().await;
    record(&store, 400, 361).await;
    assert!(store.sample_history().await.unwrap().is_empty());
}

#[tokio::test]
async fn the_rate_counts_what_was_sent_in_the_last_minute() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        finish(&store, 100, "interval '2 minutes'", None).await;
        finish(&store, 100, "interval '0'", Some("obsolete")).await;
        finish(&store, 90, "interval '0'", None).await;
        let rate = latest(&store).await.sent_per_second;
        assert!((rate - 1.5).abs() < 1e-9, "{rate}");
    }
}

#[tokio::test]
async fn a_high_rate_is_estimated_from_the_newest_messages() {
    let database = Database::new().await;
    let store = database.store().await;
    let started = tokio::time::Instant::now();
    finish(&store, 15_000, "n * interval '1 millisecond'", None).await;
    let rate = latest(&store).await.sent_per_second;
    assert!((10_000.0 / (10.0 + started.elapsed().as_secs_f64())..=1_000.0).contains(&rate), "{rate}");
}

#[tokio::test]
async fn metrics_get_their_sample_if_the_ring_cannot_be_written() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    execute(&store, "ALTER TABLE outbox_sample_history ADD CHECK (false)").await;
    assert_eq!(store.sample(Duration::ZERO).await.unwrap().pending, 1);
}

//! Producers that wait for the order guard, and messages that wait behind a scheduled head.

use test_support::{Database, execute};

use crate::fixture::{Fixture, MESSAGE, sql, texts};

/// Message 2 is due behind the reminder 1.
async fn reminder() -> Fixture {
    let database = Database::new().await;
    let enqueue = "SELECT outbox_enqueue('order', 'order-1', 'e', '{}', available_at => now() + n * interval '1 day') \
                   FROM unnest(ARRAY[7, 0]) AS n";
    sql(&database.store().await, enqueue).await;
    Fixture::on(database, &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_names_a_guard_wait() {
    const ENQUEUE: &str = "SELECT outbox_enqueue('order', 'order-42', 'e', '{}')";
    let it = Fixture::on(Database::new().await, &[]).await;
    let mut holder = it.store.pool().begin().await.unwrap();
    sqlx::raw_sql(ENQUEUE).execute(&mut *holder).await.unwrap();
    let pid: i32 = sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(&mut *holder).await.unwrap();
    let store = it.store.clone();
    let waiter = tokio::spawn(async move { execute(&store, ENQUEUE).await });
    it.client.until("/", "Producers wait").await.has(&format!("order guard of order-42, which session {pid} "));
    holder.commit().await.unwrap();
    waiter.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_head_can_be_sent_now() {
    let it = reminder().await;
    it.client.until("/", "1 blocked aggregate").await.has("(1 scheduled) with 1 message waiting");
    it.client.submit(&it.form(MESSAGE, "/message/resolve").await).await.has("It was retried");
    assert_eq!(
        texts(&it.store, "SELECT id::text FROM outbox WHERE available_at <= now() ORDER BY id").await,
        ["1", "2"]
    );
}

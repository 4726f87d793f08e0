//! A message commits with its change, and arrives as it was sent.

use std::time::Duration;

use ordered_outbox::service::{ErrorKind, Event, EventType, HandlerError, Outbox};
use ordered_outbox::{EnqueueError, enqueue, enqueue_many};
use serde_json::{Value, json};
use sqlx::{Connection as _, Executor as _, PgTransaction};
use test_support::WithFunction as _;
use tokio::time::timeout;

use crate::fixture::{App, STEP, message, start};

#[tokio::test]
async fn no_message_commits_after_a_cancelled_begin_has_rolled_back_its_change() {
    let app = App::new().await;
    let (outbox, step) = (Outbox::new(), || message(STEP, "placed"));
    let mut tx = app.pool.begin().await.unwrap();
    tx.execute("INSERT INTO entries (value) VALUES ('order')").await.unwrap();

    // The server is busy with another statement, so it cannot respond before the `begin` is cancelled.
    let mut barrier = app.pool.begin().await.unwrap();
    barrier.execute("SELECT pg_advisory_xact_lock(1)").await.unwrap();
    assert!(timeout(Duration::from_millis(50), tx.execute("SELECT pg_advisory_xact_lock(1)")).await.is_err());
    assert!(timeout(Duration::from_millis(50), tx.begin()).await.is_err());
    barrier.rollback().await.unwrap();

    assert_eq!(outbox.enqueue(&mut tx, step()).await.unwrap_err().kind(), ErrorKind::NoTransaction);
    assert_eq!(outbox.enqueue_many(&mut tx, [step()]).await.unwrap_err().kind(), ErrorKind::NoTransaction);
    assert!(matches!(enqueue(&mut tx, &step()).await, Err(EnqueueError::NoTransaction)));
    assert!(matches!(enqueue_many(&mut tx, &[step()]).await, Err(EnqueueError::NoTransaction)));
    tx.commit().await.unwrap();
    assert_eq!(app.texts("SELECT value FROM entries UNION ALL SELECT event_type FROM outbox").await, [""; 0]);
}

#[tokio::test]
async fn a_savepoint_that_was_rolled_back_leaves_the_transaction_open() {
    let app = App::new().await;
    let mut tx = app.pool.begin().await.unwrap();
    drop(tx.begin().await.unwrap());

    Outbox::new().enqueue(&mut tx, message(STEP, "placed")).await.unwrap();
    tx.commit().await.unwrap();

    assert_eq!(app.texts("SELECT event_type FROM outbox").await, ["Step"]);
}

#[tokio::test]
async fn numbers_that_jsonb_would_change_arrive_unchanged() {
    const MEASURED: EventType<Value> = EventType::new("order", "Measured");
    async fn record(event: Event<Value>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        let insert = sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(event.payload.to_string());
        Ok(insert.execute(&mut **tx).await.map(drop)?)
    }

    let app = App::new().await;
    let sent = [-0.0, 1e16, -1.5e300, f64::MAX, 5e-324, 1e-7, 1e15, 0.1].map(|number| json!({"value": number}));
    app.enqueue(sent.iter().map(|payload| MEASURED.message("a", payload).unwrap())).await;

    let running = start(app.service().on(MEASURED, record).handle_own("order")).await;
    app.reaches("public", &["done"; 8]).await;
    running.stop().await;

    assert_eq!(app.entries().await, sent.map(|payload| payload.to_string()));
}

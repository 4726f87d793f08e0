//! A real `outbox run` is ready exactly when it can dispatch.

use ordered_outbox::internals;
use ordered_outbox::internals::known_version;

use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, eventually, execute, migrate_to_9999, request, rows, seed};

/// PostgreSQL 18 then rejects every UPDATE, because the generated column is not published.
const BREAK_UPDATES: &str = "DO $$ BEGIN CREATE PUBLICATION cdc FOR TABLE outbox; \
                             ALTER TABLE outbox REPLICA IDENTITY FULL; END $$";

#[tokio::test]
async fn a_dispatcher_is_not_ready_while_its_claims_fail() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let running = Running::start(&database, queue.url()).await;
    execute(&store, BREAK_UPDATES).await;
    let reason = "the statements of the claimer fail: see the log, or run `outbox check`\n";
    eventually("it is not ready", || async { running.get("/readyz").await.body == reason }).await;
    execute(&store, "ALTER TABLE outbox REPLICA IDENTITY DEFAULT").await;
    eventually("it is ready", || async { running.get("/readyz").await.status == 200 }).await;
}

#[tokio::test]
async fn an_error_about_the_schema_has_its_detail() {
    let database = Database::new().await;
    let store = database.store().await;
    execute(&store, BREAK_UPDATES).await;
    let error = internals::claim(&store, &request("w", 1)).await.unwrap_err().to_string();
    assert!(error.contains("Replica identity must not contain unpublished generated columns"), "{error}");
}

#[tokio::test]
async fn an_error_about_a_row_does_not_quote_the_row() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "secret")]).await;
    execute(&store, "ALTER TABLE outbox ADD CONSTRAINT theirs CHECK (status = 'pending')").await;
    let error = internals::claim(&store, &request("w", 1)).await.unwrap_err().to_string();
    assert!(error.contains("theirs") && !error.contains("secret"), "{error}");
}

#[tokio::test]
async fn a_dispatcher_stays_ready_and_restarts_on_a_newer_schema() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let running = Running::start(&database, queue.url()).await;
    migrate_to_9999(&store, known_version()).await;
    assert_eq!(running.get("/readyz").await.body, "ok\n");
    drop(running);
    let _restarted = Running::start(&database, queue.url()).await;
    seed(&store, &[("a", "e")]).await;
    eventually("it is sent", || async { rows(&store).await[0].1 == "done" }).await;
}

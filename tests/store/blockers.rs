//! Sessions that keep an inbox's message from being applied.

use ordered_outbox::internals;
use ordered_outbox::internals::blockers;
use test_support::{Database, execute, request};

#[tokio::test]
async fn only_a_transaction_older_than_the_claim_blocks() {
    let database = Database::new().await;
    let store = database.store().await;
    store.migrate_inbox().await.unwrap();
    let message = r#"INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
                     VALUES ('t', 'a', 'e', '{}', '{"outbox:source": "s", "outbox:id": "1", "outbox:time": ""}')"#;
    execute(&store, message).await;
    internals::claim(&store, &request("w", 1)).await.unwrap();
    let dispatcher = "INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until) \
                      VALUES ('dispatcher', 'key', 'w', '{}', now() + interval '10 minutes')";
    execute(&store, dispatcher).await;
    let retry = "UPDATE outbox SET last_error = 'timeout', lease_until = now() + interval '10 minutes'";
    execute(&store, retry).await;

    let mut handler = store.pool().begin().await.unwrap();
    sqlx::raw_sql("SELECT pg_advisory_xact_lock(outbox_apply_lock('a'))").execute(&mut *handler).await.unwrap();
    assert_eq!(blockers(&store).await.unwrap(), 0);
    execute(&store, retry).await;
    assert_eq!(blockers(&store).await.unwrap(), 1);
}

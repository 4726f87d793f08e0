//! What 0.9.0 kept in an error's text or in the audit log is in columns after the upgrade, and stays current.

use ordered_outbox::Store;
use sqlx::AssertSqlSafe;

use test_support::{Database, Postgres, migrate_to};

/// An outbox of 0.9.0 with the messages 1 to 6, each of its own aggregate.
async fn released(postgres: Postgres) -> (Database, Store) {
    let database = Database::unmigrated(postgres).await;
    let store = database.store().await;
    migrate_to(&store, 52).await;

    let messages = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) OVERRIDING SYSTEM VALUE
                    SELECT n, 'order', 'order-' || n, 'Placed', '{}' FROM generate_series(1, 6) AS n";
    run(&store, messages).await;
    (database, store)
}

async fn run(store: &Store, sql: &str) {
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
}

async fn each(store: &Store, expression: &str) -> Vec<String> {
    let query = format!("SELECT concat({expression}) FROM outbox ORDER BY id");
    sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(store.pool()).await.unwrap()
}

/// Writes an audit entry, as every release does.
async fn audit(store: &Store, action: &str, id: i64) {
    let entry = format!(
        "INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
         VALUES ('ann', '{action}', 'message', '{id}', 'test', '{{}}', '{{}}')"
    );
    run(store, &entry).await;
}

async fn store_error(store: &Store, id: i64, status: &str, lease_version: i64, code: &str, error: &str) {
    let update = "UPDATE outbox SET status = $2, lease_version = $3, error_code = nullif($4, ''), last_error = $5
                  WHERE id = $1";
    let query = sqlx::query(update).bind(id).bind(status).bind(lease_version).bind(code).bind(error);
    query.execute(store.pool()).await.unwrap();
}

const KEY: &str = "coalesce(key_id, id), '-r', revision";

#[tokio::test]
async fn an_upgrade_keeps_every_idempotency_key() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = released(postgres).await;
        for (action, id) in [("retry", 2), ("replace", 2), ("reschedule", 3), ("reapply", 3), ("retry", 6)] {
            audit(&store, action, id).await;
        }
        // 4, 5 and 6 were moved, and only 6 was retried since.
        run(&store, "INSERT INTO outbox_reordered VALUES (-4, 4, 0), (-5, 5, 3), (-6, 6, 3)").await;

        store.migrate().await.unwrap();
        assert_eq!(each(&store, KEY).await, ["1-r0", "2-r2", "3-r0", "-4-r0", "-5-r3", "6-r1"]);
        assert_eq!(each(&store, "reapplications").await, ["0", "0", "1", "0", "0", "0"]);
    }
}

#[tokio::test]
async fn a_retry_by_the_last_release_changes_the_key_at_every_step_of_the_upgrade() {
    let (_database, store) = released(Postgres::Latest).await;
    audit(&store, "retry", 1).await;
    for version in [64, 65, 66] {
        migrate_to(&store, version).await;
        audit(&store, "retry", 1).await;
    }
    assert_eq!(each(&store, KEY).await[0], "1-r4");
}

#[tokio::test]
async fn an_upgrade_gives_each_gate_its_code() {
    let (_database, store) = released(Postgres::Latest).await;
    let unclaimed = "InvalidContent: it exceeds 4 MiB as JSON: replace or skip it. LateArrival: it arrived late";
    store_error(&store, 1, "dead", 0, "", unclaimed).await;
    store_error(&store, 2, "dead", 1, "failed", "TransactionEnded: the transaction ended before its commit").await;
    store_error(&store, 3, "dead", 6, "failed", "Crashed: the process died three times").await;
    store_error(&store, 4, "dead", 1, "", "SQS refused this message: InvalidMessageContents").await;
    store_error(&store, 5, "dead", 12, "failed", "retries exhausted after 12 attempts: SqsRejected: InternalError")
        .await;
    store_error(&store, 6, "dead", 1, "LateArrival", "HTTP 422 Unprocessable Entity").await;

    store.migrate().await.unwrap();
    let codes = ["InvalidContent,LateArrival", "TransactionEnded", "Crashed", "rejected", "failed", "permanent"];
    assert_eq!(each(&store, "error_code").await, codes);
}

#[tokio::test]
async fn an_upgrade_keeps_the_count_of_crashes() {
    let (_database, store) = released(Postgres::Latest).await;
    let crashed = "handler failed: the process died while only this message's function was running (2 of 3)";
    store_error(&store, 1, "pending", 4, "handler_failed", crashed).await;
    let expired = "handler failed: the lease expired without a result (dispatcher crash?)";
    store_error(&store, 2, "pending", 1, "", expired).await;

    store.migrate().await.unwrap();
    assert_eq!(each(&store, "expired_leases, ' ', crashes").await[..3], ["4 2", "1 0", "0 0"]);
    assert_eq!(each(&store, "error_code").await[..2], ["handler_failed"; 2]);
}

// P10
#[tokio::test]
async fn a_lost_transaction_at_a_dispatcher_of_the_last_release_gets_its_code() {
    let (_database, store) = released(Postgres::Latest).await;
    store.migrate().await.unwrap();

    store_error(&store, 1, "dead", 1, "failed", "TransactionEnded: the transaction ended; response: 4111").await;
    assert_eq!(each(&store, "error_code").await[0], "TransactionEnded");
}

// P12
#[tokio::test]
async fn the_upgrade_waits_for_a_dispatcher_that_would_overtake_debts() {
    let (_database, store) = released(Postgres::Latest).await;
    let lease = r#"INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until)
                   VALUES ('dispatcher', 'old', 'old', '{"": "inbox:ledger"}', now() + interval '1 hour')"#;
    run(&store, lease).await;

    let refusal = store.migrate().await.unwrap_err().to_string();
    assert!(refusal.contains("dispatcher old is older than 0.6.0"), "{refusal}");

    run(&store, "UPDATE outbox_destination SET routes_until = now()").await;
    store.migrate().await.unwrap();
}

#[tokio::test]
async fn only_a_head_is_listed_as_failing() {
    let database = Database::new().await;
    let store = database.store().await;
    test_support::seed(&store, &[("gated", "1"), ("gated", "2"), ("failing", "1"), ("failing", "2")]).await;
    let fail_all = "UPDATE outbox SET first_tried_at = now(), error_code = 'handler_failed', last_error = 'any text',
                    status = CASE id WHEN 1 THEN 'dead' ELSE 'pending' END";
    test_support::execute(&store, fail_all).await;

    let failing: Vec<_> = store.failing().await.unwrap().iter().map(|head| head.id).collect();

    assert_eq!(failing, [3]);
}

//! The consumer's record, in a database of its own.

use ordered_outbox::without_inbox;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use test_support::{self, Database, Postgres};

mod drift;
mod fixture;
mod identity;
mod late;
mod random;
mod redrive;
mod upgrade;

/// One right is all that its login needs, wherever it searches for names and whatever it calls its own tables.
#[tokio::test]
async fn the_consumer_function_needs_only_execute() {
    for (postgres, major) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let pool = PgPool::connect(database.url()).await.unwrap();
        let mut tx = pool.begin().await.unwrap();
        // roles belong to the server: this one is gone with the transaction
        let role = format!("outbox_test_{:016x}", rand::random::<u64>());
        let mut run = async |sql: String| sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut *tx).await;
        run("CREATE SCHEMA billing; SET LOCAL search_path = billing".into()).await.unwrap();
        run(without_inbox::SCHEMA.into()).await.unwrap();
        run(format!("CREATE ROLE {role}; GRANT USAGE ON SCHEMA billing TO {role}; SAVEPOINT s")).await.unwrap();
        run(format!("SET LOCAL search_path = public; SET LOCAL ROLE {role}")).await.unwrap();
        let consume = "SELECT billing.outbox_deduplicate('billing', 'shop-1', 'order', 'order-1', 1, '{}')".to_owned();
        let denied = run(consume.clone()).await.unwrap_err().to_string();
        assert!(denied.contains("permission denied for function outbox_deduplicate"), "PostgreSQL {major}: {denied}");
        run(format!("ROLLBACK TO s; GRANT EXECUTE ON FUNCTION outbox_deduplicate TO {role}")).await.unwrap();
        run(format!("SET LOCAL search_path = public; SET LOCAL ROLE {role}")).await.unwrap();
        run("CREATE TEMPORARY TABLE outbox_consumer_marks (a integer)".into()).await.unwrap();
        run(consume).await.unwrap();
        run("RESET ROLE".into()).await.unwrap();
        let marks: Vec<(String, i64)> =
            sqlx::query_as("SELECT aggregate_id, last_id FROM billing.outbox_consumer_marks WHERE source = 'shop'")
                .fetch_all(&mut *tx)
                .await
                .unwrap();
        assert_eq!(marks, [("order-1".to_owned(), 1)], "PostgreSQL {major}");
        tx.rollback().await.unwrap();
    }
}

/// As the replicas of a service do that all start at once.
#[tokio::test(flavor = "multi_thread")]
async fn consumers_that_create_what_they_need_at_the_same_time_do_not_fail() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    let created = (0..8).map(|_| {
        let pool = pool.clone();
        tokio::spawn(async move { pool.execute(without_inbox::SCHEMA).await })
    });
    for created in futures::future::join_all(created).await {
        created.unwrap().unwrap();
    }
}

/// So that it can be used in a task of a server.
#[test]
fn handling_in_order_may_move_between_threads() {
    fn is_send(_: impl Send) {}
    let handle = async |number: &i32| {
        tokio::task::yield_now().await;
        if *number > 0 { Ok(()) } else { Err("no") }
    };
    is_send(without_inbox::in_order([1, 2], |_| "a", handle));
}

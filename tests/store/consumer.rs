//! The consumer's record, in a database of its own. This file tests the legacy form by itself.

use ordered_outbox::without_inbox;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection, PgPool};

use test_support::{self, Database, Postgres};

mod drift;
mod fixture;
mod identity;
mod late;
mod random;
mod redrive;
mod upgrade;

async fn consumers_own(postgres: Postgres) -> (Database, PgPool) {
    let database = Database::unmigrated(postgres).await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    sqlx::raw_sql(without_inbox::TABLE).execute(&pool).await.unwrap();
    (database, pool)
}

#[tokio::test]
async fn a_duplicate_is_not_new_and_neither_is_what_comes_after_a_later_message() {
    for (postgres, major) in Postgres::all() {
        let (_database, pool) = consumers_own(postgres).await;
        let mut tx = pool.begin().await.unwrap();
        let arrived = [("a", 1), ("a", 1), ("b", 2), ("a", 5), ("a", 3), ("a", 5), ("a", 6), ("b", 1)];
        let mut applied = Vec::new();
        for (aggregate, id) in arrived {
            if without_inbox::is_new(&mut tx, aggregate, id).await.unwrap() {
                applied.push((aggregate, id));
            }
        }
        assert_eq!(applied, [("a", 1), ("b", 2), ("a", 5), ("a", 6)], "PostgreSQL {major}");
    }
}

#[tokio::test]
async fn a_message_whose_work_was_rolled_back_is_new_again() {
    let (_database, pool) = consumers_own(Postgres::Latest).await;
    for is_kept in [false, true] {
        let mut tx = pool.begin().await.unwrap();
        assert!(without_inbox::is_new(&mut tx, "a", 1).await.unwrap());
        if is_kept { tx.commit().await.unwrap() } else { tx.rollback().await.unwrap() }
    }
    assert!(!without_inbox::is_new(&mut pool.begin().await.unwrap(), "a", 1).await.unwrap());
}

/// The visibility timeout ran out while the first was at work.
#[tokio::test]
async fn of_two_consumers_that_got_the_same_message_one_applies_it() {
    let (_database, pool) = consumers_own(Postgres::Latest).await;
    let mut first = pool.begin().await.unwrap();
    assert!(without_inbox::is_new(&mut first, "a", 1).await.unwrap());
    let second = tokio::spawn({
        let pool = pool.clone();
        async move { without_inbox::is_new(&mut pool.begin().await.unwrap(), "a", 1).await.unwrap() }
    });
    let waiting =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    test_support::eventually("the second waits", || async {
        sqlx::query_scalar::<_, i64>(waiting).fetch_one(&pool).await.unwrap() == 1
    })
    .await;
    first.commit().await.unwrap();
    assert!(!second.await.unwrap());
}

async fn consume(tx: &mut PgConnection, aggregate: Option<&str>, id: Option<i64>) -> Result<bool, sqlx::Error> {
    sqlx::query_scalar("SELECT outbox_consume($1, $2)").bind(aggregate).bind(id).fetch_one(tx).await
}

#[tokio::test]
async fn the_function_and_the_library_have_one_mark_and_the_same_answers() {
    for (postgres, major) in Postgres::all() {
        let (_database, pool) = consumers_own(postgres).await;
        // a table of an earlier release, in which there are marks
        let mut tx = pool.begin().await.unwrap();
        assert!(without_inbox::is_new(&mut tx, "a", 4).await.unwrap());
        tx.commit().await.unwrap();
        for _ in 0..2 {
            pool.execute(without_inbox::SCHEMA).await.unwrap();
        }
        let mut tx = pool.begin().await.unwrap();
        let arrived = [("a", 4), ("a", 3), ("a", 7), ("b", 2), ("b", 2), ("a", 6), ("b", 9)];
        let mut applied = Vec::new();
        for (aggregate, id) in arrived {
            if consume(&mut tx, Some(aggregate), Some(id)).await.unwrap() {
                applied.push((aggregate, id));
            }
            assert!(!without_inbox::is_new(&mut tx, aggregate, id).await.unwrap(), "PostgreSQL {major}");
        }
        assert_eq!(applied, [("a", 7), ("b", 2), ("b", 9)], "PostgreSQL {major}");
        tx.rollback().await.unwrap();
        assert!(
            consume(&mut pool.begin().await.unwrap(), Some("a"), Some(7)).await.unwrap(),
            "its work was rolled back"
        );
    }
}

#[tokio::test]
async fn a_consumer_that_lost_an_attribute_learns_which_one_to_ask_for() {
    for (postgres, _) in Postgres::all() {
        let (_database, pool) = consumers_own(postgres).await;
        pool.execute(without_inbox::SCHEMA).await.unwrap();
        let refusal = async |aggregate, id| {
            let error = consume(&mut pool.begin().await.unwrap(), aggregate, id).await.unwrap_err();
            error.as_database_error().unwrap().message().to_owned()
        };
        let told = [refusal(None, Some(1)).await, refusal(Some("a"), None).await].join("\n");
        insta::allow_duplicates! {
            insta::assert_snapshot!(told, @"
            aggregate_id is null: ask SQS for the system attribute MessageGroupId of each message, and give that
            id is null: ask SQS for the message attribute outbox-id of each message, and give that
            ");
        }
    }
}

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
        let consume = "SELECT billing.outbox_consume('order-1', 1)".to_owned();
        let denied = run(consume.clone()).await.unwrap_err().to_string();
        assert!(denied.contains("permission denied for function outbox_consume"), "PostgreSQL {major}: {denied}");
        run(format!("ROLLBACK TO s; GRANT EXECUTE ON FUNCTION outbox_consume TO {role}")).await.unwrap();
        run(format!("SET LOCAL search_path = public; SET LOCAL ROLE {role}")).await.unwrap();
        run("CREATE TEMPORARY TABLE outbox_consumed (a integer)".into()).await.unwrap();
        run(consume).await.unwrap();
        run("RESET ROLE".into()).await.unwrap();
        let marks: Vec<(String, i64)> = sqlx::query_as("SELECT aggregate_id, last_id FROM billing.outbox_consumed")
            .fetch_all(&mut *tx)
            .await
            .unwrap();
        assert_eq!(marks, [("order-1".to_owned(), 1)], "PostgreSQL {major}");
        tx.rollback().await.unwrap();
    }
}

#[tokio::test]
async fn the_library_needs_to_read_and_write_the_marks_and_nothing_else() {
    for (postgres, major) in Postgres::all() {
        let (_database, pool) = consumers_own(postgres).await;
        let mut tx = pool.begin().await.unwrap();
        let role = format!("outbox_test_{:016x}", rand::random::<u64>());
        let grant = format!(
            "CREATE ROLE {role}; GRANT SELECT, INSERT, UPDATE ON outbox_consumed TO {role}; SET LOCAL ROLE {role}"
        );
        tx.execute(AssertSqlSafe(grant)).await.unwrap();
        for is_new in [true, false] {
            assert_eq!(without_inbox::is_new(&mut tx, "a", 1).await.unwrap(), is_new, "PostgreSQL {major}");
        }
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

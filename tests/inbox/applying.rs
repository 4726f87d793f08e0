//! `outbox_apply`

use sqlx::{Executor as _, Row as _};
use test_support::program::{die, publish_heads};
use test_support::{Postgres, eventually};

use crate::fixture::{Inbox, apply, assert_has, ours};

const WAITS: &str =
    "EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')";

async fn two_messages(postgres: Postgres) -> Inbox {
    let inbox = Inbox::on(postgres).await;
    inbox.receive(&[ours("a", 1), ours("a", 2)]).await;
    inbox
}

#[tokio::test]
async fn a_message_is_applied_once() {
    for (postgres, _) in Postgres::all() {
        let inbox = two_messages(postgres).await;
        for (key, is_new) in [("in-101", true), ("in-101", false), ("in-102", true), ("in-101", false)] {
            assert_eq!(inbox.apply(key).await, Ok(is_new));
        }
    }
}

#[tokio::test]
async fn a_wrong_key_raises() {
    let inbox = two_messages(Postgres::Latest).await;
    for (key, cause) in [("", "malformed"), ("in-101-r", "malformed"), ("shop-101", "not from"), ("in-7", "unknown")] {
        assert_has(&inbox.apply(key).await.unwrap_err(), cause);
    }
    assert_has(&inbox.store.pool().execute("SELECT outbox_apply(NULL)").await.unwrap_err(), "missing");
}

#[tokio::test]
async fn an_overtaken_message_raises() {
    let inbox = two_messages(Postgres::Latest).await;
    inbox.apply("in-102").await.unwrap();
    assert_has(&inbox.apply("in-101").await.unwrap_err(), "a later message");
}

#[tokio::test]
async fn a_skipped_message_raises() {
    let inbox = two_messages(Postgres::Latest).await;
    die(&inbox.store, "timeout").await;
    inbox.ok("skip shop/1 --reason=x");
    assert_has(&inbox.apply("in-101").await.unwrap_err(), "skipped");
}

#[tokio::test]
async fn a_stale_revision_raises() {
    let inbox = two_messages(Postgres::Latest).await;
    die(&inbox.store, "timeout").await;
    inbox.ok("retry shop/1");
    assert_has(&inbox.apply("in-101").await.unwrap_err(), "stale");
    assert_eq!(inbox.apply("in-101-r1").await, Ok(true));
}

#[tokio::test]
async fn a_replacement_is_never_taken_for_a_duplicate() {
    let inbox = two_messages(Postgres::Latest).await;
    inbox.apply("in-101").await.unwrap();
    die(&inbox.store, "timeout").await;
    inbox.ok("retry shop/1");
    assert_eq!(inbox.apply("in-101-r1").await, Ok(false));
    die(&inbox.store, "timeout").await;
    inbox.ok("replace shop/1 --set-event-type=Other --reason=x");
    assert_has(&inbox.apply("in-101-r2").await.unwrap_err(), "applied before an operator replaced");
}

#[tokio::test]
async fn a_second_handler_waits_for_the_first() {
    let inbox = two_messages(Postgres::Latest).await;
    // A slow machine must not turn the wait into a timeout.
    inbox.sql("ALTER FUNCTION outbox_apply SET lock_timeout = '1min'").await;
    for (key, commits) in [("in-101", true), ("in-102", false)] {
        let mut tx = inbox.store.pool().begin().await.unwrap();
        apply(&mut *tx, key).await.unwrap();
        let (second, ()) = tokio::join!(inbox.apply(key), async {
            eventually("the second waits", || async { inbox.each(WAITS).await[0] == "t" }).await;
            if commits { tx.commit().await.unwrap() } else { tx.rollback().await.unwrap() }
        });
        assert_eq!(second, Ok(!commits));
    }
}

#[tokio::test]
async fn a_handler_blocks_neither_receiver_nor_dispatcher() {
    let inbox = two_messages(Postgres::Latest).await;
    let mut tx = inbox.store.pool().begin().await.unwrap();
    apply(&mut *tx, "in-101").await.unwrap();
    inbox.receive(&[ours("a", 3)]).await;
    publish_heads(&inbox.store).await;
    assert_eq!(inbox.each("status").await, ["done", "pending", "pending"]);
}

#[tokio::test]
async fn an_old_snapshot_cannot_apply_twice() {
    let inbox = two_messages(Postgres::Latest).await;
    for key in ["in-101", "in-102"] {
        let mut tx = inbox.store.pool().begin().await.unwrap();
        tx.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
        inbox.apply(key).await.unwrap();
        assert_has(&apply(&mut *tx, key).await.unwrap_err(), "could not serialize");
    }
}

async fn applied(inbox: &Inbox, sql: &'static str) -> Vec<bool> {
    let rows = sqlx::raw_sql(sql).fetch_all(inbox.store.pool()).await.unwrap();
    rows.iter().map(|row| row.get(0)).collect()
}

#[tokio::test]
async fn one_statement_gets_one_result() {
    for (postgres, _) in Postgres::all() {
        let inbox = two_messages(postgres).await;
        let twice = "SELECT outbox_apply('in-101') FROM generate_series(1, 2)";
        assert_eq!([applied(&inbox, twice).await, applied(&inbox, twice).await], [[true; 2], [false; 2]]);
    }
}

#[tokio::test]
async fn a_later_statement_of_the_transaction_gets_false() {
    for (postgres, _) in Postgres::all() {
        let inbox = two_messages(postgres).await;
        assert_eq!(
            applied(&inbox, "SELECT outbox_apply('in-101'); SELECT outbox_apply('in-101')").await,
            [true, false]
        );
    }
}

#[tokio::test]
async fn an_update_that_waits_for_its_row_applies() {
    for (postgres, _) in Postgres::all() {
        let inbox = two_messages(postgres).await;
        inbox.sql("CREATE TABLE account AS SELECT 1 AS id, 0 AS balance").await;
        let mut other = inbox.store.pool().begin().await.unwrap();
        other.execute("UPDATE account SET balance = balance + 1").await.unwrap();
        tokio::join!(
            inbox.sql("UPDATE account SET balance = balance + 100 WHERE id = 1 AND outbox_apply('in-101')"),
            async {
                eventually("the handler waits", || async { inbox.each(WAITS).await[0] == "t" }).await;
                other.commit().await.unwrap();
            }
        );
        assert_eq!(inbox.each("(SELECT balance FROM account)").await[0], "101");
    }
}

#[tokio::test]
async fn a_long_wait_raises() {
    let inbox = two_messages(Postgres::Latest).await;
    let mut tx = inbox.store.pool().begin().await.unwrap();
    apply(&mut *tx, "in-101").await.unwrap();
    assert_has(&inbox.apply("in-101").await.unwrap_err(), "waits for an earlier request");
}

#[tokio::test]
async fn the_handlers_commit_is_synchronous() {
    let inbox = two_messages(Postgres::Latest).await;
    let mut tx = inbox.store.pool().begin().await.unwrap();
    tx.execute("SET LOCAL synchronous_commit = off; SET LOCAL lock_timeout = '7s'").await.unwrap();
    apply(&mut *tx, "in-101").await.unwrap();
    let settings = sqlx::query_as("SELECT current_setting('synchronous_commit'), current_setting('lock_timeout')");
    assert_eq!(settings.fetch_one(&mut *tx).await.ok(), Some(("on".to_owned(), "7s".to_owned())));
}

const WRAPPERS: &str = "
    CREATE TABLE account AS SELECT id, 0 AS balance FROM generate_series(1, 5) AS id;
    CREATE FUNCTION is_new(key text) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN outbox_apply(key); END';
    CREATE FUNCTION is_new_sql(key text) RETURNS boolean LANGUAGE sql SECURITY DEFINER AS 'SELECT outbox_apply(key)';
    CREATE FUNCTION credit(key text) RETURNS void LANGUAGE plpgsql AS
        'BEGIN UPDATE account SET balance = balance + 1 WHERE outbox_apply(key); END'";

#[tokio::test]
async fn a_wrapper_cannot_change_only_one_row() {
    for (postgres, _) in Postgres::all() {
        let inbox = two_messages(postgres).await;
        inbox.sql(WRAPPERS).await;
        for write in [
            "UPDATE account SET balance = 1 WHERE is_new('in-101')",
            "SET LOCAL jit = off; UPDATE account SET balance = 1 WHERE is_new('in-101')",
            "/* app */ DELETE FROM account WHERE is_new_sql('in-101')",
            "DO $$ BEGIN INSERT INTO account SELECT * FROM account WHERE is_new('in-101'); END $$",
        ] {
            let error = sqlx::raw_sql(write).execute(inbox.store.pool()).await.unwrap_err();
            assert_has(&error.to_string(), "call that function once");
        }
        assert_eq!(inbox.apply("in-101").await, Ok(true));
    }
}

#[tokio::test]
async fn a_wrapper_cannot_act_for_only_one_row_of_a_query() {
    let inbox = two_messages(Postgres::Latest).await;
    inbox.sql(WRAPPERS).await;
    let error = sqlx::raw_sql("SELECT credit('in-101') FROM account").execute(inbox.store.pool()).await.unwrap_err();
    assert_has(&error.to_string(), "call that function once");
}

#[tokio::test]
async fn a_function_may_get_a_tests_message_twice() {
    let inbox = two_messages(Postgres::Latest).await;
    inbox.sql(WRAPPERS).await;
    inbox.sql(r#"UPDATE outbox SET headers = headers || '{"outbox:source": "test"}'"#).await;
    inbox.sql(r#"SELECT credit('in-101'), credit('in-101'), '{"action": "update"}'"#).await;
    assert_eq!(inbox.each("(SELECT sum(balance) FROM account)").await[0], "5");
    assert_eq!(applied(&inbox, "SELECT is_new('in-102'); SELECT is_new('in-102')").await, [true, false]);
}

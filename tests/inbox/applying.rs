//! `outbox_apply`

use sqlx::Executor as _;
use test_support::{Postgres, eventually};

use crate::fixture::{Inbox, apply, assert_has, ours};
use crate::outbox::{die, publish_heads};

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
    for (key, commits) in [("in-101", true), ("in-102", false)] {
        let mut tx = inbox.store.pool().begin().await.unwrap();
        apply(&mut *tx, key).await.unwrap();
        let waits =
            "EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')";
        let (second, ()) = tokio::join!(inbox.apply(key), async {
            eventually("the second waits", || async { inbox.each(waits).await[0] == "t" }).await;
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

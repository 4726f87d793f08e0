//! Messages whose deduplication id, and with it their source, was replaced by a dead-letter queue.

use ordered_outbox::internals::Resolution;
use ordered_outbox::without_inbox;
use sqlx::Executor as _;

use super::fixture::{Fixture, delivery, order, redriven};

#[tokio::test]
async fn a_redrive_in_order_needs_no_operator() {
    let second = redriven(order(2));
    let messages = [order(1), second.clone(), redriven(order(3)), second, order(4)];
    assert_eq!(Fixture::new().await.receive(messages).await, "new new new duplicate new");
}

#[tokio::test]
async fn order_holds_between_redriven_messages_and_others() {
    let messages = [order(2), redriven(order(1)), redriven(order(4)), order(3)];
    assert_eq!(Fixture::new().await.receive(messages).await, "new late new late");
}

/// It may be a copy, or the first message of another source.
#[tokio::test]
async fn an_applied_id_without_a_source_is_unknown() {
    let db = Fixture::new().await;
    let messages = [order(1), redriven(order(1)), redriven(order(2)), order(2)];
    assert_eq!(db.receive(messages).await, "new unknown new unknown");
    assert_eq!(db.listed().await, "1 same_id open, 2 same_id open");
}

#[tokio::test]
async fn a_redrive_of_one_source_does_not_delay_another() {
    let other = |id| delivery("other", "order", "42", id);
    assert_eq!(Fixture::new().await.receive([other(8), redriven(other(9)), order(1)]).await, "new new new");
}

#[tokio::test]
async fn a_redrive_from_an_unseen_source_makes_one_message_late() {
    let messages = [order(1), redriven(delivery("other", "order", "42", 1000)), order(2), order(3), order(2), order(4)];
    assert_eq!(Fixture::new().await.receive(messages).await, "new new late new late new");
}

#[tokio::test]
async fn each_redrive_that_overtakes_is_reported() {
    let messages = [order(2), order(1), redriven(order(4)), order(2), order(3), redriven(order(6)), order(5)];
    assert_eq!(Fixture::new().await.receive(messages).await, "new late new duplicate late new late");
}

/// Another aggregate shows that the redriven id can be this source's own.
#[tokio::test]
async fn every_message_resent_behind_a_redrive_is_late() {
    let messages = [order(1), redriven(order(4)), delivery("shop-1", "order", "43", 5), order(2), order(3)];
    assert_eq!(Fixture::new().await.receive(messages).await, "new new new late late");
}

#[tokio::test]
async fn of_two_admitted_copies_only_one_is_applied() {
    let db = Fixture::new().await;
    db.receive([order(2), order(1), redriven(order(1))]).await;
    db.resolve(&[1, 2], Resolution::Admit).await.unwrap();
    assert_eq!(db.receive(db.admitted().await).await, "new unknown");
    assert_eq!(db.listed().await, "1 same_id open");
}

#[tokio::test]
async fn a_redriven_copy_waits_for_the_original() {
    let db = Fixture::new().await;
    assert_eq!(db.race(&order(1), db.receive([redriven(order(1))])).await, "unknown");
}

#[tokio::test]
async fn a_stale_snapshot_cannot_apply_a_redriven_copy() {
    let db = Fixture::new().await;
    db.receive([order(1)]).await;
    let mut tx = db.pool.begin().await.unwrap();
    tx.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    db.receive([order(2)]).await;
    let error = without_inbox::deduplicate(tx, "billing", &redriven(order(2))).await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "40001");
}

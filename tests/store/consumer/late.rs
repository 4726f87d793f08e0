//! Late and unknown messages, from their arrival to their resolution.

use ordered_outbox::State;
use ordered_outbox::internals::{Refusal, Resolution};
use ordered_outbox::without_inbox;

use super::fixture::{Fixture, order};

/// Entry 1 is message 2.
async fn with_late_message() -> Fixture {
    let db = Fixture::new().await;
    assert_eq!(db.receive([1, 5, 2].map(order)).await, "new new late");
    db
}

async fn with_admitted_message() -> Fixture {
    let db = with_late_message().await;
    db.resolve(&[1], Resolution::Admit).await.unwrap();
    db
}

#[tokio::test]
async fn a_message_behind_its_successor_is_listed_once() {
    let db = with_late_message().await;
    assert_eq!(db.receive([1, 2, 5, 6].map(order)).await, "duplicate late duplicate new");
    assert_eq!(db.listed().await, "2 overtaken open");
    assert_eq!(db.admitted().await, []);
}

#[tokio::test]
async fn an_admitted_message_is_applied_once() {
    let db = with_admitted_message().await;
    assert_eq!(db.admitted().await, [order(2)]);
    assert_eq!(without_inbox::admitted(&db.pool, "shipping").await.unwrap(), []);
    assert_eq!(db.race(&order(2), db.receive([order(2)])).await, "duplicate");
    assert_eq!(db.listed().await, "");
    assert_eq!(db.count("outbox_consumer_late WHERE message IS NOT NULL").await, 0);
}

#[tokio::test]
async fn an_admitted_message_stays_listed_after_a_rollback() {
    let db = with_admitted_message().await;
    drop(db.begin("billing", &order(2)).await.unwrap());
    assert_eq!(db.listed().await, "2 overtaken admitted");
    assert_eq!(db.receive(db.admitted().await).await, "new");
}

#[tokio::test]
async fn a_dismissal_waits_for_a_consumer_that_is_applying() {
    let db = with_admitted_message().await;
    assert_eq!(db.race(&order(2), db.resolve(&[1], Resolution::Dismiss)).await, Err(Refusal::NotListed(1)));
}

#[tokio::test]
async fn a_dismissed_message_stays_dismissed() {
    let db = with_late_message().await;
    db.resolve(&[1], Resolution::Dismiss).await.unwrap();
    assert_eq!(db.receive([order(2)]).await, "late");
    assert_eq!(db.listed().await, "");
    assert_eq!(db.count("outbox_consumer_late WHERE message IS NOT NULL").await, 0);
}

#[tokio::test]
async fn one_refused_entry_leaves_the_others_unchanged() {
    let db = with_late_message().await;
    assert_eq!(db.resolve(&[1, 9], Resolution::Dismiss).await, Err(Refusal::NotListed(9)));
    assert_eq!(db.listed().await, "2 overtaken open");
    assert_eq!(db.count("outbox_consumer_audit").await, 0);
}

#[tokio::test]
async fn checks_warn_until_a_late_message_is_applied() {
    let db = with_admitted_message().await;
    assert_eq!(db.store.late_checks().await[0].state, State::Warning);
    db.receive(db.admitted().await).await;
    assert_eq!(db.store.late_checks().await, []);
}

#[tokio::test]
async fn traffic_purges_expired_ids_of_idle_aggregates() {
    let db = Fixture::new().await;
    db.receive([1, 2, 3].map(order)).await;
    db.execute(
        "UPDATE outbox_consumer_ids SET applied_at = now() - interval '1 day' * CASE id WHEN 1 THEN 31 ELSE 29 END;
         SELECT outbox_deduplicate('c', 's-' || id, 't', 'a', id, 'text') FROM generate_series(4, 300) AS id",
    )
    .await;
    assert_eq!(db.count("outbox_consumer_ids").await, 299);
    assert_eq!(db.receive([1, 2].map(order)).await, "unknown duplicate");
    assert_eq!(db.listed().await, "1 expired open");
}

#[tokio::test]
async fn the_mark_outlives_its_ids() {
    let db = Fixture::new().await;
    db.receive([1, 3].map(order)).await;
    db.execute("DELETE FROM outbox_consumer_ids").await;
    assert_eq!(db.receive([3, 5, 1, 2, 4].map(order)).await, "duplicate new unknown unknown late");
}

#[tokio::test]
async fn an_unknown_message_needs_an_explicit_admission() {
    let db = Fixture::new().await;
    db.receive([order(2)]).await;
    db.execute("DELETE FROM outbox_consumer_ids").await;
    db.receive([order(1)]).await;
    assert_eq!(db.resolve(&[1], Resolution::Admit).await, Err(Refusal::Unknown(1)));
    db.resolve(&[1], Resolution::AdmitUnknown).await.unwrap();
    assert_eq!(db.receive([1, 1].map(order)).await, "new duplicate");
}

//! From the legacy form to the new one. `released/` has the SQL as it was released.

use ordered_outbox::internals::Assignment;
use ordered_outbox::without_inbox;

use super::fixture::{Fixture, delivery, order};
use test_support::Postgres;

const RELEASED_SCHEMA: &str = include_str!("released/schema.sql");
const SHOP: Assignment<'_> = Assignment::Source("shop-1");

/// The released function has applied message 3 of aggregate 42.
async fn migrated() -> Fixture {
    let db = Fixture::with(Postgres::Latest, RELEASED_SCHEMA).await;
    assert!(db.is_new("42", 3).await);
    db.store.migrate_consumer().await.unwrap();
    db
}

#[tokio::test]
async fn released_grants_survive_a_migration_by_another_role() {
    for (postgres, _) in Postgres::all() {
        let (role, schema) = (format!("outbox_test_{:016x}", rand::random::<u64>()), without_inbox::SCHEMA);
        let is_new = include_str!("released/is_new.sql").replace("$1", "'a'").replace("$2", "3");
        let script = format!(
            "BEGIN; CREATE ROLE {role}; CREATE ROLE {role}_sql; CREATE ROLE {role}_rust;
             GRANT CREATE ON SCHEMA public TO {role}; SET LOCAL ROLE {role}; {RELEASED_SCHEMA}
             GRANT EXECUTE ON FUNCTION outbox_consume TO {role}_sql;
             GRANT SELECT, INSERT, UPDATE ON outbox_consumed TO {role}_rust;
             INSERT INTO outbox_consumed VALUES ('b', 1); RESET ROLE; {schema}
             SET LOCAL ROLE {role}_sql; SELECT outbox_consume('a', 2), outbox_consume('a', 1);
             SET LOCAL ROLE {role}_rust; {is_new}; ROLLBACK"
        );
        Fixture::with(postgres, &script).await;
    }
}

#[tokio::test]
async fn a_repeated_migration_does_not_wait_for_consumers() {
    let db = Fixture::new().await;
    let _applying = db.begin("billing", &order(1)).await.unwrap();
    db.execute(&format!("SET LOCAL lock_timeout = '5s'; {}", without_inbox::SCHEMA)).await;
}

#[tokio::test]
async fn unassigned_marks_stop_the_new_form() {
    let error = migrated().await.begin("billing", &order(3)).await.unwrap_err().to_string();
    assert!(error.contains("outbox consumer assign") && error.contains("shop-1"), "{error}");
}

#[tokio::test]
async fn a_new_consumer_leaves_the_legacy_marks_alone() {
    let db = migrated().await;
    db.assign("billing", Assignment::Nothing).await;
    assert_eq!(db.receive([3, 4].map(order)).await, "new new");
    assert!(db.is_new("42", 4).await);
}

#[tokio::test]
async fn assigned_marks_count_as_applied() {
    let db = migrated().await;
    db.assign("billing", SHOP).await;
    assert_eq!(db.receive([3, 2, 4].map(order)).await, "duplicate unknown new");
    assert_eq!(db.listed().await, "2 legacy_mark open");
}

#[tokio::test]
async fn a_misspelled_source_applies_nothing_twice() {
    let db = migrated().await;
    db.assign("billing", Assignment::Source("shpo")).await;
    assert_eq!(db.receive([3, 4].map(order)).await, "unknown new");
    assert!(!db.is_new("42", 4).await);
}

#[tokio::test]
async fn another_source_can_be_exempt_from_the_marks() {
    let db = migrated().await;
    db.assign("billing", SHOP).await;
    db.assign("billing", Assignment::NotSource("other")).await;
    assert_eq!(db.receive([delivery("other", "order", "42", 3), order(3)]).await, "new duplicate");
}

#[tokio::test]
async fn sharing_legacy_marks_keeps_consumers_and_types_apart() {
    let db = migrated().await;
    db.assign("billing", SHOP).await;
    db.assign("shipping", SHOP).await;
    assert_eq!(db.receive([order(5), delivery("shop-1", "customer", "42", 4)]).await, "new new");
    assert_eq!(db.receive_as("shipping", &order(5)).await, "new");
    assert_eq!(db.receive_as("shipping", &order(3)).await, "unknown", "either may have applied it");
}

#[tokio::test]
async fn an_assignment_covers_what_was_applied_before_it() {
    let db = Fixture::new().await;
    db.receive([order(1)]).await;
    db.assign("billing", SHOP).await;
    assert!(!db.is_new("42", 1).await);
}

#[tokio::test]
async fn the_legacy_form_waits_for_the_new_one() {
    let db = Fixture::new().await;
    db.assign("billing", SHOP).await;
    assert!(!db.race(&order(1), db.is_new("42", 1)).await);
}

const LEGACY_FUNCTION: &str = "pg_proc WHERE proname = 'outbox_consume'";

#[tokio::test]
async fn the_legacy_function_stays_until_its_marks_are_assigned() {
    let db = migrated().await;
    assert_eq!(db.count(LEGACY_FUNCTION).await, 1);

    db.assign("billing", SHOP).await;
    db.store.migrate_consumer().await.unwrap();
    assert_eq!(db.count(LEGACY_FUNCTION).await, 0);
    assert_eq!(db.receive([3, 4].map(order)).await, "duplicate new");
}

#[tokio::test]
async fn a_legacy_function_without_marks_goes_at_once() {
    let db = Fixture::with(Postgres::Latest, RELEASED_SCHEMA).await;
    db.store.migrate_consumer().await.unwrap();
    assert_eq!(db.count(LEGACY_FUNCTION).await, 0);
}

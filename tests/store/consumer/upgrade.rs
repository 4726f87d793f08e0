//! From the legacy form to the new one, and back. `released/` has the SQL as it was released.

use ordered_outbox::without_inbox::{self, Assignment, Refusal, Resolution};

use super::fixture::{Fixture, delivery, order};
use test_support::Postgres;

const RELEASED_TABLE: &str = include_str!("released/table.sql");
const RELEASED_SCHEMA: &str = include_str!("released/schema.sql");
const SHOP: Assignment<'_> = Assignment::Source("shop-1");

/// The released function has applied message 3 of aggregate 42.
async fn migrated() -> Fixture {
    let db = Fixture::with(Postgres::Latest, RELEASED_SCHEMA).await;
    assert!(db.consume("42", 3).await);
    db.store.migrate_consumer().await.unwrap();
    db
}

#[test]
fn the_legacy_table_is_as_released() {
    assert_eq!(without_inbox::TABLE, RELEASED_TABLE);
}

#[tokio::test]
async fn the_legacy_function_returns_what_the_released_one_does() {
    for (postgres, _) in Postgres::all() {
        let released = Fixture::with(postgres, RELEASED_SCHEMA).await;
        let current = Fixture::with(postgres, &[RELEASED_TABLE, without_inbox::SCHEMA].concat()).await;
        for _ in 0..2 {
            for id in [i64::MIN, -1, 0, 0, 4, 4, 2, 9, 4, i64::MAX, 1] {
                assert_eq!(current.consume("", id).await, released.consume("", id).await, "{id}");
            }
            // the legacy way to process messages again
            for db in [&released, &current] {
                db.execute("DELETE FROM outbox_consumed").await;
            }
        }
    }
}

#[tokio::test]
async fn released_grants_survive_a_migration_by_another_role() {
    for (postgres, _) in Postgres::all() {
        let (role, schema) = (format!("outbox_test_{:016x}", rand::random::<u64>()), without_inbox::SCHEMA);
        let is_new = include_str!("../../../src/without_inbox/consume.sql").replace("$1", "'a'").replace("$2", "3");
        let script = format!(
            "BEGIN; CREATE ROLE {role}; CREATE ROLE {role}_sql; CREATE ROLE {role}_rust;
             GRANT CREATE ON SCHEMA public TO {role}; SET LOCAL ROLE {role}; {RELEASED_SCHEMA}
             GRANT EXECUTE ON FUNCTION outbox_consume TO {role}_sql;
             GRANT SELECT, INSERT, UPDATE ON outbox_consumed TO {role}_rust;
             RESET ROLE; {schema}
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
async fn the_legacy_function_lists_a_late_message() {
    let db = migrated().await;
    assert!(db.consume("42", 5).await && !db.consume("42", 4).await);
    assert_eq!(db.listed().await, "4 overtaken open");
    assert_eq!(db.resolve(&[1], Resolution::Admit).await, Err(Refusal::NotStored(1)));
}

#[tokio::test]
async fn the_legacy_function_reports_no_duplicate_as_late() {
    let db = migrated().await;
    db.assign("billing", SHOP).await;
    assert!(db.consume("42", 4).await && db.is_new("42", 5).await && db.is_new("42", 6).await);
    assert_eq!(db.receive([7, 8].map(order)).await, "new new");
    assert!(db.consume("42", 9).await);
    for id in 1..=9 {
        assert!(!db.consume("42", id).await);
    }
    assert_eq!(db.listed().await, "");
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
    assert!(db.consume("42", 4).await);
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
    assert!(!db.consume("42", 4).await);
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
    assert!(!db.race(&order(2), db.consume("42", 2)).await);
}

/// An old replica runs its own `SCHEMA` when it starts.
#[tokio::test]
async fn a_rollback_to_the_released_schema_applies_nothing_twice() {
    let db = migrated().await;
    db.assign("billing", SHOP).await;
    db.receive([order(4)]).await;
    db.execute(RELEASED_SCHEMA).await;
    assert!(!db.consume("42", 4).await && db.consume("42", 5).await);
    assert_eq!(db.receive([4, 5, 6].map(order)).await, "duplicate duplicate new");
}

#[tokio::test]
async fn a_copy_of_a_dismissed_message_is_not_admitted_as_late() {
    for arrives_first in [true, false] {
        let it = Fixture::new().await;
        it.assign("billing", Assignment::Source("shop-1")).await;
        assert_eq!([it.consume("42", 20).await, it.consume("42", 15).await], [true, false]);
        if arrives_first {
            assert_eq!(it.receive([order(15)]).await, "late");
        }
        it.resolve(&[1], Resolution::Dismiss).await.unwrap();
        if !arrives_first {
            assert_eq!(it.receive([order(15)]).await, "unknown");
        }
        assert_eq!(it.resolve(&[2], Resolution::Admit).await, Err(Refusal::Unknown(2)));
    }
}

#[tokio::test]
async fn the_legacy_form_reports_a_message_that_another_consumer_may_have_taken() {
    let it = Fixture::new().await;
    for consumer in ["billing", "shipping"] {
        it.assign(consumer, Assignment::Source("shop-1")).await;
    }
    assert_eq!(it.receive_as("shipping", &order(12)).await, "new");
    assert!(!it.consume("42", 12).await);
    assert_eq!(it.listed().await, "12 same_id open");
}

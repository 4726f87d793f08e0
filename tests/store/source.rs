//! The source is stored, and changes only when an operator changes it. P9

use ordered_outbox::State;
use ordered_outbox::internals::AuditFilter;
use ordered_outbox::internals::{NewSource, SourceError};

use test_support::{Database, Postgres, migrate_to};

/// What programs for schemas 11 and 17 compute at each start.
const RELEASED: &str = "SELECT left(md5(concat_ws('/', (SELECT system_identifier FROM pg_control_system()), \
    (SELECT oid FROM pg_database WHERE datname = current_database()), 'outbox'::regclass::oid)), 12)";

#[tokio::test]
async fn an_upgrade_stores_the_source_that_released_dispatchers_use() {
    for (postgres, _) in Postgres::all() {
        for released in [11, 17] {
            let database = Database::unmigrated(postgres).await;
            let store = database.store().await;
            migrate_to(&store, released).await;
            let before: String = sqlx::query_scalar(RELEASED).fetch_one(store.pool()).await.unwrap();
            store.migrate().await.unwrap();
            assert_eq!(store.source().await.unwrap(), before);
        }
    }
}

#[tokio::test]
async fn the_copy_of_an_unused_database_draws_a_source_once() {
    let original = Database::new().await;
    let copy = original.copy().await;
    let (original, copy) = (original.store().await, copy.store().await);

    let drawn = copy.source().await.unwrap();

    assert_ne!(drawn, original.source().await.unwrap());
    assert_eq!(drawn, copy.source().await.unwrap());
    // A test cleaner can still empty it.
    test_support::execute(&copy, "TRUNCATE outbox_audit").await;
}

#[tokio::test]
async fn a_change_is_audited() {
    let database = Database::new().await;
    let store = database.store().await;
    let before = store.source().await.unwrap();
    store.set_source(NewSource::Named("shop"), "ann", "why").await.unwrap();
    let entry = &store.audit(AuditFilter::default(), 1).await.unwrap()[0];
    assert_eq!((entry.action.as_str(), entry.answered_by.as_str()), ("source", "ann"));
    assert_eq!([&entry.before["source"], &entry.after["source"]], [before.as_str(), "shop"]);
}

#[tokio::test]
async fn a_configured_source_is_reported_until_it_is_stored() {
    let database = Database::new().await;
    let store = database.store().await;
    assert_eq!(store.check_identity(Some("shop")).await.state, State::Warning);
    store.set_source(NewSource::Named("shop"), "ann", "why").await.unwrap();
    assert_eq!(store.check_identity(Some("shop")).await.state, State::Ok);
}

#[tokio::test]
async fn a_name_that_no_deduplication_id_can_hold_is_rejected() {
    let database = Database::new().await;
    let store = database.store().await;
    for name in ["", "a b", "ä", "a\n", &"x".repeat(108)] {
        let stored = store.set_source(NewSource::Named(name), "ann", "why").await;
        assert!(matches!(stored, Err(SourceError::Invalid)), "{name}: {stored:?}");
    }
}

#[tokio::test]
async fn a_repair_restores_the_source_that_was_set() {
    let database = Database::new().await;
    let store = database.store().await;
    store.set_source(NewSource::Named("shop"), "ann", "why").await.unwrap();
    test_support::execute(&store, "DELETE FROM outbox_identity").await;
    store.fix_drift().await.unwrap();
    assert_eq!(store.source().await.unwrap(), "shop");
}

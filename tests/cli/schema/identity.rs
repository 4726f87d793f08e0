//! A new installation's source does not follow from its location, which two servers of one image share. P9

use ordered_outbox::Store;
use test_support::{Database, Postgres, execute, migrate_to};

use super::fixture::{RELEASED, run, script, succeed};

async fn assert_is_drawn_and_audited(store: &Store) {
    let query = "SELECT FROM outbox_identity AS i JOIN outbox_audit AS a ON a.after ->> 'source' = i.source \
                 WHERE i.source ~ '^[0-9a-f]{12}$' AND i.source <> outbox_location() AND i.location = outbox_location()";
    assert_eq!(execute(store, query).await, 1);
}

#[tokio::test]
async fn migrate_draws_a_source_once() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        succeed(&database, &["migrate"]);
        let source = store.source().await.unwrap();
        succeed(&database, &["migrate"]);
        assert_eq!(store.source().await.unwrap(), source);
        assert_is_drawn_and_audited(&store).await;
    }
}

#[tokio::test]
async fn a_script_draws_a_source_each_time_that_it_installs() {
    let whole = script(&[]);
    let mut sources = std::collections::BTreeSet::new();
    for _ in 0..2 {
        let database = Database::unmigrated(Postgres::Latest).await;
        let store = database.store().await;
        run(&store, &whole).await;
        run(&store, &whole).await;
        assert_is_drawn_and_audited(&store).await;
        assert!(sources.insert(store.source().await.unwrap()));
    }
}

#[tokio::test]
async fn a_test_cleaner_works_after_a_script_of_any_version_and_changes_no_source() {
    let newest = ordered_outbox::internals::known_version();
    for version in [41, newest] {
        let database = Database::unmigrated(Postgres::Latest).await;
        let store = database.store().await;
        // As a package prints it for a committed migration.
        let declaration = |version| format!("last_version CONSTANT integer := {version}");
        run(&store, &script(&[]).replace(&declaration(newest), &declaration(version))).await;
        let source = store.source().await.unwrap();
        for cleaner in [
            "BEGIN ISOLATION LEVEL REPEATABLE READ; TRUNCATE outbox_audit, outbox_identity RESTART IDENTITY; COMMIT",
            "DELETE FROM outbox_audit",
        ] {
            run(&store, cleaner).await;
            assert_eq!(store.source().await.unwrap(), source);
        }
    }
}

/// A new inbox, emptied as by a cleaner that disables triggers, and the source that a running dispatcher has.
async fn cleaned_inbox(database: &Database, tables: &str) -> (Store, String) {
    let store = database.store().await;
    succeed(database, &["migrate", "--inbox", "--schema=public"]);
    let source = store.source().await.unwrap();
    run(&store, &format!("BEGIN; SET LOCAL session_replication_role = replica; TRUNCATE {tables}; COMMIT")).await;
    run(&store, "SELECT outbox_receive_event('bank', '1', 'order', 'a', 'Paid', '')").await;
    (store, source)
}

async fn apply(store: &Store, source: &str) -> Result<bool, String> {
    let query = sqlx::query_scalar("SELECT outbox_apply($1 || '-' || id) FROM outbox").bind(source);
    query.fetch_one(store.pool()).await.map_err(|error| error.to_string())
}

const CLAIM: &str = "UPDATE outbox SET status = 'processing', lease_version = 1, lease_owner = 'test', \
                     lease_until = now() + interval '1 hour'";

#[tokio::test]
async fn a_running_dispatchers_keys_work_after_a_cleaner_that_disables_triggers() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let (store, source) = cleaned_inbox(&database, "outbox_identity, outbox_audit").await;
    assert!(apply(&store, &source).await.unwrap_err().contains("is not from source"));
    run(&store, CLAIM).await;
    assert_eq!(apply(&store, &source).await, Ok(true));
}

// P10
#[tokio::test]
async fn another_inboxs_key_is_rejected_while_the_audit_log_has_the_source() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let (store, _) = cleaned_inbox(&database, "outbox_identity").await;
    run(&store, CLAIM).await;
    assert!(apply(&store, "0123456789ab").await.unwrap_err().contains("is not from source"));
}

#[tokio::test]
async fn an_existing_installation_keeps_its_source() {
    for released in RELEASED {
        let database = Database::unmigrated(Postgres::Latest).await;
        let store = database.store().await;
        migrate_to(&store, released).await;
        run(&store, &script(&[])).await;
        assert_eq!(execute(&store, "SELECT FROM outbox_identity WHERE source = outbox_location()").await, 1);
    }
}

#[tokio::test]
async fn a_schema_without_its_data_gets_a_source_of_its_own() {
    let database = Database::new().await;
    let store = database.store().await;
    run(&store, "TRUNCATE outbox_migrations, outbox_identity").await;
    succeed(&database, &["migrate"]);
    assert_is_drawn_and_audited(&store).await;
}

#[tokio::test]
async fn a_lost_row_changes_no_source_before_or_after_its_repair() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    succeed(&database, &["migrate", "--inbox", "--schema=public"]);
    let source = store.source().await.unwrap();
    run(&store, "SELECT outbox_receive_event('bank', '1', 'order', 'a', 'Paid', ''); DELETE FROM outbox_identity")
        .await;
    assert_eq!(store.source().await.unwrap(), source);
    run(&store, &format!("SELECT outbox_apply('{source}-' || id) FROM outbox")).await;
    succeed(&database, &["migrate"]);
    assert_eq!(store.source().await.unwrap(), source);
    assert_is_drawn_and_audited(&store).await;
}

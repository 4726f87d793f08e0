//! `outbox migrate --print`

use ordered_outbox::internals::known_version;
use serde_json::json;
use sqlx::migrate::Migrate as _;
use sqlx::{AssertSqlSafe, Executor as _};

use super::fixture::{assert_clean, assert_fails, deliver, enqueue, run, script, succeed};
use test_support::program::Outbox;
use test_support::{Database, Postgres, execute, migrate_to, migrate_to_9999};

#[tokio::test]
async fn a_script_installs_what_migrate_would() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        // Prepared, which allows only one statement.
        sqlx::query(AssertSqlSafe(script(&[]))).execute(store.pool()).await.unwrap();
        assert_clean(&database);
        let id = enqueue(&store, "a").await;
        assert_eq!(deliver(&database), [("a".to_owned(), id)]);
        let unchanged = json!({ "from": known_version(), "to": known_version() });
        assert_eq!(succeed(&database, &["migrate", "--json"]).json(), unchanged);
    }
}

#[tokio::test]
async fn the_callers_settings_are_kept() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    let mut session = store.pool().acquire().await.unwrap();
    session.execute("SET search_path = a, public; SET lock_timeout = '7s'").await.unwrap();
    let (outbox, consumer) = (script(&["--schema=messages"]), script(&["--consumer"]));
    for (sql, expected) in [
        (format!("BEGIN; SET LOCAL lock_timeout = '9s'; {outbox}"), "a, public 9s"),
        ("COMMIT".to_owned(), "a, public 7s"),
        (consumer, "a, public 7s"),
    ] {
        session.execute(AssertSqlSafe(sql)).await.unwrap();
        let settings = "SELECT current_setting('search_path') || ' ' || current_setting('lock_timeout')";
        assert_eq!(sqlx::query_scalar::<_, String>(settings).fetch_one(&mut *session).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_schema_name_stays_text() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    let schema = "--schema=Ann's \"shöp\" $outbox_script$ %s";
    run(&store, &script(&[schema])).await;
    run(&store, &script(&[schema, "--consumer"])).await;
    succeed(&database, &["check", "--to=stdout", schema]);
    succeed(&database, &["consumer", "late", schema]);
}

#[tokio::test]
async fn roles_and_the_order_guard_are_installed() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        run(&store, &script(&["--roles=printed"]).repeat(2)).await;
        let insert = "SET LOCAL ROLE printed_producer; \
                      INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('t', 'a', 'e', '1')";
        run(&store, insert).await;
        assert_eq!(execute(&store, "SELECT FROM outbox_guard").await, 1);
    }
}

#[tokio::test]
async fn a_second_outbox_needs_another() {
    let database = Database::new().await;
    let store = database.store().await;
    assert_fails(&store, &script(&["--schema=second"]), "--another").await;
    run(&store, &script(&["--schema=second", "--another"])).await;
    succeed(&database, &["status", "--schema=second"]);
}

#[test]
fn a_schema_in_the_url_is_not_silently_ignored() {
    let ran = Outbox::new().env("DATABASE_URL", "postgres:///shop?schema=app").run(&["migrate", "--print"]);
    assert!(ran.code == 2 && ran.stderr.contains("pass --schema"), "{ran}");
}

#[tokio::test]
async fn windows_line_ends_cause_no_drift() {
    let database = Database::unmigrated(Postgres::Latest).await;
    run(&database.store().await, &(script(&[]) + &script(&["--consumer"])).replace('\n', "\r\n")).await;
    assert_clean(&database);
}

#[tokio::test]
async fn an_edited_migration_installs_nothing() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    assert_fails(&store, &script(&[]).replace('\\', ""), "was changed").await;
    assert_eq!(execute(&store, "SELECT FROM pg_class WHERE relname ~ '^outbox'").await, 0);
}

#[tokio::test]
async fn another_recorded_checksum_is_rejected() {
    let database = Database::new().await;
    let store = database.store().await;
    execute(&store, "UPDATE outbox_migrations SET checksum = '' WHERE version = 3").await;
    assert_fails(&store, &script(&[]), "migration 3 is recorded").await;
}

#[tokio::test]
async fn a_newer_schema_is_not_even_locked() {
    let database = Database::new().await;
    let store = database.store().await;
    migrate_to_9999(&store, known_version()).await;
    let mut long = store.pool().begin().await.unwrap();
    long.execute("LOCK outbox").await.unwrap();
    run(&store, &script(&[])).await;
}

#[tokio::test]
async fn an_upgrade_times_out_behind_a_long_transaction() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, 17).await;
    let mut long = store.pool().begin().await.unwrap();
    long.execute("SELECT FROM outbox").await.unwrap();
    assert_fails(&store, &script(&[]), "lock timeout").await;
}

#[tokio::test]
async fn a_script_takes_the_lock_of_migrate() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    let mut migrating = store.pool().acquire().await.unwrap().detach();
    migrating.lock().await.unwrap();
    assert_fails(&store, &script(&[]), "lock timeout").await;
}

//! Test databases: loaded from a schema-only dump, or emptied by a cleaner.

use std::process::{Command, Stdio};

use ordered_outbox::Store;
use ordered_outbox::internals::known_version;
use sqlx::Executor as _;

use super::fixture::{RELEASED, assert_clean, assert_fails, deliver, enqueue, run, script, succeed};
use test_support::program::Outbox;
use test_support::server::programs_of;
use test_support::{Database, Postgres, execute, migrate_to};

const HOLD: [&str; 4] = ["hold", "a", "--reason=test", "--by=ann"];

/// Runs the statement on every table, whose name replaces `%I`.
async fn clean(store: &Store, statement: &str) {
    let all = "SELECT string_agg(format($1, tablename), ';') FROM pg_tables WHERE schemaname = 'public'";
    let sql: String = sqlx::query_scalar(all).bind(statement).fetch_one(store.pool()).await.unwrap();
    run(store, &sql).await;
}

/// Producers and consumers work immediately, and dispatchers after the step that `run` names.
async fn assert_recovers(database: &Database, version: i64) {
    let store = database.store().await;
    let id = enqueue(&store, "a").await;
    let consume = "SELECT WHERE outbox_deduplicate('billing', 's-1', 'order', 'a', 1, '{}') = 'new'";
    assert_eq!(execute(&store, consume).await, 1);
    let ran = Outbox::on(database).run(&["run", "--drain", "--to=stdout"]);
    assert!(ran.code == 1 && ran.stderr.contains("history empty: run `outbox migrate`"), "{ran}");
    let ran = succeed(database, &["migrate", "--json"]);
    assert!(ran.json()["from"] == version && ran.stderr.contains("outbox source"), "{ran}");
    assert_eq!(deliver(database), [("a".to_owned(), id)]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_schema_only_dump_recovers() {
    for (postgres, major) in Postgres::all() {
        let original = Database::unmigrated(postgres).await;
        let Some(programs) = programs_of(original.url()).await else {
            assert!(std::env::var_os("CI").is_none(), "pg_dump {major} is missing");
            eprintln!("NOT TESTED with pg_dump: there is none for PostgreSQL {major}");
            continue;
        };
        let store = original.store().await;
        store.migrate_consumer().await.unwrap();
        for version in RELEASED.into_iter().chain([known_version()]) {
            if version == known_version() {
                store.migrate().await.unwrap();
            } else {
                migrate_to(&store, version).await;
            }
            for options in [&[][..], &["--no-privileges", "--no-owner", "--no-comments"]] {
                let copy = Database::unmigrated(postgres).await;
                let mut dump = Command::new(programs.join("pg_dump"));
                let mut dump = dump.args(options).args(["-s", original.url()]).stdout(Stdio::piped()).spawn().unwrap();
                let mut load = Command::new(programs.join("psql"));
                load.args(["-Xq", "--set=ON_ERROR_STOP=1", copy.url()]).stdin(dump.stdout.take().unwrap());
                let loaded = load.output().unwrap();
                assert!(loaded.status.success(), "{loaded:?}");
                assert!(dump.wait().unwrap().success());
                assert_recovers(&copy, version).await;
                if options.is_empty() {
                    assert_clean(&copy);
                }
            }
        }
    }
}

#[tokio::test]
async fn a_cleaned_database_recovers() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        run(&store, &(script(&[]) + &script(&["--consumer"]))).await;
        let source = store.source().await.unwrap();
        for statement in ["TRUNCATE %I RESTART IDENTITY CASCADE", "DELETE FROM %I"] {
            clean(&store, statement).await;
            assert_recovers(&database, known_version()).await;
            assert_clean(&database);
            assert_eq!(store.source().await.unwrap(), source);
        }
    }
}

#[tokio::test]
async fn ids_that_a_cleaner_restarted_are_not_reused() {
    let database = Database::new().await;
    let store = database.store().await;
    let used = enqueue(&store, "a").await;
    clean(&store, "DELETE FROM %I").await;
    execute(&store, "ALTER TABLE outbox ALTER id RESTART").await;
    store.migrate().await.unwrap();
    assert!(enqueue(&store, "a").await > used);
}

#[tokio::test]
async fn a_script_restores_the_history_and_the_audited_source() {
    let database = Database::new().await;
    let store = database.store().await;
    succeed(&database, &["source", "--set=shop", "--reason=test", "--by=ann"]);
    run(&store, "TRUNCATE outbox_migrations, outbox_identity, outbox_sample").await;
    run(&store, &script(&[])).await;
    assert_eq!(store.source().await.unwrap(), "shop");
    assert_clean(&database);
}

#[tokio::test]
async fn every_unstamped_version_is_recognised() {
    for version in 11..=18 {
        let database = Database::unmigrated(Postgres::Latest).await;
        let store = database.store().await;
        migrate_to(&store, version).await;
        execute(&store, "TRUNCATE outbox_migrations").await;
        assert_eq!(store.migrate().await.unwrap().from, version);
    }
}

#[tokio::test]
async fn an_unrecognised_schema_gets_no_history() {
    for (change, expected) in [
        ("DROP TABLE outbox CASCADE; CREATE TABLE outbox (id bigint, payload jsonb)", "did not create"),
        ("DROP FUNCTION outbox_guard_in_time", "matches no version"),
        ("ALTER TABLE outbox_migrations ALTER version SET DEFAULT 9999", "the newer program"),
    ] {
        let database = Database::new().await;
        let store = database.store().await;
        run(&store, &format!("TRUNCATE outbox_migrations; {change}")).await;
        let ran = Outbox::on(&database).run(&["migrate"]);
        assert!(ran.code == 1 && ran.stderr.contains(expected), "{ran}");
        assert_fails(&store, &script(&[]), expected).await;
        assert_eq!(execute(&store, "SELECT FROM outbox_migrations").await, 0);
    }
}

#[tokio::test]
async fn an_audit_with_entries_rejects_a_cleaner() {
    let database = Database::new().await;
    let store = database.store().await;
    enqueue(&store, "a").await;
    succeed(&database, &HOLD);
    for statement in ["TRUNCATE outbox_audit", "DELETE FROM outbox_audit"] {
        let error = store.pool().execute(statement).await.unwrap_err();
        assert!(format!("{error:?}").contains("exclude outbox_audit from the cleaner"), "{error:?}");
    }
}

#[tokio::test]
async fn a_stale_snapshot_cannot_truncate_the_audit() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        enqueue(&store, "a").await;
        let mut stale = store.pool().begin().await.unwrap();
        stale.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
        succeed(&database, &HOLD);
        let error = stale.execute("TRUNCATE outbox_audit").await.unwrap_err();
        assert!(error.to_string().contains("newer than this snapshot"), "{error}");
    }
}

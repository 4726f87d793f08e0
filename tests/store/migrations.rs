//! The schema, from nothing, on the oldest and the newest PostgreSQL; and the committed query data against it.

use std::collections::BTreeSet;
use std::time::Duration;

use ordered_outbox::internals::{self, Finalized, GateOrder, Settlement, Verdict};
use ordered_outbox::migrate::{MigrateError, Migrated, SchemaError};
use ordered_outbox::operator::Action;
use ordered_outbox::store::GateFilter;
use ordered_outbox::{State, Store, without_inbox};
use sqlx::{Column as _, Executor as _, Row as _, SqlSafeStr as _, TypeInfo as _};

use test_support::{Database, Postgres, eventually, execute, ids, insert, migrate_to_9999, request, seed};

#[tokio::test]
async fn migrating_twice_changes_nothing() {
    for (postgres, major) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        let version: i32 = sqlx::query_scalar("SELECT current_setting('server_version_num')::int / 10000")
            .fetch_one(store.pool())
            .await
            .unwrap();
        assert_eq!(version, major);
        assert!(matches!(store.check_schema().await, Err(SchemaError::Unmigrated)));
        let known = ordered_outbox::internals::known_version();
        assert_eq!(store.migrate().await.unwrap(), Migrated { from: 0, to: known });
        assert_eq!(store.migrate().await.unwrap(), Migrated { from: known, to: known });
        store.check_schema().await.unwrap();

        // and it works there: the whole path of a row
        let seeded = seed(&store, &[("a", "e"), ("a", "e"), ("b", "e")]).await;
        let claimed = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
        assert_eq!(ids(&claimed), [seeded[0], seeded[2]]);
        let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
        let dead = Verdict::Dead { error: "broken".into() };
        let verdicts = [Settlement::tried(&claimed[0], done), Settlement::tried(&claimed[1], dead)];
        assert_eq!(internals::finalize(&store, &verdicts).await.unwrap(), [Finalized::Finalized, Finalized::Finalized]);
        assert_eq!(store.gates(&GateFilter::default(), GateOrder::OLDEST, 10).await.unwrap().len(), 1);
        Action::skip("ann", "why").apply(&store, seeded[2]).await.unwrap();
        assert_eq!(store.stats().await.unwrap().gated_aggregates, 0);
        assert_eq!(internals::reap(&store, 12, 10).await.unwrap(), [0; 0]);
        assert_eq!(store.source().await.unwrap().len(), 12);
        assert_eq!(store.purge(None, 10, Duration::ZERO).await.unwrap().rows, 2);
    }
}

/// Timing decides which side of a real deadlock is cancelled, so a trigger raises the error once.
#[tokio::test]
async fn a_migration_is_retried_after_a_deadlock() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    let deadlock_once = "
        CREATE SEQUENCE calls;
        CREATE FUNCTION deadlock_once() RETURNS event_trigger LANGUAGE plpgsql AS $$
        BEGIN
            IF nextval('public.calls') = 1 THEN RAISE deadlock_detected; END IF;
        END $$;
        CREATE EVENT TRIGGER deadlock_once ON ddl_command_start WHEN TAG IN ('CREATE TRIGGER')
        EXECUTE FUNCTION deadlock_once()";
    store.pool().execute(deadlock_once).await.unwrap();

    store.migrate().await.unwrap();

    store.check_schema().await.unwrap();
    assert_eq!(execute(&store, "SELECT FROM calls WHERE last_value > 1").await, 1);
}

/// A dump, a report or a forgotten transaction: whoever came to the table after the migration would wait for it, too.
#[tokio::test]
async fn a_migration_that_a_long_transaction_keeps_waiting_lets_producers_and_dispatchers_pass() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        let mut earlier_release = sqlx::migrate!();
        earlier_release.dangerous_set_table_name("outbox_migrations");
        earlier_release.run_to(6, store.pool()).await.unwrap();
        let mut long = store.pool().begin().await.unwrap();
        long.execute("SELECT count(*) FROM outbox").await.unwrap();

        let migrating = tokio::spawn({
            let store = store.clone();
            async move { store.migrate().await }
        });
        let waits = "SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'outbox'::regclass AND NOT granted)";
        eventually("the migration waits", || async {
            sqlx::query_scalar(waits).fetch_one(store.pool()).await.unwrap()
        })
        .await;
        // as a producer of that earlier release
        let mut producer = store.pool().acquire().await.unwrap();
        let passes = tokio::time::timeout(Duration::from_secs(30), insert(&mut producer, "a")).await;
        assert_eq!(passes.expect("a producer waits behind the migration"), 1);
        assert!(!migrating.is_finished());
        long.rollback().await.unwrap();
        assert_eq!(
            migrating.await.unwrap().unwrap(),
            Migrated { from: 6, to: ordered_outbox::internals::known_version() }
        );
    }
}

/// By rights that were granted by hand; `outbox migrate --roles` comes later or never.
#[tokio::test]
async fn who_could_dispatch_or_read_before_an_upgrade_can_do_so_afterwards() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        let mut earlier_release = sqlx::migrate!();
        earlier_release.dangerous_set_table_name("outbox_migrations");
        earlier_release.run_to(11, store.pool()).await.unwrap();
        execute(&store, "GRANT SELECT ON outbox_migrations TO pg_monitor, pg_signal_backend").await;
        execute(&store, "GRANT SELECT, UPDATE ON outbox, outbox_hold, outbox_sample TO pg_monitor").await;
        execute(&store, "GRANT SELECT (id, status, lease_owner) ON outbox TO pg_signal_backend").await;
        execute(&store, "GRANT UPDATE (status, broker_sequence) ON outbox TO pg_checkpoint").await;
        store.migrate().await.unwrap();

        let as_role = async |role: &str| {
            let url = format!("{}?options=-c%20role%3D{role}", database.url());
            Store::connect(&url, 3).await.unwrap()
        };
        let dispatcher = as_role("pg_monitor").await;
        let checks = dispatcher.checks().await;
        let privileges = checks.iter().find(|check| check.name == "privileges").unwrap();
        assert_eq!(privileges.state, State::Ok, "{privileges:?}");
        dispatcher.sample(Duration::ZERO).await.unwrap();
        assert_eq!(as_role("pg_signal_backend").await.troubles().await.unwrap(), []);
        let may_write: bool =
            sqlx::query_scalar("SELECT has_column_privilege('pg_checkpoint', 'outbox', 'queue', 'UPDATE')")
                .fetch_one(store.pool())
                .await
                .unwrap();
        assert!(may_write);
    }
}

#[tokio::test]
async fn a_newer_schema_that_allows_this_program_is_used_and_left_alone() {
    let database = Database::new().await;
    let store = database.store().await;
    migrate_to_9999(&store, ordered_outbox::internals::known_version()).await;
    store.check_schema().await.unwrap();
    assert_eq!(store.migrate().await.unwrap(), Migrated { from: 9999, to: 9999 });
}

#[tokio::test]
async fn a_schema_that_requires_a_newer_program_is_rejected() {
    let database = Database::new().await;
    let store = database.store().await;
    let known = ordered_outbox::internals::known_version();
    migrate_to_9999(&store, known + 1).await;
    assert!(matches!(store.check_schema().await, Err(SchemaError::Newer { found: 9999, known: k }) if k == known));
    assert!(matches!(store.migrate().await, Err(MigrateError::Newer { found: 9999, .. })));
}

#[tokio::test]
async fn a_newer_schema_that_names_no_oldest_program_is_rejected() {
    let database = Database::new().await;
    let store = database.store().await;
    migrate_to_9999(&store, ordered_outbox::internals::known_version()).await;
    execute(&store, "DROP FUNCTION outbox_oldest_program").await;
    assert!(matches!(store.check_schema().await, Err(SchemaError::Newer { .. })));
}

#[tokio::test]
async fn granting_roles_on_a_newer_schema_revokes_nothing() {
    let database = Database::new().await;
    let store = database.store().await;
    let prefix = "rolled_back".parse().unwrap();
    store.grant_roles(&prefix).await.unwrap();
    migrate_to_9999(&store, ordered_outbox::internals::known_version()).await;
    execute(&store, "GRANT UPDATE (from_the_future) ON outbox TO rolled_back_dispatcher").await;
    store.grant_roles(&prefix).await.unwrap();
    let kept = "SELECT WHERE has_column_privilege('rolled_back_dispatcher', 'outbox', 'from_the_future', 'UPDATE')";
    assert_eq!(execute(&store, kept).await, 1);
}

#[tokio::test]
async fn an_application_that_keeps_its_own_sqlx_migrations_in_the_database_is_not_disturbed() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    execute(&store, "CREATE TABLE _sqlx_migrations (version bigint PRIMARY KEY, theirs text)").await;
    execute(&store, "INSERT INTO _sqlx_migrations VALUES (20260101, 'orders')").await;
    store.migrate().await.unwrap();
    let theirs: Vec<(i64, String)> =
        sqlx::query_as("SELECT version, theirs FROM _sqlx_migrations").fetch_all(store.pool()).await.unwrap();
    assert_eq!(theirs, [(20_260_101, "orders".to_owned())]);
}

#[tokio::test]
async fn every_column_of_the_outbox_is_explained_in_the_database() {
    let database = Database::new().await;
    let store = database.store().await;
    let unexplained: Vec<String> = sqlx::query_scalar(
        "SELECT attname::text FROM pg_attribute WHERE attrelid = 'outbox'::regclass AND attnum > 0 \
         AND NOT attisdropped AND col_description(attrelid, attnum) IS NULL",
    )
    .fetch_all(store.pool())
    .await
    .unwrap();
    assert_eq!(unexplained, [""; 0]);
}

/// The build checks queries against the committed `.sqlx/`; this checks `.sqlx/` against the migrations.
#[tokio::test]
async fn the_committed_query_data_matches_the_migrated_schema() {
    let database = Database::new().await;
    let store = database.store().await;
    sqlx::raw_sql(without_inbox::SCHEMA).execute(store.pool()).await.unwrap();
    let mut checked = BTreeSet::new();
    for entry in std::fs::read_dir(".sqlx").unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        let data: serde_json::Value = serde_json::from_str(&text).unwrap();
        let query = data["query"].as_str().unwrap().to_owned();
        let described = store.pool().describe(sqlx::AssertSqlSafe(query.clone()).into_sql_str()).await.unwrap();
        let committed: Vec<_> = data["describe"]["columns"]
            .as_array()
            .unwrap()
            .iter()
            .map(|column| {
                let type_info = column["type_info"].as_str().unwrap().to_uppercase();
                (column["name"].as_str().unwrap().to_owned(), type_info.replace("ARRAY", "[]"))
            })
            .collect();
        let live: Vec<_> = described
            .columns()
            .iter()
            .map(|column| (column.name().to_owned(), column.type_info().name().to_uppercase()))
            .collect();
        assert_eq!(committed, live, "{query}: run `make prepare`");
        checked.insert(query);
    }
    let features = std::fs::read_dir("src").unwrap().map(|feature| feature.unwrap().path().join("sql"));
    let statements = features.flat_map(std::fs::read_dir).flatten().map(|entry| entry.unwrap().path());
    for path in statements.filter(|path| !path.ends_with("rules.sql")) {
        let text = std::fs::read_to_string(&path).unwrap();
        let head: Vec<_> = text.lines().take(3).collect();
        // `build.rs` keeps the header of a statement that it composes.
        let is_composed = |query: &String| text.contains("-- Parameters:") && query.starts_with(head[0]);
        let is_checked = checked.contains(&text) || checked.iter().any(is_composed);
        if text.contains("{schema}") || text.contains("{timeout}") {
            // It is completed at run time, so the compiler cannot check it.
            let statement = sqlx::AssertSqlSafe(text.replace("{schema}", "public")).into_sql_str();
            store.pool().describe(statement).await.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        } else {
            assert!(is_checked, "{} is not in .sqlx: run `make prepare`", path.display());
        }
        assert!(head[0].starts_with("-- Called by "), "{}: who calls it", path.display());
        assert!(head[1].starts_with("-- Locks "), "{}: what it locks", path.display());
        assert!(head[2].starts_with("-- "), "{}: what zero rows mean", path.display());
    }
    let count: i64 = sqlx::query("SELECT count(*) FROM outbox").fetch_one(store.pool()).await.unwrap().get(0);
    assert_eq!(count, 0, "describing runs nothing");
}

/// Such a row could not even be skipped.
#[tokio::test]
async fn a_row_that_violates_a_dropped_constraint_fails_the_migration() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    test_support::migrate_to(&store, 29).await;
    let id = seed(&store, &[("a", "e")]).await[0];
    execute(&store, "ALTER TABLE outbox DROP CONSTRAINT outbox_headers_object").await;
    execute(&store, "UPDATE outbox SET headers = '[]', status = 'dead'").await;
    let error = store.migrate().await.unwrap_err().to_string();
    assert!(error.contains(&format!("message {id} violates the constraint outbox_headers_object")), "{error}");
    execute(&store, "UPDATE outbox SET headers = '{}'").await;
    assert_eq!(store.migrate().await.unwrap().to, ordered_outbox::internals::known_version());
}

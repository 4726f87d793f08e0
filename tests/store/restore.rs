//! What `pg_dump` writes comes back as it was.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ordered_outbox::{MessageId, Store, enqueue_many};
use sqlx::Executor as _;

use test_support::{Database, Postgres, execute, message, seed};

/// The `pg_dump` that fits this server: its own, if it runs here, or that of the system.
async fn pg_dump(store: &Store, major: i32) -> Option<PathBuf> {
    let folder: String = sqlx::query_scalar("SELECT setting FROM pg_config WHERE name = 'BINDIR'")
        .fetch_one(store.pool())
        .await
        .unwrap();
    let fits = |program: &PathBuf| {
        let version = Command::new(program).arg("--version").output();
        version.is_ok_and(|ran| String::from_utf8_lossy(&ran.stdout).contains(&format!(") {major}")))
    };
    let found = [Path::new(&folder).join("pg_dump"), "pg_dump".into()].into_iter().find(fits);
    if found.is_none() {
        assert!(std::env::var_os("CI").is_none(), "pg_dump {major} is missing: install postgresql-client-{major}");
        eprintln!("NOT TESTED with pg_dump: there is none for PostgreSQL {major}");
    }
    found
}

/// From one database into another.
fn restore(pg_dump: &Path, options: &[&str], from: &Database, to: &Database) {
    let mut dump = Command::new(pg_dump).args(options).arg(from.url()).stdout(Stdio::piped()).spawn().unwrap();
    let psql = Command::new("psql")
        .args(["-Xq", "--set=ON_ERROR_STOP=1", to.url()])
        .stdin(dump.stdout.take().unwrap())
        .output()
        .unwrap();
    assert!(psql.status.success(), "{options:?}: {}", String::from_utf8_lossy(&psql.stderr));
    assert!(dump.wait().unwrap().success());
}

async fn messages(store: &Store) -> Vec<(MessageId, String)> {
    sqlx::query_as("SELECT id, aggregate_id FROM outbox ORDER BY id").fetch_all(store.pool()).await.unwrap()
}

/// An outbox with ordered and unordered messages, which are no longer stored in the order of their ids.
async fn used(postgres: Postgres) -> Database {
    let database = Database::on(postgres).await;
    let store = database.store().await;
    execute(&store, "ALTER TABLE outbox ALTER COLUMN id RESTART 5001").await;
    seed(&store, &[("a", "e"), ("b", "e"), ("a", "e")]).await;
    let mut tx = store.pool().begin().await.unwrap();
    enqueue_many(&mut tx, &[message("u", "e").unordered(), message("u", "e").unordered()]).await.unwrap();
    tx.execute("UPDATE outbox SET event_type = 'f' WHERE id = 5001").await.unwrap();
    tx.commit().await.unwrap();
    database
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn messages_of_a_dump_keep_ids_and_aggregates_with_and_without_the_order_guard() {
    for (postgres, major) in Postgres::all() {
        let from = used(postgres).await;
        let dumped = messages(&from.store().await).await;
        let Some(pg_dump) = pg_dump(&from.store().await, major).await else { continue };
        for is_guarded in [false, true] {
            for options in [&["--data-only", "--table=outbox"][..], &["--data-only", "--table=outbox", "--inserts"]] {
                let to = Database::on(postgres).await;
                let store = to.store().await;
                if !is_guarded {
                    execute(&store, "DROP TRIGGER outbox_guard ON outbox").await;
                }
                restore(&pg_dump, options, &from, &to);
                assert_eq!(messages(&store).await, dumped, "PostgreSQL {major}, guarded: {is_guarded}, {options:?}");
                assert!(seed(&store, &[("a", "e")]).await[0] > 5005);
            }
        }
    }
}

/// Those that were sent since the dump had the ids behind it.
#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_database_that_was_restored_from_a_dump_gives_new_messages_ids_far_ahead() {
    for (postgres, major) in Postgres::all() {
        let from = used(postgres).await;
        let Some(pg_dump) = pg_dump(&from.store().await, major).await else { continue };
        let to = Database::unmigrated(postgres).await;
        restore(&pg_dump, &[], &from, &to);
        let store = to.store().await;
        assert_eq!(messages(&store).await, messages(&from.store().await).await);
        assert!(seed(&store, &[("a", "e")]).await[0] > 1_000_000_000_000_000);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_restored_dump_of_a_database_that_has_sent_keeps_its_source() {
    for (postgres, major) in Postgres::all() {
        let from = used(postgres).await;
        execute(&from.store().await, "UPDATE outbox SET lease_version = 1 WHERE id = 5001").await;
        let Some(pg_dump) = pg_dump(&from.store().await, major).await else { continue };
        let to = Database::unmigrated(postgres).await;
        restore(&pg_dump, &[], &from, &to);
        assert_eq!(to.store().await.source().await.unwrap(), from.store().await.source().await.unwrap());
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_restore_drifts_only_by_the_privileges_that_it_omits() {
    for (postgres, major) in Postgres::all() {
        let from = used(postgres).await;
        let Some(pg_dump) = pg_dump(&from.store().await, major).await else { continue };
        for options in [&[][..], &["--no-acl"]] {
            let to = Database::unmigrated(postgres).await;
            restore(&pg_dump, options, &from, &to);
            let repairs = to.store().await.fix_drift().await.unwrap();
            assert_eq!(repairs.remaining.len(), options.len(), "{:?}", repairs.remaining);
            assert!(repairs.remaining.iter().all(|it| it.starts_with("every role may execute outbox_apply")));

            let is_of_privileges = |it: &String| it.starts_with("PUBLIC lacks") || it.starts_with("every role may");
            assert_eq!(repairs.fixed.is_empty(), options.is_empty(), "{:?}", repairs.fixed);
            assert!(repairs.fixed.iter().all(is_of_privileges), "{:?}", repairs.fixed);
        }
    }
}

/// By hand, in a session that has written messages itself.
#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_given_id_is_kept_and_an_id_that_was_drawn_is_drawn_under_the_guard_also_of_several_rows_at_once() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut connection = store.pool().acquire().await.unwrap();
        let several = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
                       SELECT 'order', 'a', 'e', '{}' FROM generate_series(1, 3) AS n ORDER BY n DESC RETURNING id";
        let drawn: Vec<MessageId> = sqlx::query_scalar(several).fetch_all(&mut *connection).await.unwrap();
        assert_eq!(drawn, [1, 2, 3]);
        let given = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) OVERRIDING SYSTEM VALUE \
                     VALUES (7, 'order', 'a', 'e', '{}'), (9, 'order', 'b', 'e', '{}') RETURNING id";
        let given: Vec<MessageId> = sqlx::query_scalar(given).fetch_all(&mut *connection).await.unwrap();
        assert_eq!(given, [7, 9]);
        let guarded: Vec<String> =
            sqlx::query_scalar("SELECT aggregate_id FROM outbox_guard").fetch_all(&mut *connection).await.unwrap();
        assert_eq!(guarded, ["a"]);
    }
}

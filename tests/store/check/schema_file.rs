//! Generates `schema.sql`, which `check` compares databases with, and checks the functions' files.

use std::fmt::Write as _;
use std::process::Command;

use ordered_outbox::Store;
use sqlx::AssertSqlSafe;

use test_support::{Database, Postgres};

const HEADER: &str = "\
-- Today's schema, generated from a freshly migrated database by `make schema`. Do not edit.
-- `outbox check` compares a database with this file, and `outbox migrate` repairs from it.
-- It is not an installer: use `outbox migrate`. :\"schema\" stands for the schema of the outbox.
";

async fn objects(store: &Store) -> Vec<(String, String)> {
    let query = sqlx::query_as(include_str!("../../../src/schema/sql/check_catalog.sql"));
    query.bind(None::<Vec<String>>).fetch_all(store.pool()).await.unwrap()
}

async fn generate(postgres: Postgres) -> String {
    let database = Database::unmigrated(postgres).await;
    let store = database.store().await;
    store.migrate().await.unwrap();
    let required = objects(&store).await;
    store.migrate_inbox().await.unwrap();
    store.require_apply(true).await.unwrap();
    let mut file = HEADER.to_owned();
    for object in objects(&store).await {
        let optional = if required.contains(&object) { "" } else { " (optional)" };
        writeln!(file, "\n--- {}{optional}\n{}", object.0, object.1).unwrap();
    }
    for table in required.iter().filter_map(|(title, _)| title.strip_prefix("table ")) {
        let count = sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {table}")));
        match count.fetch_one(store.pool()).await.unwrap() {
            0_i64 => {}
            // The entry of a new source is history, and an older installation has none.
            1 if table == "outbox_audit" => {}
            1 => writeln!(file, "\n--- row required on {table}\nINSERT INTO {table} DEFAULT VALUES;").unwrap(),
            rows => panic!("{table} starts with {rows} rows, but check supports one required row"),
        }
    }
    file
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Python")]
async fn the_migrations_install_the_files_of_the_functions() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/functions"));
        let output = command.arg("--check").env("DATABASE_URL", database.url()).output().unwrap();
        assert!(output.status.success(), "PostgreSQL {major}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

#[tokio::test]
async fn schema_sql_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/schema.sql");
    if std::env::var_os("UPDATE_SCHEMA").is_some() {
        std::fs::write(path, generate(Postgres::Latest).await).unwrap();
    }
    let committed = std::fs::read_to_string(path).unwrap();
    for (postgres, major) in Postgres::all() {
        let generated = generate(postgres).await;
        let difference = committed.lines().zip(generated.lines()).find(|(old, new)| old != new);
        assert!(committed == generated, "schema.sql is stale on PostgreSQL {major}, run `make schema`: {difference:?}");
    }
}

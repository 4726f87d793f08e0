//! What the tests of installing and upgrading share.

use ordered_outbox::Store;
use sqlx::AssertSqlSafe;

use test_support::Database;
use test_support::program::{Outbox, Ran};

/// The schema versions of the releases.
pub(super) const RELEASED: [i64; 10] = [11, 17, 29, 37, 41, 43, 46, 50, 52, 67];

#[track_caller]
pub(super) fn succeed(database: &Database, args: &[&str]) -> Ran {
    let ran = Outbox::on(database).run(args);
    assert_eq!(ran.code, 0, "{args:?}: {ran}");
    ran
}

#[track_caller]
pub(super) fn assert_clean(database: &Database) {
    let ran = succeed(database, &["check", "--to=stdout"]);
    assert!(!ran.stdout.contains("schema review"), "{ran}");
}

/// The aggregate and id of each message that a dispatcher sends, in that order.
pub(super) fn deliver(database: &Database) -> Vec<(String, i64)> {
    let ran = succeed(database, &["run", "--drain", "--to=stdout"]);
    let messages = ran.stdout.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    messages.map(|it| (it["aggregate_id"].as_str().unwrap().to_owned(), it["id"].as_i64().unwrap())).collect()
}

/// The output of `migrate --print`, which has no database.
pub(super) fn script(options: &[&str]) -> String {
    let ran = Outbox::new().run(&[&["migrate", "--print"], options].concat());
    assert_eq!(ran.code, 0, "{ran}");
    ran.stdout
}

pub(super) async fn run(store: &Store, sql: &str) {
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
}

pub(super) async fn assert_fails(store: &Store, sql: &str, expected: &str) {
    let error = sqlx::raw_sql(AssertSqlSafe(sql)).execute(store.pool()).await.unwrap_err();
    assert!(error.to_string().contains(expected), "{error}");
}

pub(super) async fn enqueue(store: &Store, aggregate: &str) -> i64 {
    let query = sqlx::query_scalar("SELECT outbox_enqueue('order', $1, 'e', '{}')");
    query.bind(aggregate).fetch_one(store.pool()).await.unwrap()
}

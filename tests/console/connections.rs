//! The outboxes and inboxes of a database share one connection.

use std::time::Duration;

use sqlx::PgPool;
use test_support::{eventually, eventually_within};

use crate::fixture::{BOTH, MESSAGE, gated, inbox};
use crate::process::Console;

async fn sessions(observer: &PgPool, condition: &str) -> i64 {
    let query = format!("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND {condition}");
    sqlx::query_scalar(sqlx::AssertSqlSafe(query)).fetch_one(observer).await.unwrap()
}

#[tokio::test]
async fn an_idle_console_keeps_one_connection_for_a_database() {
    let database = gated(1).await;
    inbox(&database).await.close().await;
    let console = Console::start(database.url(), &BOTH).await;
    console.client().await.get("/").await.is(200);
    let observer = PgPool::connect(database.url()).await.unwrap();
    let is_one_left = || async { sessions(&observer, "application_name = 'outbox'").await == 1 };
    eventually_within(Duration::from_mins(1), "one is left", is_one_left).await;
}

#[tokio::test]
async fn a_schema_whose_statements_hang_does_not_hide_another() {
    let database = gated(1).await;
    inbox(&database).await.close().await;
    let console = Console::start(database.url(), &BOTH).await;
    let client = console.client().await;
    let observer = PgPool::connect(database.url()).await.unwrap();
    let mut migration = observer.begin().await.unwrap();
    sqlx::raw_sql("LOCK TABLE billing.outbox_migrations").execute(&mut *migration).await.unwrap();
    eventually("its probe hangs", || async { sessions(&observer, "wait_event_type = 'Lock'").await > 0 }).await;
    let page = client.get(MESSAGE).await;
    assert!(page.is(200).text().contains("order-1"));
}

//! `--every`

use std::process::Stdio;

use serde_json::Value;
use tempfile::NamedTempFile;
use test_support::eventually;
use test_support::running::ask;
use tokio::process::Child;

use crate::fixture::{Pair, sql};

#[tokio::test]
async fn the_metrics_keep_the_last_verdict_through_a_failure() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    let file = NamedTempFile::new().unwrap();
    let _process = test_support::program::async_command()
        .args("reconcile --json --consumer-schema ledger --every 200ms --listen 127.0.0.1:0".split(' '))
        .env_clear()
        .envs(["DATABASE_URL", "CONSUMER_DATABASE_URL"].map(|name| (name, pair.database.url())))
        .stdout(Stdio::null())
        .stderr(file.reopen().unwrap())
        .spawn()
        .unwrap();
    let log = || std::fs::read_to_string(file.path()).unwrap();
    eventually("it listens", || async { log().contains('\n') }).await;
    let started: Value = serde_json::from_str(log().lines().next().unwrap()).unwrap();
    let address = started["listen"].as_str().unwrap();
    let get = async |path: &str| ask(address, &format!("GET {path} HTTP/1.0\r\n\r\n")).await;
    let is_missing = async |count: u32| {
        get("/metrics").await.body.contains(&format!("outbox_reconcile_differences{{kind=\"missing\"}} {count}\n"))
    };
    eventually("the loss is exported", || is_missing(1)).await;
    let stored = "SELECT EXISTS (SELECT FROM outbox_reconciliation WHERE differences = 1)";
    eventually("the console can read it", || async {
        sqlx::query_scalar(stored).fetch_one(pair.producer.pool()).await.unwrap()
    })
    .await;

    sql(&pair.producer, "ALTER SCHEMA ledger RENAME TO away").await;
    eventually("a run fails", || async { log().contains("no verdict") }).await;
    assert!(is_missing(1).await);
    assert_eq!(get("/readyz").await.status, 200);

    sql(&pair.producer, "ALTER SCHEMA away RENAME TO ledger").await;
    pair.apply("billing", "shop", "a", [1]).await;
    eventually("the repair is exported", || is_missing(0)).await;
}

/// Returns after its first run.
async fn hourly(pair: &Pair) -> Child {
    let process = test_support::program::async_command()
        .args("reconcile --consumer-schema ledger --every 1h --older-than 2s --listen off --log error".split(' '))
        .env_clear()
        .envs(["DATABASE_URL", "CONSUMER_DATABASE_URL"].map(|name| (name, pair.database.url())))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the first run ends", || async { differences(pair).await.is_some() }).await;
    process
}

async fn differences(pair: &Pair) -> Option<i64> {
    let query = sqlx::query_scalar("SELECT differences FROM outbox_reconciliation");
    query.fetch_optional(pair.producer.pool()).await.unwrap()
}

#[tokio::test]
async fn a_new_server_on_either_side_brings_a_run_forward() {
    for schema in ["public", "ledger"] {
        let pair = Pair::in_agreement(1).await;
        let _process = hourly(&pair).await;
        pair.send_now("a", 2).await;
        // The table gets a new file, as in a restored dump.
        sql(&pair.producer, &format!("TRUNCATE {schema}.outbox_watermark")).await;
        eventually("the loss is found", || async { differences(&pair).await == Some(1) }).await;
    }
}

#[tokio::test]
async fn a_loss_just_before_the_start_is_found_soon() {
    let pair = Pair::in_agreement(1).await;
    pair.send_now("a", 2).await;
    let _process = hourly(&pair).await;
    eventually("the loss is found", || async { differences(&pair).await == Some(1) }).await;
}

//! What `outbox status` and the metrics say about a handler's limit and bottleneck.

use test_support::eventually;
use test_support::handler::{Handler, Reply};

use crate::fixture::{Inbox, assert_has, ours};
use crate::handler::{Act, Ledger};

/// A short lease makes the dispatcher report often.
async fn ledger() -> Ledger {
    Ledger::start(Inbox::new().await, true, &["--concurrency=1", "--lease=4s", "--publish-timeout=2s"]).await
}

async fn bottleneck_becomes(ledger: &Ledger, expected: &str) {
    let reported = || ledger.inbox.run("status --json").json()["handlers"][0]["bottleneck"].clone();
    eventually(expected, || async { reported() == expected }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_handler_has_a_limit_and_no_bottleneck() {
    let ledger = ledger().await;
    eventually("it is reported", || async { ledger.inbox.ok("status").contains("concurrency limit") }).await;
    let status = ledger.inbox.ok("status");
    assert_has(&status, "1 of 1");
    assert!(status.lines().any(|line| line.contains("webhook:") && line.contains("none")), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_handler_is_the_bottleneck() {
    let ledger = ledger().await;
    ledger.always(Some(Act::Hang));
    for (aggregate, id) in [("a", 1), ("b", 2), ("c", 3)] {
        ledger.receive(aggregate, &[id]).await;
    }
    bottleneck_becomes(&ledger, "handler").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_that_waits_makes_the_database_the_bottleneck() {
    let ledger = ledger().await;
    let mut lock = ledger.inbox.store.pool().begin().await.unwrap();
    sqlx::query("LOCK TABLE outbox_hold").execute(&mut *lock).await.unwrap();
    let is_waiting = |line: &str| {
        let share = line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok());
        line.starts_with("outbox_bottleneck_ratio") && line.contains(r#""database""#) && share > Some(0.5)
    };
    eventually("the metric shows it", || async { ledger.metrics().await.lines().any(is_waiting) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_starts_at_the_stated_minimum() {
    let ledger = Ledger::start(Inbox::new().await, true, &["--min-concurrency=20"]).await;
    eventually("it is reported", || async { ledger.inbox.ok("status").contains("20 of 64") }).await;
}

#[tokio::test]
async fn a_minimum_above_the_maximum_is_rejected() {
    let ran = Inbox::new().await.run("run --to=stdout --drain --min-concurrency=65");
    assert_has(&ran, "--min-concurrency 65 exceeds --concurrency 64");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_429_lowers_a_fixed_limit_and_status_says_so() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1)]).await;
    let handler = Handler::start();
    handler.script(|_| Reply::status(429));
    let _running = test_support::program::async_command()
        .args(["run", "--schema=ledger", "--listen=off", "--log=off", "--lease=4s", "--publish-timeout=2s"])
        .args(["--min-concurrency=64", "--webhook", &handler.url()])
        .env("DATABASE_URL", inbox.database.url())
        .spawn()
        .unwrap();
    let cause = "ago, because the handler responded with 429";
    eventually("it is reported", || async { inbox.ok("status").contains(cause) }).await;
    assert!(inbox.run("status --json").json()["handlers"][0]["limit"].as_u64().unwrap() < 64);
}

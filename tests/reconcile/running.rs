//! A process of `outbox reconcile --every`.

use std::process::{Child, Command};

use serde_json::Value;
use tempfile::NamedTempFile;
use test_support::eventually;
use test_support::running::ask;

use crate::fixture::Pair;

/// One full comparison, and then only short ones.
pub(crate) const OFTEN: &str = "--every 1d --short-every 200ms --older-than 0s";

pub(crate) struct Schedule {
    process: Child,
    reports: NamedTempFile,
    address: String,
}

impl Schedule {
    /// Returns once it serves its metrics.
    pub(crate) async fn start(pair: &Pair, options: &str) -> Self {
        Self::between(pair.database.url(), pair, options).await
    }

    /// The same, with an outbox in another database.
    pub(crate) async fn between(producer_url: &str, pair: &Pair, options: &str) -> Self {
        Self::of_urls(producer_url, pair.database.url(), options).await
    }

    /// The same, for any two databases.
    pub(crate) async fn of_urls(producer_url: &str, consumer_url: &str, options: &str) -> Self {
        let [reports, log] = [(); 2].map(|()| NamedTempFile::new().unwrap());
        let process = test_support::program::command()
            .args("reconcile --json --consumer-schema ledger --listen 127.0.0.1:0".split(' '))
            .args(options.split(' '))
            .env_clear()
            .envs([("DATABASE_URL", producer_url), ("CONSUMER_DATABASE_URL", consumer_url)])
            .stdout(reports.reopen().unwrap())
            .stderr(log.reopen().unwrap())
            .spawn()
            .unwrap();
        let mut schedule = Self { process, reports, address: String::new() };

        let text = || std::fs::read_to_string(&log).unwrap();
        eventually("it listens", || async { text().contains('\n') }).await;
        let started: Value = serde_json::from_str(text().lines().next().unwrap()).unwrap();
        started["listen"].as_str().unwrap().clone_into(&mut schedule.address);
        schedule
    }

    /// Returns once it exports a full verdict with so many missing messages.
    pub(crate) async fn with_verdict(pair: &Pair, options: &str, missing: u64) -> Self {
        let schedule = Self::start(pair, options).await;
        eventually("it has a full verdict", || async { schedule.gauge("timestamp_seconds").await > Some(0) }).await;
        schedule.until_missing(missing).await;
        schedule
    }

    /// The value of `outbox_reconcile_NAME`.
    pub(crate) async fn gauge(&self, name: &str) -> Option<u64> {
        let metrics = ask(&self.address, "GET /metrics HTTP/1.0\r\n\r\n").await.body;
        let prefix = format!("outbox_reconcile_{name} ");
        metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
    }

    pub(crate) async fn count(&self, kind: &str) -> Option<u64> {
        self.gauge(&format!("differences{{kind=\"{kind}\"}}")).await
    }

    pub(crate) async fn until_missing(&self, count: u64) {
        eventually(&format!("{count} are missing"), || async { self.count("missing").await == Some(count) }).await;
    }

    /// Waits for the result of a short comparison that begins after this call.
    pub(crate) async fn until_next_short(&self, pair: &Pair) {
        let clock = sqlx::query_scalar("SELECT ceil(extract(epoch FROM now()))::bigint");
        let now: i64 = clock.fetch_one(pair.producer.pool()).await.unwrap();
        eventually("a short comparison", || async { self.gauge("short_timestamp_seconds").await >= Some(now as u64) })
            .await;
    }

    /// How many this process has finished.
    pub(crate) fn full_comparisons(&self) -> usize {
        std::fs::read_to_string(&self.reports).unwrap().lines().count()
    }

    /// By SIGTERM. Dropping it kills it.
    pub(crate) fn stop(mut self) {
        assert!(Command::new("kill").arg(self.process.id().to_string()).status().unwrap().success());
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Schedule {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

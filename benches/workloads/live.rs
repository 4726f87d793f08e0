//! The latency of quiet aggregates, from sending the commit to acceptance.

use std::time::{Duration, Instant};

use rand::RngExt as _;
use sqlx::PgConnection;
use tokio::task::JoinSet;

use super::run::{Run, Setup};
use bench_support::database::{Database, execute};
use bench_support::quick_or;
use bench_support::report::Report;
use bench_support::samples::{Samples, ms};
use bench_support::table::Table;

pub(crate) const ENQUEUE: &str = "SELECT outbox_enqueue('order', $1, 'OrderPlaced', '{\"amount\": 1}')";

/// Writes about 20 messages a second, each of a new aggregate, without waiting for their delivery.
pub(crate) async fn probe(database: &Database, run: &Run, duration: Duration) -> Samples {
    let (mut connection, start, mut sent) = (database.connection().await, Instant::now(), Vec::new());
    while start.elapsed() < duration {
        let pause = Duration::from_millis(rand::rng().random_range(10..90));
        tokio::time::sleep(pause).await;
        let aggregate = format!("quiet-{}", rand::random::<u64>());
        execute(&mut connection, "BEGIN").await;
        sqlx::query(ENQUEUE).bind(&aggregate).execute(&mut connection).await.unwrap();
        sent.push((aggregate, Instant::now()));
        execute(&mut connection, "COMMIT").await;
    }
    run.until(|accepted| sent.iter().all(|(aggregate, _)| accepted.latest.contains_key(aggregate))).await;
    let (accepted, mut latencies) = (run.accepted(), Samples::default());
    latencies.extend(sent.iter().map(|(aggregate, at)| ms(accepted.latest[aggregate].1 - *at)));
    latencies
}

/// Probes beside a backlog that outlasts the probes, after a second for the program to start.
async fn beside(setup: &Setup, table: &Table, seconds: u64) -> Samples {
    let database = setup.load(table).await;
    let run = setup.start(&database);
    probe(&database, &run, Duration::from_secs(1)).await;
    probe(&database, &run, Duration::from_secs(seconds)).await
}

pub(crate) async fn quiet(setup: &Setup, report: &mut Report) {
    let seconds = quick_or(12, 60);
    let idle = beside(setup, &Table::empty(), seconds).await.percentile(95);
    let busy = beside(setup, &Table::even(60, 50 * (seconds + 3)), seconds).await.percentile(95);
    let name = setup.scenario("quiet aggregates beside 60 hot ones");
    report.row(&name, "p95 when idle", idle, "ms");
    report.at_most(1.5, &name, "p95 / p95 when idle", busy / idle, "x");
}

pub(crate) async fn snapshot(setup: &Setup, report: &mut Report) {
    let (window, windows) = quick_or((Duration::from_secs(15), 8), (Duration::from_mins(1), 30));
    let name =
        setup.scenario(&format!("1,000 messages/s over 100 aggregates, a snapshot held for {:?}", window * windows));
    let database = setup.load(&Table::empty()).await;
    execute(&mut database.connection().await, "ALTER TABLE outbox RESET (autovacuum_enabled)").await;
    let run = setup.start(&database);
    let (mut producers, start) = (JoinSet::new(), Instant::now());
    for producer in 0..4 {
        producers.spawn(produce(database.connection().await, producer));
    }
    probe(&database, &run, Duration::from_secs(2)).await;
    let _snapshot = database.old_snapshot().await;
    let mut p95 = Vec::new();
    for nth in 1..=windows {
        let latencies = probe(&database, &run, window).await;
        p95.push(latencies.percentile(95));
        eprintln!("  after {:?}: p50, p95, p99 {:.1?} ms", window * nth, [50, 95, 99].map(|p| latencies.percentile(p)));
    }
    assert!(producers.try_join_next().is_none(), "a producer failed");
    producers.shutdown().await;
    let accepted = run.accepted();
    report.row(&name, "rate", accepted.messages as f64 / start.elapsed().as_secs_f64(), "messages/s");
    report.row(&name, "messages per request", accepted.messages as f64 / accepted.requests as f64, "");
    report.row(&name, "p95 at the start", p95[0], "ms");
    report.at_most(1.5, &name, "p95 at the end / at the start", p95[p95.len() - 1] / p95[0], "x");
}

/// 250 messages a second over 25 aggregates of its own, five per transaction.
async fn produce(mut connection: PgConnection, producer: i32) {
    let enqueue = "SELECT outbox_enqueue('order', 'order-' || 25 * $1 + floor(random() * 25), 'OrderPlaced', '{\"amount\": 1}') \
        FROM generate_series(1, 5)";
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    loop {
        ticks.tick().await;
        sqlx::query(enqueue).bind(producer).execute(&mut connection).await.unwrap();
    }
}

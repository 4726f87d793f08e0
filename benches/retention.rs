//! What a retention costs: messages a second while a dispatcher purges what is old, beside the same dispatcher that keeps it.
//!
//! Both dispatch for the same time, on copies of one table with more than either gets done. Vacuum, which a purge gives work to as
//! well, is off.

use std::time::{Duration, Instant};

use ordered_outbox::{Dispatcher, DispatcherConfig};

use bench_support::accepting::{Accepting, Countdown};
use bench_support::database::Database;
use bench_support::report::Report;
use bench_support::samples::Samples;
use bench_support::table::Table;
use bench_support::{progress, quick_or};

const RETENTION: Duration = Duration::from_hours(7 * 24);

fn main() {
    bench_support::run(async {
        let time = quick_or(Duration::from_millis(2_500), Duration::from_secs(20));
        let table = Table::done(quick_or(100_000, 1_000_000), quick_or(200_000, 1_000_000));
        let template = Database::load(&table).await;
        let (mut ratios, mut deletions) = (Samples::default(), Samples::default());
        let mut report = Report::new("retention");
        for round in 1..=3 {
            let _progress =
                progress::step(&format!("dispatching {} with and without a retention, round {round}", table.name));
            let (purging, deleted) = dispatch(&template, &table, Some(RETENTION), time).await;
            assert!(deleted > 0.0, "nothing was purged");
            let (keeping, _) = dispatch(&template, &table, None, time).await;
            ratios.push(purging / keeping);
            deletions.push(deleted);
            report.row(&table.name, &format!("rate while old ones are purged, round {round}"), purging, "messages/s");
            report.row(&table.name, &format!("rate while they are kept, round {round}"), keeping, "messages/s");
        }
        report.row(&table.name, "purged", deletions.median(), "messages/s");
        report.at_least(0.8, &table.name, "rate while old ones are purged / while they are kept", ratios.median(), "x");
        report.write();
    });
}

/// Messages a second that one dispatcher published and purged.
async fn dispatch(template: &Database, table: &Table, retention: Option<Duration>, time: Duration) -> (f64, f64) {
    let database = template.copy().await;
    let store = database.store(4).await;
    let countdown = Countdown::from(table.deliverable);
    let publisher = Accepting { latency: Duration::ZERO, countdown: countdown.clone() };
    // whoever asks for the turn to purge while a sample is taken asks again only after seconds
    store.sample(Duration::ZERO).await.unwrap();
    let sample_interval = Duration::from_hours(1);
    let config = DispatcherConfig { retention, sample_interval, ..DispatcherConfig::default() };
    let dispatcher = Dispatcher::new(store.clone(), publisher, config).unwrap();
    let start = Instant::now();
    let running = tokio::spawn(dispatcher.run(countdown.stop.clone()));
    tokio::time::sleep(time).await;
    let (took, left) = (start.elapsed().as_secs_f64(), countdown.left());
    let purged: i64 = sqlx::query_scalar("SELECT purged FROM outbox_sample").fetch_one(store.pool()).await.unwrap();
    assert!(left > 0, "there was nothing left to dispatch before the end");
    countdown.stop.cancel();
    running.await.unwrap().unwrap();
    store.pool().close().await;
    ((table.deliverable - left) as f64 / took, purged as f64 / took)
}

//! What counting costs: processor time of the loop with the exporter as recorder, and with none.
//!
//! The whole loop runs on one thread, so that a recorder can be taken away between two runs, and so that its processor time
//! is that of one thread: `/proc/thread-self/schedstat`, which only Linux has.

use std::time::Duration;

use bench_support::accepting::{Accepting, Countdown};
use bench_support::database::Database;
use bench_support::progress;
use bench_support::quick_or;
use bench_support::report::Report;
use bench_support::samples::Samples;
use bench_support::table::Table;
use metrics::NoopRecorder;
use ordered_outbox::{Dispatcher, DispatcherConfig, Exporter};

/// Neighbours in time are compared, many times: what else the machine does changes a run by a fifth.
fn rounds() -> usize {
    quick_or(5, 15)
}

/// Most that metrics may add to the processor time of the loop. Without SDK, HTTP and TLS, there is little else in it.
const LIMIT: f64 = 1.15;

fn main() {
    if !bench_support::is_benching() {
        return;
    }
    if !cfg!(target_os = "linux") {
        eprintln!("metrics_cost: NOT MEASURED, only Linux tells the processor time of a thread");
        return;
    }
    let rows = quick_or(20_000, 100_000);
    let table = Table::even(rows, 1);
    let one_thread = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let template = one_thread().block_on(Database::load(&table));
    let exporter = Exporter::install().unwrap();
    let with = || one_thread().block_on(run(&template, rows, Some(exporter.clone())));
    let without = || metrics::with_local_recorder(&NoopRecorder, || one_thread().block_on(run(&template, rows, None)));
    let (mut ratios, mut spent) = (Samples::default(), [Samples::default(), Samples::default()]);
    for round in 0..rounds() {
        let _progress =
            progress::step(&format!("dispatching {} with and without metrics, round {}", table.name, round + 1));
        // neither is always the first
        let (with, without) = if round % 2 == 0 {
            let with = with();
            (with, without())
        } else {
            let without = without();
            (with(), without)
        };
        ratios.push(with.as_secs_f64() / without.as_secs_f64());
        for (spent, took) in spent.iter_mut().zip([with, without]) {
            spent.push(took.as_secs_f64() * 1e6 / rows as f64);
        }
    }
    let counted = format!("\noutbox_outcomes_total{{class=\"published\"}} {}\n", rows * rounds() as u64);
    assert!(exporter.render().contains(&counted), "the exporter counted half of the runs");
    let mut report = Report::new("metrics_cost");
    for (name, spent) in ["with", "without"].into_iter().zip(spent) {
        report.row(&table.name, &format!("processor time of a message, {name} metrics"), spent.median(), "us");
    }
    let of_the_loop = "processor time of the loop, with metrics / without";
    for (name, percent) in [("first quarter", 25), ("last quarter", 75)] {
        report.row(&table.name, &format!("{of_the_loop}, {name}"), ratios.percentile(percent), "");
    }
    report.at_most(LIMIT, &table.name, of_the_loop, ratios.median(), "");
    report.write();
}

/// Processor time of this thread for a loop over a copy of the table.
async fn run(template: &Database, rows: u64, exporter: Option<Exporter>) -> Duration {
    let database = template.copy().await;
    let store = database.store(4).await;
    let countdown = Countdown::from(rows);
    let publisher = Accepting { latency: Duration::ZERO, countdown: countdown.clone() };
    let dispatcher = Dispatcher::new(store.clone(), publisher, DispatcherConfig::default()).unwrap();
    let start = processor_time();
    let upkeep = exporter.map(|exporter| tokio::spawn(exporter.upkeep()));
    let summary = dispatcher.run(countdown.stop.clone()).await.unwrap();
    let took = processor_time().saturating_sub(start);
    assert_eq!(summary.published, rows, "everything was published, once");
    if let Some(upkeep) = upkeep {
        upkeep.abort();
    }
    store.pool().close().await;
    took
}

fn processor_time() -> Duration {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    Duration::from_nanos(schedstat.split(' ').next().expect("it begins with the time on a processor").parse().unwrap())
}

//! Claims and an enqueue, by criterion: to see whether a change made them slower.
//!
//! `make bench` has the percentiles, the loops and the ratios. This one has statistics: save a baseline before a change and
//! compare after it.
//!
//! ```text
//! make up && . localstack/env
//! cargo bench --bench baseline -- --save-baseline before
//! cargo bench --bench baseline -- --baseline before
//! ```

mod live;
mod snapshot;
mod supply;

use std::time::Duration;

use criterion::{BenchmarkId, Criterion, SamplingMode};
use tokio::runtime::Runtime;

use bench_support::database::Database;
use bench_support::quick_or;
use bench_support::report::Report;
use bench_support::samples::{Samples, ms};
use bench_support::table::Table;
use live::Live;
use snapshot::Snapshot;
use supply::{Claimer, Supply};

fn main() {
    if !bench_support::is_benching() {
        return;
    }
    let runtime = Runtime::new().unwrap();
    // connections are dropped outside of async code
    let _entered = runtime.enter();
    let mut criterion = Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(quick_or(Duration::from_millis(1_500), Duration::from_secs(3)))
        .configure_from_args();
    let mut report = Report::new("baseline");
    let mut group = criterion.benchmark_group("claim of 100");
    // a claim uses its table up: as many of them in every sample, or tables would be copied all day
    group.sampling_mode(SamplingMode::Flat);
    let mut measure = |claimer: &str, scenario: &str, take: &mut dyn FnMut(u64) -> Duration| {
        let mut a_claim = Samples::default();
        group.bench_function(BenchmarkId::new(claimer, scenario), |bencher| {
            bencher.iter_custom(|claims| {
                let took = take(claims);
                a_claim.push(ms(took) / claims as f64);
                took
            });
        });
        if !a_claim.is_empty() {
            let metric = format!("{claimer}, a claim on average, median of {} samples", a_claim.len());
            report.row(scenario, &metric, a_claim.median(), "ms");
        }
    };
    for table in [Table::even(30_000, 1), Table::even(20, 1_000), Table::gated(1_000, 30, 50)] {
        let template = runtime.block_on(Database::load(&table));
        for claimer in [Claimer::Ours, Claimer::Naive] {
            let mut supply = Supply::new(&template, claimer);
            measure(claimer.name(), &table.name, &mut |claims| runtime.block_on(supply.take(claims)));
        }
    }
    for (claimer, is_bounded) in [("ours", true), ("ours without bounds", false)] {
        let mut snapshot = runtime.block_on(Snapshot::new(2_400, is_bounded));
        let scenario = "100 aggregates x 2,400 finished under a snapshot";
        measure(claimer, scenario, &mut |claims| runtime.block_on(snapshot.take(claims)));
    }
    group.finish();
    let mut group = criterion.benchmark_group("live traffic");
    let live = runtime.block_on(Live::new());
    group.bench_function("one enqueue", |bencher| bencher.iter_custom(|times| runtime.block_on(live.enqueue(times))));
    let mut live = runtime.block_on(Live::new());
    group.bench_function("claim of 8", |bencher| bencher.iter_custom(|times| runtime.block_on(live.claim(times))));
    group.finish();
    criterion.final_summary();
    report.write();
}

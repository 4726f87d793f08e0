//! Claim throughput in messages/s, by criterion. `benches/README.md` says what is timed.
//!
//! `make bench-claim` runs the group `throughput`, and `make bench` all three.

mod live;
mod scenario;
mod snapshot;
mod summary;
mod supply;
mod worker;

use std::cell::LazyCell;
use std::time::Duration;

use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, BenchmarkId, Criterion, SamplingMode, Throughput};
use tokio::runtime::Runtime;

use bench_support::BATCH;
use bench_support::database::Database;
use bench_support::report::{self, Report};
use live::{Live, SMALL_CLAIM};
use scenario::{ONE_AGGREGATE, Scenario};
use snapshot::Snapshot;
use summary::Compared;
use supply::{Sample, Supply};
use worker::Contender;

const SAMPLES: usize = 10;

fn main() {
    if !bench_support::is_benching() {
        return;
    }
    let runtime = Runtime::new().unwrap();
    // Connections are dropped outside of async code.
    let _entered = runtime.enter();
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(3))
        .configure_from_args();
    let mut report = Report::new("claim");
    let results = throughput(&mut criterion, &runtime);
    obstacles(&mut criterion, &runtime, &mut report);
    live_traffic(&mut criterion, &runtime);
    criterion.final_summary();

    record(&mut report, &results);
    report.write();
    if !results.is_empty() {
        summary::print_table(&results);
        let path = report::folder().join("claim.svg");
        summary::plot(&path, &results).unwrap();
        println!("The plot is in {}.", path.display());
    }
    report::require_passing(&report.asked);
}

/// A group whose samples all have the same number of iterations.
fn flat_group<'a>(criterion: &'a mut Criterion, name: &str) -> BenchmarkGroup<'a, WallTime> {
    let mut group = criterion.benchmark_group(name);
    group.sampling_mode(SamplingMode::Flat).sample_size(SAMPLES);
    group
}

fn throughput(criterion: &mut Criterion, runtime: &Runtime) -> Vec<Compared> {
    let mut group = flat_group(criterion, "throughput");
    let compare = |scenario| {
        let [ours, plain] = measure(&mut group, runtime, &scenario, [Contender::Ours, Contender::Plain]);
        Some(Compared { scenario, ours: ours?, plain: plain? })
    };
    scenario::throughput().into_iter().filter_map(compare).collect()
}

/// Each contender's total of the samples that criterion reports, unless a filter has left it out.
fn measure<const N: usize>(
    group: &mut BenchmarkGroup<'_, WallTime>,
    runtime: &Runtime,
    scenario: &Scenario,
    contenders: [Contender; N],
) -> [Option<Sample>; N] {
    let template = LazyCell::new(|| runtime.block_on(Database::load(&scenario.table)));
    contenders.map(|contender| {
        let per_iteration = match contender {
            // The samples add up to whole drains, so they include the start, where nothing is parked.
            Contender::Ours => scenario.table.deliverable / SAMPLES as u64,
            // One claim. It would need hours to drain a hot aggregate.
            Contender::Plain => scenario.heads.min(BATCH.into()),
        };
        let mut supply = None;
        let mut samples = Vec::new();
        let id = BenchmarkId::new(contender.name(), format!("{}/{}", scenario.shape, scenario.backlog));
        group.throughput(Throughput::Elements(per_iteration)).bench_function(id, |bencher| {
            let template = &*template;
            let supply = supply.get_or_insert_with(|| runtime.block_on(Supply::new(scenario, template, contender)));
            bencher.iter_custom(|iterations| {
                let sample = runtime.block_on(supply.take(iterations * per_iteration));
                samples.push(sample);
                sample.took
            });
        });
        // The earlier ones are the warm-up.
        samples.last_chunk::<SAMPLES>().map(|samples| Sample::total(samples))
    })
}

fn obstacles(criterion: &mut Criterion, runtime: &Runtime, report: &mut Report) {
    let mut group = flat_group(criterion, "obstacles");
    for scenario in scenario::obstacles() {
        if let [Some(ours)] = measure(&mut group, runtime, &scenario, [Contender::Ours]) {
            report.row(scenario.shape, "ours", ours.rate(), "messages/s");
        }
    }
    group.throughput(Throughput::Elements(BATCH.into()));
    for (name, is_bounded) in [("claims with bounds", true), ("claims without bounds", false)] {
        let mut snapshot = None;
        group.bench_function(BenchmarkId::new(name, "old snapshot, 240,000 done"), |bencher| {
            let snapshot = snapshot.get_or_insert_with(|| runtime.block_on(Snapshot::new(2_400, is_bounded)));
            bencher.iter_custom(|claims| runtime.block_on(snapshot.take(claims)));
        });
    }
}

fn live_traffic(criterion: &mut Criterion, runtime: &Runtime) {
    let mut group = flat_group(criterion, "live traffic");
    let connect = || runtime.block_on(Live::new());
    let mut live = None;
    group.throughput(Throughput::Elements(1)).bench_function("one enqueue", |bencher| {
        let live = live.get_or_insert_with(connect);
        bencher.iter_custom(|times| runtime.block_on(live.enqueue(times)));
    });
    let mut live = None;
    group.throughput(Throughput::Elements(SMALL_CLAIM as u64)).bench_function("a small claim", |bencher| {
        let live = live.get_or_insert_with(connect);
        bencher.iter_custom(|times| runtime.block_on(live.claim(times)));
    });
}

/// The rates, and the targets of P8: a claim's cost does not follow the backlog.
fn record(report: &mut Report, results: &[Compared]) {
    for result in results {
        report.row(&result.name(), "ours", result.ours.rate(), "messages/s");
        report.row(&result.name(), "plain", result.plain.rate(), "messages/s");
    }
    for sizes in results.chunk_by(|one, other| one.scenario.shape == other.scenario.shape) {
        let [small, large] = sizes else { continue };
        let slowdown = small.ours.rate() / large.ours.rate();
        report.at_most(3.0, large.scenario.shape, "our slowdown with ten times the backlog", slowdown, "x");
        if large.scenario.shape == ONE_AGGREGATE {
            report.at_least(200.0, &large.name(), "ours / plain", large.ratio(), "x");
        }
    }
}

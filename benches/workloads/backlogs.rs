//! Tables that are full when the program starts.

use super::run::Setup;
use bench_support::quick_or;
use bench_support::report::{RATIO_MARGIN, Report};
use bench_support::samples::Samples;
use bench_support::table::Table;

pub(crate) async fn busy(setup: &Setup, report: &mut Report) {
    for &aggregates in quick_or(&[20, 23, 33, 45, 70][..], &[20, 21, 23, 28, 31, 33, 38, 41, 45, 70]) {
        let table = Table::even(aggregates, quick_or(250, 20_000 / aggregates));
        let (name, drained) = (setup.scenario(&table.name), setup.drain(&table).await);
        report.row(&name, "rate", drained.rate, "messages/s");
        report.at_least(6.0, &name, "messages per request", drained.per_request, "");
        if aggregates == 70 {
            let ideal = aggregates as f64 / setup.queue.as_secs_f64();
            let asked =
                report.at_least(0.9, &name, "rate / one message per round trip each", drained.rate / ideal, "x");
            if !setup.database.is_zero() {
                // A narrow margin, because the queue's fixed latency decides this ratio.
                asked.known_miss(0.897, 0.05);
            }
        }
    }
}

pub(crate) async fn uniform(setup: &Setup, report: &mut Report) {
    let table = Table::even(60_000, 1);
    let [mut rates, mut per_request, mut ratios] = <[Samples; 3]>::default();
    for _ in 0..quick_or(3, 7) {
        let (instant, drained) = (setup.instant().drain(&table).await, setup.drain(&table).await);
        rates.push(drained.rate);
        per_request.push(drained.per_request);
        ratios.push(drained.rate / instant.rate);
    }
    let name = setup.scenario(&table.name);
    report.row(&name, "rate", rates.median(), "messages/s");
    report.row(&name, "messages per request", per_request.median(), "");
    report.at_least(0.9, &name, "rate / rate with an instant queue", ratios.median(), "x");
}

pub(crate) async fn zipf(setup: &Setup, report: &mut Report) {
    let table = Table::zipf(60_000, 700);
    let alone = setup.drain(&Table::even(1, 700)).await.seconds;
    let mut seconds = Samples::default();
    for _ in 0..quick_or(1, 5) {
        seconds.push(setup.drain(&table).await.seconds);
    }
    let name = setup.scenario(&table.name);
    report.row(&name, "duration", seconds.median(), "s");
    let asked = report.at_least(0.85, &name, "longest aggregate alone / whole backlog", alone / seconds.median(), "x");
    if setup.has_competitor {
        asked.known_miss(0.75, RATIO_MARGIN);
    }
}

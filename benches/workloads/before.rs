//! What a change must keep within a tenth, against an earlier program on its own schema.

use std::path::PathBuf;
use std::time::Instant;

use super::live::{ENQUEUE, beside};
use super::run::Setup;
use bench_support::database::execute;
use bench_support::quick_or;
use bench_support::report::Report;
use bench_support::samples::Samples;
use bench_support::table::Table;

pub(crate) async fn compare(setup: &Setup, program: PathBuf, report: &mut Report) {
    let (now, before) = (setup.instant(), Setup { program, ..setup.instant() });
    for table in [Table::even(30_000, 1), Table::even(20, 1_000), Table::even(1_000, 20)] {
        let mut ratios = Samples::default();
        for _ in 0..quick_or(3, 7) {
            ratios.push(now.drain(&table).await.rate / before.drain(&table).await.rate);
        }
        report.at_least(0.9, &table.name, "rate with an instant queue / before", ratios.median(), "x");
    }
    let mut ratios = Samples::default();
    for _ in 0..quick_or(3, 9) {
        ratios
            .push(beside(&now, &Table::empty(), 3).await.median() / beside(&before, &Table::empty(), 3).await.median());
    }
    report.at_most(1.1, "an instant queue", "idle p50 / before", ratios.median(), "x");
    let insert =
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, 'e', '{}')";
    for (name, statement) in [("outbox_enqueue", ENQUEUE), ("plain INSERT", insert)] {
        report.at_most(1.1, name, "producer's time / before", producing([&now, &before], statement).await, "x");
    }
}

/// The commits are asynchronous, so that the disk does not hide a difference.
async fn producing(setups: [&Setup; 2], statement: &'static str) -> f64 {
    let mut sides = Vec::new();
    for setup in setups {
        let database = setup.load(&Table::empty()).await;
        let mut connection = database.connection().await;
        execute(&mut connection, "SET synchronous_commit = off").await;
        sides.push((connection, Samples::default(), database));
    }
    for n in 0..10_000 {
        let (connection, samples, _) = &mut sides[usize::from(rand::random::<bool>())];
        let start = Instant::now();
        sqlx::query(statement).bind(n.to_string()).execute(connection).await.unwrap();
        samples.push_ms(start.elapsed());
    }
    sides[0].1.median() / sides[1].1.median()
}

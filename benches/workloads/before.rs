//! What a change must keep within a tenth, against other programs on their own schemas.
//!
//! `CASES=zipf,wide` selects cases, and `ROUNDS` sets how often each program runs them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::live::{ENQUEUE, beside};
use super::run::Setup;
use bench_support::database::execute;
use bench_support::quick_or;
use bench_support::report::Report;
use bench_support::samples::Samples;
use bench_support::table::Table;
use test_support::handler::{Handler, Reply};

const INSERT: &str =
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, 'e', '{}')";

/// Each case yields a time, so less is better.
enum Case {
    /// Seconds to deliver a table.
    Drain(Table),
    /// Seconds from the start until the queue has its part of a table.
    Reach(Table),
    /// A percentile of the latency of new aggregates beside a table.
    Latency(Table, usize),
}

impl Case {
    async fn time(&self, setup: &Setup) -> f64 {
        match self {
            Self::Drain(table) => setup.drain(table).await.seconds,
            Self::Reach(table) => {
                let database = setup.load(table).await;
                let (run, start) = (setup.start(&database), Instant::now());
                run.until(|accepted| accepted.messages >= table.deliverable).await;
                start.elapsed().as_secs_f64()
            }
            Self::Latency(table, percentile) => beside(setup, table, 3).await.percentile(*percentile),
        }
    }
}

fn cases(setup: &Setup, slow_handler: &Handler) -> Vec<(&'static str, Setup, Case)> {
    let several = |dispatchers| Setup { dispatchers, ..setup.clone() };
    let mixed = Setup { webhook: Some(slow_handler.url()), ..setup.clone() };
    let mut handled = Table::even(5_000, 1);
    let backlog = Table::even(20_000, 1).statements[0].replace("'order', 'order-'", "'handled', 'handled-'");
    handled.statements.insert(0, backlog);
    vec![
        ("wide", setup.instant(), Case::Drain(Table::even(30_000, 1))),
        ("deep", setup.instant(), Case::Drain(Table::even(20, 1_000))),
        ("even", setup.instant(), Case::Drain(Table::even(1_000, 20))),
        ("gated", setup.instant(), Case::Drain(Table::gated(1_000, 60, 70))),
        ("zipf", setup.clone(), Case::Drain(Table::zipf(30_000, 200))),
        ("two", several(2), Case::Drain(Table::even(30_000, 1))),
        ("four", several(4), Case::Drain(Table::even(30_000, 1))),
        ("idle", setup.instant(), Case::Latency(Table::empty(), 50)),
        ("beside-hot", setup.clone(), Case::Latency(Table::even(60, 300), 95)),
        ("behind-handler", mixed, Case::Reach(handled)),
    ]
}

pub(crate) async fn compare(setup: &Setup, others: &[PathBuf], report: &mut Report) {
    let selected = std::env::var("CASES").ok();
    let wants =
        |name: &str| selected.as_deref().is_none_or(|selected| selected.split(',').any(|wanted| wanted == name));
    let rounds = std::env::var("ROUNDS").map_or(quick_or(3, 7), |rounds| rounds.parse().expect("ROUNDS is a number"));
    let slow_handler = Handler::start();
    slow_handler.script(|_| Reply::status(204).after(tokio::time::sleep(Duration::from_millis(100))));
    for (name, setup, case) in cases(setup, &slow_handler).into_iter().filter(|(name, ..)| wants(name)) {
        let mut ratios: Vec<_> = others.iter().map(|_| Samples::default()).collect();
        for _ in 0..rounds {
            let time = case.time(&setup).await;
            for (program, ratios) in others.iter().zip(&mut ratios) {
                let other = case.time(&Setup { program: program.clone(), ..setup.clone() }).await;
                eprintln!("  {name}: {time:.2}, and {other:.2} with {}", program.display());
                ratios.push(time / other);
            }
        }
        for (program, ratios) in others.iter().zip(ratios) {
            report.at_most(1.1, &format!("{name}, {}", program.display()), "time / before", ratios.median(), "x");
        }
    }
    for (name, statement) in [("enqueue", ENQUEUE), ("insert", INSERT)].into_iter().filter(|(name, _)| wants(name)) {
        for program in others {
            let ratio = producing([setup, &Setup { program: program.clone(), ..setup.clone() }], statement).await;
            report.at_most(1.1, &format!("{name}, {}", program.display()), "time / before", ratio, "x");
        }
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

//! What a change must keep within a tenth, against other programs on their own schemas.
//!
//! It also reports the ratios of CPU time and of requests, which show what a mechanism gains against a
//! build without it. `CASES=zipf,wide` selects cases, and `ROUNDS` sets how often each program
//! runs them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures::future::join_all;

use super::live::{ENQUEUE, probe};
use super::run::{Run, Setup};
use bench_support::database::{Database, execute};
use bench_support::meter::Meter;
use bench_support::quick_or;
use bench_support::report::Report;
use bench_support::samples::{Samples, ms};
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
    /// The median latency of this many producers, each with about 20 messages a second.
    Live(usize),
}

/// What one run of a case has cost.
#[derive(Clone, Copy, Debug)]
struct Cost {
    time: f64,
    /// The CPU time of the dispatchers and of PostgreSQL, which includes the producers' statements.
    /// It is known only on Linux, for a server on this machine.
    cpu_ms_per_message: Option<f64>,
    requests_per_message: f64,
}

impl Case {
    async fn cost(&self, setup: &Setup) -> Cost {
        let table = match self {
            Self::Drain(table) | Self::Reach(table) | Self::Latency(table, _) => table,
            Self::Live(_) => &Table::empty(),
        };
        let database = setup.load(table).await;
        let mut meter = Meter::start().await;

        let server_before = meter.read(None).await.server;
        let run = setup.start(&database);
        let time = self.time(&database, &run).await;
        let server_after = meter.read(None).await.server;

        let server_cpu = server_after.zip(server_before).map(|(after, before)| after.saturating_sub(before));
        let cpu = server_cpu.zip(run.cpu_time()).map(|(server, programs)| server + programs);
        let accepted = run.accepted();
        Cost {
            time,
            cpu_ms_per_message: cpu.map(|cpu| ms(cpu) / accepted.messages as f64),
            requests_per_message: accepted.requests as f64 / accepted.messages as f64,
        }
    }

    async fn time(&self, database: &Database, run: &Run) -> f64 {
        let warm_up = || probe(database, run, Duration::from_secs(1));

        match self {
            Self::Drain(table) => run.drain(table).await.seconds,
            Self::Reach(table) => {
                let start = Instant::now();
                run.until(|accepted| accepted.messages >= table.deliverable).await;
                start.elapsed().as_secs_f64()
            }
            Self::Latency(_, percentile) => {
                warm_up().await;
                probe(database, run, Duration::from_secs(3)).await.percentile(*percentile)
            }
            Self::Live(producers) => {
                warm_up().await;
                let probes = join_all((0..*producers).map(|_| probe(database, run, Duration::from_secs(6)))).await;

                let mut medians = Samples::default();
                medians.extend(probes.iter().map(Samples::median));
                medians.median()
            }
        }
    }
}

/// This program's costs, divided by those of another in the same round.
#[derive(Default)]
struct Ratios {
    time: Samples,
    cpu: Samples,
    requests: Samples,
}

impl Ratios {
    fn push(&mut self, ours: Cost, other: Cost) {
        self.time.push(ours.time / other.time);
        self.cpu.extend(ours.cpu_ms_per_message.zip(other.cpu_ms_per_message).map(|(ours, other)| ours / other));
        self.requests.push(ours.requests_per_message / other.requests_per_message);
    }

    fn report(&self, scenario: &str, report: &mut Report) {
        report.at_most(1.1, scenario, "time / before", self.time.median(), "x");
        if !self.cpu.is_empty() {
            report.row(scenario, "CPU time / before", self.cpu.median(), "x");
        }
        report.row(scenario, "requests / before", self.requests.median(), "x");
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
        ("busy", setup.clone(), Case::Drain(Table::even(23, 200))),
        ("two", several(2), Case::Drain(Table::even(30_000, 1))),
        ("four", several(4), Case::Drain(Table::even(30_000, 1))),
        ("idle", setup.instant(), Case::Latency(Table::empty(), 50)),
        ("live", setup.clone(), Case::Live(10)),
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
        let mut ratios: Vec<_> = others.iter().map(|_| Ratios::default()).collect();
        for _ in 0..rounds {
            let ours = case.cost(&setup).await;
            for (program, ratios) in others.iter().zip(&mut ratios) {
                let other = case.cost(&Setup { program: program.clone(), ..setup.clone() }).await;
                eprintln!("  {name}: {ours:.2?}, and {other:.2?} with {}", program.display());
                ratios.push(ours, other);
            }
        }
        for (program, ratios) in others.iter().zip(ratios) {
            ratios.report(&format!("{name}, {}", program.display()), report);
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

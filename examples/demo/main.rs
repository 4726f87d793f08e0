//! From orders to a ledger, with everything that goes wrong on a bad day: `make demo`.
//!
//! Eight producers write 200 orders of five events, and a credit to a merchant for each, in the
//! transactions of their business changes. Three `outbox run` processes send them to a FIFO queue.
//! Two replicas of a `Service` receive them, and book them in a ledger.
//!
//! One event is invalid for SQS, and an operator skips it. The consumer rejects another, and an
//! operator retries it. A third is deleted from the queue, and its order waits until a repair brings it
//! back. One dispatcher is paused until it has lost its leases. Meanwhile another one and a consumer
//! are killed with SIGKILL. At the end, the ledger is compared with the shop's books. Any difference
//! gives exit status 1.
//!
//! Read `producers.rs` for a producer, `consumer.rs` for a consumer, and `scenario.rs` for the rest.

mod board;
mod consumer;
mod count;
mod crashes;
mod fleet;
mod gate;
mod journal;
mod ledger;
mod lifecycle;
mod loss;
mod outbox;
mod pause;
mod producers;
mod progress;
mod prometheus;
mod queue;
mod relay;
mod report;
mod scenario;
mod scrape;
mod scratch;
mod tracker;
mod verify;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Parser;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinSet;

use board::Board;
use outbox::Outbox;
use producers::Pace;
use prometheus::Prometheus;
use queue::Queue;
use report::Report;
use scratch::Scratch;

/// Messages through outbox, queue and inbox to a ledger, despite a loss, a pause, two crashes and two gates.
#[derive(Debug, Parser)]
struct Args {
    /// Orders of five events each; a merchant gets one credit per order [default: 200, or 2000 with --flood]
    #[arg(long, value_parser = clap::value_parser!(u64).range(20..=100_000))]
    orders: Option<u64>,
    /// Write as fast as the database allows, so that a backlog builds up in the queue
    #[arg(long)]
    flood: bool,
    /// Start a Prometheus that scrapes all processes and keeps running; adds 10 s
    #[arg(long)]
    metrics: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,
    /// Give up after this time
    #[arg(long, default_value = "5m", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// Run as the consumer of this name, as the demo does
    #[arg(long, hide = true)]
    consumer: Option<String>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    let ended = match &args.consumer {
        Some(name) => consumer::run(name).await.map(|()| ExitCode::SUCCESS),
        None => demo(&args).await.map(|report| report.publish(args.json)),
    };
    ended.unwrap_or_else(|error| {
        eprintln!("demo: {error:#}");
        ExitCode::FAILURE
    })
}

async fn demo(args: &Args) -> Result<Report> {
    let database_url = variable("DATABASE_URL")?;
    // The demo must not create its queue on AWS.
    let queue_endpoint = variable("AWS_ENDPOINT_URL")?;
    let program = Outbox::find()?;
    let mut signals = Signals::install()?;
    let prometheus = if args.metrics { Some(Prometheus::start().await?) } else { None };
    let scratch = Scratch::create(&database_url).await?;
    let queue = match Queue::create(scratch.name(), queue_endpoint).await {
        Ok(queue) => queue,
        Err(error) => return scratch.drop().await.and(Err(error)),
    };

    let (pace, default_orders) = if args.flood { (Pace::Flood, 2_000) } else { (Pace::Steady, 200) };
    let board = Arc::new(Board::new(args.orders.unwrap_or(default_orders)));
    let mut run = JoinSet::new();
    run.spawn(scenario::run(
        scratch.name().to_owned(),
        scratch.options(),
        Outbox::new(program, scratch.url()),
        queue.clone(),
        Arc::clone(&board),
        pace,
        prometheus,
    ));
    let result = tokio::select! {
        Some(joined) = run.join_next() => joined.context("the demo itself failed").flatten(),
        name = signals.next() => Err(anyhow!("interrupted by {name}")),
        () = tokio::time::sleep(args.timeout) => Err(anyhow!(
            "not finished after {}: {}",
            humantime::format_duration(args.timeout),
            board.line()
        )),
    };
    // Ending the run kills its processes, so nothing is connected to the database that is dropped next.
    run.shutdown().await;
    board.close();
    scratch.drop().await?;
    let deleted = queue.delete().await;
    result.and_then(|report| deleted.map(|()| report))
}

fn variable(name: &str) -> Result<String> {
    let value = std::env::var(name).unwrap_or_default();
    ensure!(!value.is_empty(), "{name} is not set: run `make demo`, or `. localstack/env` first");
    Ok(value)
}

/// Ctrl-C and its relatives, so that the database is dropped and no dispatcher is left behind.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    fn install() -> Result<Self> {
        let on = |kind| signal(kind).context("cannot handle signals");
        Ok(Self {
            interrupt: on(SignalKind::interrupt())?,
            terminate: on(SignalKind::terminate())?,
            hangup: on(SignalKind::hangup())?,
        })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.hangup.recv() => "SIGHUP",
        }
    }
}

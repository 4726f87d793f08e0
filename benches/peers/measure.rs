//! One run of one peer.

use std::time::{Duration, Instant};

use rand::RngExt as _;
use serde::Serialize;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::time::{sleep, timeout};

use super::peer::Peer;
use super::scenario::Scenario;
use super::witness::{Checked, Witness};
use bench_support::database::Database;
use bench_support::meter::{Meter, Reading};
use bench_support::quick_or;
use bench_support::samples::{Samples, ms};

/// For a message that comes alone or first, and for the answers of a producer.
const PATIENCE: Duration = Duration::from_secs(20);
/// For the results of the last messages to be written.
const REST: Duration = Duration::from_millis(300);

#[derive(Clone, Default, Serialize)]
pub(crate) struct Measured {
    pub(crate) setting: &'static str,
    pub(crate) requests_per_message: f64,
    /// From the first to the last message.
    pub(crate) per_second: f64,
    /// It was stopped before everything was sent.
    pub(crate) is_stopped: bool,
    pub(crate) checked: Checked,
    /// From sending the commit until the queue has the message: p50 and p99.
    pub(crate) latency_ms: Option<(f64, f64)>,
    pub(crate) cost: Cost,
}

impl Measured {
    /// Higher is better.
    pub(crate) fn score(&self) -> (bool, f64) {
        (self.checked.keeps_order(), self.latency_ms.map_or(self.per_second, |(median, _)| -median))
    }
}

/// For each message.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Cost {
    pub(crate) dispatcher_us: Option<f64>,
    pub(crate) server_us: Option<f64>,
    pub(crate) log_bytes: f64,
}

impl Cost {
    fn between(before: Reading, after: Reading, messages: u64) -> Self {
        let messages = messages.max(1) as f64;
        let us = |before: Option<Duration>, after: Option<Duration>| {
            Some(after?.checked_sub(before?)?.as_secs_f64() * 1e6 / messages)
        };
        Self {
            dispatcher_us: us(before.dispatcher, after.dispatcher),
            server_us: us(before.server, after.server),
            log_bytes: (after.log_bytes - before.log_bytes) as f64 / messages,
        }
    }
}

/// Runs a peer until everything is sent, or it has had its time.
pub(crate) async fn measure(
    peer: &Peer,
    setting: &'static str,
    scenario: &Scenario,
    database: &Database,
    meter: &mut Meter,
) -> Measured {
    let witness = Witness::start(scenario);
    let mut dispatcher = peer.start(setting, database, &witness);
    let measured = if scenario.is_idle {
        trickle(peer, scenario, database, &witness, &dispatcher, meter).await
    } else {
        drain(scenario, &witness, &dispatcher, meter).await
    };
    if let Some(status) = dispatcher.try_wait().unwrap() {
        eprintln!("{} has ended by itself: {status}", peer.name);
    }
    // none has to end in order: its database is dropped, and some take ten seconds
    dispatcher.kill().await.unwrap();
    Measured { setting, checked: witness.check(), requests_per_message: witness.requests_per_message(), ..measured }
}

/// The table was full when the dispatcher started. Its start is not measured.
async fn drain(scenario: &Scenario, witness: &Witness, dispatcher: &Child, meter: &mut Meter) -> Measured {
    let all = scenario.load.deliverable();
    until(PATIENCE, || witness.delivered() > 0).await;
    let before = meter.read(dispatcher.id()).await;
    let (sent_before, start) = (witness.delivered(), Instant::now());
    // a peer that would need more than a minute is stopped after three seconds
    let is_hopeless = || start.elapsed() > Duration::from_secs(3) && witness.delivered() < all / 20;
    let limit = quick_or(Duration::from_millis(1_500), Duration::from_secs(20));
    until(limit, || witness.delivered() == all || is_hopeless()).await;
    let is_complete = witness.delivered() == all;
    let (sent, end) = (witness.delivered() - sent_before, if is_complete { witness.last() } else { None });
    let took = end.unwrap_or_else(Instant::now).saturating_duration_since(start);
    if is_complete {
        sleep(REST).await;
    }
    Measured {
        per_second: sent as f64 / took.as_secs_f64(),
        is_stopped: !is_complete,
        latency_ms: None,
        cost: Cost::between(before, meter.read(dispatcher.id()).await, sent),
        ..Measured::default()
    }
}

/// Messages come one at a time, each when the one before has been sent for a while.
async fn trickle(
    peer: &Peer,
    scenario: &Scenario,
    database: &Database,
    witness: &Witness,
    dispatcher: &Child,
    meter: &mut Meter,
) -> Measured {
    let mut producer = Producer::start(peer.produce(database)).await;
    // the first finds a dispatcher that is still starting
    producer.commit().await;
    until(PATIENCE, || witness.delivered() == 1).await;
    let (mut latencies, start) = (Samples::default(), Instant::now());
    let before = meter.read(dispatcher.id()).await;
    for n in 2..=scenario.load.aggregates {
        // not in step with a dispatcher that polls
        sleep(Duration::from_millis(rand::rng().random_range(20..120))).await;
        let committed = producer.commit().await;
        if !until(PATIENCE, || witness.arrival(n).is_some()).await {
            break;
        }
        latencies.push(witness.arrival(n).map_or(f64::NAN, |arrived| ms(arrived.saturating_duration_since(committed))));
    }
    let sent = witness.delivered() - 1;
    Measured {
        per_second: sent as f64 / start.elapsed().as_secs_f64(),
        is_stopped: sent + 1 < scenario.load.aggregates,
        latency_ms: (!latencies.is_empty()).then(|| (latencies.median(), latencies.percentile(99))),
        cost: Cost::between(before, meter.read(dispatcher.id()).await, sent),
        ..Measured::default()
    }
}

/// Whether it became true in this time.
async fn until(limit: Duration, is_true: impl Fn() -> bool) -> bool {
    let end = Instant::now() + limit;
    while !is_true() {
        if Instant::now() > end {
            return false;
        }
        sleep(Duration::from_millis(2)).await;
    }
    true
}

/// A program that writes messages.
struct Producer {
    _program: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Producer {
    async fn start(mut program: Child) -> Self {
        let (input, output) = (program.stdin.take().expect("it is piped"), program.stdout.take().expect("it is piped"));
        let mut producer = Self { _program: program, input, output: BufReader::new(output).lines() };
        producer.answer("ready").await;
        producer
    }

    /// Writes the next message; returns when its commit was sent.
    async fn commit(&mut self) -> Instant {
        self.ask("write").await;
        let sent = Instant::now();
        self.ask("commit").await;
        sent
    }

    async fn ask(&mut self, what: &str) {
        self.input.write_all(format!("{what}\n").as_bytes()).await.unwrap();
        self.answer(what).await;
    }

    async fn answer(&mut self, expected: &str) {
        let line = timeout(PATIENCE, self.output.next_line()).await.expect("the producer answers").unwrap();
        assert_eq!(line.as_deref(), Some(expected), "the producer has ended");
    }
}

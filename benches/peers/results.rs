//! What was measured, as a table on standard output and in `target/bench/peers.json`.

use serde::Serialize;

use super::measure::Measured;
use super::peer::Peer;
use super::scenario::Scenario;
use bench_support::report;
use bench_support::samples::Samples;
use bench_support::{count, is_quick};

#[derive(Serialize)]
pub(crate) struct Results {
    is_quick: bool,
    /// Of the minute before the first run. What else the machine did spoils the figures.
    load_average: Option<f64>,
    runs: Vec<Run>,
}

#[derive(Serialize)]
struct Run {
    scenario: String,
    peer: &'static str,
    #[serde(flatten)]
    measured: Measured,
}

fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut samples = Samples::default();
    samples.extend(values);
    (!samples.is_empty()).then(|| samples.median())
}

/// Three digits, which is more than the machine repeats.
fn figure(value: Option<f64>) -> String {
    match value {
        None => "?".into(),
        Some(value) if value < 10.0 => format!("{value:.1}"),
        Some(value) => {
            let step = 10_f64.powi((value.log10().floor() as i32 - 2).max(0));
            count(((value / step).round() * step) as u64)
        }
    }
}

impl Results {
    pub(crate) fn start() -> Self {
        let load = std::fs::read_to_string("/proc/loadavg").ok();
        let load_average = load.and_then(|load| load.split(' ').next()?.parse().ok());
        println!(
            "Load average before the first run: {}\n",
            load_average.map_or("?".into(), |load: f64| load.to_string())
        );
        Self { is_quick: is_quick(), load_average, runs: Vec::new() }
    }

    /// What was measured so far is kept, also if a later run fails.
    pub(crate) fn add(&mut self, scenario: &Scenario, peer: &Peer, measured: Measured) {
        self.runs.push(Run { scenario: scenario.name.clone(), peer: peer.name, measured });
        std::fs::create_dir_all(report::folder()).unwrap();
        std::fs::write(report::folder().join("peers.json"), serde_json::to_vec_pretty(self).unwrap()).unwrap();
    }

    fn of<'a>(&'a self, scenario: &'a Scenario, peer: &'a str) -> impl Iterator<Item = &'a Measured> + Clone {
        let runs = self.runs.iter().filter(move |run| run.scenario == scenario.name && run.peer == peer);
        runs.map(|run| &run.measured)
    }

    /// The median ratio of our rate to a peer's, if that ran.
    pub(crate) fn lead(&self, scenario: &Scenario, peer: &str) -> Option<f64> {
        let rounds = self.of(scenario, "outbox run").zip(self.of(scenario, peer));
        median(rounds.map(|(ours, theirs)| ours.per_second / theirs.per_second))
    }

    pub(crate) fn print(&self, scenario: &Scenario) {
        let rate = if scenario.is_idle { "p50 / p99, ms" } else { "messages/s" };
        println!("**{}**\n", scenario.name);
        println!(
            "| | {rate} | beside `outbox run` | setting | requests/message | sent twice | processor, µs/message: dispatcher / PostgreSQL | log, bytes/message |"
        );
        println!("|---|---|---|---|---|---|---|---|");
        for peer in Peer::all() {
            println!("{}", self.row(scenario, peer));
        }
        println!();
    }

    fn row(&self, scenario: &Scenario, peer: &Peer) -> String {
        let runs = self.of(scenario, peer.name);
        let most = |of: fn(&Measured) -> u64| runs.clone().map(of).max().unwrap_or_default();
        let (overtaken, passed) = (most(|run| run.checked.overtaken), most(|run| run.checked.passed));
        let name = peer.name;
        if runs.clone().any(|run| !run.checked.keeps_order()) {
            let [overtaken, passed] = [overtaken, passed].map(count);
            return format!(
                "| {name} | **breaks order**: {overtaken} messages overtaken, {passed} sent behind a failed one | | | | | | |"
            );
        }
        let main_value = |run: &Measured| run.latency_ms.map_or(run.per_second, |(median, _)| median);
        let first = Peer::all().next().expect("there is one").name;
        let ratios = runs.clone().zip(self.of(scenario, first)).map(|(run, other)| main_value(run) / main_value(other));
        let value = if scenario.is_idle {
            let of =
                |pick: fn((f64, f64)) -> f64| figure(median(runs.clone().filter_map(|run| run.latency_ms.map(pick))));
            format!("{} / {}", of(|(median, _)| median), of(|(_, most)| most))
        } else {
            figure(median(runs.clone().map(|run| run.per_second)))
        };
        let stopped = if runs.clone().any(|run| run.is_stopped) { ", stopped early" } else { "" };
        let ratio = median(ratios).map_or("?".into(), |ratio| format!("{ratio:.2}"));
        let duplicates = count(most(|run| run.checked.duplicates));
        let dispatcher = figure(median(runs.clone().filter_map(|run| run.cost.dispatcher_us)));
        let server = figure(median(runs.clone().filter_map(|run| run.cost.server_us)));
        let log = figure(median(runs.clone().map(|run| run.cost.log_bytes)));
        let setting = runs.clone().next().map_or("", |run| run.setting);
        let requests = median(runs.clone().map(|run| run.requests_per_message)).unwrap_or(f64::NAN);
        format!(
            "| {name} | {value}{stopped} | {ratio} | {setting} | {requests:.2} | {duplicates} | {dispatcher} / {server} | {log} |"
        )
    }
}

//! The program beside what people would use instead of it: on the same server, with the same messages, sending to the same
//! queue. `benches/peers/` has a file for each of the others, which says how it is set up.
//!
//! Every run has a copy of a table that was filled once. Runs of all take turns, since machines change by the minute.

mod measure;
mod naive;
mod peer;
mod results;
mod scenario;
mod witness;

use bench_support::database::Database;
use bench_support::meter::Meter;
use bench_support::progress;
use bench_support::report::{RATIO_MARGIN, Report, require_passing};
use measure::measure;
use peer::Peer;
use results::Results;
use scenario::Scenario;

const ROUNDS: usize = 3;

fn main() {
    if std::env::args().nth(1).as_deref() == Some(naive::ARGUMENT) {
        return naive::run();
    }
    bench_support::run(async {
        if !peer::are_installed() {
            eprintln!("the peers are not installed: run `make bench PEERS=1`, which does that");
            std::process::exit(1);
        }
        let mut meter = Meter::start().await;
        let mut results = Results::start();
        let mut report = Report::new("peers");
        for scenario in scenario::all() {
            let mut templates = Vec::new();
            for peer in Peer::all() {
                let _progress = progress::step(&format!("loading {} for {}", scenario.name, peer.name));
                let template = peer.load(&scenario.waiting()).await;
                templates.push((peer, best_setting(peer, &scenario, &template, &mut meter).await, template));
            }
            for round in 1..=ROUNDS {
                for (peer, setting, template) in &templates {
                    let _progress = progress::step(&format!("{}, round {round}: {}", scenario.name, peer.name));
                    let database = template.copy().await;
                    results.add(&scenario, peer, measure(peer, setting, &scenario, &database, &mut meter).await);
                }
            }
            results.print(&scenario);
            if let Some(lead) = results.lead(&scenario, "pg-boss").filter(|_| scenario.key == 'a') {
                report.at_least(2.5, &scenario.name, "rate / pg-boss", lead, "x").known_miss(1.6, RATIO_MARGIN);
            }
        }
        require_passing(&report.asked);
    });
}

async fn best_setting(peer: &Peer, scenario: &Scenario, template: &Database, meter: &mut Meter) -> &'static str {
    if let [only] = peer.settings {
        return only;
    }
    let mut trials = Vec::new();
    for setting in peer.settings {
        let trial = measure(peer, setting, scenario, &template.copy().await, meter).await;
        eprintln!("  {} with {setting}: {:.0} messages/s", peer.name, trial.per_second);
        trials.push(trial);
    }
    trials.into_iter().reduce(|best, trial| if trial.score() > best.score() { trial } else { best }).unwrap().setting
}

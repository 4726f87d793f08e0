//! The program beside what people would use instead of it: on the same server, with the same messages, sending to the same
//! queue. `benches/peers/` has a file for each of the others, which says how it is set up.
//!
//! Every run has a copy of a table that was filled once. Runs of all take turns, since machines change by the minute.

mod measure;
mod meter;
mod naive;
mod peer;
mod results;
mod scenario;
mod witness;

use bench_support::progress;
use measure::measure;
use meter::Meter;
use peer::Peer;
use results::Results;

const ROUNDS: usize = 3;

fn main() {
    if std::env::args().nth(1).as_deref() == Some(naive::ARGUMENT) {
        return naive::run();
    }
    bench_support::run(async {
        if let Err(problem) = peer::node() {
            eprintln!("{problem}");
            std::process::exit(1);
        }
        let mut meter = Meter::start().await;
        let mut results = Results::start();
        for scenario in scenario::all() {
            let mut templates = Vec::new();
            for peer in Peer::all() {
                let _progress = progress::step(&format!("loading {} for {}", scenario.name, peer.name));
                templates.push((peer, peer.load(&scenario.waiting()).await));
            }
            for round in 1..=ROUNDS {
                for (peer, template) in &templates {
                    let _progress = progress::step(&format!("{}, round {round}: {}", scenario.name, peer.name));
                    let database = template.copy().await;
                    results.add(&scenario, peer, measure(peer, &scenario, &database, &mut meter).await);
                }
            }
            results.print(&scenario);
        }
    });
}

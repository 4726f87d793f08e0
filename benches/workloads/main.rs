//! `outbox run` with its defaults, against a queue that responds after 20 ms.
//!
//! Arguments select workloads by name. With `BEFORE=<other outbox binaries, as in PATH>`, the
//! workload `before` compares this program with each of them in alternating runs.

mod backlogs;
mod before;
mod competing;
mod distance;
mod live;
mod run;

use std::time::Duration;

use bench_support::QUEUE_LATENCY;
use bench_support::report::Report;
use competing::Competitor;
use run::Setup;

fn main() {
    bench_support::run(async {
        let names: Vec<_> = std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
        let wants = |name: &str| names.is_empty() || names.iter().any(|wanted| wanted == name);
        let mut report = Report::new("workloads");
        let local = Setup {
            program: env!("CARGO_BIN_EXE_outbox").into(),
            queue: QUEUE_LATENCY,
            database: Duration::ZERO,
            dispatchers: 1,
            webhook: None,
            has_competitor: false,
        };
        let remote = Setup { database: Duration::from_millis(1), ..local.clone() };
        for setup in [Some(&local), wants("remote").then_some(&remote)].into_iter().flatten() {
            if wants("busy") {
                backlogs::busy(setup, &mut report).await;
            }
            if wants("uniform") {
                backlogs::uniform(setup, &mut report).await;
            }
            if wants("zipf") {
                backlogs::zipf(setup, &mut report).await;
            }
            if wants("quiet") {
                live::quiet(setup, &mut report).await;
            }
        }
        if let Some(programs) = std::env::var_os("BEFORE").filter(|_| wants("before")) {
            let programs: Vec<_> = std::env::split_paths(&programs).collect();
            before::compare(&local, &programs, &mut report).await;
        }
        if wants("snapshot") {
            live::snapshot(&local, &mut report).await;
        }
        if wants("competing") {
            let (_competitor, setup) = (Competitor::start(), Setup { has_competitor: true, ..local });
            backlogs::zipf(&setup, &mut report).await;
            live::quiet(&setup, &mut report).await;
            live::snapshot(&setup, &mut report).await;
        }
        report.write();
    });
}

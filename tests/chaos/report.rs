//! The outcome in one table; `target/tmp/chaos` gets it as `report.json`, and a picture of the run, `chaos.svg`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use comfy_table::{Table, presets};
use ordered_outbox::internals::Verified;
use serde::Serialize;

use crate::journal::by_kind;
use crate::record::{Record, Violation};
use crate::{copies, leases, order, plot};

/// Aggregates whose history is printed. All of them are in `target/tmp/chaos/violations.txt`.
const PRINTED: usize = 3;

#[derive(Serialize)]
pub(crate) struct Report {
    seed: u64,
    seconds: u64,
    postgres: String,
    events: usize,
    accepted: usize,
    received: usize,
    skipped: usize,
    purged: usize,
    lost: usize,
    out_of_order: usize,
    faults: BTreeMap<&'static str, usize>,
    answers: BTreeMap<String, usize>,
    claims: BTreeMap<&'static str, usize>,
    /// Of what was accepted more than once.
    duplicates: BTreeMap<String, usize>,
    /// Those that SQS had forgotten by then, so that a consumer sees them.
    duplicates_delivered: usize,
    starts_refused: usize,
    violations: usize,
    /// A sample, for the end of the output.
    pub(crate) first_violations: Vec<String>,
}

/// The run, apart from its record.
pub(crate) struct Run {
    pub(crate) seed: u64,
    pub(crate) seconds: u64,
    pub(crate) postgres: String,
    pub(crate) starts_refused: usize,
    pub(crate) crashes: Vec<String>,
    pub(crate) verified: Verified,
}

/// Checks everything; the report, and every promise that was broken.
pub(crate) fn report(run: &Run, record: &Record) -> (Report, Vec<Violation>) {
    let (lost, in_order) = (order::lost(record), order::overtaken(record));
    let (claims, unfenced) = leases::check(record);
    let (duplicates, unexplained) = copies::explain(record);
    let past_gates = [order::past_gates(record), order::claimed_past_gates(record)].concat();
    let misdelivered = order::misdelivered(record);
    let violations = [lost.clone(), in_order.clone(), past_gates, misdelivered, unfenced, unexplained].concat();
    let rows = record.rows();
    let is_last =
        |what: fn(&crate::history::Change) -> bool| rows.values().filter(|row| what(row[row.len() - 1])).count();
    let mut answers = BTreeMap::new();
    for answer in &record.answers {
        *answers.entry(format!("{:?}", answer.action).to_lowercase()).or_default() += 1;
    }
    let report = Report {
        seed: run.seed,
        seconds: run.seconds,
        postgres: run.postgres.clone(),
        events: rows.len(),
        accepted: record.taken_by_id().len(),
        received: record.received.values().map(Vec::len).sum(),
        skipped: rows.values().filter(|row| row.iter().any(|change| change.is_skipped)).count(),
        purged: is_last(|change| change.after.is_none()),
        lost: lost.len(),
        out_of_order: in_order.len(),
        faults: by_kind(&record.troubles),
        answers,
        claims: claims.into_iter().map(|(end, count)| (end.text(), count)).collect(),
        duplicates,
        duplicates_delivered: (record.taken.iter().filter(|taken| !taken.is_copy).count())
            .saturating_sub(record.taken_by_id().len()),
        starts_refused: run.starts_refused,
        violations: violations.len() + run.crashes.len() + run.verified.violations() as usize,
        first_violations: (violations.iter().map(|Violation { id, what }| format!("message {id} {what}")))
            .chain(run.crashes.iter().cloned())
            .chain((run.verified.violations() > 0).then(|| format!("{:?}", run.verified)))
            .take(PRINTED)
            .collect(),
    };
    (report, violations)
}

impl Report {
    pub(crate) fn is_good(&self) -> bool {
        self.violations == 0
    }

    pub(crate) fn table(&self) -> Table {
        let mut table = Table::new();
        table.load_style(presets::UTF8_BORDERS_ONLY);
        let mut row = |name: &str, value: String| {
            table.add_row([name.to_owned(), value]);
        };
        row("seed", format!("{}, {} s on PostgreSQL {}", self.seed, self.seconds, self.postgres));
        row("events", format!("{}, {} of them purged meanwhile", self.events, self.purged));
        row("accepted by SQS", format!("{}, {} of them received from LocalStack", self.accepted, self.received));
        row("skipped by a person", self.skipped.to_string());
        row("lost", self.lost.to_string());
        row("out of order", self.out_of_order.to_string());
        row("other violations", (self.violations - self.lost - self.out_of_order).to_string());
        row("faults", self.faults.values().sum::<usize>().to_string());
        self.faults.iter().for_each(|(kind, count)| row("", format!("{count:>5}  {kind}")));
        row("starts refused", self.starts_refused.to_string());
        row(
            "answers",
            self.answers.iter().map(|(action, count)| format!("{count} {action}")).collect::<Vec<_>>().join(", "),
        );
        row("claims", self.claims.values().sum::<usize>().to_string());
        self.claims.iter().for_each(|(end, count)| row("", format!("{count:>5}  {end}")));
        let duplicates = self.duplicates.values().sum::<usize>();
        row("duplicates", format!("{duplicates}, of which {} reach a consumer", self.duplicates_delivered));
        self.duplicates.iter().for_each(|(why, count)| row("", format!("{count:>5}  {why}")));
        table
    }
}

/// Writes it down, and prints what went wrong with the histories that show it.
pub(crate) fn publish(folder: &Path, run: &Run, record: &Record) -> Report {
    let (report, violations) = report(run, record);
    std::fs::write(folder.join("report.json"), serde_json::to_string_pretty(&report).unwrap()).unwrap();
    let Report { seed, events, lost, out_of_order, .. } = &report;
    let faults = report.faults.values().sum::<usize>();
    let title = format!("{events} messages, {faults} faults: {lost} lost, {out_of_order} out of order (seed {seed})");
    plot::draw(&folder.join("chaos.svg"), &title, record).unwrap();
    for Violation { id, what } in &violations {
        eprintln!("VIOLATION: message {id} {what}");
    }
    let aggregates: BTreeSet<_> = violations.iter().filter_map(|violation| record.aggregate_of(violation.id)).collect();
    let mut file = File::create(folder.join("violations.txt")).unwrap();
    for (nth, aggregate_id) in aggregates.into_iter().enumerate() {
        let history = record.history(aggregate_id);
        if nth < PRINTED {
            eprintln!("{history}");
        }
        file.write_all(history.as_bytes()).unwrap();
    }
    run.crashes.iter().for_each(|crash| eprintln!("VIOLATION: dispatcher {crash}"));
    if run.verified.violations() > 0 {
        eprintln!("VIOLATION: `outbox verify` finds {:?}", run.verified);
    }
    println!("{}", report.table());
    report
}

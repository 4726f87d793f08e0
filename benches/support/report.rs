//! What a bench found, written to `target/bench/parts/` for the bench `report`, which prints all of it.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// One number.
#[derive(Clone, Serialize, Deserialize)]
pub struct Row {
    pub bench: String,
    pub scenario: String,
    pub metric: String,
    pub value: f64,
    pub unit: String,
}

/// A number that somebody asked for, and the limit for it.
#[derive(Serialize, Deserialize)]
pub struct Asked {
    #[serde(flatten)]
    pub row: Row,
    pub limit: f64,
    pub at_least: bool,
    /// The worst value that passes: `limit`, unless the target is a known miss.
    pub regression_limit: f64,
}

/// The margin of a known miss. Each compares two figures of one run, so the machine's speed mostly cancels.
pub const RATIO_MARGIN: f64 = 0.25;

impl Asked {
    pub fn is_met(&self) -> bool {
        self.is_within(self.limit)
    }

    pub fn passes(&self) -> bool {
        self.is_met() || self.is_within(self.regression_limit)
    }

    /// Tolerates a miss that is worse than the `recorded` result by at most the fraction `margin`.
    pub fn known_miss(&mut self, recorded: f64, margin: f64) {
        self.regression_limit = recorded * if self.at_least { 1.0 - margin } else { 1.0 + margin };
    }

    fn is_within(&self, limit: f64) -> bool {
        if self.at_least { self.row.value >= limit } else { self.row.value <= limit }
    }
}

/// Exits with an error if a result misses both its target and its regression limit.
pub fn require_passing(asked: &[Asked]) {
    let failed: Vec<_> = asked.iter().filter(|asked| !asked.passes()).collect();
    for Asked { row: Row { bench, scenario, metric, value, .. }, limit, regression_limit, .. } in &failed {
        eprintln!(
            "{bench}: `{metric}` is {value:.2} for {scenario}; the target is {limit}, \
             and the regression limit {regression_limit:.2}"
        );
    }
    if !failed.is_empty() {
        eprintln!("Fix these regressions, or record each with `known_miss` and explain it in the manual.");
        std::process::exit(1);
    }
}

/// Everything one bench found.
#[derive(Serialize, Deserialize)]
pub struct Report {
    pub bench: String,
    pub rows: Vec<Row>,
    pub asked: Vec<Asked>,
}

impl Report {
    pub fn new(bench: &str) -> Self {
        Self { bench: bench.into(), rows: Vec::new(), asked: Vec::new() }
    }

    pub fn row(&mut self, scenario: &str, metric: &str, value: f64, unit: &str) {
        let row = self.make(scenario, metric, value, unit);
        self.rows.push(row);
    }

    pub fn at_least(&mut self, limit: f64, scenario: &str, metric: &str, value: f64, unit: &str) -> &mut Asked {
        self.ask(self.make(scenario, metric, value, unit), limit, true)
    }

    pub fn at_most(&mut self, limit: f64, scenario: &str, metric: &str, value: f64, unit: &str) -> &mut Asked {
        self.ask(self.make(scenario, metric, value, unit), limit, false)
    }

    fn ask(&mut self, row: Row, limit: f64, at_least: bool) -> &mut Asked {
        self.asked.push(Asked { row, limit, at_least, regression_limit: limit });
        self.asked.last_mut().unwrap()
    }

    fn make(&self, scenario: &str, metric: &str, value: f64, unit: &str) -> Row {
        eprintln!("  {scenario}: {metric} {value:.2} {unit}");
        let [bench, scenario, metric, unit] = [&self.bench, scenario, metric, unit].map(ToOwned::to_owned);
        Row { bench, scenario, metric, value, unit }
    }

    /// Also when a later bench panics, this one has been kept.
    pub fn write(&self) {
        let folder = folder().join("parts");
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join(&self.bench).with_extension("json"), serde_json::to_vec(self).unwrap()).unwrap();
    }

    /// What the last run of a bench found, if there was one.
    pub fn read(bench: &str) -> Option<Self> {
        let text = std::fs::read(folder().join("parts").join(bench).with_extension("json")).ok()?;
        Some(serde_json::from_slice(&text).unwrap())
    }
}

pub fn folder() -> PathBuf {
    root().join("target/bench")
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

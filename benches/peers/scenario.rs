//! What is in the table, and how the queue replies.

use std::time::Duration;

use serde::Serialize;

use bench_support::{QUEUE_LATENCY, count, quick_or};

pub(crate) struct Scenario {
    pub(crate) key: char,
    pub(crate) name: String,
    pub(crate) load: Load,
    /// How long the queue takes for a request.
    pub(crate) latency: Duration,
    /// Messages are written one at a time while nothing else happens.
    pub(crate) is_idle: bool,
}

/// What `main.mjs` loads.
#[derive(Clone, Default, Serialize)]
pub(crate) struct Load {
    pub(crate) aggregates: u64,
    /// Messages of an aggregate, each written in a transaction of its own.
    pub(crate) each: u64,
    /// The first of the aggregates, which have a message in front that has failed for good.
    pub(crate) failed: u64,
    /// Further messages, which are not due for an hour.
    pub(crate) later: u64,
    /// All are written in one transaction.
    pub(crate) together: bool,
}

impl Load {
    pub(crate) const fn deliverable(&self) -> u64 {
        (self.aggregates - self.failed) * self.each
    }
}

impl Scenario {
    /// What is in the table when the dispatcher starts.
    pub(crate) fn waiting(&self) -> Load {
        Load { each: if self.is_idle { 0 } else { self.load.each }, ..self.load.clone() }
    }

    fn new(key: char, name: String, load: Load) -> Self {
        Self { key, name, load, latency: QUEUE_LATENCY, is_idle: false }
    }
}

/// Those that `SCENARIOS` names by their letters, or else all.
pub(crate) fn all() -> Vec<Scenario> {
    let asked = std::env::var("SCENARIOS").unwrap_or_default();
    let (many, each, hot) = (quick_or(5_000, 150_000), quick_or(100, 600), quick_or(100, 500));
    let (behind, later, due) = (quick_or(10, 30), quick_or(99_000, 990_000), quick_or(1_000, 10_000));
    let samples = quick_or(20, 300);
    let mut all = vec![
        Scenario::new(
            'a',
            format!("{} aggregates with one message each", count(many)),
            Load { aggregates: many, each: 1, ..Load::default() },
        ),
        Scenario::new(
            'b',
            format!("20 aggregates with {} messages each", count(each)),
            Load { aggregates: 20, each, ..Load::default() },
        ),
        Scenario::new(
            'c',
            format!("one aggregate with {hot} messages"),
            Load { aggregates: 1, each: hot, ..Load::default() },
        ),
        Scenario::new(
            'd',
            format!("1,000 aggregates with {behind} messages each, 900 of them behind a failed message"),
            Load { aggregates: 1_000, each: behind, failed: 900, ..Load::default() },
        ),
        Scenario {
            is_idle: true,
            ..Scenario::new(
                'e',
                format!("an idle system, {samples} messages one at a time"),
                Load { aggregates: samples, each: 1, ..Load::default() },
            )
        },
        Scenario::new(
            'f',
            format!("{} messages, {} of them due", count(later + due), count(due)),
            Load { aggregates: due, each: 1, later, ..Load::default() },
        ),
        Scenario::new(
            'g',
            "100 aggregates with 10 messages each, all written in one transaction".into(),
            Load { aggregates: 100, each: 10, together: true, ..Load::default() },
        ),
    ];
    all.retain(|scenario| asked.is_empty() || asked.contains(scenario.key));
    all
}

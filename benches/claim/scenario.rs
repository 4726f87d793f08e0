//! The backlogs that claims are measured on.

use bench_support::quick_or;
use bench_support::table::Table;

pub(crate) const ONE_AGGREGATE: &str = "1 aggregate";

pub(crate) struct Scenario {
    pub(crate) shape: &'static str,
    /// Pending messages, including those behind gates.
    pub(crate) backlog: u64,
    /// Aggregates that have a message to deliver.
    pub(crate) heads: u64,
    pub(crate) table: Table,
    /// An open transaction keeps every old row version and its index entries.
    pub(crate) has_old_snapshot: bool,
}

impl Scenario {
    fn new(shape: &'static str, heads: u64, table: Table) -> Self {
        Self { shape, backlog: table.deliverable, heads, table, has_old_snapshot: false }
    }
}

/// Each shape with two backlogs, a factor of ten apart. A quick run has only the smaller one.
pub(crate) fn throughput() -> Vec<Scenario> {
    let shapes: [fn(u64) -> Scenario; 5] = [
        |scale| Scenario::new(ONE_AGGREGATE, 1, Table::even(1, 10_000 * scale)),
        |scale| Scenario::new("20 aggregates", 20, Table::even(20, 500 * scale)),
        |scale| Scenario::new("30,000 aggregates", 30_000, Table::even(30_000, scale)),
        |scale| Scenario::new("1,000 aggregates, Zipf", 1_000, zipf(10_000 * scale)),
        |scale| Scenario {
            backlog: 10_000 * scale,
            ..Scenario::new("100 aggregates, 900 gates", 100, Table::gated(1_000, 10 * scale, 90))
        },
    ];
    let scales: &[u64] = quick_or(&[1], &[1, 10]);
    shapes.into_iter().flat_map(|shape| scales.iter().copied().map(shape)).collect()
}

/// The smallest such table with at least this many messages.
fn zipf(messages: u64) -> Table {
    (1..=messages).map(|longest| Table::zipf(1_000, longest)).find(|table| table.deliverable >= messages).unwrap()
}

/// Other rows that a claim must not pay for (P8).
pub(crate) fn obstacles() -> Vec<Scenario> {
    let many = quick_or(30_000, 100_000);
    let under_a_snapshot = |scenario| Scenario { has_old_snapshot: true, ..scenario };
    vec![
        Scenario::new("behind a hot aggregate", 1_001, Table::hot(many, 1_000)),
        Scenario::new("beside done messages", 20_000, Table::done(10 * many, 20_000)),
        Scenario::new("beside messages in backoff", 20_000, Table::backoff(many, 20_000)),
        under_a_snapshot(Scenario::new("old snapshot, single messages", many, Table::even(many, 1))),
        under_a_snapshot(Scenario::new("old snapshot, 20 aggregates", 20, Table::even(20, many / 20))),
    ]
}

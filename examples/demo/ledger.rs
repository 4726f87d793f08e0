//! The consumer's ledger, compared with the shop's books. Pure, so that tests can falsify it.

use serde::Serialize;

/// The totals of `ledger.sql`.
#[derive(Clone, Copy, Serialize, sqlx::FromRow)]
pub(crate) struct Ledger {
    pub(crate) entries: i64,
    pub(crate) messages: i64,
    /// Those that have written the entries.
    pub(crate) transactions: i64,
    /// Entries that follow a later event of their aggregate.
    pub(crate) out_of_order: i64,
    /// The sum of the shop's orders.
    pub(crate) ordered_cents: i64,
    pub(crate) captured_cents: i64,
    pub(crate) credited_cents: i64,
}

impl Ledger {
    pub(crate) fn problems(&self, delivered: u64) -> Vec<String> {
        [
            (self.messages, delivered as i64, "distinct messages"),
            (self.entries - self.messages, 0, "repeated entries"),
            (self.out_of_order, 0, "entries out of order"),
            (self.captured_cents, self.ordered_cents, "cents captured"),
            (self.credited_cents, self.ordered_cents, "cents credited"),
        ]
        .into_iter()
        .filter(|(actual, expected, _)| actual != expected)
        .map(|(actual, expected, what)| format!("the ledger has {actual} {what}, not {expected}"))
        .collect()
    }
}

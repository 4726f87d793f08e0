//! The ledger's entries as the demo saw them commit, and their latencies.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use sqlx::postgres::PgListener;

/// A row of the ledger.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Entry {
    pub(crate) message_id: i64,
    pub(crate) aggregate_id: String,
    pub(crate) event_type: String,
    pub(crate) seq: i64,
    /// When its event was enqueued, and when the demo learned of its commit, since the demo's start.
    pub(crate) written_us: u64,
    #[serde(default)]
    pub(crate) booked_us: u64,
}

impl Entry {
    pub(crate) const fn written(&self) -> Duration {
        Duration::from_micros(self.written_us)
    }

    pub(crate) const fn booked(&self) -> Duration {
        Duration::from_micros(self.booked_us)
    }
}

/// Calls `on_entry` for each entry that commits, in the order of the commits.
pub(crate) async fn follow(mut ledger: PgListener, on_entry: impl Fn(Entry)) -> Result<Infallible> {
    loop {
        // `recv` would reconnect, and miss entries.
        let notification = ledger.try_recv().await?.context("the connection that watches the ledger was lost")?;
        on_entry(serde_json::from_str(notification.payload())?);
    }
}

/// The time from a producer's enqueue to the consumer's commit.
#[derive(Clone, Copy, Serialize)]
pub(crate) struct Latency {
    pub(crate) messages: usize,
    pub(crate) p50_ms: u128,
    pub(crate) p99_ms: u128,
}

impl Latency {
    pub(crate) fn of<'e>(entries: impl IntoIterator<Item = &'e Entry>) -> Self {
        let mut sorted: Vec<_> = entries.into_iter().map(|it| it.booked().saturating_sub(it.written())).collect();
        sorted.sort_unstable();

        let percentile = |percent: usize| {
            let rank = (sorted.len() * percent).div_ceil(100);
            sorted.get(rank.saturating_sub(1)).map_or(0, Duration::as_millis)
        };
        Self { messages: sorted.len(), p50_ms: percentile(50), p99_ms: percentile(99) }
    }
}

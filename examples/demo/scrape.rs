//! Three of the metrics that the dispatchers serve to Prometheus.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::fleet::Fleet;

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(5);

const OLDEST_PENDING_AGE: &str = "outbox_oldest_pending_age_seconds";
const GATES: &str = "outbox_gated_aggregates";
const LOST_LEASES: &str = "outbox_lease_lost_total";

/// The highest value of each metric at any dispatcher so far.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Peaks {
    oldest_pending_age_seconds: f64,
    pub(crate) gates: f64,
    pub(crate) lost_leases: f64,
}

#[derive(Default)]
pub(crate) struct Scraper(watch::Sender<Peaks>);

impl Scraper {
    /// Scrapes for as long as it is polled.
    pub(crate) async fn follow(&self, dispatchers: &Fleet) {
        loop {
            // A dispatcher can be killed or paused during a scrape.
            let _failed = self.scrape(dispatchers).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Scrapes each running dispatcher once.
    pub(crate) async fn scrape(&self, dispatchers: &Fleet) -> Result<Peaks> {
        for (name, address) in dispatchers.addresses()? {
            let response = tokio::time::timeout(TIMEOUT, get_metrics(&address)).await;
            let metrics = response?.with_context(|| format!("cannot scrape {name} at {address}"))?;

            let value = |metric| value(&metrics, metric).with_context(|| format!("{name} does not export {metric}"));
            let (age, gates, lost_leases) = (value(OLDEST_PENDING_AGE)?, value(GATES)?, value(LOST_LEASES)?);
            self.0.send_modify(|peaks| {
                peaks.oldest_pending_age_seconds = peaks.oldest_pending_age_seconds.max(age);
                peaks.gates = peaks.gates.max(gates);
                peaks.lost_leases = peaks.lost_leases.max(lost_leases);
            });
        }
        Ok(*self.0.borrow())
    }

    /// Waits until the metrics have shown what `reached` asks for.
    pub(crate) async fn until(&self, reached: impl FnMut(&Peaks) -> bool) {
        // The sender lives as long as this scraper, so the wait cannot fail.
        let _ = self.0.subscribe().wait_for(reached).await;
    }
}

async fn get_metrics(address: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

fn value(metrics: &str, metric: &str) -> Option<f64> {
    let mut series =
        metrics.lines().filter_map(|line| line.strip_prefix(metric)).filter(|it| it.starts_with([' ', '{']));
    series.next()?.rsplit(' ').next()?.parse().ok()
}

impl fmt::Display for Peaks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "The highest values on the dispatchers' /metrics:")?;
        writeln!(f, "  {OLDEST_PENDING_AGE} {:.1}", self.oldest_pending_age_seconds)?;
        writeln!(f, "  {GATES} {}", self.gates)?;
        write!(f, "  {LOST_LEASES} {}", self.lost_leases)
    }
}

//! Records this process's metrics and renders them for Prometheus.

use std::time::Duration;

use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use metrics_process::Collector;

use crate::telemetry::metrics::{CATALOG, Kind, render_guard_wait};

/// How often samples of histograms are folded into their buckets: between two scrapes, or without any, they take no memory.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A global metrics recorder is already installed, or this one could not be built.
#[derive(Debug, thiserror::Error)]
#[error("metrics cannot be recorded: {0}; use the recorder that is already installed")]
pub struct ExporterError(#[from] BuildError);

/// A Prometheus exporter for this process's metrics.
#[derive(Clone)]
pub struct Exporter {
    handle: PrometheusHandle,
    process: Collector,
}

impl Exporter {
    /// Installs the exporter as the global metrics recorder.
    ///
    /// # Errors
    /// A recorder is already installed.
    pub fn install() -> Result<Self, ExporterError> {
        let recorder = with_buckets(PrometheusBuilder::new()).build_recorder();
        let handle = recorder.handle();
        metrics::set_global_recorder(recorder).map_err(BuildError::from)?;

        let process = Collector::default();
        describe(&process);
        Ok(Self { handle, process })
    }

    /// Periodically drains histogram samples into their buckets, and never returns. Without it,
    /// samples accumulate until the next scrape.
    pub async fn upkeep(self) {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            self.handle.run_upkeep();
        }
    }

    /// Renders all metrics in the Prometheus text format.
    #[must_use]
    pub fn render(&self) -> String {
        self.process.collect();
        self.handle.render() + &render_guard_wait()
    }
}

impl std::fmt::Debug for Exporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}

/// Sets the buckets of our histograms. Without them, each would be a summary, which no rule reads.
pub(crate) fn with_buckets(mut builder: PrometheusBuilder) -> PrometheusBuilder {
    for metric in CATALOG {
        if let Kind::Histogram(buckets) = metric.kind {
            let name = Matcher::Full(metric.name.to_owned());
            builder = builder.set_buckets_for_metric(name, buckets).expect("every histogram has a bucket");
        }
    }
    builder
}

/// Keeps the `process_*` metrics current in a recorder that is not ours, and never returns.
pub(crate) async fn record_process() {
    let process = Collector::default();
    describe(&process);

    loop {
        process.collect();
        tokio::time::sleep(UPKEEP_INTERVAL).await;
    }
}

/// Gives the current recorder the help text of every metric.
fn describe(process: &Collector) {
    for metric in CATALOG {
        match metric.kind {
            Kind::Counter => metrics::describe_counter!(metric.name, metric.help),
            Kind::Gauge => metrics::describe_gauge!(metric.name, metric.help),
            Kind::Histogram(_) => metrics::describe_histogram!(metric.name, metric.help),
        }
    }
    process.describe();
}

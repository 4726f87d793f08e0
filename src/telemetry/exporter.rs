//! The exporter: keeps what is counted in this process, and renders it for Prometheus.

use std::time::Duration;

use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use metrics_process::Collector;

use crate::telemetry::metrics::{ALL, Kind};

/// How often samples of histograms are folded into their buckets: between two scrapes, or without any, they take no memory.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// This process has a recorder of metrics already, or one of ours cannot be.
#[derive(Debug, thiserror::Error)]
#[error("metrics cannot be recorded: {0}; use the recorder that this process has")]
pub struct ExporterError(#[from] BuildError);

/// Everything that is counted in this process.
#[derive(Clone)]
pub struct Exporter {
    handle: PrometheusHandle,
    process: Collector,
}

impl Exporter {
    /// Makes it the recorder of this process.
    ///
    /// # Errors
    /// There is one already.
    pub fn install() -> Result<Self, ExporterError> {
        let mut builder = PrometheusBuilder::new();
        for metric in ALL {
            if let Kind::Histogram(buckets) = metric.kind {
                builder = builder.set_buckets_for_metric(Matcher::Full(metric.name.to_owned()), buckets)?;
            }
        }
        let handle = builder.install_recorder()?;
        for metric in ALL {
            match metric.kind {
                Kind::Counter => metrics::describe_counter!(metric.name, metric.help),
                Kind::Gauge => metrics::describe_gauge!(metric.name, metric.help),
                Kind::Histogram(_) => metrics::describe_histogram!(metric.name, metric.help),
            }
        }
        let process = Collector::default();
        process.describe();
        Ok(Self { handle, process })
    }

    /// Folds samples of histograms into their buckets, for ever. Without it they pile up until somebody scrapes.
    pub async fn upkeep(self) {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            self.handle.run_upkeep();
        }
    }

    /// All of it in the text format of Prometheus.
    #[must_use]
    pub fn render(&self) -> String {
        self.process.collect();
        self.handle.render()
    }
}

impl std::fmt::Debug for Exporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}

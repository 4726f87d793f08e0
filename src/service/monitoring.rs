//! A service's probes and metrics, on its own address or within those of the application.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::net::{TcpListener, lookup_host};
use tracing::{info, warn};

use super::builder::Service;
use crate::model::listen::Listen;
use crate::model::setting::bare;
use crate::runtime::monitor::listen::bind;
use crate::runtime::monitor::{Monitor, Server, shared_exporter};
use crate::runtime::part::Part;
use crate::telemetry::exporter::{self, Exporter};

/// Whether the application has said that it installs the global recorder itself.
static HAS_OWN_RECORDER: AtomicBool = AtomicBool::new(false);

/// Whether a service has started in this process.
static HAS_STARTED: AtomicBool = AtomicBool::new(false);

/// Prepares the application's own Prometheus recorder for the shipped alerts and dashboards.
///
/// ```no_run
/// use metrics_exporter_prometheus::PrometheusBuilder;
/// use ordered_outbox::service::configure_recorder;
///
/// let metrics = configure_recorder(PrometheusBuilder::new()).install_recorder()?;
///
/// // Without the upkeep, the samples of histograms pile up until the next scrape.
/// let handle = metrics.clone();
/// tokio::spawn(async move {
///     loop {
///         tokio::time::sleep(std::time::Duration::from_secs(5)).await;
///         handle.run_upkeep();
///     }
/// });
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// It sets the buckets of the service's histograms, and leaves the application's metrics as they
/// are. A running service then also records the `process_*` metrics, which some alerts need, and
/// installs no recorder of its own. Install yours before [`Service::run`].
pub fn configure_recorder(builder: PrometheusBuilder) -> PrometheusBuilder {
    if HAS_STARTED.load(Ordering::Relaxed) {
        warn!(
            "a service has started before the metrics recorder, so some alerts have no series: install it before `run`"
        );
    }

    HAS_OWN_RECORDER.store(true, Ordering::Relaxed);
    exporter::with_buckets(builder)
}

impl Service {
    /// What `/healthz` responds, for the application's own liveness probe. Call it on any clone of
    /// the service that runs.
    ///
    /// # Errors
    /// Why the process needs a restart: [`run`](Self::run) has failed, or one of its loops has
    /// exited or hangs. An outage is no such reason. The text is safe to show without authentication.
    pub async fn health(&self) -> Result<(), String> {
        self.probes.health().await
    }

    /// What `/readyz` responds, for the application's own readiness probe. Call it on any clone of
    /// the service that runs. It queries the database, and takes at most 2 s.
    ///
    /// # Errors
    /// Why the service is not ready: it is starting or stopping, or cannot use its database. A queue
    /// or topic that fails is no such reason. The text is safe to show without authentication.
    pub async fn readiness(&self) -> Result<(), String> {
        self.probes.readiness().await
    }

    /// Starts to respond to probes. The error names the remedy.
    pub(super) async fn start_monitoring(&self) -> Result<Monitoring, String> {
        HAS_STARTED.store(true, Ordering::Relaxed);
        let listener = match self.listen_address()? {
            Some(address) => listen(address).await?,
            None => None,
        };

        let exporter = listener.as_ref().and_then(|_| own_exporter());
        let monitor = Arc::new(Monitor::exporting(exporter));
        self.probes.start(Arc::clone(&monitor));

        let server = listener.map(|(listener, address)| {
            info!(%address, "serving metrics and health");
            Server::serving(Arc::clone(&monitor), listener, address)
        });
        Ok(Monitoring { monitor, _server: server })
    }

    #[cfg_attr(not(feature = "config-file"), expect(clippy::unnecessary_wraps, reason = "the file's can be invalid"))]
    fn listen_address(&self) -> Result<Option<&str>, String> {
        #[cfg(feature = "config-file")]
        if let (None, Some(section)) = (&self.listen, self.section()) {
            return section.listen_address();
        }
        Ok(self.listen.as_deref())
    }
}

/// The probes of one call of `Service::run`, and their server until this is dropped.
pub(super) struct Monitoring {
    monitor: Arc<Monitor>,
    _server: Option<Server>,
}

impl Monitoring {
    /// Lets the probes report on these parts, each with its `SERVICE.SCHEMA`.
    pub(super) fn watch(&self, parts: &[(String, Part)]) {
        for (name, Part { health, connections, .. }) in parts {
            self.monitor.part(name).watch(health.clone(), connections.store.clone());
        }
        if parts.is_empty() {
            self.monitor.expect_no_dispatcher();
        }
    }
}

/// Gives the application's recorder what our own exporter would add, until this is dropped.
pub(super) async fn supply_own_recorder() {
    if HAS_OWN_RECORDER.load(Ordering::Relaxed) {
        exporter::record_process().await;
    }
}

/// The exporter for `/metrics`. `None` if the application has a recorder of its own.
fn own_exporter() -> Option<Exporter> {
    if HAS_OWN_RECORDER.load(Ordering::Relaxed) {
        return None;
    }

    let exporter = shared_exporter().ok();
    if exporter.is_none() {
        warn!(
            "the application's metrics recorder may lack series that the alerts need: pass its builder to \
             `configure_recorder`"
        );
    }
    exporter
}

/// Opens the socket, and returns it with its address. `None` for `off`.
async fn listen(text: &str) -> Result<Option<(TcpListener, SocketAddr)>, String> {
    let text = bare(text);
    let bound = match text.parse() {
        Ok(Listen::Off) => return Ok(None),
        Ok(Listen::On(address)) => bind(address).await,
        // Unlike the program, a service can also name a host.
        Err(remedy) => match lookup_host(text).await.map(Vec::from_iter) {
            Ok(addresses) => TcpListener::bind(&addresses[..]).await,
            Err(_) => return Err(format!("`listen` is invalid: {remedy}")),
        },
    };

    let in_use = |error| format!("cannot listen on {text} ({error}): choose another address");
    let listener = bound.map_err(in_use)?;
    let address = listener.local_addr().map_err(in_use)?;
    Ok(Some((listener, address)))
}

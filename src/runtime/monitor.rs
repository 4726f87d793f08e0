//! Serves `/metrics`, `/healthz` and `/readyz`. Connections are limited in number and duration, so
//! slow clients cannot exhaust resources.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use futures::future::join_all;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore};
use tokio_util::task::AbortOnDropHandle;

use crate::model::check::READ_ONLY;
use crate::schema;
use crate::store::Store;
use crate::telemetry::exporter::{Exporter, ExporterError};
use crate::telemetry::health::Health;

pub(crate) mod listen;

/// Most connections at a time; others wait in the backlog of the socket.
const MAX_CONNECTIONS: usize = 16;
/// How long a client may take to send its request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a connection may last, whatever happens on it.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the database may take to answer for `/readyz`.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after an accept that failed, as it does while the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";

/// An HTTP server for `/metrics`, `/healthz` and `/readyz`.
#[derive(Debug)]
pub struct Monitor {
    /// `None` if the application exports the metrics.
    exporter: Option<Exporter>,
    /// Set to `None` in a process that does not dispatch.
    dispatcher: OnceLock<Option<(Health, Store)>>,
    obstacle: RwLock<Option<String>>,
    /// Allows one database query at a time, however many probes arrive.
    asks: Mutex<()>,
    /// In a process with several dispatchers: one for each, by name.
    parts: RwLock<BTreeMap<String, Arc<Self>>>,
}

impl Monitor {
    /// Creates a monitor that reports live but not ready until it watches a dispatcher.
    #[must_use]
    pub fn new(exporter: Exporter) -> Self {
        Self::exporting(Some(exporter))
    }

    /// Without an exporter, it responds only to probes.
    pub(crate) fn exporting(exporter: Option<Exporter>) -> Self {
        Self {
            exporter,
            dispatcher: OnceLock::new(),
            obstacle: RwLock::new(None),
            asks: Mutex::new(()),
            parts: RwLock::default(),
        }
    }

    /// A monitor for one of several dispatchers, which this one's probes include. It replaces an earlier
    /// one of that name.
    pub(crate) fn part(&self, name: &str) -> Arc<Self> {
        let part = Arc::new(Self::exporting(None));
        self.parts.write().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), Arc::clone(&part));
        part
    }

    /// What `/healthz` responds.
    pub(crate) async fn probe_health(self: Arc<Self>) -> Result<(), String> {
        self.probe(|it| async move { it.health() }).await
    }

    /// What `/readyz` responds.
    pub(crate) async fn probe_readiness(self: Arc<Self>) -> Result<(), String> {
        self.probe(|it| async move { it.readiness().await }).await
    }

    /// Asks each part, and this monitor itself unless it has only parts.
    async fn probe<F: Future<Output = Result<(), String>>>(
        self: Arc<Self>,
        ask: fn(Arc<Self>) -> F,
    ) -> Result<(), String> {
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner).clone();
        if parts.is_empty() || self.dispatcher.get().is_some() {
            ask(self).await?;
        }
        let results = join_all(parts.values().cloned().map(ask)).await;
        let failures = parts.keys().zip(results).filter_map(|(name, it)| Some(format!("{name}: {}", it.err()?)));
        let failures: Vec<_> = failures.collect();
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
    }

    /// Adds a dispatcher to report on. A probe fails if it fails for any of them.
    pub fn watch(&self, health: Health, store: Store) {
        if let Err(further) = self.dispatcher.set(Some((health, store))) {
            let part = Self { dispatcher: further.into(), ..Self::exporting(None) };
            let mut parts = self.parts.write().unwrap_or_else(PoisonError::into_inner);
            let name = format!("dispatcher {}", parts.len() + 2);
            parts.insert(name, Arc::new(part));
        }
    }

    /// Reports ready from now on, in a process that only exports metrics.
    pub(crate) fn expect_no_dispatcher(&self) {
        let _first = self.dispatcher.set(None);
    }

    /// Sets what startup is waiting for. The process is not ready until this is reset to `None`.
    pub fn waits_for(&self, obstacle: Option<String>) {
        *self.obstacle.write().unwrap_or_else(PoisonError::into_inner) = obstacle;
    }

    /// Serves requests until the future is dropped.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let Ok(permit) = Arc::clone(&connections).acquire_owned().await else { return };
            match listener.accept().await {
                Ok((stream, _)) => {
                    let monitor = Arc::clone(&self);
                    tokio::spawn(async move {
                        monitor.converse(stream).await;
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::debug!(%error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn converse(self: Arc<Self>, stream: TcpStream) {
        let service = service_fn(move |request| {
            let monitor = Arc::clone(&self);
            async move { Ok::<_, Infallible>(monitor.answer(&request).await) }
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .serve_connection(TokioIo::new(stream), service);
        // whatever goes wrong is the client's to notice
        let _over = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await;
    }

    async fn answer(self: Arc<Self>, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refusal = response(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET\n");
            refusal.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        match request.uri().path() {
            "/metrics" => match &self.exporter {
                Some(exporter) => response(StatusCode::OK, PROMETHEUS, exporter.render()),
                None => response(StatusCode::NOT_FOUND, TEXT, "the application has the metrics: scrape its endpoint\n"),
            },
            "/healthz" => verdict(self.probe_health().await),
            "/readyz" => verdict(self.probe_readiness().await),
            _ => response(StatusCode::NOT_FOUND, TEXT, "not found: use /metrics, /healthz or /readyz\n"),
        }
    }

    /// Whether a new process would not help.
    fn health(&self) -> Result<(), String> {
        self.dispatcher.get().and_then(Option::as_ref).and_then(|(health, _)| health.trouble()).map_or(Ok(()), Err)
    }

    /// Whether it can dispatch. A destination that goes down is no reason: its breaker waits, and other destinations flow.
    async fn readiness(&self) -> Result<(), String> {
        let obstacle = self.obstacle.read().unwrap_or_else(PoisonError::into_inner).clone();

        let Some(dispatcher) = self.dispatcher.get() else {
            return Err(obstacle.map_or_else(|| "starting".into(), |obstacle| format!("starting: {obstacle}")));
        };
        let Some((health, store)) = dispatcher else { return Ok(()) };

        if !health.is_dispatching() {
            return Err(if health.is_stopping() { "stopping" } else { "starting" }.into());
        }
        if let Some(obstacle) = obstacle {
            return Err(obstacle);
        }

        let asked = async {
            let _turn = self.asks.lock().await;
            schema::check_schema(store).await.map_err(|error| error.to_string())?;
            let is_writable = store.is_writable().await.map_err(|error| error.to_string())?;
            if is_writable { Ok(()) } else { Err(READ_ONLY.to_owned()) }
        };
        let answered = tokio::time::timeout(DATABASE_TIMEOUT, asked).await;
        answered.unwrap_or_else(|_elapsed| Err("the database does not respond".into()))?;

        // the error itself can quote a row, and this endpoint has no authentication
        health.failing().map_or(Ok(()), |name| {
            let calls = if name == "receiver" { "requests" } else { "statements" };
            Err(format!("the {calls} of the {name} fail: see the log, or run `outbox check`"))
        })
    }
}

/// The exporter of this process. The first call installs it, and later ones share it.
pub(crate) fn shared_exporter() -> Result<Exporter, &'static ExporterError> {
    static EXPORTER: OnceLock<Result<Exporter, ExporterError>> = OnceLock::new();
    EXPORTER.get_or_init(Exporter::install).as_ref().cloned()
}

/// A monitor that serves until it is dropped.
pub(crate) struct Server {
    pub(crate) monitor: Arc<Monitor>,
    /// The system has chosen the port, if 0 was requested.
    pub(crate) address: SocketAddr,
    _task: AbortOnDropHandle<()>,
}

impl Server {
    /// Serves a new monitor with the exporter of this process.
    pub(crate) fn start(listener: TcpListener, address: SocketAddr) -> Result<Self, &'static ExporterError> {
        Ok(Self::serving(Arc::new(Monitor::new(shared_exporter()?)), listener, address))
    }

    pub(crate) fn serving(monitor: Arc<Monitor>, listener: TcpListener, address: SocketAddr) -> Self {
        let exporter = monitor.exporter.clone();
        let serve = Arc::clone(&monitor).serve(listener);

        // One task, so that the probes fail if either ends.
        let task = tokio::spawn(async {
            let Some(exporter) = exporter else { return serve.await };
            tokio::select! {
                () = exporter.upkeep() => {}
                () = serve => {}
            }
        });
        Self { monitor, address, _task: AbortOnDropHandle::new(task) }
    }
}

fn verdict(verdict: Result<(), String>) -> Response<Full<Bytes>> {
    match verdict {
        Ok(()) => response(StatusCode::OK, TEXT, "ok\n"),
        Err(reason) => response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{reason}\n")),
    }
}

fn response(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

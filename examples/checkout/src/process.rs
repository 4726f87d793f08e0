//! What each `main` needs.

use std::{env, io};

use anyhow::Context as _;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

pub fn var(name: &str) -> anyhow::Result<String> {
    env::var(name).with_context(|| format!("set {name}, as local.env does"))
}

/// Completes at SIGTERM or Ctrl-C.
pub fn shutdown() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Serves HTTP until [`shutdown`].
pub async fn serve(address: String, router: axum::Router) -> anyhow::Result<()> {
    let listener = TcpListener::bind(&address).await.with_context(|| format!("listen on {address}"))?;
    tracing::info!(address = %listener.local_addr()?, "serving the API");
    Ok(axum::serve(listener, router).with_graceful_shutdown(shutdown()?).await?)
}

//! A Prometheus that scrapes the demo's processes and outlives them: `localstack/prometheus` starts it.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use crate::fleet::{CONSUMERS, DISPATCHERS};

/// `scrape_interval` of `dashboards/prometheus.yaml`, and as long again for the scrape.
const UNTIL_SCRAPED: Duration = Duration::from_secs(10);

pub(crate) struct Prometheus {
    pub(crate) url: String,
    targets: PathBuf,
}

/// Where the processes of outbox and inbox must listen.
#[derive(Default)]
pub(crate) struct Targets {
    pub(crate) outbox: Vec<String>,
    pub(crate) inbox: Vec<String>,
}

impl Prometheus {
    /// Starts it, unless it runs already.
    pub(crate) async fn start() -> Result<Self> {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("localstack/prometheus");
        let output =
            Command::new(&script).output().await.with_context(|| format!("cannot run {}", script.display()))?;
        let told = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim_end());
        let line = |name: &str| {
            let line = told.lines().find_map(|line| line.strip_prefix(name));
            line.map(|rest| rest.trim().to_owned())
                .with_context(|| format!("{} did not report {name}", script.display()))
        };
        Ok(Self { url: line("Prometheus ")?, targets: line("targets ")?.into() })
    }

    /// Chooses free ports, and has Prometheus scrape them.
    pub(crate) fn scrape(&self) -> Result<Targets> {
        // all of them at once, so that none is given twice; each is free again when its dispatcher starts
        let listeners = (0..DISPATCHERS + CONSUMERS).map(|_| TcpListener::bind("127.0.0.1:0"));
        let listeners = listeners.collect::<Result<Vec<_>, _>>().context("no port is free")?;
        let addresses = listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string()));
        let mut outbox: Vec<_> = addresses.collect::<Result<_>>()?;
        let inbox = outbox.split_off(DISPATCHERS);
        // complete when it gets its name, since Prometheus reads at any time
        let new = self.targets.with_extension("new");
        let groups = serde_json::json!([
            { "targets": outbox, "labels": { "outbox": "shop" } },
            // A service labels its metrics itself.
            { "targets": inbox },
        ]);
        std::fs::write(&new, groups.to_string()).with_context(|| format!("cannot write {}", new.display()))?;
        std::fs::rename(&new, &self.targets).with_context(|| format!("cannot write {}", self.targets.display()))?;
        Ok(Targets { outbox, inbox })
    }

    /// Waits until it has seen what the dispatchers have counted by now.
    pub(crate) async fn sees(&self) {
        tokio::time::sleep(UNTIL_SCRAPED).await;
    }
}

//! Dispatcher startup: retries transient failures, and exits on permanent ones.

use std::time::Duration;

use anyhow::bail;
use tokio::time::Instant;
use tracing::{info, warn};

use super::LOG;
use crate::cli::failure::{BadUsage, StartupFailed};
use crate::cli::options::dispatch::Setup;
use crate::cli::options::routing::Target;
use crate::display::sentence::safe;
use crate::display::suggestion::completed;
use crate::model::backoff::Backoff;
use crate::model::check::{Check, State};
use crate::model::config::DispatcherConfig;
use crate::monitor::Monitor;
use crate::store::Store;
use crate::transport::client::Clients;
use crate::transport::lines::LinePublisher;

/// The pause between two attempts.
const PAUSE: Backoff = Backoff { base: Duration::from_millis(500), cap: Duration::from_secs(5) };

/// How often the log repeats what the startup waits for.
const REPORT_EVERY: Duration = Duration::from_mins(1);

/// The parts of a dispatcher.
pub(super) struct Started {
    pub(super) store: Store,
    pub(super) source: String,
    pub(super) publisher: Clients,
    /// With `--to`, the only client of `publisher`.
    pub(super) lines: Option<LinePublisher>,
    pub(super) config: DispatcherConfig,
}

impl Started {
    /// Contacts no destination.
    async fn new(setup: &Setup, (store, source): (Store, String), config: DispatcherConfig) -> anyhow::Result<Self> {
        let lines = open_lines(setup)?;
        let publisher = match (&lines, &setup.transports) {
            (Some(lines), _) => Clients::only(lines.clone()),
            (_, Some(transports)) => transports.open(&source, &store).await.map_err(anyhow::Error::msg)?,
            _ if setup.target == Some(Target::Embedded) => Clients::new(Vec::new()),
            _ => bail!("no destination is set"),
        };
        Ok(Self { store, source, publisher, lines, config })
    }
}

fn open_lines(setup: &Setup) -> Result<Option<LinePublisher>, BadUsage> {
    if let Some(Target::Lines(to)) = &setup.target { to.open().map(Some) } else { Ok(None) }
}

/// Starts only if every check passes on the first attempt.
pub(super) async fn without_retries(setup: &Setup) -> anyhow::Result<Started> {
    let checked = setup.check().await;
    let problems = problems(&checked.checks);
    let Some(opened) = checked.opened.filter(|_| problems.is_empty()) else {
        let is_bad_usage = problems.len() == checked.bad_usage;
        return Err(StartupFailed { problems, is_bad_usage }.into());
    };
    warn_of(&checked.checks);
    Started::new(setup, opened, checked.config).await
}

/// Starts as soon as the database can be used. Destinations are left to [`reach`].
pub(super) async fn with_retries(setup: &Setup, waiting: &mut Waiting<'_>) -> anyhow::Result<Started> {
    let mut config = setup.config.clone();
    // Permanent errors come first. The stored source is not known yet, so any valid name stands in.
    open_lines(setup)?;
    if let Some(transports) = &setup.transports {
        transports.validate(setup.source.as_deref().unwrap_or("outbox")).await.map_err(anyhow::Error::msg)?;
    }
    let mut tries = 0;
    let opened = loop {
        let outbox = setup.check_outbox().await;
        let problems = problems(&outbox.checks);
        match (outbox.opened, problems.first()) {
            (Some(opened), None) => {
                warn_of(&outbox.checks);
                config.wake_up &= !outbox.is_pooled;
                break opened;
            }
            _ if outbox.is_newer || outbox.is_bad_usage => {
                return Err(StartupFailed { problems, is_bad_usage: outbox.is_bad_usage }.into());
            }
            (opened, problem) => {
                waiting.on(Some(problem.map_or("the database is not responding", String::as_str)));
                if let Some((store, _)) = opened {
                    store.close().await;
                }
            }
        }
        tokio::time::sleep(PAUSE.full_jitter(tries)).await;
        tries += 1;
    };
    waiting.on(None);
    waiting.set_monitor(Some("the destinations have not responded yet".into()));
    Started::new(setup, opened, config).await
}

/// Retries until every destination has responded once. Those that have already get messages.
pub(super) async fn reach(setup: &Setup, publisher: &Clients, opened: (&Store, &str), mut waiting: Waiting<'_>) {
    let mut tries = 0;
    while let Err(error) = publisher.connect().await {
        waiting.on(Some(&error));
        tokio::time::sleep(PAUSE.full_jitter(tries)).await;
        tries += 1;
    }
    waiting.on(None);
    warn_of(&Box::pin(setup.check_destinations(Some(opened))).await);
}

fn problems(checks: &[Check]) -> Vec<String> {
    checks.iter().filter(|check| check.state == State::Problem).map(|check| check.finding.clone()).collect()
}

fn log_obstacle(obstacle: &str) {
    let obstacle = completed(obstacle.to_owned());
    warn!(target: LOG, "not ready, retrying: {obstacle}");
}

pub(super) fn warn_of(checks: &[Check]) {
    for check in checks.iter().filter(|check| check.state != State::Ok) {
        let queue = check.subject.as_deref();
        let finding = completed(safe(&check.finding));
        warn!(target: LOG, queue, check = check.name, state = %check.state, "{finding}");
    }
}

/// Reports what the startup waits for, to the log and to the readiness probe.
pub(super) struct Waiting<'m> {
    monitor: Option<&'m Monitor>,
    logged: Option<(String, Instant)>,
}

impl<'m> Waiting<'m> {
    pub(super) const fn new(monitor: Option<&'m Monitor>) -> Self {
        Self { monitor, logged: None }
    }

    fn set_monitor(&self, obstacle: Option<String>) {
        if let Some(monitor) = self.monitor {
            monitor.waits_for(obstacle);
        }
    }

    /// `None`: the wait has ended.
    fn on(&mut self, obstacle: Option<&str>) {
        let obstacle = obstacle.map(safe);
        self.set_monitor(obstacle.clone());
        match (obstacle, &self.logged) {
            (Some(obstacle), Some((logged, at))) if obstacle == *logged && at.elapsed() < REPORT_EVERY => {}
            (Some(obstacle), _) => {
                log_obstacle(&obstacle);
                self.logged = Some((obstacle, Instant::now()));
            }
            (None, Some(_)) => {
                info!(target: LOG, "startup dependency is now available");
                self.logged = None;
            }
            (None, None) => {}
        }
    }
}

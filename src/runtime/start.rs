//! Opens a part's database, once its checks pass.

use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};

use super::checks::{StartupCause, problems};
use super::protection::protection_checks;
use super::setup::{DeliveryTarget, Setup};
use crate::display::sentence::safe;
use crate::display::suggestion::completed;
use crate::model::backoff::Backoff;
use crate::model::check::{Check, State};
use crate::schema;
use crate::store::Store;

/// The pause between two attempts.
pub(super) const PAUSE: Backoff = Backoff { base: Duration::from_millis(500), cap: Duration::from_secs(5) };

/// How often the log repeats what the startup waits for.
const REPORT_EVERY: Duration = Duration::from_mins(1);

/// Startup failed, with all problems found.
#[derive(Debug, thiserror::Error)]
#[error("{}", problems.join("; "))]
pub(crate) struct StartupFailed {
    /// Each is a sentence that names the remedy.
    pub(crate) problems: Vec<String>,
    pub(crate) cause: StartupCause,
}

impl StartupFailed {
    pub(super) fn because(cause: StartupCause, problem: &impl ToString) -> Self {
        Self { problems: vec![problem.to_string()], cause }
    }
}

/// An outbox or inbox that can be dispatched.
pub(crate) struct Opened {
    pub(crate) store: Store,
    pub(crate) source: String,
}

impl Opened {
    /// Settles the source of a database that has passed, and logs the remaining findings.
    async fn after_checks(setup: &Setup, store: Store, checks: &[Check]) -> Result<Self, StartupFailed> {
        let source = match &setup.source {
            Some(source) => source.clone(),
            None => schema::own_source(&store)
                .await
                .map_err(|error| StartupFailed::because(StartupCause::Database, &error))?,
        };

        setup.host.warn_of(checks);
        setup.host.warn_of(&Box::pin(protection_checks(setup, &store)).await);
        store.spare_connections();
        Ok(Self { store, source })
    }
}

/// Succeeds only if every check passes on the first attempt, also those of the destinations.
pub(crate) async fn if_all_is_well(setup: &Setup) -> Result<Opened, StartupFailed> {
    let checked = Box::pin(setup.check()).await;
    let found = problems(&checked.checks);
    if let Some((store, _)) = checked.opened.filter(|_| found.is_empty()) {
        return Opened::after_checks(setup, store, &checked.checks).await;
    }

    let usage_errors =
        problems(&setup.check_settings()).len() + usize::from(checked.refusal == Some(StartupCause::Usage));
    let cause = if found.len() == usage_errors { StartupCause::Usage } else { StartupCause::Other };
    Err(StartupFailed { problems: found, cause })
}

/// Succeeds if the database can be used now. The destinations are checked once the part runs.
pub(crate) async fn once(setup: &Setup) -> Result<Opened, StartupFailed> {
    let checked = Box::pin(setup.check_database()).await;
    let mut checks = [setup.check_settings(), checked.checks].concat();
    let mut found = problems(&checks);
    if let Some((store, _)) = checked.opened.filter(|_| found.is_empty()) {
        return Opened::after_checks(setup, store, &checks).await;
    }

    checks.retain(|check| check.state != State::Problem);
    setup.host.warn_of(&checks);

    // A refusal names the part itself.
    if let (Some(part), None, Some(first)) = (setup.host.service(), checked.refusal, found.first_mut()) {
        *first = format!("{}: {first}", part.name());
    }
    let cause =
        if checked.is_unavailable { StartupCause::Database } else { checked.refusal.unwrap_or(StartupCause::Other) };
    Err(StartupFailed { problems: found, cause })
}

/// Like [`once`], but waits until the database can be used, unless waiting cannot help.
pub(crate) async fn with_retries(setup: &Setup, waiting: &mut Waiting<'_>) -> Result<Opened, StartupFailed> {
    // Permanent errors come first. The stored source is not known yet, so any valid name stands in.
    if let Some(DeliveryTarget::Lines(to)) = &setup.target {
        to.open().map_err(|error| StartupFailed::because(StartupCause::Usage, &error))?;
    }
    if let Some(transports) = &setup.transports {
        let validated = transports.validate(setup.source.as_deref().unwrap_or("outbox")).await;
        validated.map_err(|error| StartupFailed::because(StartupCause::Other, &error))?;
    }

    let mut tries = 0;
    loop {
        let checked = Box::pin(setup.check_database()).await;
        let found = problems(&checked.checks);
        match (checked.opened, found.first()) {
            (Some((store, _)), None) => {
                waiting.on(None);
                (waiting.report)(Some("the destinations have not responded yet".into()));
                let checks = [setup.check_settings(), checked.checks].concat();
                return Opened::after_checks(setup, store, &checks).await;
            }
            _ if checked.is_newer || checked.refusal == Some(StartupCause::Usage) => {
                return Err(StartupFailed { problems: found, cause: checked.refusal.unwrap_or(StartupCause::Other) });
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
    }
}

/// Reports what the startup waits for, to the log and to the readiness probe.
pub(crate) struct Waiting<'m> {
    report: Box<dyn Fn(Option<String>) + Send + Sync + 'm>,
    log: fn(&str),
    logged: Option<(String, Instant)>,
}

impl<'m> Waiting<'m> {
    /// `report` gets each obstacle, and `None` once there is none.
    pub(crate) fn of_program(report: impl Fn(Option<String>) + Send + Sync + 'm) -> Self {
        let log = |obstacle: &str| {
            let obstacle = completed(obstacle.to_owned());
            warn!("not ready, retrying: {obstacle}");
        };
        Self { report: Box::new(report), log, logged: None }
    }

    /// A service's readiness also gates its application's API, so no destination has a say in it.
    pub(crate) fn of_service() -> Self {
        let log = |error: &str| {
            warn!(error, "a destination of the service is unavailable; its messages wait");
        };
        Self { report: Box::new(drop), log, logged: None }
    }

    /// `None`: the wait has ended.
    pub(super) fn on(&mut self, obstacle: Option<&str>) {
        let obstacle = obstacle.map(safe);
        (self.report)(obstacle.clone());

        match (obstacle, &self.logged) {
            (Some(obstacle), Some((logged, at))) if obstacle == *logged && at.elapsed() < REPORT_EVERY => {}
            (Some(obstacle), _) => {
                (self.log)(&obstacle);
                self.logged = Some((obstacle, Instant::now()));
            }
            (None, Some(_)) => {
                info!("startup dependency is now available");
                self.logged = None;
            }
            (None, None) => {}
        }
    }
}

//! One run: connect, compare and report.

use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use indicatif::ProgressFinish;
use tokio::time::Instant;
use tracing::{info, warn};

use super::report::Report;
use crate::cli::options::database::about_consumer;
use crate::cli::output::Output;
use crate::cli::progress;
use crate::input::name::Name;
use crate::reconcile::{Reconciliation, Scope, Totals, schedule};
use crate::store::{Login, Store};

/// The released log target.
const LOG: &str = "outbox::commands::reconcile::job";

/// The interval of progress lines where there is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Job {
    pub(super) producer: Login,
    pub(super) consumer: Login,
    /// Resolved into the scope at each run.
    pub(super) aggregates: Vec<Name>,
    pub(super) scope: Scope,
    pub(super) output: Output,
    /// On a schedule, only the summary is written, and it is also stored for the console.
    pub(super) every: Option<Duration>,
}

impl Job {
    /// Fails unless the result is conclusive.
    pub(super) async fn run(&self) -> anyhow::Result<Totals> {
        let producer = Store::log_in_by(self.producer.clone(), 1).await.context("the producer's database")?;
        let consumer = Store::log_in_by(self.consumer.clone(), 1).await;
        let consumer = consumer.map_err(|error| anyhow!("the consumer's database: {}", about_consumer(&error)))?;
        let totals = Box::pin(self.compare(&producer, &consumer)).await;
        tokio::join!(producer.close(), consumer.close());
        totals
    }

    async fn compare(&self, producer: &Store, consumer: &Store) -> anyhow::Result<Totals> {
        let mut scope = self.scope.clone();
        scope.aggregates = Name::resolve_all(&self.aggregates, producer).await.context("the producer's database")?;
        let mut reconciliation = Reconciliation::start(producer, consumer, scope).await?;
        let parties = reconciliation.parties().clone();
        let mut report = Report::new(self.output, parties.clone());
        if self.every.is_none() {
            report.start()?;
        }
        let bar = progress::counter("read").with_finish(ProgressFinish::AndClear);
        let mut logged = Instant::now();
        while let Some(differences) = reconciliation.step().await? {
            if self.every.is_none() && !differences.is_empty() {
                bar.suspend(|| report.list(&differences))?;
            }
            bar.set_position(reconciliation.scanned());
            if bar.is_hidden() && logged.elapsed() >= LOG_INTERVAL {
                info!(target: LOG, messages = reconciliation.scanned(), "still reconciling");
                logged = Instant::now();
            }
        }
        drop(bar);
        let totals = reconciliation.finish().await?;
        report.end(&totals)?;
        // A JSON report usually goes to a file, where nobody would see them.
        for warning in totals.warnings.iter().filter(|_| self.output.is_json()) {
            warn!(target: LOG, %warning, "the reconciliation may be misleading");
        }
        ensure!(totals.is_conclusive(), "nothing was compared: check DATABASE_URL, the filters and --older-than");
        if let Some(every) = self.every
            && let Err(error) = schedule::record(producer, &parties, &totals, every).await
        {
            warn!(target: LOG, %error, "the result could not be stored; the console does not show it");
        }
        Ok(totals)
    }
}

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
use crate::frontend::name::Name;
use crate::reconcile::{Reconciliation, Scope, Totals};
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
    /// Otherwise only the summary is written.
    pub(super) lists_differences: bool,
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
        let mut report = Report::new(self.output, reconciliation.parties().clone());
        if self.lists_differences {
            report.start()?;
        }
        let bar = progress::counter("read").with_finish(ProgressFinish::AndClear);
        let mut logged = Instant::now();
        while let Some(differences) = reconciliation.step().await? {
            if self.lists_differences && !differences.is_empty() {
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
        Ok(totals)
    }
}

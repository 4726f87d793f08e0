//! One run: connect, compare and report.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
use indicatif::ProgressFinish;
use tokio::time::Instant;
use tracing::{info, warn};

use super::report::{Advice, Report};
use crate::cli::output::Output;
use crate::cli::progress;
use crate::config::input::name::Name;
use crate::config::options::database::{DatabaseArgs, consumer_login};
use crate::config::system::{Link, System};
use crate::repair::reconcile::pair::{Pair, Stores, Verdict};
use crate::repair::reconcile::{Scope, Totals};

/// The interval of progress lines where there is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The comparison of one outbox with one consumer, as the command line asks for it.
pub(super) struct Job {
    pub(super) pair: Pair,
    /// Resolved into the scope once the producer responds.
    pub(super) aggregates: Vec<Name>,
    /// Those of the command line. Without any, the scope has those of the file.
    pub(super) typed_aggregate_types: BTreeSet<String>,
    pub(super) output: Output,
    pub(super) advice: Advice,
}

impl Job {
    pub(super) fn new(
        producer: &DatabaseArgs,
        consumer: &DatabaseArgs,
        scope: Scope,
        aggregates: Vec<Name>,
        output: Output,
    ) -> anyhow::Result<Self> {
        let advice = Advice {
            producer: producer.locator(),
            consumer: consumer.locator(),
            is_repeatable: false,
            has_aggregates: !aggregates.is_empty(),
        };
        let typed_aggregate_types = scope.aggregate_types.clone();

        let pair = Pair {
            producer: producer.login()?,
            consumer: consumer_login(consumer)?,
            consumer_setting: consumer.url_variable().to_owned(),
            scope,
            declared: None,
        };
        Ok(Self { pair, aggregates, typed_aggregate_types, output, advice })
    }

    /// What `scope` leaves open comes from the file.
    pub(super) fn of_link(
        system: &System,
        link: &Link<'_>,
        scope: Scope,
        aggregates: Vec<Name>,
        output: Output,
        is_scheduled: bool,
    ) -> anyhow::Result<Self> {
        let is_filtered = !(aggregates.is_empty() && scope.aggregate_types.is_empty() && scope.event_types.is_empty());
        let advice = Advice {
            producer: link.outbox.database.locator(),
            consumer: link.inbox.database.locator(),
            // A wider repair could store what the consumer was never meant to get.
            is_repeatable: !is_filtered && scope.since.is_none() && scope.source.is_none() && !scope.includes_excluded,
            has_aggregates: !aggregates.is_empty(),
        };
        let typed_aggregate_types = scope.aggregate_types.clone();

        // On a schedule, a period without traffic is normal.
        let is_filtered = is_filtered || scope.since.is_some() && !is_scheduled;
        let pair = link.pair(system, scope, is_filtered)?;
        Ok(Self { pair, aggregates, typed_aggregate_types, output, advice })
    }

    /// The consumer's name in the file.
    pub(super) fn inbox_name(&self) -> Option<String> {
        self.pair.declared.as_ref().map(|declared| declared.inbox.clone())
    }

    /// Opens the producer's database and the consumer's.
    pub(super) async fn connect(&self) -> anyhow::Result<Stores> {
        let stores = self.pair.connect().await?;
        self.pair.check_event_types(&stores).await?;
        Ok(stores)
    }

    /// Fails unless the result is conclusive.
    pub(super) async fn run(&self) -> anyhow::Result<Totals> {
        let stores = self.connect().await?;
        let totals = Box::pin(self.compare(&stores)).await;
        stores.close().await;
        totals
    }

    async fn compare(&self, stores: &Stores) -> anyhow::Result<Totals> {
        let mut pair = self.pair.clone();
        let aggregates = Name::resolve_all(&self.aggregates, &stores.producer).await;
        pair.scope.aggregates = aggregates.context("the producer's database")?;

        let mut reconciliation = pair.start(stores).await?;
        let awaits_restore = reconciliation.expectation().waiting_since().is_some();
        let mut report = Report::new(self.output, reconciliation.parties().clone(), &self.advice, awaits_restore);
        report.start()?;

        let bar = progress::counter("read").with_finish(ProgressFinish::AndClear);
        let mut logged = Instant::now();
        while let Some(differences) = reconciliation.step().await? {
            if !differences.is_empty() {
                bar.suspend(|| report.list(&differences))?;
            }
            bar.set_position(reconciliation.scanned());
            if bar.is_hidden() && logged.elapsed() >= LOG_INTERVAL {
                info!(messages = reconciliation.scanned(), "still reconciling");
                logged = Instant::now();
            }
        }
        drop(bar);

        let verdict = pair.conclude(reconciliation, false).await?;
        write_summary(&report, &verdict, self.output)?;
        pair.ensure_conclusive(&verdict)?;
        Ok(verdict.totals)
    }
}

pub(super) fn write_summary(report: &Report<'_>, verdict: &Verdict, output: Output) -> anyhow::Result<()> {
    report.end(&verdict.totals, verdict.is_idle)?;

    // A JSON report usually goes to a file, where nobody would see them.
    if output.is_json() {
        for warning in &verdict.totals.warnings {
            warn!(%warning, "the reconciliation may be misleading");
        }
    }
    Ok(())
}

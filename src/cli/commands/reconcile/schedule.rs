//! Reconciles on a schedule, for `outbox reconcile --every` and for `outbox run --service`.

use futures::future::{join, join_all};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::job::{Job, write_summary};
use super::report::{Advice, Report};
use crate::cli::commands::run::listen::listen;
use crate::cli::output::Output;
use crate::cli::signals;
use crate::config::input::name::Name;
use crate::config::input::values::{Span, SpanOrOff};
use crate::config::system::{Link, System};
use crate::model::listen::Listen;
use crate::repair::reconcile::pair::Verdict;
use crate::runtime::reconciler::Reconciler;

/// A schedule that writes the summary of each full comparison.
pub(crate) struct ReportingSchedule {
    reconciler: Reconciler,
    advice: Advice,
    output: Output,
}

impl ReportingSchedule {
    /// The schedules that the file wants for the selected outbox.
    pub(crate) fn of_service(system: &System, output: Output) -> anyhow::Result<Vec<Self>> {
        let mut schedules = Vec::new();
        for link in system.links().iter().filter(|link| link.outbox.is_selected) {
            let Some(reconciler) = link.reconciler(system)? else { continue };
            let Link { outbox, inbox, .. } = link;
            let advice = Advice {
                producer: outbox.database.locator(),
                consumer: inbox.database.locator(),
                is_repeatable: reconciler.pair.scope.since.is_none(),
                has_aggregates: false,
            };
            schedules.push(Self { reconciler, advice, output });
        }
        Ok(schedules)
    }

    /// Runs until `stop`.
    pub(crate) async fn run(&self, stop: &CancellationToken) {
        let Self { reconciler, advice, output } = self;
        let write = |verdict: &Verdict| {
            if let Some(declared) = &reconciler.pair.declared {
                output.heading(&declared.name())?;
            }
            write_summary(
                &Report::new(*output, verdict.parties.clone(), advice, verdict.awaits_restore),
                verdict,
                *output,
            )
        };

        // The metrics matter more than a closed standard output.
        reconciler.run(stop, &|verdict| drop(write(verdict))).await;
    }
}

/// Serves the metrics, and runs until a signal.
pub(super) async fn serve(jobs: Vec<Job>, every: Span, short_every: SpanOrOff, address: Listen) -> anyhow::Result<()> {
    let stop = signals::stop_token()?;
    let server = listen(address).await?;
    if let Some(server) = &server {
        server.monitor.expect_no_dispatcher();
    }
    let address = server.as_ref().map_or(Listen::Off, |server| Listen::On(server.address));

    let schedule = |Job { mut pair, aggregates, advice, output, .. }: Job| {
        // An aggregate's first message may be still to come, so any spelling of its id can be the stored one.
        pair.scope.aggregates = aggregates.iter().flat_map(Name::spellings).map(str::to_owned).collect();
        let reconciler = Reconciler::new(pair, every.0, short_every.0);
        ReportingSchedule { reconciler, advice, output }
    };
    let schedules: Vec<_> = jobs.into_iter().map(schedule).collect();

    // In this order, the intervals are exported by the time of that line.
    let announce = async { info!(%every, listen = %address, "reconciling on a schedule") };
    join(join_all(schedules.iter().map(|schedule| schedule.run(&stop))), announce).await;
    Ok(())
}

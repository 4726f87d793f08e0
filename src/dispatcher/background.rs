//! The tasks that run beside the three stages, from their start to their last writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::application::Application;
use super::destination::policy::Expiry;
use super::records::RecordReader;
use super::shared::{RunMode, SharedState};
use super::tasks::bounds::{self, Survey};
use super::tasks::counters::CounterKeeper;
use super::tasks::inboxes::InboxTasks;
use super::tasks::inversions::InversionCheck;
use super::tasks::listener::Notifications;
use super::tasks::notices::Notices;
use super::tasks::parking::{Parker, Sweeper};
use super::tasks::placing::Placer;
use super::tasks::purge::Purger;
use super::tasks::readers::ReaderWatch;
use super::tasks::recovery::Reaper;
use super::tasks::reporter::Reporter;
use super::tasks::route_lease::Renewer;
use super::tasks::{Loops, sampler};
use crate::config::dispatcher::DispatcherConfig;
use crate::publisher::Publisher;
use crate::store::Store;
use crate::telemetry::health::Health;
use crate::telemetry::metrics;

/// The tasks that were made together with their handles in [`SharedState`], and the settings of the others.
pub(super) struct Background {
    pub(super) survey: Survey,
    pub(super) inversion_check: InversionCheck,
    pub(super) record_reader: RecordReader,
    /// The publisher's source, if it has one.
    pub(super) source: Option<String>,
    pub(super) heal_limit: Option<Duration>,
}

/// The started tasks. Dropping this aborts them.
pub(super) struct RunningTasks<'d> {
    shared: &'d SharedState,
    tasks: Loops<()>,
    inboxes: InboxTasks<'d>,
    reporter: Reporter,
    stranded: Arc<AtomicU64>,
}

impl Background {
    pub(super) fn start<'d>(
        self,
        shared: &'d SharedState,
        publisher: Arc<impl Publisher>,
        stop: &CancellationToken,
    ) -> RunningTasks<'d> {
        let SharedState { store, config, destinations, wakeup, .. } = shared;
        let mut tasks = Loops::new(&shared.health);

        // These recover messages after a crash, and deliver what inboxes have missed.
        let refunded = destinations.types_where(|policy| policy.expiry == Expiry::Refunds);
        tasks.repeat(Reaper { store: store.clone(), max_attempts: config.patience.max_attempts, refunded }, stop);
        tasks.repeat(shared.lost.clone(), stop);
        let inboxes = InboxTasks { shared, heal_limit: self.heal_limit };
        inboxes.start(&mut tasks, stop);
        tasks.repeat(Placer::new(store.clone(), Arc::clone(wakeup)), stop);

        // These let a queue have runs, and end its inbox's wait for a skipped message.
        let queues = destinations.linked_queues();
        if !queues.is_empty() {
            tasks.repeat(ReaderWatch::new(store.clone(), queues), stop);
        }
        tasks.repeat(Notices::new(shared, publisher), stop);

        // These keep claims cheap and prompt.
        let stranded = Arc::new(AtomicU64::new(0));
        tasks.repeat(self.survey, stop);
        tasks.repeat(Parker::new(store.clone(), Arc::clone(&shared.saw_waiting)), stop);
        tasks.repeat(Sweeper::new(store.clone(), Arc::clone(wakeup), Arc::clone(&stranded)), stop);
        if config.wake_up && !store.is_pooled() {
            tasks.repeat(Notifications::new(store.clone(), Arc::clone(wakeup)), stop);
        }

        // These report to operators, and delete old messages.
        let reporter = Reporter::new(store.clone(), config, Arc::clone(&destinations.outages), &shared.queues);
        tasks.repeat(reporter.clone(), stop);
        tasks.repeat(self.inversion_check, stop);
        tasks.repeat(CounterKeeper { destinations: Some(Arc::clone(destinations)) }, stop);
        sample_and_purge(&mut tasks, store, self.source.as_deref(), config, &shared.application, stop);

        // Requests in flight need these two during the shutdown as well.
        tasks.repeat(Renewer::new(Arc::clone(&shared.routes), Arc::clone(destinations)), &CancellationToken::new());
        tasks.start("record reader", |pulse| self.record_reader.run(store.clone(), pulse));

        RunningTasks { shared, tasks, inboxes, reporter, stranded }
    }
}

impl RunningTasks<'_> {
    /// Call it after the stages have ended. Returns how many stranded heads were unparked.
    pub(super) async fn finish(mut self, stop: &CancellationToken) -> u64 {
        if self.shared.mode == RunMode::Drain {
            stop.run_until_cancelled(self.inboxes.finish()).await;
        }
        tokio::join!(self.reporter.flush(), self.shared.routes.release());
        // The caller may close the pool next.
        self.tasks.shutdown().await;
        self.stranded.load(Ordering::Relaxed)
    }
}

/// Purges and exports the table's metrics until `stop`, but claims nothing. So the program can look after
/// an inbox that an application dispatches, and its alerts work while that application is down.
pub(crate) async fn maintain(store: Store, config: DispatcherConfig, health: Health, stop: CancellationToken) {
    metrics::start(config.patience.max_attempts, config.sample_interval);
    let survey = bounds::survey(store.with_query_timeout());
    let mut tasks = Loops::new(&health);
    sample_and_purge(&mut tasks, &survey.store(), None, &config, &Arc::default(), &stop);
    tasks.repeat(survey, &stop);
    tasks.repeat(CounterKeeper { destinations: None }, &stop);
    health.begins();
    stop.cancelled().await;
    health.stops();
    tasks.shutdown().await;
}

fn sample_and_purge(
    tasks: &mut Loops<()>,
    store: &Store,
    source: Option<&str>,
    config: &DispatcherConfig,
    application: &Arc<Application>,
    stop: &CancellationToken,
) {
    let (sampler, gauges, source_info) = sampler::tasks(store, source, config.sample_interval, Arc::clone(application));
    tasks.repeat(sampler, stop);
    tasks.repeat(gauges, stop);
    tasks.repeat(source_info, stop);
    if let Some(retention) = config.retention {
        tasks.repeat(Purger::new(store.clone(), retention), stop);
    }
}

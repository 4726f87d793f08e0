//! Reconciles an outbox with one consumer on a schedule, for the program and for `Service`.
//!
//! Every replica takes a *turn* at least once a minute. The one with the schedule's lease runs the comparisons that
//! are due, and saves their [`Progress`]. The others read it, so all export the same metrics, and neither a restart
//! nor a takeover changes an alert. A full comparison runs beside the turns, so short ones go on meanwhile.
//!
//! A process that cannot write to the producer's database keeps the progress in memory. So does one whose consumer
//! has no inbox, since nothing else identifies a consumer for certain.
//!
//! A *default* schedule is one that nobody has asked for. It leaves out what was sent before its first run, so that an
//! upgrade pages nobody for old differences.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;

use chrono::{DateTime, Utc};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::display::sentence::{safe, with_causes};
use crate::model::moment::Moment;
use crate::registry::receivers;
use crate::repair::reconcile::pair::{InboxIdentity, Pair, Sighting, Stores, Verdict};
use crate::repair::reconcile::progress::{FullComparison, FullSummary, Progress, Timing};
use crate::repair::reconcile::schedule::{self, ScheduleKey};
use crate::repair::reconcile::{Coverage, Findings, Reason, ReconcileError};
use crate::store::Store;
use crate::telemetry::{metrics, scope};

/// The servers are checked at the interval of `older-than`, within these bounds.
const MIN_TURN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_TURN_INTERVAL: Duration = Duration::from_mins(1);

/// A lease covers two and a half turns, but at least this.
const MIN_LEASE: Duration = Duration::from_secs(10);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The wait after a full comparison has failed doubles from the first to the maximum, or to the interval.
const FIRST_RETRY: Duration = Duration::from_secs(30);
const MAX_RETRY: Duration = Duration::from_hours(1);

const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(10);
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(50);

/// One schedule.
#[derive(Clone, Debug)]
pub(crate) struct Reconciler {
    pub(crate) pair: Pair,
    pub(crate) full_every: Duration,
    /// `None` turns short comparisons off.
    pub(crate) short_every: Option<Duration>,
    pub(crate) is_default: bool,
    /// The variable for the consumer's URL, if the process has started without a valid one.
    pub(crate) missing_variable: Option<String>,
}

/// Gets the result of each full comparison that this process runs.
pub(crate) type Reporter<'r> = &'r (dyn Fn(&Verdict) + Sync);

/// What a full comparison has found, until a turn adds it to the progress.
type FullResult = (Verdict, Findings);

impl Reconciler {
    pub(crate) const fn new(pair: Pair, full_every: Duration, short_every: Option<Duration>) -> Self {
        Self { pair, full_every, short_every, is_default: false, missing_variable: None }
    }

    /// Runs until `stop`, whatever fails. A failure leaves the metrics of the last result in place.
    pub(crate) async fn run(&self, stop: &CancellationToken, report: Reporter<'_>) {
        let running = async {
            let mut replica = Replica::new(self);
            stop.run_until_cancelled(self.repeat(&mut replica, report).boxed()).await;

            // Otherwise the next replica would wait for the lease to expire.
            if replica.lease_version.is_some() {
                timeout(RELEASE_TIMEOUT, replica.refresh(Some(Duration::ZERO)).boxed()).await.ok();
            }
        };

        match &self.pair.declared {
            Some(declared) => scope::within(&declared.outbox, Some(&declared.inbox), running).await,
            None => running.await,
        }
    }

    /// Takes turns, and drives a full comparison whenever the last turn has found one due.
    async fn repeat(&self, replica: &mut Replica<'_>, report: Reporter<'_>) {
        let mut running_full = None;
        replica.export();

        loop {
            let mut result = None;
            let mut next_turn = {
                let mut turn = replica.take_turn().boxed();
                loop {
                    tokio::select! {
                        next_turn = &mut turn => break next_turn,
                        finished = end_of(&mut running_full) => result = Some(finished),
                    }
                }
            };

            if !replica.is_full_due {
                running_full = None;
            } else if running_full.is_none() && result.is_none() && replica.finished_full.is_none() {
                match replica.full_retry.filter(|retry| retry.at > Instant::now()) {
                    Some(retry) => next_turn = next_turn.min(retry.at),
                    None => running_full = Some(self.compare_all(replica.first_run_at(), report).boxed()),
                }
            }

            if result.is_none() {
                tokio::select! {
                    () = sleep_until(next_turn) => {}
                    finished = end_of(&mut running_full) => result = Some(finished),
                }
            }

            match result {
                None => {}
                Some(Ok(finished)) => {
                    replica.finished_full = Some(finished);
                    replica.full_retry = None;
                }
                Some(Err(error)) => {
                    log_failure(&error);
                    let delay = replica.full_retry.map_or(FIRST_RETRY, |retry| retry.delay.saturating_mul(2));
                    let delay = delay.min(self.full_every).min(MAX_RETRY);
                    replica.full_retry = Some(Retry { delay, at: Instant::now() + delay });
                }
            }
        }
    }

    /// The full comparison, on connections of its own. It fails unless it has a verdict.
    async fn compare_all(
        &self,
        sent_since: Option<DateTime<Utc>>,
        report: Reporter<'_>,
    ) -> Result<FullResult, ReconcileError> {
        let stores = self.pair.connect().await?;
        let comparing = async {
            self.pair.check_event_types(&stores).await?;
            let mut reconciliation = self.pair.start(&stores).await?.sent_since(sent_since);

            let mut findings = Findings::default();
            let mut logged_at = Instant::now();
            while reconciliation.step_into(&mut findings).await? {
                if logged_at.elapsed() >= PROGRESS_LOG_INTERVAL {
                    info!(messages = reconciliation.scanned(), "still reconciling");
                    logged_at = Instant::now();
                }
            }

            let verdict = self.pair.conclude(reconciliation, self.short_every.is_some()).await?;
            report(&verdict);
            self.pair.ensure_conclusive(&verdict)?;
            Ok((verdict, findings))
        };

        let result = comparing.await;
        stores.close().await;
        result
    }

    const fn timing(&self) -> Timing {
        Timing { full_every: self.full_every, short_every: self.short_every, older_than: self.pair.scope.older_than }
    }

    /// The longest time between two turns.
    fn turn_interval(&self) -> Duration {
        let watching = self.pair.scope.older_than.clamp(MIN_TURN_INTERVAL, MAX_TURN_INTERVAL);
        watching.min(self.full_every).min(self.short_every.unwrap_or(Duration::MAX))
    }
}

/// Completes when the future does, and empties its place. Without one, it never completes.
async fn end_of<T>(running: &mut Option<BoxFuture<'_, T>>) -> T {
    let Some(future) = running else { return pending().await };
    let result = future.await;
    *running = None;
    result
}

fn log_failure(error: &ReconcileError) {
    error!(error = %safe(&with_causes(error)), "the reconciliation has no verdict; retrying");
}

/// The wait after a failure.
#[derive(Clone, Copy)]
struct Retry {
    delay: Duration,
    at: Instant,
}

/// What is recorded of a comparison that has ended.
struct EndedComparison {
    consumer: String,
    compared: u64,
    is_full: bool,
}

/// What one process knows of a schedule.
struct Replica<'r> {
    reconciler: &'r Reconciler,
    started_at: Instant,
    has_reached_consumer: bool,
    /// Set once the consumer has responded, if it has an inbox.
    key: Option<ScheduleKey>,
    /// Set while it has the lease, as far as it knows.
    lease_version: Option<i64>,
    /// As it was last read or saved.
    progress: Option<Progress>,
    /// Whether this process should be running a full comparison.
    is_full_due: bool,
    finished_full: Option<FullResult>,
    full_retry: Option<Retry>,
    /// The kinds of difference that have a series.
    exported_kinds: BTreeSet<&'static str>,
    failure_logged_at: Option<Instant>,
}

impl<'r> Replica<'r> {
    fn new(reconciler: &'r Reconciler) -> Self {
        Self {
            reconciler,
            started_at: Instant::now(),
            has_reached_consumer: false,
            key: None,
            lease_version: None,
            progress: None,
            is_full_due: false,
            finished_full: None,
            full_retry: None,
            exported_kinds: BTreeSet::new(),
            failure_logged_at: None,
        }
    }

    /// `None` unless it is a default schedule.
    fn first_run_at(&self) -> Option<DateTime<Utc>> {
        self.progress.as_ref()?.first_run_at
    }

    /// Returns when the next one is due.
    async fn take_turn(&mut self) -> Instant {
        let latest = Instant::now() + self.reconciler.turn_interval();
        let result = match self.reconciler.pair.connect().await {
            Ok(stores) => {
                self.has_reached_consumer = true;
                let result = self.work(&stores).await;
                stores.close().await;
                result
            }
            Err(error) => Err(error),
        };

        if let Err(error) = &result {
            if self.failure_logged_at.is_none_or(|logged_at| logged_at.elapsed() >= FAILURE_LOG_INTERVAL) {
                log_failure(error);
                self.failure_logged_at = Some(Instant::now());
            }
            // Another replica may reach the consumer, and take over.
            self.refresh(None).await;
        }

        self.export();
        result.ok().flatten().map_or(latest, |due| due.min(latest))
    }

    /// Does what is due, unless another replica has the lease. Returns when more will be due.
    async fn work(&mut self, stores: &Stores) -> Result<Option<Instant>, ReconcileError> {
        let timing = self.reconciler.timing();
        let producer = &stores.producer.clone().with_query_timeout();

        let pair = &self.reconciler.pair;
        let declared_name = pair.declared.as_ref().map(|declared| declared.inbox.as_str());
        let Sighting { now, servers, inbox } = stores.look(declared_name).await?;
        let looked_at = Instant::now();

        if let Err(error) = pair.note_readers(stores, now).await {
            warn!(%error, "the inbox's state was not noted; without it, its queue gets no runs");
        }

        if inbox.is_some() {
            match receivers::have_stopped(&stores.consumer.clone().with_query_timeout()).await {
                Ok(have_stopped) => metrics::receivers_stopped(have_stopped),
                Err(error) => {
                    warn!(%error, "the inbox's receivers were not read; an alert cannot say if they are down");
                }
            }
        }

        let is_default = self.reconciler.is_default;
        self.use_key(inbox.as_ref().map(|inbox| ScheduleKey::new(pair, timing, is_default, inbox)));
        let has_lease = self.take_lease(producer).await?;
        if let (None, Some(key)) = (&self.progress, &self.key) {
            let former = schedule::former_progress(producer, key, &servers).await;
            self.progress = former.map_err(ReconcileError::Producer)?;
        }
        if !has_lease {
            return Ok(None);
        }

        let mut progress = self.progress.clone().unwrap_or_else(|| Progress::new(servers.clone(), now, timing));
        if is_default && progress.first_run_at.is_none() {
            progress.first_run_at = Some(self.find_first_run(producer, inbox.as_ref(), now).await?);
        }
        progress.inbox_place = inbox.map(|inbox| inbox.place);
        progress.coverage = Some(Coverage::of(&pair.scope));
        if progress.note_servers(servers, now, timing) {
            let within = humantime::format_duration(timing.older_than);
            info!(%within, "a database has a new server; reconciling again");
            self.full_retry = None;
        }

        let full = self.add_finished_full(&mut progress, now);
        let is_short_due = timing.short_every.is_some() && progress.short_due_at <= now;
        let short = if is_short_due { Some(self.compare_recent(stores, &mut progress, looked_at).await) } else { None };

        // If this fails, a purge keeps the newly missing messages until the next comparison.
        if full.is_some() || short.as_ref().is_some_and(Result::is_ok) {
            match pair.possibly_filtered(stores, &progress).await {
                Ok(ids) => progress.possibly_filtered = ids,
                Err(error) => log_failure(&error),
            }
        }

        // A new server and a full result are saved even if the short comparison has failed.
        if !self.save(producer, &progress).await? {
            return Ok(None);
        }
        self.is_full_due = progress.full_due_at <= now;
        let wait = self.wait_until_due(&progress, now);

        match (&full, &short) {
            (Some(comparison), _) | (None, Some(Ok(comparison))) => {
                self.announce(producer, &progress, comparison).await;
            }
            (None, Some(Err(_)) | None) => {}
        }
        self.progress = Some(progress);

        short.transpose()?;
        Ok(wait.and_then(|wait| looked_at.checked_add(wait)))
    }

    /// That of an earlier default schedule, or else the start of this process. The dispatcher has been sending since
    /// then, however long the consumer took to respond.
    async fn find_first_run(
        &self,
        producer: &Store,
        inbox: Option<&InboxIdentity>,
        now: DateTime<Utc>,
    ) -> Result<DateTime<Utc>, ReconcileError> {
        let own_start = Moment::Ago(self.started_at.elapsed()).resolve(now);
        let Some(inbox) = inbox else { return Ok(own_start) };
        Ok(schedule::first_run(producer, inbox).await.map_err(ReconcileError::Producer)?.unwrap_or(own_start))
    }

    /// Adds the full comparison that has ended since the last turn, if one has.
    fn add_finished_full(&mut self, progress: &mut Progress, now: DateTime<Utc>) -> Option<EndedComparison> {
        let (verdict, findings) = self.finished_full.take()?;
        progress.add_full(full_comparison(&verdict, findings, now), self.reconciler.timing());
        Some(EndedComparison { consumer: verdict.parties.name(), compared: verdict.totals.compared, is_full: true })
    }

    /// Runs a short comparison within the turn that began at `started_at`, and adds it.
    async fn compare_recent(
        &self,
        stores: &Stores,
        progress: &mut Progress,
        started_at: Instant,
    ) -> Result<EndedComparison, ReconcileError> {
        let deadline = started_at + self.reconciler.turn_interval();
        let short = self.reconciler.pair.compare_recent(stores, progress, deadline).await?;

        let ended = EndedComparison { consumer: short.consumer.clone(), compared: short.compared, is_full: false };
        progress.add_short(short, self.reconciler.timing());
        Ok(ended)
    }

    /// The time until the next comparison. A full one that is due already does not count, since it runs.
    fn wait_until_due(&self, progress: &Progress, now: DateTime<Utc>) -> Option<Duration> {
        let short_due_at = self.reconciler.short_every.map(|_| progress.short_due_at);
        let full_due_at = (!self.is_full_due).then_some(progress.full_due_at);
        let due_at = short_due_at.into_iter().chain(full_due_at).min()?;
        Some((due_at - now).to_std().unwrap_or_default())
    }

    /// A lease belongs to one key, which changes if the consumer's URL leads to another inbox.
    fn use_key(&mut self, key: Option<ScheduleKey>) {
        if key != self.key {
            self.step_down();
            self.key = key;
        }
    }

    /// Also reads the shared progress. Returns false if another replica has the lease.
    async fn take_lease(&mut self, producer: &Store) -> Result<bool, ReconcileError> {
        let duration = (self.reconciler.turn_interval() * 5 / 2).max(MIN_LEASE);
        let shared = match &self.key {
            Some(key) => schedule::lease(producer, key, self.lease_version, Some(duration)).await,
            None => Ok(None),
        };
        let Some(shared) = shared.map_err(ReconcileError::Producer)? else {
            self.lease_version = None;
            return Ok(true);
        };

        self.progress = shared.progress.or(self.progress.take());
        self.lease_version = shared.lease_version;
        if self.lease_version.is_none() {
            self.step_down();
        }
        Ok(self.lease_version.is_some())
    }

    /// Returns false if another replica has taken the lease meanwhile.
    async fn save(&mut self, producer: &Store, progress: &Progress) -> Result<bool, ReconcileError> {
        let Some((key, lease_version)) = self.key.as_ref().zip(self.lease_version) else { return Ok(true) };
        let is_saved =
            schedule::save(producer, key, lease_version, progress).await.map_err(ReconcileError::Producer)?;
        if !is_saved {
            self.step_down();
        }
        Ok(is_saved)
    }

    fn step_down(&mut self) {
        self.lease_version = None;
        self.is_full_due = false;
        self.finished_full = None;
    }

    /// Reads the shared progress without the consumer. A `duration` of zero also releases the lease. After a
    /// failure, the old progress stays, and the lease expires.
    async fn refresh(&mut self, duration: Option<Duration>) {
        let Some(key) = &self.key else { return };
        let Ok(producer) = self.reconciler.pair.connect_producer().await.map(Store::with_query_timeout) else { return };

        if let Ok(Some(shared)) = schedule::lease(&producer, key, self.lease_version, duration).await {
            self.progress = shared.progress.or(self.progress.take());
        }
        producer.close().await;
    }

    /// Logs when differences appear or vanish, and stores the result for the console.
    async fn announce(&self, producer: &Store, progress: &Progress, ended: &EndedComparison) {
        let differences = progress.findings.total();
        let had_differences = self.progress.as_ref().is_some_and(|before| before.findings.total() > 0);
        match (had_differences, differences > 0) {
            (false, true) => {
                let [(_, missing), ..] = progress.findings.counts();
                warn!(differences, missing, "the outbox and its consumer differ");
            }
            (true, false) => info!("the outbox and its consumer no longer differ"),
            _ => {}
        }

        if progress.last_full.is_none() && differences == 0 && !had_differences {
            return;
        }
        let Reconciler { full_every, short_every, .. } = *self.reconciler;
        let every = short_every.map_or(full_every, |short_every| short_every.min(full_every));
        // The console shows a gate at the inbox that has it. It blocks nothing at the producer.
        let differences = differences - progress.findings.gates();
        let recorded = schedule::record(producer, &ended.consumer, ended.compared, differences, every).await;
        // On a standby, each short comparison would repeat this line.
        if let (Err(error), true) = (recorded, ended.is_full) {
            warn!(%error, "the result could not be stored; the console does not show it");
        }
    }

    fn export(&mut self) {
        let last_short_at = self.progress.as_ref().and_then(|progress| progress.last_short_at);
        metrics::reconcile_scheduled(self.reconciler.full_every);
        metrics::short_comparisons(self.reconciler.short_every, last_short_at.map(|time| time.timestamp()));
        if let Some(variable) = &self.reconciler.missing_variable {
            metrics::consumer_url_missing(variable, !self.has_reached_consumer);
        }
        let Some(progress) = &self.progress else { return };

        // Before the first full verdict, a zero would resolve an alert that an earlier schedule has raised.
        for (kind, count) in progress.findings.counts() {
            if progress.last_full.is_some() || count > 0 || self.exported_kinds.contains(kind) {
                self.exported_kinds.insert(kind);
                metrics::differences_found(&[(kind, count)]);
            }
        }
        if let Some(FullSummary { finished_at, compared, not_compared }) = progress.last_full {
            metrics::reconciled(compared, not_compared, finished_at.timestamp());
        }
    }
}

fn full_comparison(
    Verdict { parties, totals, .. }: &Verdict,
    findings: Findings,
    now: DateTime<Utc>,
) -> FullComparison {
    let not_compared = totals.not_compared.values().sum();
    FullComparison {
        started_at: parties.started_at,
        summary: FullSummary { finished_at: now, compared: totals.compared, not_compared },
        findings,
        has_in_flight: totals.not_compared.contains_key(&Reason::InFlight),
    }
}

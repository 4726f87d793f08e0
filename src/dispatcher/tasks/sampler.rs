//! Exports the state of the table as metrics. One dispatcher samples it, and all export the sample.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use tracing::warn;

use super::Task;
use crate::dispatcher::application::Application;
use crate::inbox::discards::DiscardState;
use crate::inspect::behind::{Behind, sample_backlogs};
use crate::inspect::blocked::{self, Count, HeadState};
use crate::inspect::sample::Sample;
use crate::store::{Store, StoreError};
use crate::telemetry::metrics::{self, ATTEMPTS_SPENT};
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::{inbox, inspect, schema};

/// How often the gauges are refreshed: ages grow, also while the database is down.
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Only a wait of this length is named, since every name is a new series in Prometheus.
const NAMED_WAIT_SECONDS: f64 = 30.0;

static CONTRADICTED: LogRateLimiter = LogRateLimiter::new();
static UNHANDLED: LogRateLimiter = LogRateLimiter::new();
static GUARD_WAIT: LogRateLimiter = LogRateLimiter::new();

/// The last sample.
struct LastSample {
    sample: Sample,
    /// What each inbox of a direct route is owed, by its name.
    backlogs: BTreeMap<String, Behind>,
    read_at: Instant,
}

type Latest = Option<LastSample>;

pub(in crate::dispatcher) struct Sampler {
    store: Store,
    interval: Duration,
    latest: watch::Sender<Latest>,
    discards: DiscardCounter,
}

/// Reports the messages that an inbox discards.
struct DiscardCounter {
    application: Arc<Application>,
    /// The new event types that have had their log line.
    logged: BTreeSet<String>,
}

/// Keeps the gauges current between samples.
pub(in crate::dispatcher) struct Gauges {
    store: Store,
    latest: watch::Receiver<Latest>,
}

/// Exports the outbox's identity once: it cannot change while a dispatcher runs.
pub(in crate::dispatcher) struct SourceInfo {
    store: Store,
    /// The publisher's, if it has one.
    source: Option<String>,
    interval: Duration,
    latest: watch::Receiver<Latest>,
    is_exported: bool,
}

pub(in crate::dispatcher) fn tasks(
    store: &Store,
    source: Option<&str>,
    interval: Duration,
    application: Arc<Application>,
) -> (Sampler, Gauges, SourceInfo) {
    let (sender, latest) = watch::channel(None);
    let discards = DiscardCounter { application, logged: BTreeSet::new() };
    (
        Sampler { store: store.clone(), interval, latest: sender, discards },
        Gauges { store: store.clone(), latest: latest.clone() },
        SourceInfo { store: store.clone(), source: source.map(str::to_owned), interval, latest, is_exported: false },
    )
}

impl Task for Sampler {
    const NAME: &'static str = "sampler";
    const JITTER: f64 = 0.2;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let sample = sample(&self.store, self.interval, &mut self.discards).await?;
        // A series cannot be removed, so that of a removed or renamed inbox stays at zero.
        let former: Vec<_> = self.latest.borrow().iter().flat_map(|last| last.backlogs.keys().cloned()).collect();
        let mut backlogs: BTreeMap<_, _> = former.into_iter().map(|inbox| (inbox, Behind::default())).collect();
        backlogs.extend(sample_backlogs(&self.store).await?.into_iter().map(|it| (it.consumer.inbox.clone(), it)));
        self.latest.send_replace(Some(LastSample { sample, backlogs, read_at: Instant::now() }));
        export(&self.store, self.latest.borrow().as_ref());
        Ok(self.interval)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, failures: u32) -> Duration {
        repeated!(log, warn, %error, failures, "the table could not be sampled; its metrics are stale");
        self.interval
    }
}

impl Task for Gauges {
    const NAME: &'static str = "export of gauges";

    async fn step(&mut self) -> Result<Duration, StoreError> {
        export(&self.store, self.latest.borrow().as_ref());
        Ok(EXPORT_INTERVAL)
    }

    fn failed(&mut self, _: &LogRateLimiter, _: &StoreError, _: u32) -> Duration {
        EXPORT_INTERVAL
    }
}

impl Task for SourceInfo {
    const NAME: &'static str = "export of the source";

    /// The first sample shows that the database is up.
    async fn ready(&mut self) {
        if self.is_exported || self.latest.wait_for(Option::is_some).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let source = match &self.source {
            Some(source) => source.clone(),
            None => schema::source(&self.store).await?,
        };
        let (place, is_inbox) = (inspect::surroundings(&self.store).await?, inbox::is_inbox(&self.store).await?);
        metrics::identified(source, place.database, place.schema.unwrap_or_default(), is_inbox);
        self.is_exported = true;
        Ok(Duration::ZERO)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "the source could not be read; its metric is missing");
        self.interval
    }
}

/// Every dispatcher counts waits, adoptions, moves and blocked aggregates itself, since there are usually none.
async fn sample(store: &Store, interval: Duration, discards: &mut DiscardCounter) -> Result<Sample, StoreError> {
    count_guard_waits(store).await?;
    metrics::set(&metrics::BROKEN_ADOPTIONS, inspect::broken_adoptions(store).await?.len() as f64);
    metrics::set(&metrics::WAITING_MOVES, inspect::move_holds(store).await?.waiting as f64);

    let is_inbox = inbox::is_inbox(store).await?;
    let waits = if is_inbox { count_waits(store).await? } else { 0 };

    let mut counts = blocked::count_without_gates(store).await?;
    let blocked_without_gate = waits + counts.iter().map(|count| count.aggregates).sum::<u64>();
    let sample = inspect::sample(store, interval, blocked_without_gate as i64).await?;
    let (aggregates, waiting) = (sample.gated_aggregates, sample.waiting_behind_gates);
    counts.push(Count { state: HeadState::Dead, aggregates, waiting });
    for Count { state, aggregates, waiting } in counts {
        metrics::set_of(&metrics::BLOCKED, state.as_str(), aggregates as f64);
        metrics::set_of(&metrics::BEHIND_BLOCKED, state.as_str(), waiting as f64);
    }

    if is_inbox {
        let gaps = inbox::gaps::gaps(store).await?;
        metrics::set(&metrics::GAPS, gaps.iter().map(|gap| gap.partitions.len()).sum::<usize>() as f64);
        discards.count(store).await?;
        count_external_events(store).await?;
    }
    if is_inbox || !inbox::required_types(store).await?.is_empty() {
        count_contradictions(store, interval).await?;
    }
    Ok(sample)
}

/// Returns how many aggregates wait for a predecessor. Unlike the other ages, this one does not grow between samples,
/// since a wait of a second would then look like a long one.
async fn count_waits(store: &Store) -> Result<u64, StoreError> {
    let waits = inspect::waits::summary(store, 0).await?;
    metrics::set(&metrics::WAITING_AGGREGATES, waits.aggregates as f64);
    metrics::set(&metrics::OLDEST_WAIT, waits.oldest_seconds);
    Ok(waits.aggregates)
}

impl DiscardCounter {
    /// Logs each new type once, in at most one line per sample.
    async fn count(&mut self, store: &Store) -> Result<(), StoreError> {
        let discards = inbox::discards::discards(store).await?;
        let mut unlogged = Vec::new();
        for discard in &discards {
            metrics::discarded(&discard.event_type, discard.messages);
            if discard.is_new() && self.logged.insert(discard.event_type.clone()) {
                unlogged.push(discard);
            }
        }
        if !unlogged.is_empty() {
            let event_types = inbox::discards::counted(&unlogged);
            warn!(event_types, "the inbox discards a new event type; see `outbox status`");
        }

        let new_types = discards.iter().filter(|discard| discard.is_new()).count();
        metrics::set(&metrics::NEW_DISCARDED_TYPES, new_types as f64);

        let unlisted = discards.iter().filter(|discard| discard.state != DiscardState::Taken);
        let missed = unlisted.filter_map(|discard| {
            let before = self.application.discarded_before.get(&discard.event_type)?;
            Some(discard.messages.saturating_sub(*before))
        });
        metrics::set(&metrics::DISCARDED_WITH_FUNCTION, missed.sum::<u64>() as f64);
        Ok(())
    }
}

async fn count_external_events(store: &Store) -> Result<(), StoreError> {
    metrics::set(&metrics::CHANGED_REPEATS, inbox::external::changed_repeats(store).await?.repeats as f64);
    let unhandled = inbox::external::unhandled(store).await?;
    let events: i64 = unhandled.iter().map(|it| it.events).sum();
    metrics::set(&metrics::UNHANDLED_EVENTS, events as f64);
    if events > 0 {
        repeated!(UNHANDLED, warn, events, "a provider's events have no function; see `outbox status`");
    }
    Ok(())
}

async fn count_guard_waits(store: &Store) -> Result<(), StoreError> {
    let waits = inspect::guard_waits(store).await?;
    metrics::set(&metrics::GUARD_WAITERS, waits.iter().map(|wait| wait.waiters.len()).sum::<usize>() as f64);
    metrics::set(&metrics::LONGEST_GUARD_WAIT, waits.first().map_or(0.0, |wait| wait.waiting_seconds));
    let longest = waits.first().filter(|wait| wait.waiting_seconds >= NAMED_WAIT_SECONDS);
    let names = longest.map(|wait| [wait.aggregate(), wait.sessions(), wait.holder.name()]);
    if let Some([aggregate, waiters, holder]) = &names {
        repeated!(
            GUARD_WAIT,
            warn,
            aggregate.id = aggregate,
            waiters,
            holder,
            "transactions wait for the order guard; see `outbox status`"
        );
    }
    metrics::name_guard_wait(names);
    Ok(())
}

/// The first scan of a large inbox takes many samples, since it gets a tenth of the time.
async fn count_contradictions(store: &Store, interval: Duration) -> Result<(), StoreError> {
    let deadline = Instant::now() + interval / 10;
    while !inbox::compare_done(store).await? && Instant::now() < deadline {}
    let found = inbox::contradictions(store, 1, false).await?;
    metrics::set_of(&metrics::CONTRADICTED, "unapplied", found.unapplied as f64);
    metrics::set_of(&metrics::CONTRADICTED, "refused", found.refused as f64);
    if let Some(newest) = found.first.first() {
        repeated!(
            CONTRADICTED,
            error,
            messages = found.total(),
            message.id = newest.id,
            "a handler's response contradicts its record; see `outbox status`"
        );
    }
    Ok(())
}

fn export(store: &Store, last: Option<&LastSample>) {
    let pool = store.pool();
    metrics::connections(pool.size() as usize, pool.num_idle(), pool.options().get_max_connections());

    let Some(LastSample { sample, backlogs, read_at }) = last else { return };
    let age = |age: Option<Duration>| age.map_or(0.0, |age| age.saturating_add(read_at.elapsed()).as_secs_f64());
    for (gauge, value) in [
        (metrics::PARKED_MESSAGES, sample.parked as f64),
        (metrics::OLDEST_PENDING, age(sample.oldest_pending)),
        (metrics::OLDEST_DUE, age(sample.oldest_due)),
        (metrics::EXPIRED_LEASES, sample.expired_leases as f64),
        (metrics::HIGHEST_ATTEMPTS, sample.highest_attempts as f64),
        (metrics::GATED, sample.gated_aggregates as f64),
        (metrics::HELD_AGGREGATES, sample.held_aggregates as f64),
        (metrics::BEHIND_GATES, sample.waiting_behind_gates as f64),
        (metrics::OLDEST_GATE, age(sample.oldest_gate)),
        (metrics::OLDEST_DONE, age(sample.oldest_done)),
        (metrics::UNROUTED_TYPES, sample.unrouted_types as f64),
        (metrics::SAMPLED_AT, sample.taken_at.as_secs_f64()),
        (metrics::SAMPLE_DURATION, sample.took.as_secs_f64()),
    ] {
        metrics::set(&gauge, value);
    }

    let by_status = [sample.pending, sample.processing, sample.done, sample.dead];
    for (status, count) in metrics::STATUSES.iter().zip(by_status) {
        metrics::set_of(&metrics::MESSAGES, status, count as f64);
    }
    for (attempts, count) in ATTEMPTS_SPENT.iter().zip(&sample.by_attempts) {
        metrics::set_of(&metrics::BY_ATTEMPTS, attempts, *count as f64);
    }

    for (inbox, Behind { consumer, owed }) in backlogs {
        let oldest = Duration::try_from_secs_f64(owed.age_seconds).ok().filter(|age| !age.is_zero());
        metrics::owed(inbox, owed.messages, age(oldest));
        let healed_at = consumer.healed_at.map_or(0, |at| at.timestamp());
        metrics::healing(inbox, consumer.healed_messages as u64, healed_at, consumer.waits_for.is_some());
    }

    metrics::count_up_to(&metrics::PURGED, sample.purged);
}

//! The sampler: puts into metrics what the table holds. One dispatcher of a fleet samples, all of them export.

use std::time::Duration;

use rand::RngExt as _;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::inbox;
use crate::inspect;
use crate::inspect::sample::Sample;
use crate::store::{Store, StoreError};
use crate::telemetry::health::Pulse;
use crate::telemetry::metrics::{self, ATTEMPTS_SPENT};
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::upkeep::sampler";

/// How often the ages of the last sample are reported anew: they grow also while the database does not answer.
const REPORT_EVERY: Duration = Duration::from_secs(1);

static CONTRADICTED: Repeated = Repeated::new();

/// Samples once an interval, with jitter, until asked to stop. `source` is the publisher's, if it
/// has one.
pub(crate) async fn run(
    store: Store,
    source: Option<String>,
    interval: Duration,
    pulse: Pulse,
    stop: CancellationToken,
) {
    let mut is_identified = false;
    let unidentified = Repeated::default();
    let mut last: Option<(Sample, Instant)> = None;
    let mut tick = tokio::time::interval(REPORT_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut failures = 0_u32;
    let failed = Repeated::default();
    let mut pause = Duration::ZERO;
    loop {
        let rest = tokio::time::sleep(pause);
        let next = async {
            rest.await;
            pulse.during(sample(&store, interval)).await
        };
        tokio::pin!(next);
        let sampled = loop {
            tokio::select! {
                () = stop.cancelled() => return,
                sampled = &mut next => break sampled,
                _ = tick.tick() => publish(&store, last.as_ref()),
            }
        };
        match sampled {
            Ok(sample) => {
                failures = 0;
                last = Some((sample, Instant::now()));
                publish(&store, last.as_ref());
            }
            Err(error) => {
                failures += 1;
                repeated!(target: LOG, failed, warn, %error, failures, "the table could not be sampled; its metrics are stale");
            }
        }
        if !is_identified && failures == 0 {
            match stop.run_until_cancelled(pulse.during(identify(&store, source.as_deref()))).await {
                None => return,
                Some(Ok(())) => is_identified = true,
                Some(Err(error)) => {
                    repeated!(target: LOG, unidentified, warn, %error, "the source could not be read; its metric is missing");
                }
            }
        }
        pause = interval.mul_f64(rand::rng().random_range(0.8..=1.0));
    }
}

/// Every dispatcher checks adoptions and moves itself, since there are usually none.
async fn sample(store: &Store, interval: Duration) -> Result<Sample, StoreError> {
    metrics::set(&metrics::BROKEN_ADOPTIONS, store.broken_adoptions().await?.len() as f64);
    metrics::set(&metrics::WAITING_MOVES, inspect::move_holds(store).await?.waiting as f64);
    let sample = store.sample(interval).await?;
    if store.is_inbox().await? {
        count_contradictions(store, interval).await?;
    }
    Ok(sample)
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
            target: LOG, CONTRADICTED,
            error,
            messages = found.total(),
            message.id = newest.id,
            "a handler's response contradicts its record; see `outbox status`"
        );
    }
    Ok(())
}

/// Once is enough: the source cannot change while a dispatcher runs.
async fn identify(store: &Store, source: Option<&str>) -> Result<(), StoreError> {
    let source = match source {
        Some(source) => source.to_owned(),
        None => store.source().await?,
    };
    let place = store.surroundings().await?;
    metrics::identified(source, place.database, place.schema.unwrap_or_default(), store.is_inbox().await?);
    Ok(())
}

fn publish(store: &Store, last: Option<&(Sample, Instant)>) {
    let pool = store.pool();
    metrics::connections(pool.size() as usize, pool.num_idle(), pool.options().get_max_connections());
    let Some((sample, read)) = last else { return };
    let age = |age: Option<Duration>| age.map_or(0.0, |age| age.saturating_add(read.elapsed()).as_secs_f64());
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
    metrics::count_up_to(&metrics::PURGED, sample.purged);
}

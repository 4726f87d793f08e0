//! All destinations of a dispatcher, and what may be claimed for them.

use super::attribution::Attribution;
use super::bottleneck::{BottleneckMeter, FailureRun};
use super::breaker::Breaker;
use super::limit::ConcurrencyLimit;
use super::outages::Outages;
use super::policy::{Concurrency, Packing, Policy, Prefetch, TypeSet};
use super::retries::Retries;
use super::{DestinationState, LastSuccess, LockedState, lock};
use crate::config::dispatcher::DispatcherConfig;
use crate::message::Message;
use crate::model::backoff::Backoff;
use crate::model::bottleneck::{Decrease, HandlerLoad};
use crate::publisher::{Destination, Publisher};
use crate::telemetry::metrics;
use crate::telemetry::repeated::LogRateLimiter;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// All destinations that the dispatcher has met.
#[derive(Debug)]
pub(in crate::dispatcher) struct Destinations {
    /// Between two probes.
    pause: Backoff,
    min_concurrency: u32,
    max_concurrency: u32,
    publish_timeout: Duration,
    max_defer_age: Duration,
    targets: Mutex<HashMap<Destination, Arc<DestinationState>>>,
    pub(in crate::dispatcher) outages: Arc<Outages>,
    last_function_success: LastSuccess,
}

/// What may be claimed.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::dispatcher) struct Admission {
    /// Nothing of these types, which are names of a [`TypeSet`].
    pub(in crate::dispatcher) except: Vec<String>,
    /// A breaker has just turned half open, so a few candidates from the front are enough.
    pub(in crate::dispatcher) probes: bool,
}

#[expect(clippy::disallowed_methods, reason = "it only lets dispatchers measure at the same time")]
fn since_epoch() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

impl Destinations {
    /// Registers those that the publisher knows in advance, so that their metrics exist.
    pub(in crate::dispatcher) fn new(config: &DispatcherConfig, publisher: &impl Publisher) -> Self {
        let destinations = Self {
            pause: config.breaker,
            min_concurrency: config.min_concurrency,
            max_concurrency: config.concurrency,
            publish_timeout: config.publish_timeout,
            max_defer_age: config.patience.max_defer_age,
            targets: Mutex::default(),
            outages: Arc::default(),
            last_function_success: Arc::default(),
        };
        for destination in publisher.destinations() {
            destinations.target(&destination, publisher);
        }
        destinations
    }

    /// Chooses the destination's policy when it is first met.
    pub(in crate::dispatcher) fn target(
        &self,
        destination: &Destination,
        publisher: &impl Publisher,
    ) -> Arc<DestinationState> {
        let mut targets = lock(&self.targets);
        let target =
            targets.entry(destination.clone()).or_insert_with(|| Arc::new(self.new_target(destination, publisher)));
        Arc::clone(target)
    }

    pub(in crate::dispatcher) fn shares_transactions(&self) -> bool {
        lock(&self.targets).values().any(|target| target.policy.packing == Packing::SharedRuns)
    }

    /// The SQS queues, which may have an inbox that waits.
    pub(in crate::dispatcher) fn linked_queues(&self) -> Vec<Arc<DestinationState>> {
        lock(&self.targets).values().filter(|target| target.is_linked_queue()).cloned().collect()
    }

    fn new_target(&self, destination: &Destination, publisher: &impl Publisher) -> DestinationState {
        let policy = Policy::of(publisher, destination);
        let now = Instant::now();

        let pool_size = publisher.pool_size(destination).unwrap_or(u32::MAX);
        let configured = destination.event_type().and_then(|it| it.concurrency).unwrap_or(self.max_concurrency);
        let max_concurrency = match policy.concurrency {
            // Further requests would only queue for a connection, while their timeout runs.
            Concurrency::Fixed => configured.min(pool_size),
            // The limit sees a wait only per message, and a group divides it among many.
            Concurrency::Adaptive if policy.packing == Packing::SharedRuns => configured.min(pool_size),
            Concurrency::Adaptive => configured,
        };

        let state = LockedState {
            breaker: Breaker::new(self.pause, max_concurrency, now),
            retries: Retries::new(self.pause, self.publish_timeout, pool_size as usize, now),
            attribution: Attribution::new(policy.attribution, self.pause, self.max_defer_age, now),
            limit: (policy.concurrency == Concurrency::Adaptive).then(|| {
                ConcurrencyLimit::new(max_concurrency as usize, self.publish_timeout, now, since_epoch())
                    .with_min(self.min_concurrency as usize)
            }),
            last_decrease: None,
            call_rate: None,
            awaits_claim: false,
            in_flight: 0,
            bottleneck: (policy.prefetch == Prefetch::Slots).then(|| BottleneckMeter::new(now)),
            failures: FailureRun::default(),
            paused_until: None,
            inbox_waits_until: None,
        };
        metrics::queue_known(destination.label());
        state.export(destination, now);

        let route_types = TypeSet::new(publisher.aggregate_types(destination.route()));
        let mut selected_types = TypeSet::default();
        for other in publisher.destinations().iter().filter(|other| other.route() == destination) {
            selected_types.add(&other.event_type().map_or_default(TypeSet::of_event_type));
        }

        DestinationState {
            destination: destination.clone(),
            policy,
            types: destination.event_type().map_or_else(|| route_types.clone(), TypeSet::of_event_type),
            selected_types,
            route_types,
            max_concurrency,
            state: Mutex::new(state),
            outages: Arc::clone(&self.outages),
            last_function_success: Arc::clone(&self.last_function_success),
            overloaded: LogRateLimiter::default(),
            decreased: LogRateLimiter::default(),
        }
    }

    pub(in crate::dispatcher) fn all(&self) -> Vec<Arc<DestinationState>> {
        lock(&self.targets).values().cloned().collect()
    }

    /// How long the slowest request can take.
    pub(in crate::dispatcher) fn longest_request(&self) -> Duration {
        let of_event_type = |target: &Arc<DestinationState>| Some(target.destination.event_type()?.max_duration);
        self.all().iter().filter_map(of_event_type).fold(self.publish_timeout, Duration::max)
    }

    /// The limit and the bottleneck of each of a handler's destinations.
    pub(in crate::dispatcher) fn handler_loads(&self) -> Vec<HandlerLoad> {
        let now = Instant::now();
        let load = |target: Arc<DestinationState>| {
            let state = lock(&target.state);
            state.bottleneck.as_ref().map(|bottleneck| HandlerLoad {
                handler: target.destination.label().to_owned(),
                limit: state.slots(now),
                maximum: target.max_concurrency,
                time_shares: bottleneck.shares(now),
                failing: state.failures.report(now).filter(|_| target.is_for_event_type()),
                last_decrease: state
                    .last_decrease
                    .map(|(cause, at)| Decrease { cause, age_seconds: (now - at).as_secs() }),
            })
        };
        self.all().into_iter().filter_map(load).collect()
    }

    /// The aggregate types whose destination has such a policy.
    pub(in crate::dispatcher) fn types_where(&self, applies: impl Fn(&Policy) -> bool) -> TypeSet {
        let mut types = TypeSet::default();
        self.all().iter().filter(|target| applies(&target.policy)).for_each(|target| types.add(&target.types));
        types
    }

    /// The event types that have destinations of their own.
    pub(in crate::dispatcher) fn event_types(&self) -> TypeSet {
        let mut types = TypeSet::default();
        self.all().iter().filter(|target| target.is_for_event_type()).for_each(|target| types.add(&target.types));
        types
    }

    /// The names of these aggregate types, and of their event types that have destinations of their own.
    pub(in crate::dispatcher) fn with_event_types(&self, aggregate_types: &[String]) -> Vec<String> {
        let mut names = aggregate_types.to_vec();
        for target in lock(&self.targets).values() {
            if target.destination.event_type().is_some_and(|it| aggregate_types.contains(&it.aggregate_type)) {
                names.extend_from_slice(target.types.names());
            }
        }
        names
    }

    /// What may be claimed now, or else the time before which nothing may be.
    pub(in crate::dispatcher) fn admission(&self, now: Instant) -> Result<Admission, Instant> {
        let mut admission = Admission { except: Vec::new(), probes: false };
        let mut nothing_before = None;
        for target in lock(&self.targets).values() {
            let mut state = lock(&target.state);
            if state.retries.end_pause_if_due(now) {
                state.export(&target.destination, now);
            }

            let was_open = state.breaker.is_open();
            state.paused_until.take_if(|until| now >= *until);
            if state.paused_until.is_none() && state.breaker.admits(now) {
                if was_open {
                    admission.probes = true;
                    state.export(&target.destination, now);
                }
            } else if target.types.is_all() && target.selected_types.is_empty() {
                nothing_before = nothing_before.max(state.admits_again_at());
            } else {
                admission.except.extend_from_slice(target.types.names());
            }
        }
        admission.except.sort_unstable();
        nothing_before.map_or(Ok(admission), Err)
    }

    /// When the next pause ends.
    pub(in crate::dispatcher) fn admits_more_at(&self) -> Option<Instant> {
        let of_target = |target: &Arc<DestinationState>| {
            let state = lock(&target.state);
            state.admits_again_at().or(state.retries.breaker.admits_again_at())
        };
        lock(&self.targets).values().filter_map(of_target).min()
    }

    /// These messages were claimed, and will be sent or released by `until`.
    pub(in crate::dispatcher) fn claimed(&self, messages: &[Message], until: Instant) {
        for target in lock(&self.targets).values() {
            let mut state = lock(&target.state);
            if state.breaker.wants_candidates() && messages.iter().any(|message| target.takes(message)) {
                state.breaker.claimed(until);
            }
            state.retries.claimed(messages, until);
        }
    }
}

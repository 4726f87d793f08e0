//! The state of each destination. The publish stage reports responses to it, and the claimer asks it
//! what may be claimed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use self::attribution::{Attribution, FinishedRequest, Judgement, RequestHistory};
use self::bottleneck::{BottleneckMeter, FailureRun};
use self::breaker::{Breaker, BreakerSignal, BreakerTransition, SendAccess};
use self::call_rate::CallRate;
use self::limit::{ConcurrencyLimit, RequestEnding};
use self::outages::{Outage, Outages};
use self::policy::{Concurrency, Policy, Prefetch, TypeSet};
use self::retries::{Finished, Retries, RetryBudget, RetryStart};
use crate::message::Message;
use crate::model::backoff::Backoff;
use crate::model::bottleneck::{Bottleneck, Decrease, DecreaseCause, HandlerLoad};
use crate::model::config::DispatcherConfig;
use crate::model::outcome::{Outcome, Trouble, without_response};
use crate::model::publish_error::Origin;
use crate::model::target::HoldKind;
use crate::publisher::{Destination, Publisher};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

mod attribution;
mod bottleneck;
pub(super) mod breaker;
mod call_rate;
mod limit;
pub(super) mod outages;
mod pace;
pub(crate) mod policy;
pub(crate) mod retries;

/// Messages claimed as candidates for a probe: enough for a choice.
pub(super) const PROBE_ROWS: u32 = 10;

/// After this long, the publisher is asked again about a pause.
const MAX_PAUSE: Duration = Duration::from_hours(1);

/// All destinations that the dispatcher has met.
#[derive(Debug)]
pub(super) struct Destinations {
    /// Between two probes.
    pause: Backoff,
    min_concurrency: u32,
    max_concurrency: u32,
    publish_timeout: Duration,
    max_defer_age: Duration,
    targets: Mutex<HashMap<Destination, Arc<DestinationState>>>,
    pub(super) outages: Arc<Outages>,
    last_function_success: LastSuccess,
}

/// The latest start of a request in which any Rust function of this dispatcher has succeeded.
type LastSuccess = Arc<Mutex<Option<Instant>>>;

/// One destination, with its policy and its state.
#[derive(Debug)]
pub(super) struct DestinationState {
    pub(super) destination: Destination,
    pub(super) policy: Policy,
    /// The aggregate types that go there, or its one event type.
    pub(super) types: TypeSet,
    /// The event types among those that have destinations of their own.
    selected_types: TypeSet,
    /// The aggregate types of its [route](Destination::route).
    pub(super) route_types: TypeSet,
    pub(super) max_concurrency: u32,
    state: Mutex<LockedState>,
    outages: Arc<Outages>,
    last_function_success: LastSuccess,
    overloaded: LogRateLimiter,
    decreased: LogRateLimiter,
}

#[derive(Debug)]
struct LockedState {
    /// While it is open, nothing is sent.
    breaker: Breaker,
    retries: Retries,
    attribution: Attribution,
    /// Only with [`Concurrency::Adaptive`].
    limit: Option<ConcurrencyLimit>,
    last_decrease: Option<(DecreaseCause, Instant)>,
    /// Only for an event type whose provider has throttled it lately.
    call_rate: Option<CallRate>,
    /// Whether the claimer has more to claim for it.
    awaits_claim: bool,
    in_flight: usize,
    /// Only for a handler.
    bottleneck: Option<BottleneckMeter>,
    failures: FailureRun,
    /// The destination asked for no requests before this.
    paused_until: Option<Instant>,
}

/// How many messages a destination can take.
#[derive(Clone, Copy, Debug)]
pub(super) struct DestinationDemand {
    /// Concurrent requests, or candidates for a probe.
    pub(super) slots: usize,
    pub(super) latency: Option<Duration>,
    pub(super) prefers_untried: bool,
}

/// What may be claimed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Admission {
    /// Nothing of these types, which are names of a [`TypeSet`].
    pub(super) except: Vec<String>,
    /// A breaker has just turned half open, so a few candidates from the front are enough.
    pub(super) probes: bool,
}

/// The state of a destination when a request started.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestStart {
    pub(super) started: Instant,
    is_probe: bool,
    /// Set if the request is a slowed retry.
    retry: Option<RetryStart>,
    before: RequestHistory,
    last_function_success: Option<Instant>,
    met_overload: bool,
}

/// What an open breaker holds back.
#[derive(Clone, Copy, Debug)]
enum Paused {
    Everything,
    Retries,
}

/// No panic can leave these values half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[expect(clippy::disallowed_methods, reason = "it only lets dispatchers measure at the same time")]
fn since_epoch() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

impl Destinations {
    /// Registers those that the publisher knows in advance, so that their metrics exist.
    pub(super) fn new(config: &DispatcherConfig, publisher: &impl Publisher) -> Self {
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
    pub(super) fn target(&self, destination: &Destination, publisher: &impl Publisher) -> Arc<DestinationState> {
        let mut targets = lock(&self.targets);
        let target =
            targets.entry(destination.clone()).or_insert_with(|| Arc::new(self.new_target(destination, publisher)));
        Arc::clone(target)
    }

    fn new_target(&self, destination: &Destination, publisher: &impl Publisher) -> DestinationState {
        let policy = Policy::of(publisher, destination);
        let now = Instant::now();

        let pool_size = publisher.pool_size(destination).unwrap_or(u32::MAX);
        let configured = destination.event_type().and_then(|it| it.concurrency).unwrap_or(self.max_concurrency);
        let max_concurrency = match policy.concurrency {
            // Further requests would only queue for a connection, while their timeout runs.
            Concurrency::Fixed => configured.min(pool_size),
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
        };
        metrics::queue_known(destination.label());
        state.export(destination, now);

        let route_types = TypeSet::new(publisher.aggregate_types(destination.route()));
        let mut selected_types = TypeSet::default();
        for other in publisher.destinations().iter().filter(|other| other.route() == destination) {
            selected_types.add(&other.event_type().map(TypeSet::of_event_type).unwrap_or_default());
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

    pub(super) fn all(&self) -> Vec<Arc<DestinationState>> {
        lock(&self.targets).values().cloned().collect()
    }

    /// How long the slowest request can take.
    pub(super) fn longest_request(&self) -> Duration {
        let of_event_type = |target: &Arc<DestinationState>| Some(target.destination.event_type()?.max_duration);
        self.all().iter().filter_map(of_event_type).fold(self.publish_timeout, Duration::max)
    }

    /// The limit and the bottleneck of each of a handler's destinations.
    pub(super) fn handler_loads(&self) -> Vec<HandlerLoad> {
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
    pub(super) fn types_where(&self, applies: impl Fn(&Policy) -> bool) -> TypeSet {
        let mut types = TypeSet::default();
        self.all().iter().filter(|target| applies(&target.policy)).for_each(|target| types.add(&target.types));
        types
    }

    /// The event types that have destinations of their own.
    pub(super) fn event_types(&self) -> TypeSet {
        let mut types = TypeSet::default();
        self.all().iter().filter(|target| target.is_for_event_type()).for_each(|target| types.add(&target.types));
        types
    }

    /// The names of these aggregate types, and of their event types that have destinations of their own.
    pub(super) fn with_event_types(&self, aggregate_types: &[String]) -> Vec<String> {
        let mut names = aggregate_types.to_vec();
        for target in lock(&self.targets).values() {
            if target.destination.event_type().is_some_and(|it| aggregate_types.contains(&it.aggregate_type)) {
                names.extend_from_slice(target.types.names());
            }
        }
        names
    }

    /// What may be claimed now, or else the time before which nothing may be.
    pub(super) fn admission(&self, now: Instant) -> Result<Admission, Instant> {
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
    pub(super) fn admits_more_at(&self) -> Option<Instant> {
        let of_target = |target: &Arc<DestinationState>| {
            let state = lock(&target.state);
            state.admits_again_at().or(state.retries.breaker.admits_again_at())
        };
        lock(&self.targets).values().filter_map(of_target).min()
    }

    /// These messages were claimed, and will be sent or released by `until`.
    pub(super) fn claimed(&self, messages: &[Message], until: Instant) {
        for target in lock(&self.targets).values() {
            let mut state = lock(&target.state);
            if state.breaker.wants_candidates() && messages.iter().any(|message| target.takes(message)) {
                state.breaker.claimed(until);
            }
            state.retries.claimed(messages, until);
        }
    }
}

impl LockedState {
    fn admits_again_at(&self) -> Option<Instant> {
        self.paused_until.or(self.breaker.admits_again_at())
    }

    /// How many requests may be in flight.
    fn slots(&self, now: Instant) -> usize {
        let adaptive = self.limit.as_ref().map_or(usize::MAX, |limit| limit.slots(now));
        let within_rate = self.call_rate.as_ref().map_or(usize::MAX, |rate| self.in_flight + rate.per_second());
        // If the limit has fallen since the slowed retries started, other messages still get a slot.
        self.breaker.concurrency_limit().min(within_rate).min(adaptive.max(self.retries.in_flight() + 1))
    }

    /// The slots that are divided between slowed retries and other messages. It leaves out the extra ones
    /// for hanging requests, with which hanging retries would fill the handler's pool.
    fn regular_slots(&self) -> usize {
        self.breaker.concurrency_limit().min(self.limit.as_ref().map_or(usize::MAX, ConcurrencyLimit::in_effect))
    }

    /// The rules for retries apply only while the destination is up. Otherwise any message can be its probe.
    fn retry_rules(&self) -> Option<&Retries> {
        self.breaker.is_closed().then_some(&self.retries)
    }

    fn access(&self, now: Instant) -> SendAccess {
        let next_call = self.call_rate.as_ref().map(CallRate::next_start).filter(|start| now < *start);
        match (self.breaker.access(now), next_call) {
            (SendAccess::Concurrency(_), Some(start)) => SendAccess::NotBefore(start),
            (SendAccess::Concurrency(_), None) => SendAccess::Concurrency(self.slots(now)),
            (other, _) => other,
        }
    }

    /// Lets the rate of an event type's calls follow its provider's response.
    fn adapt_call_rate(&mut self, outcome: &Outcome, started: Instant, now: Instant) {
        self.call_rate.take_if(|rate| rate.is_outdated(now));
        match (outcome, &mut self.call_rate) {
            (Outcome::Unavailable { trouble: Trouble::Throttled, .. }, Some(rate)) => rate.throttled(started, now),
            (Outcome::Unavailable { trouble: Trouble::Throttled, .. }, rate) => *rate = Some(CallRate::new(now)),
            (_, Some(rate)) if outcome.is_published() => rate.succeeded(started),
            _ => {}
        }
    }

    fn update_bottleneck(&mut self, now: Instant) {
        let has_room = matches!(self.access(now), SendAccess::Concurrency(slots) if self.in_flight < slots);
        let bottleneck = if has_room && self.paused_until.is_none() {
            self.awaits_claim.then_some(Bottleneck::Database)
        } else {
            Some(Bottleneck::Handler)
        };

        if let Some(meter) = &mut self.bottleneck {
            meter.set(bottleneck, now);
        }
    }

    fn export(&self, destination: &Destination, now: Instant) {
        let breaker = match () {
            () if self.breaker.is_open() || self.retries.breaker.is_open() => 2.0,
            () if self.breaker.is_closed() && self.retries.breaker.is_closed() => 0.0,
            () => 1.0,
        };
        metrics::breaker(destination.label(), breaker, self.slots(now));
    }
}

impl DestinationState {
    /// Whether this is the message's destination.
    pub(super) fn takes(&self, message: &Message) -> bool {
        self.types.contains(message) && !self.selected_types.contains(message)
    }

    /// Whether it is [selected by an event type](Destination::for_event_type).
    pub(super) fn is_for_event_type(&self) -> bool {
        self.destination.event_type().is_some()
    }

    /// How many lanes may wait for one of these slots, if that does not depend on the latency. A quarter bridges
    /// a claim, and leaves little to wait behind a provider that starts to hang.
    pub(super) fn fixed_prefetch(&self, slots: usize) -> Option<usize> {
        self.is_for_event_type().then_some(slots.div_ceil(4))
    }

    /// How many lanes it may have in all, if that number is fixed. Further ones wait in the table.
    pub(super) fn max_lanes(&self, now: Instant) -> Option<usize> {
        let slots = self.is_for_event_type().then(|| lock(&self.state).slots(now))?;
        self.fixed_prefetch(slots).map(|ahead| slots + ahead)
    }

    /// Whether its lanes must be released.
    pub(super) fn is_open(&self) -> bool {
        lock(&self.state).breaker.is_open()
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.state).breaker.is_closed()
    }

    pub(super) fn access(&self, now: Instant) -> SendAccess {
        lock(&self.state).access(now)
    }

    /// Whether the first tries of a function in this process keep failing. Unlike a webhook's timeouts, its own
    /// never open the breaker that would release the waiting lanes.
    pub(super) fn is_crowded_by_calls(&self) -> bool {
        self.policy.is_in_process() && lock(&self.state).attribution.prefers_untried(false, Instant::now())
    }

    /// Notes whether the claimer has more to claim for it.
    pub(super) fn set_awaits_claim(&self, awaits_claim: bool) {
        let mut state = lock(&self.state);
        state.awaits_claim = awaits_claim;
        state.update_bottleneck(Instant::now());
    }

    /// Whether this message must have a request of its own, so that a failure is clearly its own.
    pub(super) fn goes_alone(&self, message: &Message) -> bool {
        self.policy.packing.has_runs() && message.first_tried.is_some()
            || lock(&self.state).attribution.is_suspect(message.id)
    }

    /// How long it takes for one message. `None` before the first response.
    pub(super) fn latency(&self, now: Instant) -> Option<Duration> {
        lock(&self.state).attribution.latency(now)
    }

    /// Claims nothing for it for this long. The caller releases its waiting lanes.
    pub(super) fn pause(&self, pause: Duration) {
        let mut state = lock(&self.state);
        state.paused_until = Some(Instant::now() + pause.min(MAX_PAUSE));
        state.breaker.released();
        state.retries.breaker.released();
    }

    /// Whether a request with this message may take a free slot.
    pub(super) fn may_start(&self, message: &Message, now: Instant) -> bool {
        if message.first_tried.is_none() {
            return true;
        }
        let state = lock(&self.state);
        state.retry_rules().is_none_or(|retries| retries.may_start(message, state.regular_slots(), now))
    }

    /// The places of the waiting messages that are slowed retries, and would not start soon.
    pub(super) fn surplus_retries<'m>(
        &self,
        waiting: impl Iterator<Item = (usize, &'m Message)>,
        now: Instant,
    ) -> Vec<usize> {
        let state = lock(&self.state);
        state.retry_rules().map_or_else(Vec::new, |retries| retries.surplus(waiting, state.regular_slots(), now))
    }

    /// Which retries the next claim may take, if this many are claimed already.
    pub(super) fn retry_budget(&self, claimed: usize, now: Instant) -> RetryBudget {
        let state = lock(&self.state);
        let budget = state.retry_rules().map(|retries| retries.budget(claimed, state.regular_slots(), now));
        budget.unwrap_or_default()
    }

    /// `None` while nothing is claimed for it.
    pub(super) fn demand(&self, now: Instant) -> Option<DestinationDemand> {
        let state = lock(&self.state);
        let is_down = !state.breaker.is_closed();
        state.admits_again_at().is_none_or(|at| at <= now).then(|| DestinationDemand {
            slots: if is_down { PROBE_ROWS as usize } else { state.slots(now) },
            latency: state.attribution.latency(now).filter(|_| !is_down),
            prefers_untried: state.attribution.prefers_untried(is_down, now),
        })
    }

    pub(super) fn request_starts(&self, sent: &[Message], now: Instant) -> RequestStart {
        let mut state = lock(&self.state);
        if let Some(limit) = &mut state.limit {
            limit.request_starts(now);
        }
        if let Some(rate) = &mut state.call_rate {
            rate.call_starts(now);
        }
        state.in_flight += 1;
        let is_probe = state.breaker.request_starts();
        let retry = sent.first().and_then(|head| state.retries.request_starts(head, now));
        state.update_bottleneck(now);

        RequestStart {
            started: now,
            is_probe,
            retry,
            before: state.attribution.history(),
            last_function_success: *lock(&self.last_function_success),
            met_overload: false,
        }
    }

    /// Frees the request's slot, and lets the limit learn from it. That does not wait for its records,
    /// since a slow database is no reason to send less.
    pub(super) fn responded(&self, start: &mut RequestStart, outcomes: &[Outcome]) {
        let mut state = lock(&self.state);
        let now = Instant::now();
        state.in_flight -= 1;
        state.failures.note(outcomes, now);
        if let Some(retry) = start.retry {
            state.retries.responded(retry);
        }
        if let (true, [outcome]) = (self.is_for_event_type(), outcomes) {
            state.adapt_call_rate(outcome, start.started, now);
        }

        if let Some(limit) = &mut state.limit {
            let ending = RequestEnding::of(outcomes, self.policy.is_in_process());
            start.met_overload = limit.request_ends(start.started, ending, now);
            if let Some(cause) = limit.take_decrease() {
                self.record_decrease(&mut state, cause, now);
            }
        }
        state.update_bottleneck(now);
    }

    fn record_decrease(&self, state: &mut LockedState, cause: DecreaseCause, now: Instant) {
        state.last_decrease = Some((cause, now));
        let destination = &self.destination;
        let limit = state.slots(now);
        // These two are how the limit finds a healthy handler's capacity.
        if matches!(cause, DecreaseCause::Latency | DecreaseCause::Throttled) {
            repeated!(
                self.decreased, info, %destination, limit, cause = cause.explanation(),
                "the handler gets fewer requests at once"
            );
        } else {
            repeated!(
                self.overloaded, warn, %destination, limit, cause = cause.explanation(),
                "the handler is overloaded, and gets fewer requests at once"
            );
        }
    }

    /// Attributes the request's failures, and updates both breakers. Returns the transition of either.
    pub(super) fn request_ends(
        &self,
        start: RequestStart,
        sent: &[Message],
        outcomes: Vec<Outcome>,
    ) -> (Vec<Outcome>, Option<BreakerTransition>) {
        let RequestStart { started, is_probe, retry, mut before, last_function_success, met_overload } = start;
        let mut state = lock(&self.state);
        let now = Instant::now();

        let has_origin = |origin| outcomes.iter().any(|outcome| outcome.origin() == origin);
        let has_full_pool = has_origin(Origin::NoConnection);
        if has_origin(Origin::SecondStep) {
            before = state.attribution.with_success_elsewhere(before, last_function_success);
        }
        if self.policy.is_in_process() && outcomes.iter().any(Outcome::is_published) {
            let mut last_success = lock(&self.last_function_success);
            *last_success = last_success.max(Some(started));
        }

        let published = sent.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_published());
        let call = FinishedRequest {
            started,
            ended: now,
            before,
            is_down: !state.breaker.is_closed(),
            met_overload,
            are_retries_paused: !state.retries.breaker.is_closed(),
            is_slowed_retry: retry.is_some(),
            success_counts: state.retries.success_counts(published.map(|(message, _)| message), now),
        };
        let Judgement { outcomes, results, destination: signal, retries: retry_signal } =
            state.attribution.judge(sent, outcomes, call);

        let FinishedRequest { is_slowed_retry, success_counts, .. } = call;
        let slots = state.regular_slots();
        let finished = Finished { took: now - started, ended: now, is_slowed_retry, success_counts, slots };
        state.retries.learn(sent, &results, finished);

        let is_throttled_handler = signal == BreakerSignal::Failure(Trouble::Throttled) && state.limit.is_some();
        if is_throttled_handler {
            let slots = state.slots(now);
            state.breaker.lower_concurrency_to(slots);
        }

        let down_since = [state.breaker.down_since(), state.retries.breaker.down_since()];
        let down_since = down_since.into_iter().flatten().min().unwrap_or(started);
        // The rate of its calls has followed that, so the breaker need not slow them too.
        let is_throttled_call = signal == BreakerSignal::Failure(Trouble::Throttled) && self.is_for_event_type();
        let breaker_signal = if is_throttled_call { BreakerSignal::Inconclusive } else { signal };
        let transition = state.breaker.request_ends(breaker_signal, is_probe, started, now);
        let probes_retries = retry == Some(RetryStart::Probe);
        let retry_transition = state.retries.breaker.request_ends(retry_signal, probes_retries, started, now);
        if state.breaker.is_open() {
            state.retries.breaker.released();
        }

        if is_throttled_handler {
            let cause = if has_full_pool { DecreaseCause::NoConnection } else { DecreaseCause::Throttled };
            self.record_decrease(&mut state, cause, now);
        }
        if [transition, retry_transition].contains(&Some(BreakerTransition::Closed)) {
            self.recovered(&mut state, down_since, now);
        }
        self.report_failure(signal, transition, Paused::Everything, &outcomes, down_since);
        self.report_failure(retry_signal, retry_transition, Paused::Retries, &outcomes, down_since);

        state.update_bottleneck(now);
        state.export(&self.destination, now);
        (outcomes, transition.or(retry_transition))
    }

    /// One of the breakers has closed. The outage is over once both are.
    fn recovered(&self, state: &mut LockedState, down_since: Instant, now: Instant) {
        if let Some(limit) = &mut state.limit {
            limit.restart(now);
        }

        if state.breaker.is_closed() && state.retries.breaker.is_closed() {
            let destination = &self.destination;
            let since_seconds = (now - down_since).as_secs();
            self.outages.end(HoldKind::Queue, destination.label());
            tracing::info!(
                %destination, since_seconds,
                "destination available again; circuit breaker closed"
            );
        }
    }

    fn report_failure(
        &self,
        signal: BreakerSignal,
        transition: Option<BreakerTransition>,
        paused: Paused,
        outcomes: &[Outcome],
        since: Instant,
    ) {
        let BreakerSignal::Failure(trouble) = signal else { return };
        let destination = &self.destination;
        metrics::destination_trouble(destination.label(), trouble);
        if transition == Some(BreakerTransition::Opened) {
            metrics::breaker_opened(destination.label(), trouble);
        }

        let error = outcomes.iter().find_map(|outcome| match outcome {
            Outcome::Unavailable { trouble: own, error } if *own == trouble => Some(without_response(error)),
            _ => None,
        });
        match (transition, paused) {
            (Some(BreakerTransition::Opened), Paused::Everything) => tracing::warn!(
                %destination,
                trouble = trouble.as_str(),
                error,
                "destination unavailable; circuit breaker open: claims are paused, and \
                 failures do not count as attempts"
            ),
            (Some(BreakerTransition::Opened), Paused::Retries) => tracing::warn!(
                %destination,
                trouble = trouble.as_str(),
                error,
                "destination unavailable; circuit breaker open: retries of the failing event types are \
                 paused, and failures do not count as attempts"
            ),
            (Some(BreakerTransition::StaysOpen), _) => tracing::warn!(
                %destination,
                trouble = trouble.as_str(),
                error,
                since_seconds = since.elapsed().as_secs(),
                "destination still unavailable"
            ),
            (Some(BreakerTransition::Closed) | None, _) => return,
        }

        let outage = Outage { trouble, error: error.unwrap_or_default().to_owned(), since };
        self.outages.observe(HoldKind::Queue, destination.label(), outage);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::message::MessageId;
    use crate::model::config::DispatcherConfig;
    use crate::model::outcome::Trouble;
    use crate::publisher::{Limits, RecordingPublisher};

    const PAUSE: Backoff = Backoff { base: Duration::from_secs(1), cap: Duration::from_secs(1) };

    /// Aggregate types `a` and `b` go to `one`, `c` to `two`.
    struct Two;

    impl Publisher for Two {
        fn destination(&self, message: &Message) -> Option<Destination> {
            Some(Destination::new(if message.aggregate_type == "c" { "two" } else { "one" }))
        }

        fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
            let types: &[&str] = if destination.as_str() == "one" { &["b", "a"] } else { &["c"] };
            Some(types.iter().map(|kind| (*kind).to_owned()).collect())
        }

        fn limits(&self, _destination: &Destination) -> Limits {
            Limits { entries: 10, bytes: 100 }
        }

        fn size(&self, _message: &Message) -> usize {
            1
        }

        async fn publish(&self, _destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
            vec![Outcome::published(); messages.len()]
        }
    }

    pub(in crate::dispatcher) fn destinations(publisher: &impl Publisher) -> Destinations {
        Destinations::new(&DispatcherConfig { breaker: PAUSE, ..DispatcherConfig::default() }, publisher)
    }

    /// Ends a request that had only this message.
    pub(in crate::dispatcher) fn respond(target: &DestinationState, id: MessageId, outcome: Outcome) {
        let sent = [claimed_message("a", id).message];
        target.request_ends(target.request_starts(&sent, Instant::now()), &sent, vec![outcome]);
    }

    pub(in crate::dispatcher) fn open(target: &DestinationState) {
        respond(target, 0, Outcome::Unavailable { trouble: Trouble::Kms, error: "KmsAccessDenied".into() });
        assert!(target.is_open());
    }

    fn of_type(aggregate_type: &str) -> Message {
        Message { aggregate_type: aggregate_type.into(), ..claimed_message("x", 1).message }
    }

    #[tokio::test]
    async fn an_outage_excludes_only_its_own_types() {
        let destinations = destinations(&Two);
        let now = Instant::now();
        assert!(destinations.target(&Destination::new("two"), &Two).is_closed());
        assert_eq!(destinations.admission(now), Ok(Admission { except: vec![], probes: false }));
        open(&destinations.target(&Destination::new("one"), &Two));
        let excluded = || Ok(Admission { except: vec!["a".to_owned(), "b".to_owned()], probes: false });
        assert_eq!(destinations.admission(now), excluded());
        let later = now + 2 * PAUSE.cap;
        assert_eq!(destinations.admission(later), Ok(Admission { except: vec![], probes: true }));
        assert_eq!(destinations.admission(later), Ok(Admission { except: vec![], probes: false }), "only at first");
        destinations.claimed(&[of_type("c")], later + PAUSE.cap);
        assert_eq!(destinations.admission(later), Ok(Admission { except: vec![], probes: false }), "no candidate");
        destinations.claimed(&[of_type("c"), of_type("a")], later + PAUSE.cap);
        assert_eq!(destinations.admission(later), excluded());
        assert_eq!(destinations.admits_more_at(), Some(later + PAUSE.cap));
    }

    #[tokio::test]
    async fn an_outage_of_the_only_destination_stops_claims() {
        let destinations = destinations(&RecordingPublisher::new());
        let now = Instant::now();
        open(&destinations.all()[0]);
        let until = destinations.admission(now).unwrap_err();
        assert!(until <= Instant::now() + PAUSE.cap);
        assert_eq!(destinations.admits_more_at(), Some(until));
        assert_eq!(destinations.admission(until), Ok(Admission { except: vec![], probes: true }));
    }
}

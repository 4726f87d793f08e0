//! The state of each destination. The publish stage reports responses to it, and the claimer asks it
//! what may be claimed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use self::attribution::Attribution;
use self::bottleneck::{BottleneckMeter, FailureRun};
use self::breaker::{Breaker, SendAccess};
use self::call_rate::CallRate;
use self::limit::ConcurrencyLimit;
use self::outages::Outages;
use self::policy::{Policy, TypeSet};
use self::retries::{Retries, RetryBudget};
use crate::config::dispatcher::MAX_GROUP_BATCHING;
use crate::message::Message;
use crate::model::bottleneck::{Bottleneck, DecreaseCause};
use crate::model::outcome::{Outcome, Trouble};
use crate::publisher::Destination;
use crate::telemetry::metrics;
use crate::telemetry::repeated::LogRateLimiter;
use crate::transport::Kind;

mod all;
mod attribution;
mod bottleneck;
pub(super) mod breaker;
mod call_rate;
mod limit;
pub(super) mod outages;
mod pace;
pub(crate) mod policy;
mod requests;
pub(crate) mod retries;

pub(super) use all::{Admission, Destinations};
pub(super) use requests::RequestStart;

/// Messages claimed as candidates for a probe: enough for a choice.
pub(super) const PROBE_ROWS: u32 = 10;

/// After this long, the publisher is asked again about a pause.
const MAX_PAUSE: Duration = Duration::from_hours(1);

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
    /// Until then, the inbox behind this queue is known to wait for predecessors.
    inbox_waits_until: Option<Instant>,
}

/// How many messages a destination can take.
#[derive(Clone, Copy, Debug)]
pub(super) struct DestinationDemand {
    /// Concurrent requests, or candidates for a probe.
    pub(super) slots: usize,
    pub(super) latency: Option<Duration>,
    pub(super) prefers_untried: bool,
}

/// No panic can leave these values half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Whether it is an SQS queue whose messages name their predecessors.
    pub(super) fn is_linked_queue(&self) -> bool {
        self.destination.link_source().is_some() && Kind::Sqs.matches(self.destination.as_str())
    }

    /// Whether an inbox is known to put the messages of a partly failed request in order (P2).
    pub(super) fn has_waiting_inbox(&self, now: Instant) -> bool {
        lock(&self.state).inbox_waits_until.is_some_and(|until| now < until)
    }

    pub(super) fn set_inbox_waits_until(&self, until: Option<Instant>) {
        lock(&self.state).inbox_waits_until = until;
    }

    /// How many messages of one aggregate a broker's request may have. `configured` is the setting, where 0 chooses.
    pub(super) fn group_batching(&self, configured: usize, now: Instant) -> usize {
        match configured {
            0 if self.has_waiting_inbox(now) => MAX_GROUP_BATCHING as usize,
            _ => configured.max(1),
        }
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
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::config::dispatcher::DispatcherConfig;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::message::MessageId;
    use crate::model::backoff::Backoff;
    use crate::model::outcome::Trouble;
    use crate::publisher::{Limits, Publisher, RecordingPublisher};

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

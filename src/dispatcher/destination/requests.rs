//! What the start and the end of a request tell a destination's breakers, limit and attribution.

use super::attribution::{FinishedRequest, Judgement, RequestHistory};
use super::breaker::{BreakerSignal, BreakerTransition};
use super::limit::RequestEnding;
use super::outages::Outage;
use super::retries::{Finished, RetryStart};
use super::{DestinationState, LockedState, lock};
use crate::message::Message;
use crate::model::bottleneck::DecreaseCause;
use crate::model::outcome::{Outcome, Trouble, without_response};
use crate::model::publish_error::Origin;
use crate::model::target::HoldKind;
use crate::telemetry::metrics;
use crate::telemetry::repeated::repeated;
use tokio::time::Instant;

/// The state of a destination when a request started.
#[derive(Clone, Copy, Debug)]
pub(in crate::dispatcher) struct RequestStart {
    pub(in crate::dispatcher) started: Instant,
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

impl DestinationState {
    pub(in crate::dispatcher) fn request_starts(&self, sent: &[Message], now: Instant) -> RequestStart {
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
    pub(in crate::dispatcher) fn responded(&self, start: &mut RequestStart, outcomes: &[Outcome]) {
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
    pub(in crate::dispatcher) fn request_ends(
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

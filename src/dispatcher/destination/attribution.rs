//! Decides by comparison whether a message or its destination caused a failure (P7). No I/O.
//!
//! An ambiguous failure counts against a message that was sent alone, if another request started
//! after its previous counted (or first) failure, and succeeded before this try started. So a
//! success in flight at either edge of an outage proves nothing, and one success costs each message
//! at most one attempt. Until then the message is a *suspect*, and is sent alone.
//!
//! A status that usually means an outage, such as 502, must first lose this comparison twice. A
//! failure that a handler's overload explains takes no part in it.
//!
//! Every other failure is the destination's. Where one message can cause it, an outage is declared
//! only after several aggregates have failed for a while, and none has succeeded. If those failures
//! are a handler's *own errors*, the outage pauses only [retries](super::retries).
//!
//! The evidence is per process. Losing it can only delay a gate.
//!
//! If every 500 counted as an attempt, a bad deployment would gate every active aggregate.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use super::breaker::BreakerSignal;
use super::retries::CallResult;
use crate::message::{Message, MessageId};
use crate::model::backoff::Backoff;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::publish_error::{Origin, PublishError};

/// This many failures in a row suggest an outage.
const SEVERAL: usize = 3;

/// The comparisons that a message loses with a status of an outage before that counts. One failing
/// instance behind a load balancer rarely gets the same message that often.
const FREE_STRIKES: u32 = 2;

/// After this long without a success, every failing message suggests an outage.
const QUIET: Duration = Duration::from_mins(5);

/// Maximum suspects. Further failing messages spend no attempts until there is room.
const MAX_SUSPECTS: usize = 100_000;

/// A suspect that was not tried for this long may be evicted: it was finished elsewhere.
const STALE: Duration = Duration::from_mins(10);

/// Up to this many messages can be throttled again and again without slowing the others.
const MAX_THROTTLED: usize = 32;

/// The part of a destination's policy that attribution follows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AttributionRules {
    pub(crate) ambiguous: Ambiguous,
    /// Successes needed for each failure of another request. With fewer, it is a brownout.
    pub(crate) successes_per_failure: u64,
    /// A suspect's previous try counts only within this time.
    pub(crate) max_evidence_age: Duration,
    /// Whether one message's failure or throttling is too little to slow the destination. Untried
    /// messages are then preferred as probes.
    pub(crate) corroborates_outages: bool,
    /// Whether a timeout is the function's own error. A webhook's is not, or a server that hangs would get
    /// every first try.
    pub(crate) owns_timeouts: bool,
}

/// The failures that either side may have caused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ambiguous {
    /// A broker's other responses name the culprit.
    Timeouts,
    /// Any error of application code may come from a bad deployment.
    Failures,
}

/// What one destination's responses have shown.
#[derive(Debug)]
pub(super) struct Attribution {
    rules: AttributionRules,
    /// The breaker's delays, which are also how long failures must last to open it.
    pause: Backoff,
    max_defer_age: Duration,
    history: RequestHistory,
    quiet_at: Instant,
    suspects: HashMap<MessageId, Suspect>,
    evict_at: Instant,
    /// Failures that may concern any message, since the last success.
    streak: FailureStreak,
    /// Own errors since the last success that counted.
    own_streak: FailureStreak,
    /// Failed requests since the last success, except for slowed retries.
    failures_in_a_row: usize,
    /// The messages that were throttled most recently.
    throttled: VecDeque<MessageId>,
    /// Until when failures are taken to crowd out other messages, and how long one of them takes.
    crowded: Option<(Instant, Duration)>,
    /// Probes alternate between untried messages and the longest waiting.
    probed_untried: bool,
    /// A moving average that includes timeouts, since they occupy a slot too.
    latency: Option<Duration>,
}

/// The destination's requests up to some moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RequestHistory {
    /// The latest start of a request that succeeded.
    last_success: Option<Instant>,
    successes: u64,
    /// Only ambiguous ones.
    failures: u64,
}

#[derive(Debug)]
struct Suspect {
    /// Only later successes count against the message.
    since: Instant,
    /// Its next attempt number. If that differs, another dispatcher has used the same evidence.
    attempts: i32,
    /// Comparisons that it has lost.
    strikes: u32,
    last_try: FinishedRequest,
}

/// Failures without a success between them.
#[derive(Debug, Default)]
struct FailureStreak {
    /// Up to [`SEVERAL`] messages that suggest an outage, and when the first of them failed.
    witnesses: HashSet<MessageId>,
    since: Option<Instant>,
}

/// One finished request.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or false whatever the others are")]
pub(super) struct FinishedRequest {
    pub(super) started: Instant,
    pub(super) ended: Instant,
    /// [`Attribution::history`] when it started.
    pub(super) before: RequestHistory,
    /// The breaker is open or half open.
    pub(super) is_down: bool,
    /// It may have spent its time waiting for other requests.
    pub(super) met_overload: bool,
    /// Own errors have opened the breaker for retries.
    pub(super) are_retries_paused: bool,
    /// The request is a retry of a failing event type, whose duration says nothing about other messages.
    pub(super) is_slowed_retry: bool,
    /// Whether a success in it is evidence against the messages that fail.
    pub(super) success_counts: bool,
}

/// What a request has shown.
pub(super) struct Judgement {
    /// The attributed outcome of each message.
    pub(super) outcomes: Vec<Outcome>,
    /// What each message's function did.
    pub(super) results: Vec<CallResult>,
    /// For the breaker that pauses everything.
    pub(super) destination: BreakerSignal,
    /// For the breaker that pauses only retries.
    pub(super) retries: BreakerSignal,
}

/// An ambiguous failure.
struct AmbiguousFailure {
    trouble: Trouble,
    error: PublishError,
    suggests: Culprit,
    /// The handler has run, and its code has failed.
    is_own_error: bool,
}

/// Whom a failure's status alone points to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Culprit {
    Either,
    /// Usually. But a gateway also responds with 502 if a function throws.
    Destination,
    /// The destination asked for a pause, or had no connection.
    NeverMessage,
}

impl FailureStreak {
    /// Records a failure that suggests an outage, and returns whether there is one. Waiting gives
    /// healthy messages behind a run of failing ones their turn.
    fn witness(&mut self, id: MessageId, suggests: Culprit, pause: Backoff, now: Instant) -> bool {
        if self.witnesses.len() < SEVERAL {
            self.witnesses.insert(id);
        }
        let lasted = now - *self.since.get_or_insert(now);
        if suggests == Culprit::Either {
            self.witnesses.len() >= SEVERAL && lasted >= pause.cap
        } else {
            lasted >= pause.base
        }
    }
}

impl Attribution {
    pub(super) fn new(rules: AttributionRules, pause: Backoff, max_defer_age: Duration, now: Instant) -> Self {
        Self {
            rules,
            pause,
            max_defer_age,
            history: RequestHistory::default(),
            quiet_at: now + QUIET,
            suspects: HashMap::new(),
            evict_at: now,
            streak: FailureStreak::default(),
            own_streak: FailureStreak::default(),
            failures_in_a_row: 0,
            throttled: VecDeque::new(),
            crowded: None,
            probed_untried: false,
            latency: None,
        }
    }

    pub(super) const fn history(&self) -> RequestHistory {
        self.history
    }

    /// For the failure of a second step. That calls no provider, so a success of any function counts against it.
    pub(super) fn with_success_elsewhere(
        &mut self,
        before: RequestHistory,
        started: Option<Instant>,
    ) -> RequestHistory {
        if started > self.own_streak.since {
            self.own_streak = FailureStreak::default();
        }
        RequestHistory { last_success: before.last_success.max(started), ..before }
    }

    pub(super) fn is_suspect(&self, id: MessageId) -> bool {
        self.suspects.contains_key(&id)
    }

    /// How long each of the next messages is expected to occupy a request slot.
    pub(super) fn latency(&self, now: Instant) -> Option<Duration> {
        self.latency.max(self.crowded.filter(|(until, _)| now < *until).map(|(_, took)| took))
    }

    /// Whether claims should take untried messages first.
    pub(super) fn prefers_untried(&self, is_down: bool, now: Instant) -> bool {
        if is_down { !self.probed_untried } else { self.crowded.is_some_and(|(until, _)| now < until) }
    }

    /// Attributes each failure of a request.
    pub(super) fn judge(&mut self, sent: &[Message], outcomes: Vec<Outcome>, call: FinishedRequest) -> Judgement {
        let tried = outcomes.iter().filter(|outcome| !outcome.is_unsent()).count().max(1) as u32;
        let has_success = outcomes.iter().any(Outcome::is_published);
        let classified: Vec<_> =
            sent.iter().zip(outcomes).map(|(message, outcome)| self.classify(message, outcome)).collect();
        let results: Vec<_> = classified.iter().map(|classified| self.result_of(classified)).collect();
        let has_failure = classified.iter().any(Result::is_err);

        // This only tunes the next claims.
        let is_untried = sent.iter().all(|message| message.first_tried.is_none());
        self.probed_untried = call.is_down && is_untried && !self.probed_untried;
        if !call.is_slowed_retry {
            self.measure(call, tried, has_failure);
        }

        self.history.failures += u64::from(has_failure);
        // Also beside a failure: if a few messages in a hundred fail, every full batch has one.
        if has_success {
            self.record_success(call);
        }

        let mut outcomes = Vec::with_capacity(sent.len());
        let mut signals = Vec::with_capacity(sent.len());
        let mut own_signals = Vec::new();
        for ((message, classified), result) in sent.iter().zip(classified).zip(&results) {
            let (outcome, signal) = match classified {
                Ok(outcome) => {
                    let signal = self.signal(message.id, &outcome, call.is_down);
                    (outcome, signal)
                }
                Err(failure) => self.compare(message, failure, sent.len() == 1, call),
            };
            outcomes.push(outcome);
            if matches!(result, CallResult::OwnError | CallResult::Deferral) {
                // The function has run, so the destination can take other messages.
                signals.push(BreakerSignal::Success);
                own_signals.push(signal);
            } else {
                signals.push(signal);
            }
        }

        let retries =
            if has_success && call.success_counts { BreakerSignal::Success } else { combine(own_signals, has_success) };
        Judgement { outcomes, results, destination: combine(signals, has_success), retries }
    }

    /// Updates the time per message, and notices a run of failures.
    fn measure(&mut self, call: FinishedRequest, tried: u32, has_failure: bool) {
        let took = (call.ended - call.started) / tried;
        self.latency = Some(self.latency.map_or(took, |before| (before * 7 + took * tried) / (7 + tried)));

        self.failures_in_a_row += usize::from(has_failure);
        if has_failure && self.failures_in_a_row >= SEVERAL {
            self.crowded = Some((call.ended + (took * 2).max(Duration::from_secs(1)), took));
        }
    }

    fn record_success(&mut self, call: FinishedRequest) {
        self.failures_in_a_row = 0;
        self.streak = FailureStreak::default();
        if call.success_counts {
            self.history.successes += 1;
            self.history.last_success = self.history.last_success.max(Some(call.started));
            self.own_streak = FailureStreak::default();
            self.quiet_at = call.ended + QUIET;
        }
    }

    /// `Err` if the outcome does not show who caused it.
    fn classify(&self, message: &Message, outcome: Outcome) -> Result<Outcome, AmbiguousFailure> {
        let origin = outcome.origin();
        let is_own_error = match outcome {
            Outcome::TimedOut { .. } => self.rules.owns_timeouts,
            Outcome::Backoff { .. } => matches!(origin, Origin::Handler | Origin::SecondStep | Origin::Unknown),
            Outcome::Defer { .. } => true,
            _ => false,
        };

        let (trouble, error, suggests) = match outcome {
            Outcome::TimedOut { error } => (Trouble::Timeout, error, Culprit::Either),
            outcome if self.rules.ambiguous == Ambiguous::Timeouts => return Ok(outcome),
            Outcome::Backoff { error } | Outcome::Unclassified { error } => (Trouble::Internal, error, Culprit::Either),
            // It may have aged in an outage, so age alone must not make it dead.
            Outcome::Defer { reason, .. } if message.age >= self.max_defer_age => (
                Trouble::Internal,
                reason.with_text(format!("deferred past the maximum age: {reason}")),
                Culprit::Either,
            ),
            Outcome::Unavailable { trouble, error } if ![Trouble::Throttled, Trouble::Network].contains(&trouble) => {
                let suggests = match trouble {
                    _ if matches!(origin, Origin::Pause | Origin::NoConnection) => Culprit::NeverMessage,
                    Trouble::Access | Trouble::Queue | Trouble::Timeout => Culprit::Either,
                    _ => Culprit::Destination,
                };
                (trouble, error, suggests)
            }
            outcome => return Ok(outcome),
        };
        Err(AmbiguousFailure { trouble, error, suggests, is_own_error })
    }

    fn result_of(&self, classified: &Result<Outcome, AmbiguousFailure>) -> CallResult {
        match classified {
            Ok(outcome) if outcome.is_published() => CallResult::Success,
            Ok(Outcome::Defer { .. }) if self.rules.ambiguous == Ambiguous::Failures => CallResult::Deferral,
            Err(AmbiguousFailure { is_own_error: true, .. }) => CallResult::OwnError,
            Ok(_) | Err(_) => CallResult::Other,
        }
    }

    /// What an unambiguous outcome says about the destination.
    fn signal(&mut self, id: MessageId, outcome: &Outcome, is_down: bool) -> BreakerSignal {
        let is_trusted = self.rules.ambiguous == Ambiguous::Timeouts;
        let signal = match outcome {
            _ if outcome.is_published() => BreakerSignal::Success,
            // The broker responded about this very message. A permanent error may be our own.
            Outcome::Backoff { .. } | Outcome::Defer { .. } if is_trusted => BreakerSignal::Success,
            Outcome::Unavailable { trouble: Trouble::Throttled, .. } if self.is_throttled_again(id) && !is_down => {
                BreakerSignal::Inconclusive
            }
            Outcome::Unavailable { trouble, .. } => BreakerSignal::Failure(*trouble),
            _ => BreakerSignal::Inconclusive,
        };
        if signal == BreakerSignal::Success {
            self.suspects.remove(&id);
        }
        signal
    }

    fn compare(
        &mut self,
        message: &Message,
        failure: AmbiguousFailure,
        is_alone: bool,
        call: FinishedRequest,
    ) -> (Outcome, BreakerSignal) {
        let AmbiguousFailure { trouble, error, suggests, is_own_error } = failure;
        let suspect = self.suspects.get(&message.id).filter(|suspect| {
            suspect.attempts == message.attempts
                && call.started - suspect.last_try.started < self.rules.max_evidence_age
        });
        let (since, strikes) = suspect.map_or((call.ended, 0), |suspect| (suspect.since, suspect.strikes));

        let is_healthy = !call.is_down
            && !call.are_retries_paused
            && !call.met_overload
            && self.streak.witnesses.len() + self.own_streak.witnesses.len() < SEVERAL
            && suspect.is_some_and(|suspect| !self.is_brownout(suspect.last_try.before));
        if suggests != Culprit::NeverMessage && is_alone && is_healthy && call.before.last_success > Some(since) {
            let counts = suggests == Culprit::Either || strikes >= FREE_STRIKES;
            let attempts = message.attempts.saturating_add(counts.into());
            self.suspect(message.id, Suspect { since: call.ended, attempts, strikes: strikes + 1, last_try: call });
            let outcome = if counts { Outcome::Backoff { error } } else { Outcome::Unavailable { trouble, error } };
            return (outcome, BreakerSignal::Inconclusive);
        }

        self.suspect(message.id, Suspect { since, attempts: message.attempts, strikes, last_try: call });
        let failed_beside_successes = (message.attempts > 1 || strikes > 0 || self.history.last_success > Some(since))
            && call.ended < self.quiet_at;
        let (is_open, streak) = if is_own_error {
            (call.are_retries_paused, &mut self.own_streak)
        } else {
            (call.is_down, &mut self.streak)
        };
        let is_outage = !self.rules.corroborates_outages
            || is_open
            || !failed_beside_successes && streak.witness(message.id, suggests, self.pause, call.ended);
        let signal = if is_outage { BreakerSignal::Failure(trouble) } else { BreakerSignal::Inconclusive };
        (Outcome::Unavailable { trouble, error }, signal)
    }

    /// Since the start of a suspect's previous try. Its own two tries are no evidence.
    fn is_brownout(&self, since: RequestHistory) -> bool {
        let failures = (self.history.failures - since.failures).saturating_sub(2);
        self.history.successes - since.successes < self.rules.successes_per_failure * failures
    }

    /// A message slows its destination down once; then its own backoff spaces its retries.
    /// Otherwise a limit on one aggregate would hold all of them at the slowest pace.
    fn is_throttled_again(&mut self, id: MessageId) -> bool {
        let is_repeat = self.throttled.contains(&id);
        if !is_repeat && self.rules.corroborates_outages {
            self.throttled.truncate(MAX_THROTTLED - 1);
            self.throttled.push_front(id);
        }
        is_repeat
    }

    fn suspect(&mut self, id: MessageId, suspect: Suspect) {
        let now = suspect.last_try.ended;
        if self.suspects.len() >= MAX_SUSPECTS && now >= self.evict_at {
            self.suspects.retain(|_, suspect| now - suspect.last_try.ended < STALE);
            self.evict_at = now + STALE;
        }
        if self.suspects.len() < MAX_SUSPECTS || self.suspects.contains_key(&id) {
            self.suspects.insert(id, suspect);
        }
    }
}

/// One signal for a request. Beside an accepted message, only throttling matters.
fn combine(signals: Vec<BreakerSignal>, has_success: bool) -> BreakerSignal {
    let rank = |signal: &BreakerSignal| match signal {
        BreakerSignal::Failure(Trouble::Throttled) => 1,
        BreakerSignal::Failure(_) if !has_success => 0,
        BreakerSignal::Success => 2,
        BreakerSignal::Failure(_) | BreakerSignal::Inconclusive => 3,
    };
    signals.into_iter().min_by_key(rank).unwrap_or(BreakerSignal::Inconclusive)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::dispatcher::destination::policy::Policy;

    const SECOND: Duration = Duration::from_secs(1);

    fn timeout() -> Outcome {
        Outcome::TimedOut { error: "".into() }
    }

    /// Each step takes a second.
    struct Timeline(Attribution, Instant);

    impl Timeline {
        fn new(policy: Policy) -> Self {
            let pause = Backoff { base: SECOND, cap: 10 * SECOND };
            Self(Attribution::new(policy.attribution, pause, Duration::MAX, Instant::now()), Instant::now())
        }

        fn start(&mut self) -> FinishedRequest {
            self.1 += SECOND;
            FinishedRequest {
                started: self.1,
                ended: self.1,
                before: self.0.history(),
                is_down: false,
                met_overload: false,
                are_retries_paused: false,
                is_slowed_retry: false,
                success_counts: true,
            }
        }

        /// Who is blamed for the first of these messages.
        fn end(&mut self, call: FinishedRequest, ids: &[MessageId], attempts: i32, outcome: Outcome) -> &'static str {
            self.1 += SECOND;
            let sent: Vec<_> = ids.iter().map(|id| Message { attempts, ..claimed_message("a", *id).message }).collect();
            let Judgement { outcomes, destination, retries, .. } =
                self.0.judge(&sent, vec![outcome; ids.len()], FinishedRequest { ended: self.1, ..call });
            match (&outcomes[0], destination, retries) {
                (Outcome::Backoff { .. }, ..) => "message",
                (_, BreakerSignal::Failure(_), _) | (.., BreakerSignal::Failure(_)) => "destination",
                _ => "unknown",
            }
        }

        fn fail(&mut self, id: MessageId, attempts: i32) -> &'static str {
            let call = self.start();
            self.end(call, &[id], attempts, Outcome::Backoff { error: "".into() })
        }

        fn hang(&mut self, ids: &[MessageId]) -> &'static str {
            let call = self.start();
            self.end(call, ids, 1, timeout())
        }

        fn succeed(&mut self, id: MessageId) {
            let call = self.start();
            self.end(call, &[id], 1, Outcome::published());
        }
    }

    #[test]
    fn a_success_in_flight_proves_nothing() {
        let mut time = Timeline::new(Policy::HANDLER);
        let slow = time.start();
        time.fail(1, 1);
        time.end(slow, &[2], 1, Outcome::published());
        assert_eq!(time.fail(1, 1), "unknown");
    }

    #[test]
    fn a_concurrent_success_counts_for_the_next_try() {
        let mut time = Timeline::new(Policy::HANDLER);
        time.fail(1, 1);
        let hanging = time.start();
        time.succeed(99);
        assert_eq!(time.end(hanging, &[1], 1, timeout()), "unknown");
        assert_eq!([time.fail(1, 1), time.fail(1, 2)], ["message", "unknown"]);
    }

    #[test]
    fn an_attempt_counted_elsewhere_uses_up_the_evidence() {
        let mut time = Timeline::new(Policy::HANDLER);
        time.fail(1, 1);
        time.succeed(99);
        assert_eq!(time.fail(1, 2), "unknown");
    }

    #[test]
    fn suspects_suggest_an_outage_only_after_long_silence() {
        let mut time = Timeline::new(Policy::HANDLER);
        assert!((1..20).all(|id| time.fail(id, 2) == "unknown"));
        time.1 += QUIET;
        assert!((1..20).any(|id| time.fail(id, 2) == "destination"));
    }

    // P7
    #[test]
    fn no_message_is_blamed_for_overload() {
        let mut time = Timeline::new(Policy::HANDLER);
        time.hang(&[1]);
        time.succeed(99);
        let call = FinishedRequest { met_overload: true, ..time.start() };
        assert_eq!([time.end(call, &[1], 1, timeout()), time.hang(&[1])], ["unknown", "message"]);
    }

    #[test]
    fn a_broker_names_the_culprit_itself() {
        assert_eq!(Timeline::new(Policy::BROKER).fail(1, 1), "message");
    }

    #[test]
    fn a_timeout_makes_suspects_until_they_succeed() {
        let mut time = Timeline::new(Policy::BROKER);
        assert_eq!(time.hang(&[1, 2]), "destination");
        time.succeed(1);
        assert_eq!([1, 2, 3].map(|id| time.0.is_suspect(id)), [false, true, false]);
    }

    #[test]
    fn only_a_message_sent_alone_is_blamed() {
        let mut time = Timeline::new(Policy::BROKER);
        time.hang(&[1]);
        time.succeed(99);
        assert_eq!([time.hang(&[1, 2]), time.hang(&[1])], ["destination", "message"]);
    }

    // P7
    #[test]
    fn no_message_is_blamed_without_a_success() {
        let mut time = Timeline::new(Policy::BROKER);
        time.succeed(99);
        assert!((0..100).all(|_| time.hang(&[1]) == "destination"));
    }

    // P7
    #[test]
    fn no_message_is_blamed_in_a_brownout() {
        for (successes, timeouts, blamed) in
            [(1, 0, "message"), (9, 1, "destination"), (10, 1, "message"), (19, 2, "destination")]
        {
            let mut time = Timeline::new(Policy::BROKER);
            time.hang(&[1]);
            (0..timeouts).for_each(|nth| assert_eq!(time.hang(&[10 + nth]), "destination"));
            (0..successes).for_each(|_| time.succeed(99));
            assert_eq!(time.hang(&[1]), blamed, "{successes} {timeouts}");
        }
    }

    // P7
    #[test]
    fn old_successes_of_a_broker_do_not_count() {
        let mut time = Timeline::new(Policy::BROKER);
        time.hang(&[1]);
        time.succeed(99);
        time.1 += Policy::BROKER.attribution.max_evidence_age;
        assert_eq!(time.hang(&[1]), "destination");
    }

    #[test]
    fn a_request_reports_its_worst_signal() {
        let [down, throttled] = [Trouble::Kms, Trouble::Throttled].map(BreakerSignal::Failure);
        assert_eq!(combine(vec![BreakerSignal::Success, throttled, down], false), down);
        assert_eq!(combine(vec![BreakerSignal::Success, down, throttled], true), throttled);
        assert_eq!(combine(vec![down, BreakerSignal::Success], true), BreakerSignal::Success);
    }
}

//! Decides by comparison whether a handler or a message caused a failure (P7). Pure: it is given
//! the time.
//!
//! A failure counts against a message if another request started after its previous counted (or
//! first) failure, and succeeded before this try started. So a success in flight at either edge of
//! an outage proves nothing, and one success costs each message at most one attempt.
//!
//! A failure counts against the handler if several aggregates have failed for a while and none has
//! succeeded. Messages that have already failed beside successes are left out of that.
//!
//! The evidence is per process. Losing it can only delay a gate.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use super::breaker::RequestEnd;
use crate::message::{Message, MessageId};
use crate::model::backoff::Backoff;
use crate::model::outcome::{Outcome, Trouble};

/// This many failures in a row suggest an outage.
const SEVERAL: usize = 3;

/// After this long without a success, every failing message suggests an outage.
const QUIET: Duration = Duration::from_mins(5);

/// Maximum failing messages remembered. Further ones spend no attempts until there is room.
const MAX_MARKS: usize = 100_000;

/// A mark that was unused for this long may be evicted: its message was finished elsewhere.
const STALE: Duration = Duration::from_mins(10);

/// Up to this many messages can be throttled again and again without slowing the others.
const MAX_THROTTLED: usize = 32;

/// What one handler's responses have shown.
#[derive(Debug)]
pub(super) struct Evidence {
    /// The breaker's delays, which are also how long failures must last to open it.
    pause: Backoff,
    /// The latest start of a request that succeeded.
    last_success: Option<Instant>,
    quiet_at: Instant,
    marks: HashMap<MessageId, Mark>,
    evict_at: Instant,
    streak: Streak,
    /// The messages that were throttled most recently.
    throttled: VecDeque<MessageId>,
    /// Until when failures are taken to crowd out other messages, and how long one of them takes.
    crowded: Option<(Instant, Duration)>,
    /// Probes alternate between untried messages and the longest waiting.
    probed_untried: bool,
    /// A moving average that includes timeouts, since they occupy a slot too.
    latency: Option<Duration>,
}

#[derive(Debug)]
struct Mark {
    /// Only later successes count against the message.
    since: Instant,
    /// Its next attempt number. If that differs, another dispatcher has used the same evidence.
    attempts: i32,
    used_at: Instant,
}

/// The failures since the last success.
#[derive(Debug, Default)]
struct Streak {
    failures: usize,
    /// Up to [`SEVERAL`] messages that suggest an outage, and when the first of them failed.
    witnesses: HashSet<MessageId>,
    since: Option<Instant>,
}

/// One finished request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) started: Instant,
    pub(super) ended: Instant,
    /// [`Evidence::last_success`] when it started.
    pub(super) last_success: Option<Instant>,
    /// The breaker is open or half open.
    pub(super) is_down: bool,
}

impl Evidence {
    pub(super) fn new(pause: Backoff, now: Instant) -> Self {
        Self {
            pause,
            last_success: None,
            quiet_at: now + QUIET,
            marks: HashMap::new(),
            evict_at: now,
            streak: Streak::default(),
            throttled: VecDeque::new(),
            crowded: None,
            probed_untried: false,
            latency: None,
        }
    }

    pub(super) const fn last_success(&self) -> Option<Instant> {
        self.last_success
    }

    /// How long the next requests are expected to take.
    pub(super) fn latency(&self, now: Instant) -> Option<Duration> {
        self.latency.max(self.crowded.filter(|(until, _)| now < *until).map(|(_, took)| took))
    }

    /// Whether claims should take untried messages first.
    pub(super) fn prefers_untried(&self, is_down: bool, now: Instant) -> bool {
        if is_down { !self.probed_untried } else { self.crowded.is_some_and(|(until, _)| now < until) }
    }

    /// Returns the outcome for the message, and what to tell the breaker.
    pub(super) fn judge(&mut self, message: &Message, outcome: Outcome, call: Call) -> (Outcome, RequestEnd) {
        let took = call.ended - call.started;
        self.latency = Some(self.latency.map_or(took, |before| (before * 7 + took) / 8));
        self.probed_untried = call.is_down && message.first_tried.is_none() && !self.probed_untried;
        let (trouble, error, may_count) = match outcome {
            Outcome::Published { .. } => {
                self.marks.remove(&message.id);
                self.last_success = self.last_success.max(Some(call.started));
                (self.streak, self.quiet_at) = (Streak::default(), call.ended + QUIET);
                return (outcome, RequestEnd::Answered);
            }
            Outcome::Permanent { .. } | Outcome::Defer { .. } | Outcome::Untried => return (outcome, RequestEnd::Mute),
            Outcome::Unavailable { trouble: Trouble::Throttled, .. } => {
                return (outcome, self.throttle(message.id, call.is_down));
            }
            Outcome::Unavailable { trouble: Trouble::Network, .. } => {
                return (outcome, RequestEnd::Failed(Trouble::Network));
            }
            Outcome::Unavailable { trouble, error } => {
                (trouble, error, matches!(trouble, Trouble::Access | Trouble::Queue | Trouble::Timeout))
            }
            Outcome::TimedOut { error } => (Trouble::Timeout, error, true),
            Outcome::Backoff { error } | Outcome::Unclassified { error } => (Trouble::Internal, error, true),
        };
        self.streak.failures += 1;
        if self.streak.failures >= SEVERAL {
            self.crowded = Some((call.ended + (took * 2).max(Duration::from_secs(1)), took));
        }
        let mark = self.marks.get(&message.id).filter(|mark| mark.attempts == message.attempts);
        let since = mark.map_or(call.ended, |mark| mark.since);
        let looks_up = !call.is_down && self.streak.witnesses.len() < SEVERAL;
        if may_count && looks_up && call.last_success > Some(since) {
            self.mark(message.id, call.ended, message.attempts.saturating_add(1), call.ended);
            return (Outcome::Backoff { error }, RequestEnd::Mute);
        }
        self.mark(message.id, since, message.attempts, call.ended);
        let is_suspect = (message.attempts > 1 || self.last_success > Some(since)) && call.ended < self.quiet_at;
        let is_outage = call.is_down || !is_suspect && self.witness(message.id, may_count, call.ended);
        let request_end = if is_outage { RequestEnd::Failed(trouble) } else { RequestEnd::Mute };
        (Outcome::Unavailable { trouble, error }, request_end)
    }

    /// A message slows its handler down once; then its own backoff spaces its retries. Otherwise a
    /// limit on one aggregate would hold all of them at the slowest pace.
    fn throttle(&mut self, id: MessageId, is_down: bool) -> RequestEnd {
        let is_repeat = self.throttled.contains(&id);
        if !is_repeat {
            self.throttled.truncate(MAX_THROTTLED - 1);
            self.throttled.push_front(id);
        }
        if is_repeat && !is_down { RequestEnd::Mute } else { RequestEnd::Failed(Trouble::Throttled) }
    }

    /// Records a failure that suggests an outage, and returns whether there is one. Waiting gives
    /// healthy messages behind a run of failing ones their turn.
    fn witness(&mut self, id: MessageId, is_ambiguous: bool, now: Instant) -> bool {
        if self.streak.witnesses.len() < SEVERAL {
            self.streak.witnesses.insert(id);
        }
        let lasted = now - *self.streak.since.get_or_insert(now);
        if is_ambiguous {
            self.streak.witnesses.len() >= SEVERAL && lasted >= self.pause.cap
        } else {
            lasted >= self.pause.base
        }
    }

    fn mark(&mut self, id: MessageId, since: Instant, attempts: i32, now: Instant) {
        if self.marks.len() >= MAX_MARKS && now >= self.evict_at {
            self.marks.retain(|_, mark| now - mark.used_at < STALE);
            self.evict_at = now + STALE;
        }
        if self.marks.len() < MAX_MARKS || self.marks.contains_key(&id) {
            self.marks.insert(id, Mark { since, attempts, used_at: now });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::held;

    const SECOND: Duration = Duration::from_secs(1);

    /// Each step takes a second.
    struct Timeline(Evidence, Instant);

    impl Timeline {
        fn new() -> Self {
            Self(Evidence::new(Backoff { base: SECOND, cap: 10 * SECOND }, Instant::now()), Instant::now())
        }

        fn start(&mut self) -> Call {
            self.1 += SECOND;
            Call { started: self.1, ended: self.1, last_success: self.0.last_success(), is_down: false }
        }

        fn end(&mut self, call: Call, id: MessageId, attempts: i32, outcome: Outcome) -> &'static str {
            self.1 += SECOND;
            let message = Message { attempts, ..held("a", id).message };
            match self.0.judge(&message, outcome, Call { ended: self.1, ..call }) {
                (Outcome::Backoff { .. }, _) => "message",
                (_, RequestEnd::Failed(_)) => "handler",
                _ => "unknown",
            }
        }

        fn fail(&mut self, id: MessageId, attempts: i32) -> &'static str {
            let call = self.start();
            self.end(call, id, attempts, Outcome::Backoff { error: String::new() })
        }

        fn succeed(&mut self) {
            let call = self.start();
            self.end(call, 99, 1, Outcome::published());
        }
    }

    #[test]
    fn a_success_in_flight_when_the_outage_began_proves_nothing() {
        let mut time = Timeline::new();
        let slow = time.start();
        time.fail(1, 1);
        time.end(slow, 2, 1, Outcome::published());
        assert_eq!(time.fail(1, 1), "unknown");
    }

    #[test]
    fn a_success_during_a_timeout_counts_only_for_the_next_try() {
        let mut time = Timeline::new();
        time.fail(1, 1);
        let hanging = time.start();
        time.succeed();
        assert_eq!(time.end(hanging, 1, 1, Outcome::TimedOut { error: String::new() }), "unknown");
        assert_eq!([time.fail(1, 1), time.fail(1, 2)], ["message", "unknown"]);
    }

    #[test]
    fn an_attempt_counted_elsewhere_uses_up_the_evidence() {
        let mut time = Timeline::new();
        time.fail(1, 1);
        time.succeed();
        assert_eq!(time.fail(1, 2), "unknown");
    }

    #[test]
    fn suspects_suggest_an_outage_only_after_a_long_time_without_success() {
        let mut time = Timeline::new();
        assert!((1..20).all(|id| time.fail(id, 2) == "unknown"));
        time.1 += QUIET;
        assert!((1..20).any(|id| time.fail(id, 2) == "handler"));
    }
}

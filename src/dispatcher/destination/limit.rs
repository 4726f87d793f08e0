//! Lets the number of requests in flight follow a handler's capacity. No I/O: it is given the time.
//!
//! Requests beyond that capacity only wait inside the handler, until they time out. So the limit
//! grows while it is used, and falls when requests queue. It is judged once per *round*, which is as
//! many successes as the limit allows at once.
//!
//! * **A queue delays every request.** So the sign of one is that even the fastest request of a round
//!   is slower than the *baseline*, the best mean of any round. A slow event type cannot cause that.
//! * **A baseline may have been measured under load**, such as that of other dispatchers. So now and
//!   then, one round runs at a quarter of the limit. Only all dispatchers together can empty the queue,
//!   so they do that at the same times of the system clock.
//! * **A delay that outlasts several rounds at a lower limit is no queue.** The handler itself has
//!   become slower, and the baseline rises. It does so at once if no queue could be that long.
//! * **Nor is a delay that begins below the limit.** When the limit comes into use, its first requests
//!   have had no queue ahead of them. If they are much slower than the baseline, they are the new one.
//! * **A timeout is overload unless a later request has overtaken it.** Then the message itself hangs,
//!   and its request does not count against the limit.
//! * **A server without a queue sheds load with 503.** That is overload if the request took the last
//!   slot. It lowers the limit only while 503s are frequent, since a proxy also sends stray ones.
//!
//! The capacity is measured because a handler cannot announce it: a pool's size says nothing about its
//! other users, further instances, or a function that takes two connections. The signal is latency,
//! because a comparison of rates would reward each dispatcher for taking the others' share.

use std::time::Duration;

use tokio::time::Instant;

use crate::model::bottleneck::DecreaseCause;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::publish_error::Origin;

const INITIAL_LIMIT: usize = 4;

/// A shorter round would take a pause of the handler's process for a queue.
const MIN_ROUND: Duration = Duration::from_millis(100);
const MIN_SUCCESSES: u32 = 3;

/// Fewer successes can all be slow by chance.
const SUCCESSES_FOR_A_QUEUE: u32 = 6;

/// A shorter wait per message is never a queue.
const MIN_WAIT: Duration = Duration::from_millis(5);

/// A queue is noticed at 1.5 times the capacity, so this factor leaves a little less than that capacity.
const DECREASE: f64 = 0.6;
const INCREASE: f64 = 0.125;

/// Another dispatcher that fills the queue empties it within this many rounds.
const RETREAT_ROUNDS: u32 = 4;

/// A queue has no more requests per worker than the limit allows, or than this, with other dispatchers.
const MAX_SHARED_QUEUE: usize = 16;

/// After this many increases in a row, the capacity is unknown again, and the limit doubles.
const SLOW_START_AFTER: u32 = 8;

/// The baseline is checked at intervals of at least this many requests' durations, and seconds. Each
/// interval is a power of two, so that the checks of a longer one coincide with those of a shorter.
const CHECK_INTERVAL_REQUESTS: u32 = 48;
const MIN_CHECK_INTERVAL_SECONDS: u64 = 4;

/// A request is overdue after this time plus three times the baseline.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// How long the limit stays below a level at which all requests timed out. The time doubles whenever
/// that happens again.
const MIN_CEILING_TIME: Duration = Duration::from_secs(30);
const MAX_CEILING_TIME: Duration = Duration::from_mins(16);

/// A 503 lowers the limit while they exceed this share, in a moving average of this many responses.
const MAX_STRAY_SHARE: f64 = 0.25;
const RECENT_RESPONSES: f64 = 32.0;

/// The limit is out of use once it has not been reached for this long.
const UNUSED_AFTER: Duration = Duration::from_secs(1);

/// This many first successes replace the baseline, if their mean exceeds it by the factor plus the margin.
const ONSET_SUCCESSES: u32 = 4;
const ONSET_FACTOR: f64 = 1.5;
const ONSET_MARGIN: Duration = Duration::from_millis(100);

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestEnding {
    /// The handler worked on this many messages, and applied at least one.
    Applied(u32),
    TimedOut,
    /// A 503, which a server may send instead of letting the request wait.
    Refused,
    /// A 503 with which a package reports that its pool is exhausted.
    NoConnection,
    /// Another error that may stand for a timeout of the handler, its pool or a gateway, if it was overdue.
    Failed,
    /// It says nothing about the handler's capacity.
    Other,
}

impl RequestEnding {
    /// A function in this process has no gateway, and its wait for a pool is an outage. So with
    /// `is_in_process`, its own error is no sign of overload, however long it took.
    pub(super) fn of(outcomes: &[Outcome], is_in_process: bool) -> Self {
        let mut tried = outcomes.iter().filter(|outcome| !outcome.is_unsent());
        if outcomes.iter().any(|outcome| matches!(outcome, Outcome::TimedOut { .. })) {
            return Self::TimedOut;
        }
        // If a few messages in a hundred fail, most batches end with one.
        if outcomes.iter().any(Outcome::is_published) {
            return Self::Applied(tried.count() as u32);
        }
        let origin = outcomes.first().map(Outcome::origin);
        match tried.next() {
            _ if origin == Some(Origin::ServiceUnavailable) => Self::Refused,
            _ if origin == Some(Origin::NoConnection) => Self::NoConnection,
            Some(Outcome::Unavailable { trouble: Trouble::Throttled, .. }) => Self::Other,
            Some(Outcome::Backoff { .. }) if is_in_process => Self::Other,
            Some(Outcome::Backoff { .. } | Outcome::Unavailable { .. }) => Self::Failed,
            _ => Self::Other,
        }
    }
}

/// The adaptive concurrency limit of one handler.
#[derive(Debug)]
pub(super) struct ConcurrencyLimit {
    current: usize,
    min: usize,
    max: usize,
    timeout: Duration,
    in_flight: Vec<RequestInFlight>,
    /// The latest start of a request that succeeded.
    last_success: Option<Instant>,
    /// When the last success ended.
    progressed_at: Option<Instant>,
    /// Time per message.
    baseline: Option<Duration>,
    /// A moving average of all successes. A round ends before its slowest requests do.
    recent_duration: Duration,
    round: Round,
    increases: u32,
    /// Whether the last round reached the limit.
    is_in_use: bool,
    clock: Clock,
    check_at: Instant,
    retreat: Option<Retreat>,
    /// Requests that time out together are judged once, by the first of them.
    judged_at: Option<Instant>,
    /// When the limit last fell because of timeouts.
    overloaded_at: Option<Instant>,
    ceiling: Option<Ceiling>,
    /// The share of 503s among the recent responses.
    refused_share: f64,
    /// When as many requests were last in flight as the limit allows.
    reached_at: Instant,
    onset: Option<Onset>,
    /// Until the caller has taken it.
    decrease: Option<DecreaseCause>,
}

/// The first successes since the limit came into use. The time is per message.
#[derive(Clone, Copy, Debug, Default)]
struct Onset {
    successes: u32,
    total: Duration,
}

#[derive(Clone, Copy, Debug)]
struct RequestInFlight {
    started: Instant,
    /// Others were in flight when it started, so it may have waited for them.
    is_behind_others: bool,
    took_last_slot: bool,
}

/// The successes of the requests that have started since the last decision. Times are per message.
#[derive(Debug)]
struct Round {
    began: Instant,
    successes: u32,
    total: Duration,
    fastest: Duration,
    has_reached_limit: bool,
    /// It runs below the limit, and only measures the baseline.
    is_check: bool,
}

/// Consecutive rounds with a queue.
#[derive(Clone, Copy, Debug)]
struct Retreat {
    rounds: u32,
    best_mean: Duration,
}

/// A function that takes a second connection from its pool deadlocks at the pool's size, without any
/// warning from its latency. Each try of that level costs a whole timeout.
#[derive(Clone, Copy, Debug)]
struct Ceiling {
    limit: usize,
    since: Instant,
    lasts: Duration,
}

/// One moment, by both clocks.
#[derive(Clone, Copy, Debug)]
struct Clock {
    at: Instant,
    since_epoch: Duration,
}

impl Clock {
    /// When the system clock next reaches a multiple of this interval.
    fn next_multiple(self, seconds: u64, now: Instant) -> Instant {
        let since_epoch = self.since_epoch + (now - self.at);
        let next = Duration::from_secs((since_epoch.as_secs() / seconds + 1) * seconds);
        now + next.saturating_sub(since_epoch)
    }
}

impl Round {
    const fn new(began: Instant) -> Self {
        Self {
            began,
            successes: 0,
            total: Duration::ZERO,
            fastest: Duration::MAX,
            has_reached_limit: false,
            is_check: false,
        }
    }
}

impl ConcurrencyLimit {
    /// `since_epoch` is `now` by the system clock.
    pub(super) fn new(max: usize, timeout: Duration, now: Instant, since_epoch: Duration) -> Self {
        Self {
            current: INITIAL_LIMIT.min(max),
            min: 1,
            max,
            timeout,
            in_flight: Vec::new(),
            last_success: None,
            progressed_at: None,
            baseline: None,
            recent_duration: Duration::ZERO,
            round: Round::new(now),
            increases: SLOW_START_AFTER,
            is_in_use: false,
            clock: Clock { at: now, since_epoch },
            check_at: now,
            retreat: None,
            judged_at: None,
            overloaded_at: None,
            ceiling: None,
            refused_share: 0.0,
            reached_at: now,
            onset: None,
            decrease: None,
        }
    }

    /// Keeps it at or above a capacity that the user has stated. The maximum takes precedence.
    pub(super) fn with_min(self, min: usize) -> Self {
        let min = min.max(1).min(self.max);
        Self { min, current: self.current.max(min), ..self }
    }

    /// Why the limit has fallen since the last call, if it has.
    pub(super) const fn take_decrease(&mut self) -> Option<DecreaseCause> {
        self.decrease.take()
    }

    fn lower_to(&mut self, wanted: usize, cause: DecreaseCause) {
        let lowered = wanted.max(self.min);
        if lowered < self.current {
            self.current = lowered;
            self.decrease = Some(cause);
        }
    }

    /// Starts over after an outage, whose timeouts say nothing about the handler's capacity.
    pub(super) fn restart(&mut self, now: Instant) {
        self.current = self.current.max(INITIAL_LIMIT).min(self.max);
        self.round = Round::new(now);
        self.increases = SLOW_START_AFTER;
        self.retreat = None;
        self.ceiling = None;
        self.refused_share = 0.0;
    }

    /// How many requests may be in flight. That can rise with time alone.
    pub(super) fn slots(&self, now: Instant) -> usize {
        let mut hanging = 0;
        let mut stalled = 0;
        for request in self.in_flight.iter().filter(|request| self.is_overdue(now - request.started)) {
            if self.is_overtaken(request.started) {
                hanging += 1;
            } else if !self.is_judged(request.started) {
                stalled += 1;
            }
        }
        // If all have stalled, one more request finds out whether they hang or queue.
        let limit = self.in_effect();
        (limit + hanging + usize::from(stalled >= limit)).min(self.max)
    }

    /// The limit without the extra slots for requests that hang.
    pub(super) fn in_effect(&self) -> usize {
        if self.round.is_check { self.current.div_ceil(4).max(self.min) } else { self.current }
    }

    pub(super) fn request_starts(&mut self, now: Instant) {
        let took_last_slot = self.in_flight.len() + 1 >= self.slots(now);
        if self.in_flight.len() + 1 == self.in_effect() {
            let is_unused = !self.is_in_use && !self.round.has_reached_limit;
            if is_unused || now - self.reached_at >= UNUSED_AFTER {
                self.onset = Some(Onset::default());
            }
            self.reached_at = now;
        }
        self.round.has_reached_limit |= took_last_slot;
        self.in_flight.push(RequestInFlight {
            started: now,
            is_behind_others: !self.in_flight.is_empty(),
            took_last_slot,
        });
    }

    /// Returns whether overload explains the request's failure.
    pub(super) fn request_ends(&mut self, started: Instant, ending: RequestEnding, now: Instant) -> bool {
        let Some(place) = self.in_flight.iter().position(|request| request.started == started) else { return false };
        if self.in_flight.len() >= self.in_effect() {
            self.reached_at = now;
        }
        let request = self.in_flight.remove(place);
        self.refused_share += (f64::from(ending == RequestEnding::Refused) - self.refused_share) / RECENT_RESPONSES;
        match ending {
            RequestEnding::Applied(messages) => {
                self.succeeded(started, messages, now);
                false
            }
            RequestEnding::TimedOut => self.timed_out(request, now),
            RequestEnding::Refused | RequestEnding::NoConnection | RequestEnding::Failed
                if self.is_overdue(now - started) =>
            {
                self.timed_out(request, now)
            }
            RequestEnding::Refused => self.refused(request, DecreaseCause::Unavailable),
            RequestEnding::NoConnection => self.refused(request, DecreaseCause::NoConnection),
            RequestEnding::Failed | RequestEnding::Other => false,
        }
    }

    fn is_overdue(&self, took: Duration) -> bool {
        took >= OVERDUE_AFTER + 3 * self.baseline.unwrap_or_default()
    }

    fn is_overtaken(&self, started: Instant) -> bool {
        self.last_success > Some(started)
    }

    fn is_judged(&self, started: Instant) -> bool {
        self.judged_at > Some(started)
    }

    fn succeeded(&mut self, started: Instant, messages: u32, now: Instant) {
        self.last_success = self.last_success.max(Some(started));
        self.progressed_at = Some(now);
        let took = now - started;
        self.recent_duration =
            if self.recent_duration.is_zero() { took } else { (self.recent_duration * 15 + took) / 16 };
        if now >= self.check_at {
            self.check_baseline(now);
        }
        let per_message = took / messages.max(1);
        self.measure_onset(per_message, now);
        let needed = MIN_SUCCESSES.max(self.in_effect() as u32);
        let round = &mut self.round;
        if started < round.began {
            return;
        }
        round.successes += 1;
        round.total += per_message;
        round.fastest = round.fastest.min(per_message);
        if round.successes >= needed && now - round.began >= MIN_ROUND {
            self.judge_round(now);
        }
    }

    fn measure_onset(&mut self, per_message: Duration, now: Instant) {
        let Some(onset) = &mut self.onset else { return };
        onset.successes += 1;
        onset.total += per_message;
        let Some(onset) = self.onset.take_if(|onset| onset.successes == ONSET_SUCCESSES) else { return };
        let mean = onset.total / onset.successes;
        if self.baseline.is_some_and(|baseline| mean > baseline.mul_f64(ONSET_FACTOR) + ONSET_MARGIN) {
            self.replace_baseline(mean);
            self.current = self.current.max(self.in_flight.len() + 1).min(self.highest(now));
            self.is_in_use = true;
            self.round = Round::new(now);
        }
    }

    /// The handler itself has become slower, so its capacity is unknown again.
    const fn replace_baseline(&mut self, baseline: Duration) {
        self.baseline = Some(baseline);
        self.retreat = None;
        self.increases = SLOW_START_AFTER;
    }

    /// How far the limit may rise now.
    fn highest(&self, now: Instant) -> usize {
        let ceiling = self.ceiling.filter(|ceiling| now < ceiling.since + ceiling.lasts);
        ceiling.map_or(self.max, |ceiling| ceiling.limit.max(self.min))
    }

    fn judge_round(&mut self, now: Instant) {
        let mean = self.round.total / self.round.successes;
        let baseline = self.baseline.map_or(mean, |baseline| baseline.min(mean));
        let has_queue = self.round.fastest > baseline + MIN_WAIT.max(mean / 3);
        if has_queue && self.round.successes < SUCCESSES_FOR_A_QUEUE && !self.round.is_check {
            return;
        }
        self.baseline = Some(baseline);
        let round = std::mem::replace(&mut self.round, Round::new(now));
        if round.is_check {
            // The next requests find an empty queue, whatever the limit is.
            self.round.began += self.recent_duration;
            return;
        }
        self.is_in_use = round.has_reached_limit;
        let retreat = self.retreat.take().unwrap_or(Retreat { rounds: 0, best_mean: mean });
        let longest_queue = OVERDUE_AFTER + baseline * self.current.max(MAX_SHARED_QUEUE) as u32;
        match (round.has_reached_limit, has_queue) {
            (true, true) if round.fastest > longest_queue => self.replace_baseline(round.fastest),
            (true, true) => self.decrease(retreat, mean),
            (true, false) => self.increase(mean, baseline, now),
            (false, _) => {}
        }
    }

    fn check_baseline(&mut self, now: Instant) {
        let seconds = (self.recent_duration * CHECK_INTERVAL_REQUESTS).as_secs().max(MIN_CHECK_INTERVAL_SECONDS);
        // After a pause in the traffic, the other dispatchers' check is long over.
        let is_on_time = !self.is_overdue(now - self.check_at);
        self.check_at = self.clock.next_multiple(seconds.next_power_of_two(), now);
        if self.is_in_use && is_on_time {
            self.round = Round { is_check: true, ..Round::new(now) };
        }
    }

    fn decrease(&mut self, before: Retreat, mean: Duration) {
        self.increases = 0;
        let retreat = Retreat { rounds: before.rounds + 1, best_mean: before.best_mean.min(mean) };
        if retreat.rounds > RETREAT_ROUNDS {
            // A little less than was measured, so that dispatchers cannot raise each other's baselines.
            self.baseline = self.baseline.max(Some(retreat.best_mean.mul_f64(0.85)));
            self.increases = SLOW_START_AFTER;
            return;
        }
        self.retreat = Some(retreat);
        let has_helped = mean < before.best_mean.mul_f64(0.8);
        if retreat.rounds <= 2 || has_helped {
            self.lower_to((self.current as f64 * DECREASE).round() as usize, DecreaseCause::Latency);
        }
    }

    fn increase(&mut self, mean: Duration, baseline: Duration, now: Instant) {
        let doubles = self.increases >= SLOW_START_AFTER && mean <= baseline.mul_f64(1.3);
        // Even if all further requests queue, they should stay clear of the timeout.
        let headroom = (self.timeout.div_duration_f64(mean) - 1.0) / 2.0;
        let share = headroom.min(if doubles { 1.0 } else { INCREASE });
        let wanted = self.current + ((self.current as f64 * share) as usize).max(1);
        let allowed = wanted.min(self.highest(now));
        self.increases += u32::from(allowed > self.current);
        self.current = allowed;
    }

    fn refused(&mut self, request: RequestInFlight, cause: DecreaseCause) -> bool {
        let is_overload = request.is_behind_others && request.took_last_slot;
        let may_be_stray = cause == DecreaseCause::Unavailable && self.refused_share <= MAX_STRAY_SHARE;
        if is_overload && !may_be_stray {
            self.lower_to(self.current - 1, cause);
            self.increases = 0;
        }
        is_overload
    }

    fn timed_out(&mut self, request: RequestInFlight, now: Instant) -> bool {
        let halfway = request.started + (now - request.started) / 2;
        let is_stalled = !self.is_overtaken(request.started) || self.progressed_at < Some(halfway);
        if !self.is_judged(request.started) {
            self.judged_at = Some(now);
            // A pool that serves its waiters in random order lets some pass, while others time out.
            let are_others_slow = self.recent_duration > self.baseline.unwrap_or_default() + self.timeout / 10;
            let was_alone = self.in_flight.is_empty() && !request.is_behind_others;
            if (is_stalled || are_others_slow) && !was_alone && self.current > 1 {
                let level = (self.in_flight.len() + 1).clamp(2, self.current);
                if is_stalled && level == self.current {
                    self.ceiling = Some(self.ceiling_below(level, now));
                }
                self.halve(level, now);
            }
        }
        self.overloaded_at > Some(request.started) || is_stalled && request.is_behind_others
    }

    fn ceiling_below(&self, level: usize, now: Instant) -> Ceiling {
        let recent = self.ceiling.filter(|ceiling| now < ceiling.since + 2 * ceiling.lasts + self.timeout);
        let lasts = recent.map_or(MIN_CEILING_TIME, |ceiling| MAX_CEILING_TIME.min(2 * ceiling.lasts));
        Ceiling { limit: level - 1, since: now, lasts }
    }

    fn halve(&mut self, level: usize, now: Instant) {
        self.lower_to(level / 2, DecreaseCause::Timeouts);
        self.onset = None;
        self.round = Round::new(now);
        self.increases = 0;
        self.retreat = None;
        self.overloaded_at = Some(now);
    }
}

#[cfg(test)]
mod simulation;

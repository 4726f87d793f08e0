//! Lets a function's own errors and deferrals slow only the retries of its event type. No I/O.
//!
//! Every message gets its first try, which is no more load than a healthy day's. Only retries multiply.
//!
//! | a type is | from | until | its retries get |
//! |---|---|---|---|
//! | *slowed* | an own error or a deferral | as many of it succeed in a row as there are slots | four fifths of the slots, but always one |
//! | *paused* | its third own error, while this module's breaker is open | that breaker closes | one probe at a time |
//!
//! The share applies even if nothing else waits, since a retry that hangs cannot give its slot back.
//!
//! While the breaker is open, only the success of a paused type closes it, and counts as evidence against
//! failing messages (P7). Otherwise other types' successes would turn a provider's outage into gates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::breaker::{Breaker, SendAccess};
use crate::message::Message;
use crate::model::backoff::Backoff;
use crate::model::outcome::MAX_OUTAGE_WAIT;

/// A type with fewer own errors may have failed by chance, and does not wait for another type's probes.
const PAUSE_AFTER_ERRORS: u32 = 3;

/// Producers can invent any number of types. The retries of further ones only have their backoff.
const MAX_TYPES: usize = 256;

/// Slowed retries are claimed ahead for this long.
const PREFETCH: Duration = Duration::from_millis(250);

/// What a function did with one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallResult {
    Success,
    OwnError,
    Deferral,
    /// It was not called, or the result says nothing about its event type.
    Other,
}

/// How a slowed retry has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetryStart {
    Ordinary,
    Probe,
}

/// A set of event types, each within its aggregate type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct EventTypes(BTreeMap<String, BTreeSet<String>>);

impl EventTypes {
    fn insert(&mut self, slowed: &SlowedType) {
        self.0.entry(slowed.aggregate_type.clone()).or_default().insert(slowed.event_type.clone());
    }

    pub(crate) fn extend(&mut self, other: Self) {
        for (aggregate_type, event_types) in other.0 {
            self.0.entry(aggregate_type).or_default().extend(event_types);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// As claim.sql expects it.
    pub(crate) fn to_json(&self) -> Value {
        serde_json::json!(self.0)
    }
}

/// Which slowed retries the next claim may take.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RetryBudget {
    pub(crate) excluded: EventTypes,
    pub(crate) admitted: EventTypes,
    /// The room for retries of `admitted`. `None` if none are expected, so that the claim needs no limit.
    pub(crate) rows: Option<usize>,
}

#[derive(Debug)]
struct SlowedType {
    aggregate_type: String,
    event_type: String,
    /// Since its own last success, or the last one that counted.
    errors: u32,
    successes_in_a_row: usize,
    /// When it last failed or was deferred.
    failed_at: Instant,
}

impl SlowedType {
    fn has(&self, message: &Message) -> bool {
        self.event_type == message.event_type && self.aggregate_type == message.aggregate_type
    }
}

/// The slowed event types of one destination.
#[derive(Debug)]
pub(super) struct Retries {
    /// Own errors open it.
    pub(super) breaker: Breaker,
    types: Vec<SlowedType>,
    /// The handler's connections, of which the application needs some too.
    pool_size: usize,
    in_flight: usize,
    /// One of them is the probe of a paused type.
    is_probing: bool,
    /// When the last slowed retry started.
    started_at: Instant,
    /// How long a slowed retry takes. It rises at once, and falls slowly.
    latency: Duration,
    /// A type whose messages keep failing would have failed again within this time. If it has not, they
    /// were finished elsewhere.
    recent: Duration,
}

impl Retries {
    pub(super) fn new(pause: Backoff, publish_timeout: Duration, pool_size: usize, now: Instant) -> Self {
        Self {
            breaker: Breaker::new(pause, 1, now),
            types: Vec::new(),
            pool_size,
            in_flight: 0,
            is_probing: false,
            started_at: now,
            latency: Duration::ZERO,
            recent: (2 * MAX_OUTAGE_WAIT).saturating_add(pause.cap).saturating_add(publish_timeout),
        }
    }

    /// The slowed retries that occupy a slot.
    pub(super) const fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Turns the breaker half open when its pause is over, and returns whether it did.
    pub(super) fn end_pause_if_due(&mut self, now: Instant) -> bool {
        let was_open = self.breaker.is_open();
        self.breaker.admits(now) && was_open
    }

    /// `claimed` retries are waiting or in flight.
    pub(super) fn budget(&self, claimed: usize, slots: usize, now: Instant) -> RetryBudget {
        let room = self.max_claimed(slots, now).saturating_sub(claimed);
        // A small claim costs nearly as much as a large one.
        let has_room = room > self.ahead(slots, now) / 2;

        let mut budget = RetryBudget::default();
        for slowed in &self.types {
            let is_paused = self.is_paused(slowed, now);
            if !has_room || is_paused && !self.breaker.wants_candidates() {
                budget.excluded.insert(slowed);
                continue;
            }

            budget.admitted.insert(slowed);
            if self.has_failed_recently(slowed, now) {
                let rows = if is_paused { 1 } else { room };
                budget.rows = Some(budget.rows.map_or(rows, |before| before.min(rows)));
            }
        }
        budget
    }

    /// These messages were claimed, and will be sent or released by `until`.
    pub(super) fn claimed(&mut self, messages: &[Message], until: Instant) {
        let is_paused = |slowed| self.is_paused(slowed, Instant::now());
        if self.breaker.wants_candidates() && messages.iter().filter_map(|it| self.slowed_type(it)).any(is_paused) {
            self.breaker.claimed(until);
        }
    }

    /// The places of the waiting retries that are paused or beyond the prefetch, in the order given.
    pub(super) fn surplus<'m>(
        &self,
        waiting: impl Iterator<Item = (usize, &'m Message)>,
        slots: usize,
        now: Instant,
    ) -> Vec<usize> {
        if self.types.is_empty() {
            return Vec::new();
        }
        let mut room = self.max_claimed(slots, now).saturating_sub(self.in_flight);
        let mut needs_probe = self.breaker.access(now) == SendAccess::Probe;

        let mut surplus = Vec::new();
        for (place, message) in waiting {
            let Some(slowed) = self.slowed_type(message) else { continue };
            let stays = if self.is_paused(slowed, now) { std::mem::take(&mut needs_probe) } else { room > 0 };
            if stays {
                room = room.saturating_sub(1);
            } else {
                surplus.push(place);
            }
        }
        surplus
    }

    pub(super) fn may_start(&self, message: &Message, slots: usize, now: Instant) -> bool {
        self.slowed_type(message).is_none_or(|slowed| {
            let is_due = !self.is_paused(slowed, now) || self.breaker.access(now) == SendAccess::Probe;
            is_due && self.in_flight < self.share(slots)
        })
    }

    /// `None` unless the message is a slowed retry. Then call [`responded`](Self::responded) later.
    pub(super) fn request_starts(&mut self, message: &Message, now: Instant) -> Option<RetryStart> {
        let is_paused = self.is_paused(self.slowed_type(message)?, now);
        self.in_flight += 1;
        self.started_at = now;

        let is_probe = is_paused && self.breaker.request_starts();
        self.is_probing |= is_probe;
        Some(if is_probe { RetryStart::Probe } else { RetryStart::Ordinary })
    }

    pub(super) fn responded(&mut self, start: RetryStart) {
        self.in_flight -= 1;
        self.is_probing &= start != RetryStart::Probe;
    }

    /// Whether the success of these messages shows that the failing code can work.
    pub(super) fn success_counts<'m>(&self, mut published: impl Iterator<Item = &'m Message>, now: Instant) -> bool {
        let paused = || self.types.iter().filter(|slowed| self.is_paused(slowed, now));
        paused().next().is_none() || published.any(|message| paused().any(|slowed| slowed.has(message)))
    }

    /// Updates the types from the results of a request.
    pub(super) fn learn(&mut self, sent: &[Message], results: &[CallResult], request: Finished) {
        let Finished { took, ended, is_slowed_retry, success_counts, slots } = request;
        if success_counts && results.contains(&CallResult::Success) {
            self.types.iter_mut().for_each(|slowed| slowed.errors = 0);
        }

        let mut has_failure = false;
        for (message, result) in sent.iter().zip(results) {
            match result {
                CallResult::Success => self.succeeded(message, slots),
                CallResult::OwnError | CallResult::Deferral => {
                    has_failure = true;
                    self.failed(message, u32::from(*result == CallResult::OwnError), ended);
                }
                CallResult::Other => {}
            }
        }

        if has_failure || is_slowed_retry {
            self.latency = took.max((self.latency * 7 + took) / 8);
        }
    }

    fn succeeded(&mut self, message: &Message, slots: usize) {
        let Some(at) = self.types.iter().position(|slowed| slowed.has(message)) else { return };
        let slowed = &mut self.types[at];
        slowed.errors = 0;
        slowed.successes_in_a_row += 1;
        if slowed.successes_in_a_row >= slots {
            self.types.swap_remove(at);
        }
    }

    fn failed(&mut self, message: &Message, errors: u32, now: Instant) {
        if let Some(slowed) = self.types.iter_mut().find(|slowed| slowed.has(message)) {
            slowed.errors = slowed.errors.saturating_add(errors);
            slowed.successes_in_a_row = 0;
            slowed.failed_at = now;
            return;
        }

        if self.types.len() >= MAX_TYPES {
            let recent = self.recent;
            self.types.retain(|slowed| now - slowed.failed_at < recent);
        }
        if self.types.len() < MAX_TYPES {
            self.types.push(SlowedType {
                aggregate_type: message.aggregate_type.clone(),
                event_type: message.event_type.clone(),
                errors,
                successes_in_a_row: 0,
                failed_at: now,
            });
        }
    }

    /// The message's type, if it is a slowed retry.
    fn slowed_type(&self, message: &Message) -> Option<&SlowedType> {
        message.first_tried.and_then(|_| self.types.iter().find(|slowed| slowed.has(message)))
    }

    fn is_paused(&self, slowed: &SlowedType, now: Instant) -> bool {
        !self.breaker.is_closed() && slowed.errors >= PAUSE_AFTER_ERRORS && self.has_failed_recently(slowed, now)
    }

    fn has_failed_recently(&self, slowed: &SlowedType, now: Instant) -> bool {
        now - slowed.failed_at < self.recent
    }

    /// How many slowed retries may be in flight.
    fn share(&self, slots: usize) -> usize {
        // A type that has failed by chance must not wait for a probe that hangs, unless its retry would
        // take the application's last connection.
        let at_least = if self.is_probing && self.pool_size > 2 { 2 } else { 1 };
        (slots.min(self.pool_size) * 4 / 5).max(at_least)
    }

    /// How many more may wait for a slot.
    fn ahead(&self, slots: usize, now: Instant) -> usize {
        // Retries that hang report no latency until their timeout. Those behind them would meanwhile fill
        // the destination's prefetch, so that nothing else is claimed.
        let newest_has_taken = if self.in_flight > 0 { now - self.started_at } else { Duration::ZERO };
        let latency = self.latency.max(newest_has_taken).max(Duration::from_millis(1));

        self.share(slots) * PREFETCH.div_duration_f64(latency) as usize
    }

    fn max_claimed(&self, slots: usize, now: Instant) -> usize {
        self.share(slots) + self.ahead(slots, now)
    }
}

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Finished {
    pub(super) took: Duration,
    pub(super) ended: Instant,
    pub(super) is_slowed_retry: bool,
    /// See [`Retries::success_counts`].
    pub(super) success_counts: bool,
    /// The destination's slots at that time.
    pub(super) slots: usize,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::dispatcher::destination::breaker::BreakerSignal;
    use crate::model::outcome::Trouble;

    const SECOND: Duration = Duration::from_secs(1);
    const SLOTS: usize = 10;

    fn first_try(event_type: &str) -> Message {
        Message { event_type: event_type.into(), first_tried: None, ..claimed_message("a", 1).message }
    }

    fn retry(event_type: &str) -> Message {
        Message { first_tried: Some(SECOND), ..first_try(event_type) }
    }

    fn with_pool(size: usize, now: Instant) -> Retries {
        Retries::new(Backoff { base: SECOND, cap: SECOND }, 10 * SECOND, size, now)
    }

    /// Ends a call of five seconds.
    fn end(retries: &mut Retries, event_type: &str, result: CallResult, now: Instant) {
        let sent = [first_try(event_type)];
        let success_counts = retries.success_counts(sent.iter(), now);
        let request = Finished { took: 5 * SECOND, ended: now, is_slowed_retry: false, success_counts, slots: SLOTS };
        retries.learn(&sent, &[result], request);
    }

    /// `Charge` has opened the breaker.
    fn paused(now: Instant) -> Retries {
        let mut retries = with_pool(usize::MAX, now);
        (0..PAUSE_AFTER_ERRORS).for_each(|_| end(&mut retries, "Charge", CallResult::OwnError, now));
        retries.breaker.request_ends(BreakerSignal::Failure(Trouble::Internal), false, now, now);
        retries
    }

    /// How many such retries start, up to the slots.
    fn start_all(retries: &mut Retries, event_type: &str, slots: usize, now: Instant) -> usize {
        let message = retry(event_type);
        let mut started = 0;
        while started < slots && retries.may_start(&message, slots, now) {
            retries.request_starts(&message, now);
            started += 1;
        }
        started
    }

    #[test]
    fn slowed_retries_get_four_fifths_of_the_slots_and_of_the_pool() {
        let now = Instant::now();
        for (slots, pool_size, expected) in [(10, 99, 8), (64, 10, 8), (2, 99, 1), (1, 99, 1)] {
            let mut retries = with_pool(pool_size, now);
            end(&mut retries, "Charge", CallResult::Deferral, now);
            assert_eq!(start_all(&mut retries, "Charge", slots, now), expected);
            assert!(
                retries.may_start(&first_try("Charge"), slots, now) && retries.may_start(&retry("Mail"), slots, now)
            );
        }
    }

    #[test]
    fn a_type_is_slowed_until_as_many_succeed_in_a_row_as_there_are_slots() {
        let now = Instant::now();
        let mut retries = with_pool(99, now);
        for successes in [SLOTS - 1, SLOTS - 1, SLOTS] {
            end(&mut retries, "Charge", CallResult::Deferral, now);
            (0..successes).for_each(|_| end(&mut retries, "Charge", CallResult::Success, now));
            assert_eq!(retries.slowed_type(&retry("Charge")).is_some(), successes < SLOTS);
        }
    }

    #[test]
    fn a_paused_type_gets_one_probe_after_the_pause() {
        let now = Instant::now();
        let mut retries = paused(now);
        assert_eq!(start_all(&mut retries, "Charge", SLOTS, now), 0);
        assert!(retries.budget(0, SLOTS, now).admitted.is_empty());

        let later = now + 2 * SECOND;
        assert!(retries.end_pause_if_due(later));
        assert_eq!(retries.budget(0, SLOTS, later).rows, Some(1));
        assert_eq!(start_all(&mut retries, "Charge", SLOTS, later), 1);
    }

    #[test]
    fn a_type_that_failed_by_chance_is_not_paused() {
        let now = Instant::now();
        let mut retries = paused(now);
        for _ in 0..5 {
            end(&mut retries, "Mail", CallResult::OwnError, now);
            assert!(retries.may_start(&retry("Mail"), SLOTS, now));
            end(&mut retries, "Mail", CallResult::Success, now);
        }
    }

    #[test]
    fn a_type_that_failed_by_chance_does_not_wait_for_a_probe() {
        let now = Instant::now();
        let mut retries = paused(now);
        let later = now + 2 * SECOND;
        retries.end_pause_if_due(later);
        assert_eq!(start_all(&mut retries, "Charge", 2, later), 1);

        end(&mut retries, "Mail", CallResult::OwnError, later);
        assert_eq!(start_all(&mut retries, "Mail", 2, later), 1);
    }

    // P7
    #[test]
    fn only_the_success_of_a_paused_type_counts() {
        let now = Instant::now();
        let retries = paused(now);
        let counts = |event_type, now| retries.success_counts([first_try(event_type)].iter(), now);
        assert_eq!([counts("Mail", now), counts("Charge", now)], [false, true]);
        assert!(counts("Mail", now + retries.recent), "the failing messages were finished elsewhere");
    }

    #[test]
    fn retries_that_would_not_start_soon_are_surplus() {
        let now = Instant::now();
        let mut retries = paused(now);
        end(&mut retries, "Refund", CallResult::Deferral, now);
        let waiting = [retry("Charge"), first_try("Charge"), retry("Refund"), retry("Mail"), retry("Refund")];
        assert_eq!(retries.surplus(waiting.iter().enumerate(), 2, now), [0, 4]);
    }

    #[test]
    fn retries_that_wait_behind_hanging_ones_become_surplus() {
        let now = Instant::now();
        let mut retries = with_pool(99, now);
        end(&mut retries, "Charge", CallResult::Deferral, now);
        retries.latency = Duration::from_millis(10);
        start_all(&mut retries, "Charge", SLOTS, now);

        let waiting = [retry("Charge"), retry("Charge")];
        let surplus = |now| retries.surplus(waiting.iter().enumerate(), SLOTS, now);
        assert!(surplus(now).is_empty());
        assert_eq!(surplus(now + 2 * PREFETCH), [0, 1]);
    }

    #[test]
    fn the_types_are_bounded() {
        let now = Instant::now();
        let mut retries = with_pool(99, now);
        (0..2 * MAX_TYPES).for_each(|nth| end(&mut retries, &nth.to_string(), CallResult::OwnError, now));
        assert_eq!(retries.types.len(), MAX_TYPES);

        let later = now + retries.recent;
        end(&mut retries, "Charge", CallResult::OwnError, later);
        assert_eq!(retries.types.len(), 1);
    }
}

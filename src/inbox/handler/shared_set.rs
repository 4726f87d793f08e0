//! What a set of functions has learned about its groups: how large they may be, and when they must give way. No I/O.
//!
//! Events of different aggregates often update one row, such as a merchant's total. Two groups lock such rows in
//! different orders, so one of them runs into its short `lock_timeout`. After that *conflict*, the set has one group at
//! a time. If even that has a conflict, as with another replica, the set has no groups for a while. Both periods double
//! as long as the conflicts return.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// With more subtransactions than this in one transaction, PostgreSQL's cache overflows, which slows every session.
const SUBTRANSACTION_CACHE: usize = 64;

/// So a function that uses one savepoint never fills that cache.
pub(crate) const MAX_EVENTS: usize = SUBTRANSACTION_CACHE;

/// The size of the first group, after which the functions' use of subtransactions is known.
const FIRST_EVENTS: usize = 8;

/// The size of a group on a server that does not count subtransactions.
const UNCOUNTED_EVENTS: usize = 16;

const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(16);

/// Groups take turns for this many pauses.
const TURNS_FACTOR: u32 = 4;

/// A conflict within this many pauses of the last one doubles the pause.
const MEMORY_FACTOR: u32 = 8;

/// Functions that may share a transaction.
#[derive(Debug, Default)]
pub(crate) struct SharedSet {
    state: Mutex<State>,
    /// A group holds this while the set has [one at a time](Mode::OneAtATime).
    pub(super) turn: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` until a group has committed.
    max_events: Option<usize>,
    last_conflict: Option<Conflict>,
}

#[derive(Clone, Copy, Debug)]
struct Conflict {
    at: Instant,
    pause: Duration,
    /// The group had no other one of this set beside it.
    was_alone: bool,
}

/// How many groups a set may have at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Concurrent,
    OneAtATime,
    Paused,
}

impl SharedSet {
    pub(super) fn max_events(&self) -> usize {
        self.state().max_events.unwrap_or(FIRST_EVENTS)
    }

    /// Sizes the next groups so that they fill at most three quarters of the cache.
    pub(super) fn committed(&self, events: usize, subtransactions: Option<u32>) {
        let mut state = self.state();
        let fitting = subtransactions.map_or(UNCOUNTED_EVENTS, |count| {
            (SUBTRANSACTION_CACHE * 3 / 4 * events).checked_div(count as usize).unwrap_or(MAX_EVENTS)
        });

        // One group may have lacked the functions that use savepoints.
        let grown = 2 * state.max_events.unwrap_or(FIRST_EVENTS);
        state.max_events = Some(fitting.min(grown).clamp(2, MAX_EVENTS));
    }

    pub(super) fn mode(&self, now: Instant) -> Mode {
        match self.state().last_conflict {
            Some(Conflict { at, pause, was_alone: true }) if now < at + pause => Mode::Paused,
            Some(Conflict { at, pause, .. }) if now < at + pause * TURNS_FACTOR => Mode::OneAtATime,
            _ => Mode::Concurrent,
        }
    }

    /// Notes the conflict of a group that began at this time and in this mode. Groups that were open together count once.
    pub(super) fn give_way(&self, began: Instant, mode: Mode, now: Instant) {
        let mut state = self.state();
        let pause = match state.last_conflict {
            Some(last) if began < last.at => return,
            Some(last) if now < last.at + last.pause * MEMORY_FACTOR => MAX_PAUSE.min(last.pause * 2),
            _ => FIRST_PAUSE,
        };
        state.last_conflict = Some(Conflict { at: now, pause, was_alone: mode == Mode::OneAtATime });
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// The sizes of five groups in a row, whose functions each use this many subtransactions.
    fn sizes(per_event: Option<u32>) -> Vec<usize> {
        let set = SharedSet::default();
        let next = |_| {
            let events = set.max_events();
            set.committed(events, per_event.map(|count| count * events as u32));
            events
        };
        (0..5).map(next).collect()
    }

    #[test]
    fn groups_grow_as_far_as_their_subtransactions_allow() {
        assert_eq!(sizes(Some(0)), [8, 16, 32, 64, 64]);
        assert_eq!(sizes(Some(1)), [8, 16, 32, 48, 48]);
        assert_eq!(sizes(Some(8)), [8, 6, 6, 6, 6]);
        assert_eq!(sizes(None), [8, 16, 16, 16, 16]);
    }

    #[test]
    fn after_a_conflict_groups_take_turns_for_a_while() {
        let (set, now) = (SharedSet::default(), Instant::now());

        set.give_way(now, Mode::Concurrent, now);

        assert_eq!(
            [0, 999, 1000].map(|ms| set.mode(now + millis(ms))),
            [Mode::OneAtATime, Mode::OneAtATime, Mode::Concurrent]
        );
    }

    #[test]
    fn a_conflict_of_the_only_group_pauses_sharing_for_twice_as_long() {
        let (set, now) = (SharedSet::default(), Instant::now());
        set.give_way(now, Mode::Concurrent, now);

        set.give_way(now, Mode::OneAtATime, now);

        let modes = [499, 500, 2000].map(|ms| set.mode(now + millis(ms)));
        assert_eq!(modes, [Mode::Paused, Mode::OneAtATime, Mode::Concurrent]);
    }

    #[test]
    fn groups_that_were_open_together_count_once() {
        let (set, began) = (SharedSet::default(), Instant::now());

        for _ in 0..9 {
            set.give_way(began, Mode::Concurrent, began + millis(50));
        }

        assert_eq!(set.mode(began + millis(1050)), Mode::Concurrent);
    }

    #[test]
    fn a_quiet_time_resets_the_pause() {
        let (set, now) = (SharedSet::default(), Instant::now());
        set.give_way(now, Mode::Concurrent, now);

        let later = now + millis(2000);
        set.give_way(later, Mode::OneAtATime, later);

        assert_eq!(set.mode(later + millis(250)), Mode::OneAtATime);
    }
}

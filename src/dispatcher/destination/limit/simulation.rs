//! Dispatchers with an endless backlog in front of a handler with a pool, in simulated time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;

use super::{ConcurrencyLimit, RequestEnding};
use crate::model::bottleneck::DecreaseCause;
use crate::model::outcome::Outcome;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX: usize = 64;

/// The time that a call of the function takes.
type Work = Box<dyn Fn(&mut StdRng) -> Duration>;

fn about(time: Duration) -> Work {
    Box::new(move |random| time.mul_f64(random.random_range(0.95..1.05)))
}

fn mixed(share_of_slow: f64, fast: Duration, slow: Duration) -> Work {
    Box::new(move |random| about(if random.random_bool(share_of_slow) { slow } else { fast })(random))
}

#[derive(Clone, Copy)]
struct Request {
    dispatcher: usize,
    started: Instant,
}

#[derive(Debug, Default)]
struct Figures {
    /// Applied messages per second.
    rate: f64,
    timeouts: u32,
    /// Timeouts that overload did not explain.
    blamed: u32,
    /// For a connection. The service's other requests would wait as long.
    longest_wait: Duration,
}

struct System {
    pool: usize,
    work: Work,
    is_pool_fair: bool,
    /// The function needs a second connection, and so deadlocks if it fills the pool.
    is_nested: bool,
    limits: Vec<ConcurrencyLimit>,
    waiting: VecDeque<Request>,
    /// By the time at which each ends, which a serial number makes unique.
    running: BTreeMap<(Instant, u64), Request>,
    calls: u64,
    now: Instant,
    random: StdRng,
}

impl System {
    fn new(dispatchers: usize, pool: usize, work: Work) -> Self {
        let now = Instant::now();
        Self {
            pool,
            work,
            is_pool_fair: true,
            is_nested: false,
            limits: (0..dispatchers).map(|_| ConcurrencyLimit::new(MAX, TIMEOUT, now, Duration::ZERO)).collect(),
            waiting: VecDeque::new(),
            running: BTreeMap::new(),
            calls: 0,
            now,
            random: StdRng::seed_from_u64(7),
        }
    }

    fn run(&mut self, seconds: u32) -> Figures {
        let end = self.now + seconds * SECOND;
        let mut figures = Figures::default();

        while self.now < end {
            self.send();
            self.connect(&mut figures);

            let next_end = self.running.keys().next().map(|(at, _)| *at);
            let next_timeout = self.waiting.front().map(|request| request.started + TIMEOUT);
            self.now = [next_end, next_timeout].into_iter().flatten().fold(self.now + 250 * MS, Instant::min);
            let request = if next_end == Some(self.now) {
                self.running.pop_first().map(|(_, request)| request)
            } else {
                self.waiting.pop_front_if(|_| next_timeout == Some(self.now))
            };
            let Some(Request { dispatcher, started }) = request else { continue };

            let ending = if self.now < started + TIMEOUT { RequestEnding::Applied(1) } else { RequestEnding::TimedOut };
            let is_overload = self.limits[dispatcher].request_ends(started, ending, self.now);
            if ending == RequestEnding::TimedOut {
                figures.timeouts += 1;
                figures.blamed += u32::from(!is_overload);
            } else {
                figures.rate += 1.0 / f64::from(seconds);
            }
        }
        figures
    }

    fn send(&mut self) {
        for (dispatcher, limit) in self.limits.iter_mut().enumerate() {
            while limit.in_flight.len() < limit.slots(self.now) {
                limit.request_starts(self.now);
                self.waiting.push_back(Request { dispatcher, started: self.now });
            }
        }
    }

    fn connect(&mut self, figures: &mut Figures) {
        // What ends now frees its connection before a waiting request gets one.
        if self.running.keys().next().is_some_and(|(at, _)| *at == self.now) {
            return;
        }
        while self.running.len() < self.pool && !self.waiting.is_empty() {
            let place = if self.is_pool_fair { 0 } else { self.random.random_range(0..self.waiting.len()) };
            let request = self.waiting.remove(place).unwrap();
            figures.longest_wait = figures.longest_wait.max(self.now - request.started);
            let ends = (self.now + (self.work)(&mut self.random)).min(request.started + TIMEOUT);
            self.calls += 1;
            self.running.insert((ends, self.calls), request);
        }
        if self.is_nested && self.running.len() == self.pool {
            let stuck = Vec::from_iter(std::mem::take(&mut self.running)).into_iter();
            let frees_at = stuck.as_slice().iter().map(|(_, request)| request.started + TIMEOUT).min().unwrap();
            self.running = stuck.map(|((_, call), request)| ((frees_at, call), request)).collect();
        }
    }
}

/// Each pool with one and with three dispatchers.
fn sizes() -> impl Iterator<Item = (usize, usize)> {
    [4, 10, 50].into_iter().flat_map(|pool| [(1, pool), (3, pool)])
}

#[test]
fn the_rate_reaches_the_capacity_without_timeouts() {
    for (dispatchers, pool) in sizes() {
        let mut system = System::new(dispatchers, pool, about(SECOND));
        let figures = system.run(120);
        assert!(figures.rate >= 0.9 * pool as f64 && figures.timeouts == 0, "{dispatchers}, {pool}: {figures:?}");
    }
}

#[test]
fn dispatchers_do_not_raise_each_others_baselines() {
    let mut system = System::new(3, 10, about(SECOND));
    system.run(1_000);
    let figures = system.run(1_000);
    assert!(figures.longest_wait < 2 * SECOND, "{figures:?}");
}

/// The first baselines are so high that the maximum shows no queue.
#[test]
fn baselines_from_a_slow_start_are_corrected() {
    for dispatchers in [1, 3] {
        let mut system = System::new(dispatchers, dispatchers * MAX, about(SECOND));
        system.run(15);
        system.pool = 24;
        system.work = about(SECOND / 10);
        // The first check is due after a minute, and a second one completes the correction.
        system.run(100);
        let figures = system.run(10);
        assert!(figures.longest_wait < SECOND / 3 && figures.rate >= 0.9 * 240.0, "{dispatchers}: {figures:?}");
    }
}

#[test]
fn the_rate_follows_a_larger_pool_within_a_minute() {
    for (dispatchers, pool) in sizes() {
        let mut system = System::new(dispatchers, pool / 2, about(SECOND));
        system.run(60);
        system.pool = pool;
        system.run(40);
        let figures = system.run(20);
        assert!(figures.rate >= 0.9 * pool as f64, "{dispatchers}, {pool}: {figures:?}");
    }
}

#[test]
fn the_queue_follows_a_smaller_pool_within_a_minute() {
    let mut system = System::new(1, 50, about(SECOND));
    system.run(60);
    system.pool = 20;
    system.run(40);
    let figures = system.run(20);
    assert!(figures.rate >= 18.0 && figures.longest_wait < 2 * SECOND, "{figures:?}");
}

#[test]
fn a_slower_function_is_not_taken_for_a_queue() {
    let mut system = System::new(1, 50, about(SECOND / 10));
    system.run(10);
    system.work = about(SECOND);
    system.run(25);
    let figures = system.run(20);
    assert!(figures.rate >= 45.0, "{figures:?}");
}

#[test]
fn a_slow_event_type_does_not_throttle_the_others() {
    for share in [0.05, 0.5, 0.95] {
        let mut system = System::new(1, 10, mixed(share, MS, SECOND));
        let figures = system.run(120);
        assert!(figures.rate >= 0.9 * 10.0 / share, "{share}: {figures:?}");
    }
}

#[test]
fn a_hanging_message_is_blamed_and_throttles_no_other() {
    let mut system = System::new(1, 10, mixed(0.001, 100 * MS, 2 * TIMEOUT));
    let figures = system.run(120);
    assert!(figures.timeouts > 0 && figures.blamed == figures.timeouts && figures.rate > 80.0, "{figures:?}");
}

// P7
#[test]
fn timeouts_of_a_queue_are_blamed_on_no_message() {
    let mut system = System::new(1, 50, about(SECOND));
    system.run(60);
    system.pool = 2;
    let figures = system.run(60);
    assert!(figures.timeouts > 0 && figures.blamed == 0, "{figures:?}");
    assert_eq!(system.run(60).timeouts, 0);
}

// P7
#[test]
fn an_unfair_pool_times_out_few_messages() {
    let mut system = System { is_pool_fair: false, ..System::new(1, 4, about(SECOND)) };
    let figures = system.run(1_000);
    assert!(f64::from(figures.timeouts) < 0.05 * figures.rate * 1_000.0, "{figures:?}");
    // A timeout just after a decrease can look like that of a hanging message.
    assert!(figures.blamed * 10 < figures.timeouts, "{figures:?}");
}

#[test]
fn a_deadlock_is_tried_ever_more_rarely() {
    for pool in [4, 10] {
        let mut system = System { is_nested: true, ..System::new(1, pool, about(SECOND / 10)) };
        system.run(120);
        let figures = system.run(600);
        assert!(figures.rate >= 0.9 * 10.0 * (pool - 1) as f64 && figures.blamed == 0, "{pool}: {figures:?}");
    }
}

#[test]
fn light_traffic_does_not_raise_the_limit() {
    let mut now = Instant::now();
    let mut limit = ConcurrencyLimit::new(MAX, TIMEOUT, now, Duration::ZERO);
    for _ in 0..100 {
        limit.request_starts(now);
        limit.request_ends(now, RequestEnding::Applied(1), now + SECOND);
        now += SECOND;
    }
    assert_eq!(limit.slots(now), 4);
}

#[test]
fn hanging_requests_give_up_their_slots_once_another_succeeds() {
    let start = Instant::now();
    let mut limit = ConcurrencyLimit::new(MAX, TIMEOUT, start, Duration::ZERO);
    (0..4).for_each(|_| limit.request_starts(start));
    let later = start + SECOND;
    assert_eq!([limit.slots(start), limit.slots(later)], [4, 5]);
    limit.request_starts(later);
    limit.request_ends(later, RequestEnding::Applied(1), later + MS);
    assert_eq!(limit.slots(later + MS), 8);
}

/// Fills the limit, and lets its last request end in each of these ways. Returns whether the limit fell.
fn decrease_after(endings: impl IntoIterator<Item = RequestEnding>) -> Option<DecreaseCause> {
    let now = Instant::now();
    let mut limit = ConcurrencyLimit::new(MAX, TIMEOUT, now, Duration::ZERO);
    (0..3).for_each(|_| limit.request_starts(now));
    for ending in endings {
        limit.request_starts(now + MS);
        limit.request_ends(now + MS, ending, now + MS);
    }
    limit.take_decrease()
}

#[test]
fn only_frequent_503s_lower_the_limit() {
    let every =
        |nth| (1..200).map(move |n| if n % nth == 0 { RequestEnding::Refused } else { RequestEnding::Applied(1) });
    assert_eq!([8, 2].map(every).map(decrease_after), [None, Some(DecreaseCause::Unavailable)]);
}

#[test]
fn an_exhausted_pool_lowers_the_limit_at_once() {
    assert_eq!(decrease_after([RequestEnding::NoConnection]), Some(DecreaseCause::NoConnection));
}

#[test]
fn slow_events_after_light_traffic_are_not_taken_for_a_queue() {
    let mut system = System::new(1, MAX, about(3 * SECOND));
    for _ in 0..24 {
        system.limits[0].request_starts(system.now);
        system.limits[0].request_ends(system.now, RequestEnding::Applied(1), system.now + 20 * MS);
        system.now += 100 * MS;
    }
    let figures = system.run(60);
    assert!(figures.rate * 60.0 >= 300.0, "{figures:?}");
    assert_eq!(system.limits[0].take_decrease(), None);
}

#[test]
fn much_slower_events_in_one_backlog_are_not_taken_for_a_queue() {
    for quick in [16, 24, 100] {
        let calls = std::cell::Cell::new(0);
        let work = move |_: &mut StdRng| if calls.replace(calls.get() + 1) < quick { 25 * MS } else { 3 * SECOND };
        let figures = System::new(1, MAX, Box::new(work)).run(70);
        assert!(figures.rate * 70.0 >= f64::from(quick + 300), "{quick}: {figures:?}");
    }
}

// P7
#[test]
fn much_slower_events_spend_no_attempt_in_a_small_pool() {
    for dispatchers in [1, 3] {
        let mut system = System::new(dispatchers, 4, about(20 * MS));
        system.run(10);
        system.work = about(2 * SECOND);
        let figures = system.run(300);
        assert!(figures.rate >= 1.8 && figures.blamed == 0, "{dispatchers}: {figures:?}");
    }
}

#[test]
fn neither_a_queue_nor_timeouts_lower_the_limit_below_its_minimum() {
    let mut system = System::new(1, 50, about(SECOND));
    system.limits = vec![ConcurrencyLimit::new(MAX, TIMEOUT, system.now, Duration::ZERO).with_min(30)];
    for second in 0..300 {
        assert!(system.limits[0].slots(system.now) >= 30, "after {second} s");
        system.pool = if second < 150 { 20 } else { 2 };
        system.run(1);
    }
}

#[test]
fn a_batch_that_ends_with_a_failure_is_measured_too() {
    let outcomes = [Outcome::published(), Outcome::Backoff { error: "".into() }, Outcome::Untried];
    assert_eq!(RequestEnding::of(&outcomes, false), RequestEnding::Applied(2));
}

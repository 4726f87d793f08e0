//! The cursor: where a claim scans, and how many rows.
//!
//! Due rows are scanned in (`available_at`, id) order, and each claim resumes where the last one
//! stopped. So blocked rows and dead index entries are not scanned twice. A message becomes due as of
//! now, at the *tail*. While the position is behind the tail, each claim also scans a window there, so
//! that a backlog does not delay it.
//!
//! A row can still appear behind the position: it committed late, or was locked. So the cursor rewinds
//! every second, or up to every ten if that would take more than a tenth of the time.
//!
//! Beside the backlogs of other event types, a claim *skips* their rows with a cheaper statement, and the cursor
//! rewinds less often the more it has to skip. So that a late commit need not wait for that, claims then *look back*
//! over the last seconds.
//!
//! Expired leases are searched at each rewind, at least every ten seconds, and by every claim while
//! some are found. A crashed dispatcher's lane is taken over one message at a time.

use std::time::Duration;

use tokio::time::Instant;

use super::contention::Detour;
use super::request::{Look, Window};
use crate::store::Position;

/// The minimum interval between rewinds.
const REWIND_INTERVAL: Duration = Duration::from_secs(1);

/// The interval is this many times as long as the last catch-up took.
const REWIND_SHARE: u32 = 10;

const MAX_REWIND_INTERVAL: Duration = Duration::from_secs(10);

/// Each row that a catch-up skips delays the next rewind by this, up to the maximum interval.
const INTERVAL_PER_SKIPPED_ROW: Duration = Duration::from_micros(50);

const LOOK_BACK_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum rows per scan. Each costs about 1 µs.
const MAX_WINDOW: u32 = 1_000;

/// The aggregates that one scan should see. Each costs an index lookup, about 5 µs.
const MAX_AGGREGATES: u32 = 250;

/// While the tail fills claims, a mostly blocked backlog gets a small window for this long. Then it
/// has priority, since it may hide a head.
const DEPRIORITIZE_FOR: Duration = Duration::from_secs(1);

/// How long every claim searches for expired leases after one was found.
const TAKE_OVER_FOR: Duration = Duration::from_secs(1);

/// The scan position of a claimer.
#[derive(Debug)]
pub struct Cursor {
    from: Option<Position>,
    tail: Option<Position>,
    window: u32,
    min_window: u32,
    catching_up: Option<CatchUp>,
    rewind_at: Instant,
    look_back_at: Instant,
    took_over_at: Instant,
    take_over_until: Instant,
    /// Since when the position has been behind the tail.
    backlog_since: Option<Instant>,
    detour: Detour,
    tail_detour: Detour,
}

/// The scans from a rewind until the previous position is reached again.
#[derive(Debug)]
struct CatchUp {
    to: Option<Position>,
    /// That position was the tail, which has been scanned meanwhile.
    to_tail: bool,
    took: Duration,
    /// The least interval until the next rewind, for the rows that it has skipped.
    interval_for_skips: Duration,
}

impl Cursor {
    /// Starts at the front. `min_window` is the size of a claim, which suffices if no row is blocked.
    #[must_use]
    pub fn new(min_window: u32, now: Instant) -> Self {
        let mut cursor = Self {
            from: None,
            tail: None,
            window: min_window,
            min_window,
            catching_up: None,
            rewind_at: now,
            look_back_at: now,
            took_over_at: now,
            take_over_until: now,
            backlog_since: None,
            detour: Detour::new(),
            tail_detour: Detour::new(),
        };
        cursor.rewind();
        cursor
    }

    /// Follows the size of claims.
    pub(super) fn resize(&mut self, min_window: u32) {
        if self.window >= self.min_window {
            self.window = self.window.max(min_window);
        }
        self.min_window = min_window;
    }

    /// What the next claim scans.
    pub fn next(&mut self, now: Instant) -> Look {
        if now >= self.rewind_at && self.catching_up.is_none() {
            self.rewind();
        }
        let tail_window = if self.has_backlog() { self.min_window } else { self.window.max(self.min_window) };
        Look {
            takes_over: self.from.is_none()
                || now < self.take_over_until
                || now - self.took_over_at >= MAX_REWIND_INTERVAL,
            from: self.from,
            window: self.window,
            skip: self.detour.skip(),
            tail: self.tail,
            tail_window,
            tail_skip: self.tail_detour.skip(),
        }
    }

    /// The next claim begins at the front, and searches for expired leases.
    pub fn rewind(&mut self) {
        let to_tail = !self.has_backlog();
        let to = self.detour.end().or(self.from);
        self.from = None;
        self.catching_up = Some(CatchUp { to, to_tail, took: Duration::ZERO, interval_for_skips: Duration::ZERO });
    }

    /// Notes that a claim has skipped these rows, as so many `cursors` do. Call it before [`saw`](Self::saw).
    pub(super) fn skipped(&mut self, rows: u32, cursors: u32) {
        if let Some(catch_up) = &mut self.catching_up {
            let interval = catch_up.interval_for_skips + INTERVAL_PER_SKIPPED_ROW * rows * cursors;
            catch_up.interval_for_skips = interval.min(MAX_REWIND_INTERVAL * cursors);
        }
    }

    /// Whether the next claim looks back for late commits.
    pub(super) fn looks_back(&mut self, is_notified: bool, now: Instant) -> bool {
        let is_due = is_notified || now >= self.look_back_at;
        if is_due {
            self.look_back_at = now + LOOK_BACK_INTERVAL;
        }
        is_due
    }

    /// Whether the next claim skips contended rows.
    pub(super) const fn avoids_contention(&self) -> bool {
        self.detour.skip() > 0 || self.tail_detour.skip() > 0
    }

    /// Advances past a claim, and returns whether all due rows have been scanned.
    pub fn saw(&mut self, window: &Window, was_filled: bool, took: Duration, now: Instant) -> bool {
        let had_backlog = self.has_backlog();

        if self.from.is_none() || now - self.took_over_at >= MAX_REWIND_INTERVAL {
            self.took_over_at = now;
        }
        if window.expired > 0 {
            self.take_over_until = now + TAKE_OVER_FOR;
        }

        let at_end = self.advance(window, was_filled);
        if let Some(catch_up) = &mut self.catching_up {
            catch_up.took += took;
            if at_end || !self.detour.is_active() && catch_up.to.is_none_or(|to| self.from >= Some(to)) {
                let interval = (catch_up.took * REWIND_SHARE).clamp(REWIND_INTERVAL, MAX_REWIND_INTERVAL);
                self.rewind_at = now + interval.max(catch_up.interval_for_skips);
                if catch_up.to_tail {
                    self.from = self.tail;
                }
                self.catching_up = None;
            }
        }

        if self.has_backlog() {
            self.backlog_since.get_or_insert(now);
        } else {
            self.backlog_since = None;
        }
        self.window = self.next_window(window, was_filled, had_backlog, now);
        at_end
    }

    /// Returns whether all due rows have been scanned.
    fn advance(&mut self, window: &Window, was_filled: bool) -> bool {
        let batch = self.min_window;
        if window.ended && !self.detour.is_active() && !self.tail_detour.is_active() {
            self.from = Some(window.reached);
            self.tail = Some(window.tail);
            return true;
        }
        let continues = was_filled && !window.ended;
        let tail = self.tail_detour.place(self.tail, window.tail, window.lost_of_tail, continues, batch);
        let is_over = window.reached == window.tail;
        self.from = if is_over && !self.detour.is_active() {
            // Without a backlog, the position follows the tail.
            Some(tail)
        } else {
            Some(self.detour.place(self.from, window.reached, window.lost_of_backlog, was_filled && !is_over, batch))
        };
        self.tail = Some(tail);
        false
    }

    fn next_window(&self, seen: &Window, was_filled: bool, had_backlog: bool, now: Instant) -> u32 {
        let backlog_is_blocked = had_backlog && was_filled && seen.waiting > self.window / 2;
        let favours_tail = backlog_is_blocked && self.backlog_since.is_none_or(|since| now - since < DEPRIORITIZE_FOR);
        let found_enough = was_filled && (favours_tail || !backlog_is_blocked);
        let min = if favours_tail { self.min_window.div_ceil(4) } else { self.min_window };
        // A backlog that has priority may make claims expensive, but briefly.
        let max_aggregates = if backlog_is_blocked && !favours_tail { 4 * MAX_AGGREGATES } else { MAX_AGGREGATES };
        // Shrink the window if the batch filled, or needed too many index lookups. Grow it if heads are rare.
        let window = if found_enough || seen.aggregates > max_aggregates {
            self.window / 2
        } else if seen.ended || seen.aggregates > max_aggregates / 2 {
            self.window
        } else {
            self.window.saturating_mul(2)
        };
        window.clamp(min, MAX_WINDOW.max(self.min_window))
    }

    /// Whether the position is behind the tail.
    pub(super) fn has_backlog(&self) -> bool {
        self.from.is_none() || self.from != self.tail
    }
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn at(seconds: i64) -> Position {
        Position::new(DateTime::from_timestamp(seconds, 0).unwrap(), 7)
    }

    /// A scan that got to `reached` in a backlog and saw 10 aggregates; there is more behind it.
    fn saw(reached: i64) -> Window {
        Window {
            reached: at(reached),
            tail: at(1_000),
            ended: false,
            aggregates: 10,
            waiting: 0,
            excepted: 0,
            lost_of_backlog: 0,
            lost_of_tail: 0,
            expired: 0,
        }
    }

    /// A scan that got to the end.
    fn ended(reached: i64) -> Window {
        Window { tail: at(reached), ended: true, ..saw(reached) }
    }

    #[test]
    fn a_claim_resumes_where_the_last_stopped() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        assert_eq!(cursor.next(now), Look::from_the_front(100));
        cursor.saw(&saw(1), true, MS, now);
        assert_eq!(cursor.next(now), Look::after(&saw(1), 100));
        cursor.saw(&saw(2), true, MS, now);
        assert_eq!(cursor.next(now), Look::after(&saw(2), 100));
    }

    #[test]
    fn it_rewinds_after_a_second() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&ended(1), false, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL - MS).from, Some(at(1)));
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, None);
        assert_eq!(cursor.next(now + REWIND_INTERVAL + MS).from, None, "until a claim was made there");
    }

    #[test]
    fn a_catch_up_ends_at_the_previous_position() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&saw(5), true, MS, now);
        let rewound = now + REWIND_INTERVAL;
        assert_eq!(cursor.next(rewound).from, None);
        cursor.saw(&saw(3), true, MS, rewound);
        let late = rewound + 5 * REWIND_INTERVAL;
        assert_eq!(cursor.next(late).from, Some(at(3)), "it is not interrupted, however long it takes");
        cursor.saw(&saw(4), true, MS, late);
        assert_eq!(cursor.next(late).from, Some(at(4)));
        cursor.saw(&saw(5), true, MS, late);
        assert_eq!(cursor.next(late + REWIND_INTERVAL - MS).from, Some(at(5)));
        assert_eq!(cursor.next(late + REWIND_INTERVAL).from, None);
    }

    #[test]
    fn a_catch_up_ends_with_the_due_rows() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&saw(5), true, MS, now);
        cursor.rewind();
        cursor.saw(&ended(3), false, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, None);
    }

    #[test]
    fn rewinds_take_a_tenth_of_the_time() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&saw(5), true, 100 * MS, now);
        assert_eq!(cursor.next(now + 1_000 * MS).from, None);
        cursor.saw(&saw(3), true, 150 * MS, now);
        cursor.saw(&saw(6), true, 200 * MS, now);
        assert_eq!(cursor.next(now + 3_499 * MS).from, Some(at(6)), "150 and 200 ms, ten times");
        assert_eq!(cursor.next(now + 3_500 * MS).from, None);
        // what comes behind it is not counted
        cursor.saw(&ended(9), false, MS, now);
        cursor.saw(&saw(10), true, 900 * MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, None);
    }

    #[test]
    fn rewinds_are_at_most_ten_seconds_apart() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&ended(5), false, 60_000 * MS, now);
        assert_eq!(cursor.next(now + 9_999 * MS).from, Some(at(5)));
        assert_eq!(cursor.next(now + 10_000 * MS).from, None);
    }

    #[test]
    fn the_first_scan_needs_no_catch_up() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&saw(1), true, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL - MS).from, Some(at(1)));
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, None);
    }

    #[test]
    fn a_requested_rewind_starts_immediately() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&ended(9), false, MS, now);
        cursor.rewind();
        assert_eq!(cursor.next(now).from, None);
        cursor.saw(&saw(8), true, MS, now);
        assert_eq!(cursor.next(now + 9 * REWIND_INTERVAL).from, Some(at(8)), "still catching up");
        cursor.saw(&saw(9), true, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, None);
    }

    /// The tail was scanned all the while; so was what came after `to`.
    #[test]
    fn without_a_backlog_it_resumes_at_the_tail() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&ended(9), false, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL), Look { tail: Some(at(9)), ..Look::from_the_front(100) });
        cursor.saw(&Window { tail: at(20), ..saw(8) }, true, MS, now);
        assert_eq!(cursor.next(now), Look::after(&Window { tail: at(20), ..saw(8) }, 100));
        cursor.saw(&Window { tail: at(30), ..saw(12) }, true, MS, now);
        assert_eq!(cursor.next(now), Look::after(&ended(30), 100));
    }

    #[test]
    fn with_a_backlog_it_resumes_there() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&saw(9), true, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, None);
        cursor.saw(&saw(8), true, MS, now);
        cursor.saw(&saw(12), true, MS, now);
        assert_eq!(cursor.next(now).from, Some(at(12)));
    }

    /// One that lost a quarter of a batch in the backlog.
    fn collided(reached: i64) -> Window {
        Window { lost_of_backlog: 25, ..saw(reached) }
    }

    #[test]
    fn a_collision_skips_further_each_time() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&Window { lost_of_backlog: 24, lost_of_tail: 24, ..saw(1) }, false, MS, now);
        assert!(!cursor.avoids_contention());
        let mut skips = Vec::new();
        for reached in 2..402 {
            cursor.saw(&collided(reached), false, MS, now);
            let look = cursor.next(now);
            assert_eq!((look.from, look.tail_skip), (Some(at(reached)), 0));
            assert!(cursor.avoids_contention());
            skips.push(look.skip);
        }
        assert_eq!(skips[0], 100);
        assert!(skips[1] <= 200 && skips[2] <= 400 && skips[3] <= 800);
        assert!(skips.iter().all(|skip| (100..=6_400).contains(skip) && skip % 100 == 0));
        assert!(skips.iter().any(|skip| *skip > 3_200));
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&Window { lost_of_tail: 25, ..saw(1) }, false, MS, now);
        assert_eq!((cursor.next(now).skip, cursor.next(now).tail_skip), (0, 100));
    }

    #[test]
    fn a_detour_returns_to_its_start() {
        let now = Instant::now();
        let detoured = || {
            let mut cursor = Cursor::new(100, now);
            cursor.saw(&collided(1), false, MS, now);
            cursor.saw(&saw(50), true, MS, now);
            assert_eq!((cursor.next(now).from, cursor.next(now).skip), (Some(at(50)), 0));
            cursor
        };
        let mut cursor = detoured();
        for reached in 51..113 {
            cursor.saw(&saw(reached), true, MS, now);
            assert_eq!(cursor.next(now).from, Some(at(reached)));
        }
        cursor.saw(&saw(113), true, MS, now);
        assert_eq!(cursor.next(now).from, Some(at(1)));
        cursor.saw(&saw(2), true, MS, now);
        assert_eq!(cursor.next(now).from, Some(at(2)), "it is at home");
        let mut cursor = detoured();
        cursor.saw(&saw(51), false, MS, now);
        assert_eq!(cursor.next(now).from, Some(at(1)));
        let mut cursor = detoured();
        assert!(!cursor.saw(&ended(60), true, MS, now), "not everything was looked at");
        assert_eq!((cursor.next(now).from, cursor.next(now).tail), (Some(at(1)), Some(at(60))));
        assert!(cursor.saw(&ended(61), false, MS, now));
        assert_eq!(cursor.next(now).from, Some(at(61)));
    }

    #[test]
    fn the_position_follows_a_detour_at_the_tail() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&ended(1), false, MS, now);
        let at_tail = |reached, lost_of_tail| Window { tail: at(reached), lost_of_tail, ..saw(reached) };
        cursor.saw(&at_tail(2, 100), false, MS, now);
        assert!(cursor.avoids_contention());
        let look = cursor.next(now);
        assert_eq!((look.from, look.tail, look.skip, look.tail_skip), (Some(at(2)), Some(at(2)), 0, 100));
        cursor.saw(&at_tail(9, 0), true, MS, now);
        assert_eq!((cursor.next(now).from, cursor.next(now).tail), (Some(at(9)), Some(at(9))));
        cursor.saw(&at_tail(12, 0), false, MS, now);
        assert_eq!((cursor.next(now).from, cursor.next(now).tail), (Some(at(2)), Some(at(2))));
    }

    #[test]
    fn a_rewind_ends_a_detour() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&collided(3), false, MS, now);
        cursor.saw(&saw(50), true, MS, now);
        cursor.rewind();
        assert_eq!((cursor.next(now).from, cursor.next(now).skip), (None, 0));
        cursor.saw(&saw(2), true, MS, now);
        cursor.saw(&saw(4), true, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, None, "it was over at 3");
    }

    #[test]
    fn a_catch_up_does_not_end_on_a_detour() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&saw(9), true, MS, now);
        cursor.rewind();
        cursor.saw(&collided(2), false, MS, now);
        cursor.saw(&saw(20), true, MS, now);
        cursor.saw(&saw(21), false, MS, now);
        assert_eq!(cursor.next(now + REWIND_INTERVAL).from, Some(at(2)));
    }

    #[test]
    fn a_complete_scan_needs_no_detour() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        assert!(cursor.saw(&Window { lost_of_backlog: 100, lost_of_tail: 100, ..ended(9) }, false, MS, now));
        assert!(!cursor.avoids_contention());
        assert_eq!((cursor.next(now).from, cursor.next(now).tail), (Some(at(9)), Some(at(9))));
    }

    /// Window sizes after each scan.
    fn windows(min_window: u32, scans: &[(bool, Window)]) -> Vec<u32> {
        let now = Instant::now();
        let mut cursor = Cursor::new(min_window, now);
        scans
            .iter()
            .map(|(was_filled, window)| {
                cursor.saw(window, *was_filled, MS, now);
                cursor.next(now).window
            })
            .collect()
    }

    #[test]
    fn the_window_follows_the_share_of_heads() {
        let few = || (false, saw(1));
        let filled = || (true, saw(1));
        let scans = [few(), few(), few(), few(), few(), filled(), filled(), filled(), filled(), filled()];
        assert_eq!(windows(100, &scans), [200, 400, 800, 1_000, 1_000, 500, 250, 125, 100, 100]);
    }

    #[test]
    fn the_window_limits_the_aggregates() {
        let of = |aggregates| (false, Window { aggregates, ..saw(1) });
        let scans = [of(125), of(126), of(250), of(251), of(125), of(126)];
        assert_eq!(windows(100, &scans), [200, 200, 200, 100, 200, 200]);
    }

    #[test]
    fn a_blocked_backlog_yields_to_the_tail() {
        // and not for longer than a second: `windows` takes no time
        let waiting = |was_filled, waiting| (was_filled, Window { waiting, ..saw(1) });
        let scans = [waiting(true, 100), waiting(true, 100), waiting(true, 26), waiting(true, 0), waiting(false, 100)];
        assert_eq!(windows(100, &scans), [50, 25, 25, 100, 200]);
        assert_eq!(windows(1, &[waiting(true, 1), waiting(true, 1)]), [1, 1]);
        // without a backlog it is the window of the tail itself
        let at_the_tail = Window { waiting: 100, tail: at(1), ..saw(1) };
        assert_eq!(windows(100, &[(true, at_the_tail), (true, at_the_tail)]), [50, 100]);
    }

    #[test]
    fn a_blocked_backlog_gets_priority_after_a_second() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        let mut window = |after: Duration, aggregates| {
            cursor.saw(&Window { waiting: 1_000, aggregates, ..saw(1) }, true, MS, now + after);
            cursor.next(now).window
        };
        assert_eq!([Duration::ZERO, DEPRIORITIZE_FOR / 2].map(|after| window(after, 10)), [50, 25]);
        let seen = [10, 10, 251, 501, 1_001, 500].map(|aggregates| window(DEPRIORITIZE_FOR, aggregates));
        assert_eq!(seen, [100, 200, 400, 400, 200, 400]);
        cursor.saw(&ended(9), false, MS, now + DEPRIORITIZE_FOR);
        let rewound = now + DEPRIORITIZE_FOR + REWIND_INTERVAL;
        assert_eq!(cursor.next(rewound).from, None);
        for _ in 0..4 {
            cursor.saw(&Window { waiting: 1_000, ..saw(1) }, true, MS, rewound);
        }
        assert_eq!(cursor.next(rewound).window, 25, "another backlog");
    }

    #[test]
    fn expired_leases_are_searched_periodically() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        assert!(cursor.next(now).takes_over);
        cursor.saw(&ended(100), false, MS, now);
        let rewound = now + REWIND_INTERVAL;
        let look = cursor.next(rewound);
        assert!(look.takes_over && look.from.is_none());
        cursor.saw(&Window { tail: at(100), ..saw(1) }, true, MS, rewound);
        let late = rewound + MAX_REWIND_INTERVAL;
        assert!(!cursor.next(late - MS).takes_over);
        assert!(cursor.next(late).takes_over);
        cursor.saw(&Window { tail: at(100), ..saw(2) }, true, MS, late);
        assert!(!cursor.next(late + MS).takes_over);
    }

    #[test]
    fn an_expired_lease_keeps_the_search_going() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        cursor.saw(&Window { expired: 1, ..ended(100) }, false, MS, now);
        let found = now + REWIND_INTERVAL / 2;
        assert!(cursor.next(found).takes_over && cursor.next(found).from.is_some());
        cursor.saw(&Window { expired: 1, ..ended(100) }, false, MS, found);
        // a scan from the front comes in between, and is over at once
        let rewound = now + REWIND_INTERVAL;
        assert_eq!(cursor.next(rewound).from, None);
        cursor.saw(&ended(100), false, MS, rewound);
        assert!(cursor.next(found + TAKE_OVER_FOR - MS).takes_over);
        assert!(!cursor.next(found + TAKE_OVER_FOR).takes_over);
    }

    #[test]
    fn the_tail_window_is_small_beside_a_backlog() {
        let now = Instant::now();
        let mut cursor = Cursor::new(100, now);
        assert_eq!(cursor.next(now).tail_window, 100);
        cursor.saw(&saw(1), false, MS, now);
        assert_eq!((cursor.next(now).window, cursor.next(now).tail_window), (200, 100));
        cursor.saw(&Window { tail: at(2), ..saw(2) }, false, MS, now);
        assert_eq!((cursor.next(now).window, cursor.next(now).tail_window), (400, 400));
    }

    #[test]
    fn the_window_stays_at_the_end() {
        assert_eq!(windows(100, &[(false, saw(1)), (false, ended(2)), (false, ended(3))]), [200, 200, 200]);
    }

    #[test]
    fn a_large_batch_widens_the_window() {
        assert_eq!(windows(3_000, &[(false, saw(1)), (true, saw(2))]), [3_000, 3_000]);
        assert_eq!(windows(u32::MAX, &[(false, saw(1))]), [u32::MAX]);
    }
}

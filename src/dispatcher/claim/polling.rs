//! What the scans of a claimer have found so far, and what follows from it for the next one. Pure.

/// After so many scans that found nothing the polls are further apart, and the connection goes back to the pool in between.
const REST_AFTER: u32 = 6;

/// After so many scans that found nothing it asks to be notified of new messages. Not after the first: while messages keep coming,
/// a scan now and then finds none, and producers would pay for each time it asks.
const SLEEP_AFTER: u32 = 2;

/// What the claims before the next one leave to be known.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or false whatever the others are")]
pub(super) struct Scans {
    /// Ends when nothing due is left.
    drains: bool,
    /// Scans the end of the due rows since one that found something.
    idle: u32,
    /// The last claim had seen everything: what the next one finds has come since.
    was_at_end: bool,
    /// There are new messages, and none was found yet.
    has_news: bool,
    /// Nothing was found or held since a claim at the front.
    is_barren: bool,
    /// Aggregate types that the last claim passed over.
    excepted: Vec<String>,
}

/// One claim, as far as it matters for the next.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or false whatever the others are")]
pub(super) struct Seen {
    /// It took rows.
    pub(super) found: bool,
    /// It has seen the last due row.
    pub(super) at_end: bool,
    /// It scanned from the front on.
    pub(super) from_front: bool,
    /// The dispatcher held no other row meanwhile.
    pub(super) nothing_held: bool,
}

/// What to do before the next claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Nothing: there is more.
    Scan,
    /// Go back to the front.
    Rewind,
    /// Let those continue who finish what is in front of the rows that were seen.
    Pause,
    /// Wait for news, or for the poll.
    Wait {
        /// How many scans in a row have found nothing.
        idle: u32,
        /// Ask to be notified of new messages. If that can be had, scan once more before waiting: one may have come meanwhile.
        asks: bool,
        /// Give the connection back to the pool.
        rests: bool,
    },
    /// Nothing due is left.
    End,
}

impl Scans {
    pub(super) const fn new(drains: bool) -> Self {
        Self { drains, idle: 0, was_at_end: false, has_news: false, is_barren: false, excepted: Vec::new() }
    }

    /// Notes which aggregate types the next claim passes over. Whether rows that the last one passed over lie behind it.
    pub(super) fn except(&mut self, types: &[String]) -> bool {
        let is_behind = self.excepted.iter().any(|aggregate_type| !types.contains(aggregate_type));
        self.excepted = types.to_vec();
        is_behind
    }

    /// Whether what this claim took may have been committed late: behind rows that were seen before it was there.
    pub(super) const fn may_be_late(&self, seen: Seen) -> bool {
        seen.found && (self.was_at_end || seen.from_front)
    }

    /// Takes in what a claim has seen.
    pub(super) fn next(&mut self, seen: Seen) -> Next {
        let Seen { found, at_end, from_front, nothing_held } = seen;
        let is_idle = !found && nothing_held && self.excepted.is_empty();
        self.was_at_end = at_end;
        self.is_barren = is_idle && (self.is_barren || from_front);
        self.has_news &= !found;
        self.idle = if found { 0 } else { self.idle + u32::from(at_end) };
        if !at_end {
            return if found { Next::Scan } else { Next::Pause };
        }
        if self.drains && is_idle {
            // only scans from the front can show it
            return if self.is_barren { Next::End } else { Next::Rewind };
        }
        if std::mem::take(&mut self.has_news) {
            // Others took it, or the transaction was long, and what it wrote is behind the position. If others take it
            // all, producers must not pay for this one to ask again at once.
            self.idle = 0;
            return Next::Rewind;
        }
        Next::Wait { idle: self.idle, asks: self.idle >= SLEEP_AFTER, rests: self.idle >= REST_AFTER }
    }

    /// A wait was ended by news of messages.
    pub(super) const fn got_news(&mut self) {
        self.has_news = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: Seen = Seen { found: true, at_end: false, from_front: false, nothing_held: false };
    const NOTHING: Seen = Seen { found: false, at_end: true, from_front: false, nothing_held: true };
    const NOTHING_AT_ALL: Seen = Seen { from_front: true, ..NOTHING };

    const fn wait(idle: u32) -> Next {
        Next::Wait { idle, asks: idle >= 2, rests: idle >= 6 }
    }

    #[test]
    fn while_there_are_rows_it_continues_and_where_all_of_them_wait_it_lets_others_finish() {
        let mut scans = Scans::new(false);
        assert_eq!(scans.next(ROWS), Next::Scan);
        assert_eq!(scans.next(Seen { found: false, ..ROWS }), Next::Pause);
        assert_eq!(scans.next(Seen { at_end: true, ..ROWS }), wait(0));
    }

    #[test]
    fn at_the_end_it_waits_asks_to_be_notified_after_two_scans_and_rests_after_six() {
        let mut scans = Scans::new(false);
        for idle in 1..=7 {
            assert_eq!(scans.next(NOTHING), wait(idle));
        }
        assert_eq!(scans.next(Seen { at_end: true, ..ROWS }), wait(0), "what is found begins it anew");
        assert_eq!(scans.next(NOTHING), wait(1));
    }

    #[test]
    fn news_of_which_nothing_is_found_send_it_to_the_front_once() {
        let mut scans = Scans::new(false);
        assert_eq!([scans.next(NOTHING), scans.next(NOTHING)], [wait(1), wait(2)]);
        scans.got_news();
        assert_eq!(scans.next(NOTHING), Next::Rewind);
        assert_eq!(scans.next(NOTHING_AT_ALL), wait(1));
        scans.got_news();
        assert_eq!(scans.next(Seen { at_end: true, ..ROWS }), wait(0), "found");
    }

    #[test]
    fn a_drain_ends_only_after_a_scan_from_the_front_that_found_nothing_while_nothing_was_held_or_passed_over() {
        let mut scans = Scans::new(true);
        assert_eq!(scans.next(NOTHING), Next::Rewind);
        assert_eq!(scans.next(Seen { nothing_held: false, ..NOTHING_AT_ALL }), wait(2), "what is held may come back");
        assert!(!scans.except(&["order".to_owned()]));
        assert_eq!(scans.next(NOTHING_AT_ALL), wait(3), "a queue is down");
        assert!(scans.except(&[]));
        assert_eq!(scans.next(Seen { at_end: false, ..NOTHING_AT_ALL }), Next::Pause);
        assert_eq!(scans.next(NOTHING), Next::End, "begun at the front, and empty ever since");
    }

    #[test]
    fn what_a_claim_passed_over_lies_behind_the_next_one_only_if_that_takes_it() {
        let mut scans = Scans::new(false);
        let [order, payment] = ["order", "payment"].map(str::to_owned);
        assert!(!scans.except(&[order.clone(), payment.clone()]));
        assert!(scans.except(std::slice::from_ref(&order)));
        assert!(!scans.except(&[order, payment]));
    }

    #[test]
    fn what_is_found_at_the_front_or_after_the_end_may_have_been_committed_late() {
        let mut scans = Scans::new(false);
        assert!(!scans.may_be_late(ROWS));
        assert!(scans.may_be_late(Seen { from_front: true, ..ROWS }));
        scans.next(NOTHING);
        assert!(scans.may_be_late(ROWS));
        assert!(!scans.may_be_late(NOTHING));
        scans.next(ROWS);
        assert!(!scans.may_be_late(ROWS));
    }
}

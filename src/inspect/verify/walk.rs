//! The walk: messages pass from the newest to the oldest. Each is compared with the later message
//! of its aggregate that was sent first, so every overtaken message is found exactly once.

use std::collections::HashMap;
use std::num::NonZeroI32;

use crate::message::MessageId;

/// Most aggregates that are remembered at once, in about 70 MB. If there are more, the table is read in several parts.
const MOST_AGGREGATES: usize = 900_000;

/// A message, as far as order is concerned.
#[derive(Clone, Copy, Debug)]
pub(super) struct Passing {
    pub(super) id: MessageId,
    /// Stands for the aggregate.
    pub(super) aggregate: i64,
    /// The broker accepted it.
    pub(super) is_sent: bool,
    /// It is neither sent, nor skipped, nor on its way.
    pub(super) is_waiting: bool,
    /// The broker's sequence number, if it is a number.
    pub(super) sequence: Option<u128>,
    /// Stands for the queue, if that is recorded.
    pub(super) queue: Option<NonZeroI32>,
    /// The time of its first claim, in microseconds.
    pub(super) first_tried: Option<i64>,
}

/// Two messages of one aggregate that seem out of order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Suspects {
    pub(super) earlier: MessageId,
    pub(super) later: MessageId,
    /// Both were sent, and the later one has the lower sequence number.
    pub(super) is_lower: bool,
}

/// What has to be confirmed in the database.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    pub(super) suspects: Vec<Suspects>,
    /// For each aggregate, the two messages around its last change of queue.
    pub(super) queue_changes: Vec<(MessageId, MessageId)>,
}

/// The sent messages of an aggregate that have passed. An id of 0 is none.
#[derive(Clone, Copy, Debug, Default)]
#[repr(Rust, packed(8))] // the alignment of u128 would add a quarter to the map
struct Later {
    /// The lowest sequence number in the current queue.
    sequence: u128,
    sequence_id: MessageId,
    /// The earliest first claim.
    first_tried: i64,
    first_tried_id: MessageId,
    /// The queue of the nearest message.
    queue: Option<NonZeroI32>,
    queue_id: MessageId,
    has_changed_queue: bool,
}

impl Later {
    fn compare(&mut self, message: Passing, found: &mut Candidates) {
        let Passing { id, is_waiting, sequence, queue, first_tried, .. } = message;

        if is_waiting {
            if self.first_tried_id > 0 {
                found.suspects.push(Suspects { earlier: id, later: self.first_tried_id, is_lower: false });
            }
            return;
        }

        if queue.is_some() {
            if self.queue.is_some() && self.queue != queue {
                if !self.has_changed_queue {
                    found.queue_changes.push((id, self.queue_id));
                }
                (self.has_changed_queue, self.sequence_id) = (true, 0);
            }
            (self.queue, self.queue_id) = (queue, id);
        }

        let is_lower = self.sequence_id > 0 && sequence > Some(self.sequence);
        if is_lower {
            found.suspects.push(Suspects { earlier: id, later: self.sequence_id, is_lower });
        } else if self.first_tried_id > 0 && first_tried > Some(self.first_tried) {
            found.suspects.push(Suspects { earlier: id, later: self.first_tried_id, is_lower });
        }

        // where a recorded queue ends, the sequence numbers may be those of another destination
        let is_boundary = queue.is_none() && self.queue.take().is_some();
        if let Some(sequence) = sequence.filter(|_| !is_lower || is_boundary) {
            (self.sequence, self.sequence_id) = (sequence, id);
        }
        let first_tried = first_tried.unwrap_or(i64::MAX);
        if self.first_tried_id == 0 || first_tried <= self.first_tried {
            (self.first_tried, self.first_tried_id) = (first_tried, id);
        }
    }
}

#[derive(Debug)]
pub(super) struct Walk {
    most: usize,
    aggregates: HashMap<i64, Later>,
    /// Aggregates are dealt out to so many parts, each of which takes a walk of its own.
    parts: u64,
    part: u64,
    /// The message at which the number of parts was doubled, for each time.
    doubled_at: Vec<MessageId>,
}

impl Walk {
    pub(super) fn new() -> Self {
        Self::with_at_most(MOST_AGGREGATES)
    }

    fn with_at_most(most: usize) -> Self {
        Self { most, aggregates: HashMap::new(), parts: 1, part: 0, doubled_at: Vec::new() }
    }

    /// How many parts there are, and how many were walked before this one.
    pub(super) const fn parts(&self) -> (u64, u64) {
        (self.parts, self.part)
    }

    /// Begins at the newest message again, with the aggregates of the next part; `false` if there is none.
    pub(super) fn again(&mut self) -> bool {
        self.aggregates.clear();
        self.part += 1;
        self.part < self.parts
    }

    /// Compares a message with the later ones of its aggregate.
    pub(super) fn pass(&mut self, message: Passing, found: &mut Candidates) {
        let Passing { id, aggregate, is_sent, is_waiting, .. } = message;
        if !(is_sent || is_waiting) || !self.is_of_this_part(aggregate) {
            return;
        }
        // Until this part was split off, its aggregates were compared in the first one.
        let is_reported = self.doubled_at.get(self.part.trailing_zeros() as usize).is_some_and(|at| id >= *at);
        let reported = &mut Candidates::default();
        self.aggregates.entry(aggregate).or_default().compare(message, if is_reported { reported } else { found });
        // Only the first part finds out how many there have to be: the others are as large.
        while self.part == 0 && self.aggregates.len() > self.most {
            self.parts *= 2;
            self.doubled_at.push(id);
            let parts = self.parts;
            self.aggregates.retain(|aggregate, _| part_of(*aggregate, parts) == 0);
        }
    }

    const fn is_of_this_part(&self, aggregate: i64) -> bool {
        part_of(aggregate, self.parts) == self.part
    }
}

const fn part_of(aggregate: i64, parts: u64) -> u64 {
    aggregate as u64 % parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(id: MessageId, aggregate: i64, sequence: u128) -> Passing {
        Passing {
            id,
            aggregate,
            is_sent: true,
            is_waiting: false,
            sequence: Some(sequence),
            queue: None,
            first_tried: None,
        }
    }

    fn waiting(id: MessageId, aggregate: i64) -> Passing {
        Passing { is_sent: false, is_waiting: true, sequence: None, ..sent(id, aggregate, 0) }
    }

    /// All parts, one after the other.
    fn walk(mut walk: Walk, messages: &[Passing]) -> (u64, Vec<(MessageId, MessageId, bool)>) {
        let mut found = Candidates::default();
        loop {
            for message in messages.iter().rev() {
                walk.pass(*message, &mut found);
                assert!(walk.aggregates.len() <= walk.most);
            }
            if !walk.again() {
                let pairs = found.suspects.iter().rev().map(|found| (found.earlier, found.later, found.is_lower));
                return (walk.parts().0, pairs.collect());
            }
        }
    }

    #[test]
    fn what_is_wrong_in_an_aggregate_of_a_later_part_is_found_in_its_turn() {
        let messages = [sent(1, 0, 1), sent(2, 1, 9), sent(3, 1, 8)];
        assert_eq!(walk(Walk::with_at_most(1), &messages), (2, vec![(2, 3, true)]));
    }

    #[test]
    fn a_sequence_that_rises_within_each_aggregate_is_in_order_whatever_others_do() {
        let messages = [sent(1, 7, 10), sent(2, 8, 5), sent(3, 7, 11), sent(4, 8, u128::MAX)];
        assert_eq!(walk(Walk::new(), &messages), (1, vec![]));
    }

    #[test]
    fn one_message_out_of_place_is_found_once_with_the_next_one() {
        let high = [sent(1, 7, 1), sent(2, 7, 90), sent(3, 7, 3), sent(4, 7, 4), sent(5, 7, 5)];
        assert_eq!(walk(Walk::new(), &high).1, [(2, 3, true)]);
    }

    proptest::proptest! {
        #[test]
        fn exactly_the_overtaken_messages_are_found_in_any_number_of_parts(
            drawn in proptest::collection::vec((0..8_i64, 0..20_u128), 0..40),
            most in proptest::sample::select(vec![1, 2, 4, 8]),
        ) {
            // the walk expects parts of equal size
            let all = (0..8).map(|aggregate| (aggregate, 0)).chain(drawn);
            let messages: Vec<_> = all.zip(1..).map(|((aggregate, sequence), id)| sent(id, aggregate, sequence)).collect();
            let overtaken = messages.iter().filter(|it| {
                messages.iter().any(|later| later.aggregate == it.aggregate && later.id > it.id && later.sequence < it.sequence)
            });
            let mut found: Vec<_> = walk(Walk::with_at_most(most), &messages).1.iter().map(|pair| pair.0).collect();
            found.sort_unstable();
            assert_eq!(found, overtaken.map(|it| it.id).collect::<Vec<_>>());
        }
    }

    #[test]
    fn equal_numbers_say_nothing_about_order() {
        assert_eq!(walk(Walk::new(), &[sent(1, 7, 1), sent(2, 7, 1)]).1, []);
    }

    #[test]
    fn every_message_that_waits_in_front_of_a_sent_one_is_found_once() {
        let messages = [waiting(1, 7), waiting(2, 7), sent(3, 7, 1), sent(4, 7, 2), waiting(5, 7), waiting(6, 8)];
        assert_eq!(walk(Walk::new(), &messages).1, [(1, 3, false), (2, 3, false)]);
    }

    #[test]
    fn what_is_on_its_way_and_what_has_no_number_is_compared_with_nothing() {
        let on_its_way = Passing { is_waiting: false, ..waiting(1, 7) };
        let without = Passing { sequence: None, ..sent(3, 7, 0) };
        assert_eq!(walk(Walk::new(), &[on_its_way, sent(2, 7, 5), without, sent(4, 7, 6)]).1, []);
    }

    #[test]
    fn more_aggregates_than_may_be_remembered_are_walked_in_parts_and_nothing_is_missed() {
        let first = (0..1_000).map(|n| sent(n + 1, n, 50));
        let second = (0..1_000).map(|n| sent(n + 1_001, n, if n % 100 == 0 { 49 } else { 51 }));
        let messages: Vec<_> = first.chain(second).collect();
        let (parts, mut pairs) = walk(Walk::with_at_most(300), &messages);
        pairs.sort_unstable();
        assert_eq!((parts, pairs), (4, (0..10).map(|n| (n * 100 + 1, n * 100 + 1_001, true)).collect()));
    }
}

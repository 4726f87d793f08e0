//! What the offsets and records of a partition mean for the inbox's position in it. No I/O.
//!
//! An offset is valid only in the log that it came from, and the client knows no topic id. So a
//! cursor first reads the last stored record again. If that has changed, the log was replaced: the
//! topic was recreated, lost its end in an unclean election, or is in another cluster. If a topic has
//! no such record, and the group has lost its offsets too, nothing can tell, and that is a gap as well.

use std::ops::Range;

use super::positions::{Change, Gap, Partition, Position};
use crate::transport::kafka::group::Committed;

/// A partition's first offset, and its high watermark.
pub(super) type Log = Range<i64>;

/// The position of a partition that has none. `wanted` is the offset of `--kafka-start-at`, and
/// `siblings` are those of the topic's other partitions.
pub(super) fn first_position(
    log: &Log,
    committed: Option<Committed>,
    wanted: Option<i64>,
    siblings: Siblings,
) -> Position {
    let (next_offset, first_offset) = match (committed, siblings.have_positions) {
        (Some(Committed::Inherited(offset)), _) => return Position { next_offset: offset, ..Position::default() },
        // The inbox was restored to a time before it had a position.
        (Some(Committed::Own { first_offset, .. }), _) => (first_offset, first_offset),
        // The partition was added, so all of its records are for this inbox.
        (_, true) => (0, 0),
        (committed, false) => {
            let wanted = wanted.filter(|_| !siblings.are_inherited);
            let offset = wanted.or(committed.map(Committed::offset)).unwrap_or(log.start);
            (offset, offset)
        }
    };
    let first_offset = (!siblings.are_inherited).then_some(first_offset);
    Position { next_offset, first_offset, unread_from: log.end, ..Position::default() }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Siblings {
    pub(super) have_positions: bool,
    /// A receiver without positions began to read the topic.
    pub(super) are_inherited: bool,
}

/// Whether the log is the one that the position came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    Verified,
    Likely,
    /// The group has no offset, and brokers delete a topic's offsets with it.
    Doubtful,
    /// The client is at the wrong offset, so this cursor takes nothing more.
    Lost,
}

#[derive(Debug)]
pub(super) struct Cursor {
    /// What the inbox has.
    stored: Position,
    position: Position,
    gap: Option<Gap>,
    trust: Trust,
    /// The lowest offset that the client can deliver next.
    expected: i64,
}

impl Cursor {
    pub(super) fn new(stored: Position, committed: Option<Committed>) -> Self {
        let mut position = Position { is_committed: stored.is_committed || committed.is_some(), ..stored };
        if let Some(Committed::Inherited(offset)) = committed.filter(|it| it.offset() > stored.next_offset) {
            // After a rollback, a receiver without positions may have stored these long ago.
            position.unread_from = position.unread_from.max(offset);
        }
        let trust = if committed.is_some() { Trust::Likely } else { Trust::Doubtful };
        // Without a last record, it looks for one. The offset before may be a transaction's marker.
        let expected = stored.last_offset.unwrap_or((stored.next_offset - 2).max(0));
        Self { stored, position, gap: None, trust, expected }
    }

    /// Where the client must start.
    pub(super) const fn start(&self) -> i64 {
        self.expected
    }

    pub(super) const fn stored(&self) -> &Position {
        &self.stored
    }

    pub(super) fn is_lost(&self) -> bool {
        self.trust == Trust::Lost
    }

    /// Whether the stored position can be taken for one in this log.
    pub(super) const fn is_trusted(&self) -> bool {
        matches!(self.trust, Trust::Verified | Trust::Likely)
    }

    /// Whether it still looks for a record before its position, to compare later.
    pub(super) const fn lacks_last_record(&self) -> bool {
        self.position.last_offset.is_none() && self.position.next_offset > 0
    }

    /// The group has accepted the stored position as its offset.
    pub(super) const fn set_committed(&mut self) {
        self.position.is_committed = true;
    }

    /// Whether no record at this offset can have been received before.
    pub(super) const fn is_unread(&self, offset: i64) -> bool {
        offset >= self.position.unread_from
    }

    /// Takes the client's next record. Returns whether the inbox must store it. `log` is called only
    /// if offsets are missing or wrong.
    pub(super) fn read<E>(
        &mut self,
        offset: i64,
        checksum: i64,
        log: &mut impl FnMut() -> Result<Log, E>,
    ) -> Result<bool, E> {
        if offset < self.expected {
            // The client starts again if its offset is out of range. A second look confirms the cause.
            match self.trust {
                Trust::Likely | Trust::Doubtful => self.replace(&log()?),
                Trust::Verified | Trust::Lost => self.trust = Trust::Lost,
            }
        }

        self.reach(offset, log)?;
        let is_changed = self.position.last_offset == Some(offset) && self.position.last_checksum != Some(checksum);
        if is_changed && !self.is_lost() {
            self.replace(&log()?);
        }
        if self.is_lost() {
            return Ok(false);
        }

        let is_new = offset >= self.position.next_offset;
        self.position.next_offset = self.position.next_offset.max(offset + 1);
        (self.position.last_offset, self.position.last_checksum) = (Some(offset), Some(checksum));
        (self.trust, self.expected) = (Trust::Verified, offset + 1);
        Ok(is_new)
    }

    /// The client has delivered every record below `offset`.
    pub(super) fn reach<E>(&mut self, offset: i64, log: &mut impl FnMut() -> Result<Log, E>) -> Result<(), E> {
        // Compaction can delete the last record, but leaves the group's offset.
        if self.trust == Trust::Doubtful && self.position.last_offset.is_some_and(|last| last < offset) {
            let log = log()?;
            if self.position.can_be_compared(&log) {
                self.replace(&log);
            }
        }
        if offset > self.position.next_offset && !self.is_lost() {
            // Compaction and transactions leave holes too, but not below the start of the log.
            self.expire(log()?.start.min(offset));
            (self.position.next_offset, self.trust) = (offset, Trust::Verified);
        }
        Ok(())
    }

    /// Concludes what no record will show. `is_topic_compared` says that some partition of the topic has
    /// a record to compare, and so would report a recreation.
    pub(super) fn survey(&mut self, log: &Log, is_topic_compared: bool) {
        let from_offset = self.position.next_offset;
        if self.trust == Trust::Doubtful {
            if log.end < from_offset {
                self.replace(log);
            } else if !self.position.can_be_compared(log) {
                self.trust = Trust::Likely;
                // Records that have expired are a gap anyway.
                if std::mem::take(&mut self.position.is_committed) && !is_topic_compared && log.start <= from_offset {
                    self.gap = Some(Gap::Unconfirmed { from_offset });
                }
            }
        }
        if log.is_empty() && !self.is_lost() {
            self.expire(log.start);
        }
        if self.lacks_last_record() && self.position.next_offset <= log.start && !self.is_lost() {
            // A deleted record never returns, so one at its offset would be in another log.
            self.position.last_offset = Some(self.position.next_offset - 1);
        }
    }

    fn expire(&mut self, below: i64) {
        let (from_offset, offsets) = (self.position.next_offset, below - self.position.next_offset);
        if offsets > 0 {
            self.position.next_offset = below;
            self.gap = Some(match self.gap {
                Some(Gap::Expired { from_offset, offsets: earlier }) => {
                    Gap::Expired { from_offset, offsets: earlier + offsets }
                }
                _ => Gap::Expired { from_offset, offsets },
            });
        }
    }

    /// The next member reads the new log from its beginning.
    fn replace(&mut self, log: &Log) {
        self.gap = Some(Gap::Replaced { from_offset: self.position.next_offset });
        let first_offset = self.position.first_offset.map(|_| log.start);
        self.position = Position { next_offset: log.start, first_offset, unread_from: log.end, ..Position::default() };
        self.trust = Trust::Lost;
    }

    pub(super) fn has_change(&self) -> bool {
        self.position != self.stored || self.gap.is_some()
    }

    /// The caller must store it, or drop the cursor.
    pub(super) fn take_change(&mut self, partition: &Partition) -> Option<Change> {
        self.has_change().then(|| Change {
            partition: partition.clone(),
            before: Some(std::mem::replace(&mut self.stored, self.position)),
            after: self.position,
            gap: self.gap.take(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: i64 = 77;

    /// The inbox has the offsets up to 4. Returns those that it stores next, its position, and its gap.
    fn read(has_offset: bool, log: &Log, records: &[(i64, i64)]) -> (Vec<i64>, i64, Option<Gap>) {
        let stored =
            Position { next_offset: 5, last_offset: Some(4), last_checksum: Some(LAST), ..Position::default() };
        let mut cursor = Cursor::new(stored, has_offset.then_some(Committed::Other(5)));
        cursor.survey(log, false);
        let mut log = || Ok::<_, ()>(log.clone());
        let new = records.iter().filter(|(offset, checksum)| cursor.read(*offset, *checksum, &mut log).unwrap());
        (new.map(|(offset, _)| *offset).collect(), cursor.position.next_offset, cursor.gap)
    }

    const REPLACED: (Vec<i64>, i64, Option<Gap>) = (Vec::new(), 0, Some(Gap::Replaced { from_offset: 5 }));

    #[test]
    fn the_same_log_continues() {
        for has_offset in [false, true] {
            assert_eq!(read(has_offset, &(0..8), &[(4, LAST), (5, 0), (7, 0)]), (vec![5, 7], 8, None));
            assert_eq!(read(has_offset, &(5..6), &[(5, 0)]), (vec![5], 6, None));
        }
    }

    #[test]
    fn another_last_record_is_another_log() {
        assert_eq!(read(true, &(0..6), &[(4, 0), (5, 0)]), REPLACED);
    }

    #[test]
    fn a_shorter_log_is_another_log() {
        assert_eq!(read(true, &(0..2), &[(0, 0), (1, 0)]), REPLACED);
        assert_eq!(read(false, &(0..0), &[]), REPLACED);
    }

    #[test]
    fn the_groups_offset_tells_compaction_from_recreation() {
        assert_eq!(read(true, &(0..6), &[(5, 0)]), (vec![5], 6, None));
        assert_eq!(read(false, &(0..6), &[(5, 0)]), REPLACED);
    }

    #[test]
    fn only_offsets_below_the_log_have_expired() {
        let gap = Some(Gap::Expired { from_offset: 5, offsets: 2 });
        assert_eq!(read(false, &(7..10), &[(9, 0)]), (vec![9], 10, gap));
        assert_eq!(read(true, &(7..7), &[]), (vec![], 7, gap));
    }

    #[test]
    fn a_lost_offset_is_a_gap_only_if_nothing_can_be_compared() {
        let gap = |is_committed, is_topic_compared| {
            let mut cursor = Cursor::new(Position { is_committed, ..Position::default() }, None);
            cursor.survey(&(0..0), is_topic_compared);
            cursor.gap
        };
        assert_eq!(gap(true, false), Some(Gap::Unconfirmed { from_offset: 0 }));
        assert_eq!(gap(true, true), None);
        assert_eq!(gap(false, false), None);
    }

    #[test]
    fn a_client_that_goes_back_stores_nothing() {
        assert_eq!(read(true, &(0..6), &[(4, LAST), (0, 0), (5, 0)]), (vec![], 5, None));
    }
}

//! The table: the messages of one aggregate, as the statements of `src/dispatcher/sql/` see and leave them.
//!
//! What no longer matters is forgotten, the attempts of a dead message for example, so that states that behave alike are one.

use super::guard::{Guard, Guards};

/// A message is its place among them.
pub(crate) const MESSAGES: usize = 3;

/// Attempts after which a failing message is dead.
pub(crate) const MAX_ATTEMPTS: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Status {
    Pending,
    Processing,
    Done,
    /// `done`, with a `skip_reason`.
    Skipped,
    Dead,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Parked {
    No,
    Yes,
    /// Still, because a finalize that insisted could not lock it. The sweep has to find it.
    Left,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Row {
    pub(crate) status: Status,
    pub(crate) attempts: u8,
    pub(crate) parked: Parked,
}

impl Row {
    pub(crate) const fn is_finished(self) -> bool {
        matches!(self.status, Status::Done | Status::Skipped)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Table {
    pub(crate) rows: [Row; MESSAGES],
    /// What is left of them if the server crashes.
    pub(crate) disk: [Row; MESSAGES],
    /// The row that a `park.sql` on its way has seen waiting, and has not locked yet.
    pub(crate) seen: Option<usize>,
}

impl Table {
    /// Every message is committed. One that is committed later, in id order, is no other than one that nobody claims yet.
    pub(crate) const fn new() -> Self {
        let rows = [Row { status: Status::Pending, attempts: 0, parked: Parked::No }; MESSAGES];
        Self { rows, disk: rows, seen: None }
    }

    /// The oldest unfinished message.
    pub(crate) fn head(&self) -> Option<usize> {
        self.rows.iter().position(|row| !row.is_finished())
    }

    /// The nearest unfinished message before this one.
    pub(crate) fn before(&self, id: usize) -> Option<Row> {
        self.rows[..id].iter().rev().copied().find(|row| !row.is_finished())
    }

    /// The next unfinished message after this one, if it is pending.
    pub(crate) fn next(&self, id: usize) -> Option<usize> {
        let next = (id + 1..MESSAGES).find(|later| !self.rows[*later].is_finished())?;
        (self.rows[next].status == Status::Pending).then_some(next)
    }

    /// `is_head` in `rules.sql`.
    pub(crate) fn is_free(&self, id: usize, guards: Guards) -> bool {
        let holds_back = |row: &Row| match row.status {
            Status::Pending | Status::Processing => guards.have(Guard::HeadCheck),
            Status::Dead => guards.have(Guard::HeadCheck) && guards.have(Guard::DeadHeadGates),
            Status::Done | Status::Skipped => false,
        };
        !self.rows[..id].iter().any(holds_back)
    }

    /// `run` in `claim.sql`: a head and its pending successors, as far as `is_unbroken` in `rules.sql` allows. A head that
    /// has failed before runs alone.
    pub(crate) fn run(&self, head: usize, guards: Guards) -> impl Iterator<Item = usize> {
        let is_pending = |id: &usize| self.rows[*id].status == Status::Pending;
        let unfinished = (head..MESSAGES).filter(|id| !self.rows[*id].is_finished());
        let unbroken = unfinished.take_while(move |id| is_pending(id) || !guards.have(Guard::UnbrokenRun));

        let most = if self.rows[head].attempts == 0 { MESSAGES } else { 1 };
        unbroken.filter(is_pending).take(most)
    }

    /// Writes another version of a row, one that is not parked. The commit waits for the disk, and so for all before it.
    pub(crate) fn write(&mut self, id: usize, status: Status, attempts: u8, guards: Guards) {
        assert!(
            !self.rows[id].is_finished(),
            "a finished message changes: a claim with an old snapshot could overtake"
        );
        self.rows[id] = Row { status, attempts, parked: Parked::No };
        self.disk = self.rows;
        if self.seen == Some(id) && guards.have(Guard::ParkComparesVersions) {
            self.seen = None;
        }
    }

    /// Makes a message ready that may be parked: `readied` in `finalize.sql`, `unpark_next.sql`, `sweep.sql`.
    pub(crate) fn ready(&mut self, id: usize, guards: Guards) {
        self.write(id, Status::Pending, self.rows[id].attempts, guards);
    }

    /// `park.sql` writes the row that it has seen.
    pub(crate) fn park(&mut self, id: usize) {
        self.seen = None;
        if self.rows[id].status == Status::Pending {
            self.rows[id].parked = Parked::Yes;
            self.disk = self.rows;
        }
    }
}

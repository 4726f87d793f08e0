//! Choices: the steps that are possible in a state.
//!
//! There is no time in it: at any moment a lease may run out, a wait be over, and a process have been frozen for long.

use super::dispatcher::{Dispatcher, Stage, Verdict};
use super::engine::{Engine, State};
use super::guard::Guard;
use super::queue::{Queue, Sent};
use super::step::Step;
use super::table::{MAX_ATTEMPTS, MESSAGES, Parked, Status, Table};

impl Engine {
    pub(crate) fn of_dispatchers(&self, state: &State, steps: &mut Vec<Step>) {
        for (by, dispatcher) in state.dispatchers.iter().enumerate() {
            Self::writes(&state.table, by, dispatcher, steps);
            if let Some(id) = dispatcher.head() {
                self.requests(by, id, steps);
            }
            steps.extend(Self::extension(&state.table, dispatcher).map(|id| Step::Extend { by, id }));
            if !dispatcher.is_idle() {
                steps.push(Step::Die { by });
            }
        }
        // if both are, it makes no difference which
        if let Some(by) = state.dispatchers.iter().position(Dispatcher::is_idle) {
            self.claims(&state.table, by, steps);
        }
        for id in (0..MESSAGES).filter(|id| state.table.rows[*id].status == Status::Processing) {
            steps.push(Step::ReleaseExpired { id });
            let is_unknown = state.dispatchers.iter().all(|dispatcher| dispatcher.held[id].is_none());
            steps.extend(is_unknown.then_some(Step::ReleaseLost { id }));
        }
    }

    /// `extend.sql`: the first unfinished message that is not the lane's own.
    fn extension(table: &Table, dispatcher: &Dispatcher) -> Option<usize> {
        let last = dispatcher.held.iter().rposition(Option::is_some)?;
        let is_own = |id: usize| dispatcher.held[id].is_some_and(|held| held.has_lease);
        let id = (0..MESSAGES).find(|id| !table.rows[*id].is_finished() && !is_own(*id))?;
        (id > last && table.rows[id].status == Status::Pending && table.rows[id].attempts == 0).then_some(id)
    }

    fn writes(table: &Table, by: usize, dispatcher: &Dispatcher, steps: &mut Vec<Step>) {
        for (id, held) in dispatcher.held.iter().enumerate() {
            let Some(Stage::Judged(verdict)) = held.map(|held| held.stage) else { continue };
            steps.push(Step::Write { by, id });
            let is_next_parked = table.next(id).is_some_and(|next| table.rows[next].parked == Parked::Yes);
            if is_next_parked && verdict == (Verdict::Done { ends_lane: true }) {
                steps.push(Step::Insist { by, id });
            }
        }
    }

    fn requests(&self, by: usize, id: usize, steps: &mut Vec<Step>) {
        steps.extend([Step::Confirmed { by, id }, Step::HandBack { by }]);
        steps.push(Step::Refused { by, id, verdict: Some(Verdict::Dead) });
        for verdict in [Some(Verdict::Backoff), Some(Verdict::Refund), None] {
            steps.extend([Step::Refused { by, id, verdict }, Step::Unanswered { by, id, verdict }]);
        }
        if !self.guards.have(Guard::ConfirmedOnly) {
            steps.push(Step::Unanswered { by, id, verdict: Some(Verdict::Done { ends_lane: true }) });
        }
    }

    pub(crate) fn claims(&self, table: &Table, by: usize, steps: &mut Vec<Step>) {
        for (id, row) in table.rows.iter().enumerate().filter(|(id, _)| table.is_free(*id, self.guards)) {
            match row.status {
                Status::Pending if row.parked == Parked::No => {
                    let longest_run = table.run(id, self.guards).count();
                    steps.extend((1..=longest_run).map(|rows| Step::Claim { by, head: id, rows }));
                    steps.extend((row.attempts == 0).then_some(Step::ClaimUntried { by, id }));
                }
                Status::Processing if row.attempts < MAX_ATTEMPTS => steps.push(Step::TakeOver { by, id }),
                _ => {}
            }
        }
    }

    pub(crate) fn of_table(&self, table: &Table, steps: &mut Vec<Step>) {
        for (id, row) in table.rows.iter().enumerate() {
            match row.status {
                Status::Processing if row.attempts == MAX_ATTEMPTS => steps.push(Step::Reap { id }),
                Status::Pending => steps.extend(self.of_pending(table, id)),
                Status::Dead => {
                    steps.push(Step::Skip { id });
                    // overtaken.sql: unless a later one was sent
                    if !table.rows[id..].iter().any(|later| later.status == Status::Done) {
                        steps.push(Step::Retry { id });
                    }
                }
                _ => {}
            }
        }
        if table.disk != table.rows {
            steps.extend([Step::Flush, Step::Restart]);
        }
        steps.extend(table.seen.map(|id| Step::Park { id }));
    }

    /// `sweep.sql` reads parked rows, `park.sql` at the others.
    fn of_pending(&self, table: &Table, id: usize) -> Option<Step> {
        if table.rows[id].parked != Parked::No {
            let is_stranded = table.head() == Some(id);
            return (is_stranded && self.guards.have(Guard::Sweep)).then_some(Step::Sweep { id });
        }
        let spares_claims = self.guards.have(Guard::NoParkingBehindClaims);
        let waits = table.before(id).is_some_and(|row| row.status != Status::Processing || !spares_claims);
        (waits && table.seen.is_none()).then_some(Step::See { id })
    }

    pub(crate) fn of_queue(queue: &Queue, steps: &mut Vec<Step>) {
        steps.extend((0..MESSAGES).filter(|id| queue.messages[*id] != Sent::Nothing).map(|id| Step::Arrive { id }));
    }
}

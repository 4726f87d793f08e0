//! Effects: what a step leaves behind.

use super::dispatcher::{Dispatcher, Held, Stage, Verdict};
use super::engine::{Engine, State};
use super::guard::Guard;
use super::promise::Promise;
use super::queue::Sent;
use super::step::Step;
use super::table::{MAX_ATTEMPTS, Parked, Status};

impl Engine {
    pub(crate) fn after(&self, before: &State, step: Step) -> State {
        let (guards, mut state) = (self.guards, before.clone());
        match step {
            Step::Claim { by, head, rows } => {
                before.table.run(head, guards).take(rows).for_each(|id| self.claim(&mut state, by, id));
            }
            Step::Extend { by, id } => {
                self.claim(&mut state, by, id);
                if before.dispatchers[by].has_failed() && guards.have(Guard::FailureCancelsExtension) {
                    state.dispatchers[by].judge(id, Some(Verdict::Refund));
                }
            }
            Step::ClaimUntried { by, id } | Step::TakeOver { by, id } => self.claim(&mut state, by, id),
            Step::Confirmed { by, id } => {
                self.arrive(&mut state, id);
                let behind = &state.dispatchers[by].held[id + 1..];
                let ends_lane = !behind.iter().flatten().any(|held| held.stage == Stage::Waits);
                state.dispatchers[by].judge(id, Some(Verdict::Done { ends_lane }));
            }
            Step::Refused { by, id, verdict } => self.fail(&mut state, by, id, verdict),
            Step::Unanswered { by, id, verdict } => {
                if !state.queue.has_accepted(id) {
                    state.queue.messages[id] = Sent::Perhaps;
                }
                self.fail(&mut state, by, id, verdict);
            }
            Step::HandBack { by } => state.dispatchers[by].hand_back(),
            Step::Write { by, id } => self.write(&mut state, by, id, false),
            Step::Insist { by, id } => self.write(&mut state, by, id, true),
            Step::Die { by } => state.dispatchers[by] = Dispatcher::default(),
            Step::Arrive { id } => self.arrive(&mut state, id),
            Step::See { id } => state.table.seen = Some(id),
            Step::Park { id } => state.table.park(id),
            Step::Sweep { id } => state.table.ready(id, guards),
            Step::Reap { id } => {
                state.table.write(id, Status::Dead, 0, guards);
                state.lose_lease(id);
            }
            Step::ReleaseExpired { id } | Step::ReleaseLost { id } => {
                state.table.write(id, Status::Pending, before.table.rows[id].attempts - 1, guards);
                state.lose_lease(id);
            }
            Step::Retry { id } => state.table.write(id, Status::Pending, 0, guards),
            Step::Skip { id } => {
                state.table.write(id, Status::Skipped, 0, guards);
                if let Some(next) = state.table.next(id) {
                    state.table.ready(next, guards);
                }
            }
            Step::Flush => state.table.disk = state.table.rows,
            Step::Restart => {
                (state.table.rows, state.table.seen) = (state.table.disk, None);
                if state.has_lease_without_claim() {
                    // the next claim takes the same lease_version: two holders of one
                    state.broken = Some(Promise::OnlyTheHolderWrites);
                }
            }
        }
        state
    }

    fn claim(&self, state: &mut State, by: usize, id: usize) {
        if state.table.rows[..id].iter().any(|row| row.status == Status::Dead) {
            state.broken = Some(Promise::NothingPassesTheDead);
        }
        let disk = state.table.disk;
        state.table.write(id, Status::Processing, state.table.rows[id].attempts + 1, self.guards);
        if !self.guards.have(Guard::ClaimIsFlushed) {
            state.table.disk = disk;
        }
        state.lose_lease(id);
        state.dispatchers[by].held[id] = Some(Held { stage: Stage::Waits, has_lease: true });
    }

    /// The queue accepts a request.
    fn arrive(&self, state: &mut State, id: usize) {
        let is_out_of_order = state.queue.accept(id, self.guards);
        // A skipped one may arrive all the same. It takes a high-water mark to drop it.
        if is_out_of_order && state.table.rows[id].status != Status::Skipped {
            state.broken = Some(Promise::NoLateSendReorders);
        }
    }

    fn fail(&self, state: &mut State, by: usize, id: usize, verdict: Option<Verdict>) {
        let is_last_attempt = state.table.rows[id].attempts == MAX_ATTEMPTS;
        let verdict = match verdict {
            Some(Verdict::Backoff) if is_last_attempt => Some(Verdict::Dead),
            verdict => verdict,
        };
        state.dispatchers[by].judge(id, verdict);
        if self.guards.have(Guard::FailureEndsLane) {
            state.dispatchers[by].hand_back();
        }
    }

    /// `finalize.sql` and `release.sql`.
    fn write(&self, state: &mut State, by: usize, id: usize, insists: bool) {
        let (row, disk) = (state.table.rows[id], state.table.disk);
        let Some(Held { stage: Stage::Judged(verdict), has_lease }) = state.dispatchers[by].held[id].take() else {
            return;
        };
        if row.status != Status::Processing || !has_lease && self.guards.have(Guard::Fence) {
            return;
        }
        if !has_lease {
            state.broken = Some(Promise::OnlyTheHolderWrites);
        }
        let (status, attempts) = match verdict {
            Verdict::Done { .. } => (Status::Done, 0),
            Verdict::Backoff => (Status::Pending, row.attempts),
            Verdict::Refund => (Status::Pending, row.attempts - 1),
            Verdict::Dead => (Status::Dead, 0),
        };
        state.table.write(id, status, attempts, self.guards);
        if verdict == (Verdict::Done { ends_lane: true })
            && let Some(next) = state.table.next(id)
        {
            if insists {
                state.table.rows[next].parked = Parked::Left;
            } else if self.guards.have(Guard::FinalizeUnparks) {
                state.table.ready(next, self.guards);
            }
        }
        if status == Status::Done {
            // where everything was published, the commit does not wait for the disk
            state.table.disk = disk;
        }
    }
}

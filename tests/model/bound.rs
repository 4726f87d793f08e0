//! A model of the head rule's lower bound: it must always agree with the full check.
//!
//! Messages are inserted, committed, finished and reopened in any order. That covers late plain
//! INSERTs, explicit ids, skips, gaps from group batching and manual replays. To the check, a dead
//! message is one more unfinished message.

use stateright::{Checker as _, Model, Property};

const MESSAGES: usize = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Absent,
    Uncommitted,
    /// Uncommitted, and seen in `pg_locks` after the horizon was raised.
    Awaited,
    Unfinished,
    Done,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Row {
    phase: Phase,
    done_below: usize,
    is_reopened: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    rows: [Row; MESSAGES],
    /// `outbox_horizon`.
    raised: usize,
    /// In the dispatcher's memory.
    horizon: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Insert(usize),
    Commit(usize),
    /// This head, and the unfinished messages behind it up to the second.
    Claim(usize, usize),
    Finish(usize),
    Reopen(usize),
    Raise,
    Settle,
    /// To a standby that has nothing of the aggregate.
    Failover,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mutation {
    BoundIsLastDone,
    IgnoresWriters,
    NoInsertTrigger,
    NoUpdateTrigger,
    KeepsHorizon,
}

struct Bound(Option<Mutation>);

impl State {
    fn is_head(&self, from: usize, id: usize) -> bool {
        self.rows[from..id].iter().all(|row| row.phase != Phase::Unfinished)
    }
}

impl Bound {
    fn has(&self, mutation: Mutation) -> bool {
        self.0 == Some(mutation)
    }

    /// `bound` in `claim.sql`.
    fn of(&self, state: &State, id: usize) -> usize {
        if state.rows.iter().any(|row| row.is_reopened && row.phase == Phase::Unfinished) {
            return 0;
        }
        let last = state.rows[..id].iter().rposition(|row| row.phase == Phase::Done);
        last.map_or(0, |last| if self.has(Mutation::BoundIsLastDone) { last } else { state.rows[last].done_below })
    }
}

impl Model for Bound {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for (id, row) in state.rows.iter().enumerate() {
            steps.push(match row.phase {
                Phase::Absent => Step::Insert(id),
                Phase::Uncommitted | Phase::Awaited => Step::Commit(id),
                Phase::Unfinished => Step::Finish(id),
                Phase::Done => Step::Reopen(id),
            });
            if row.phase == Phase::Unfinished && state.is_head(self.of(state, id), id) {
                steps.extend((id..MESSAGES).map(|last| Step::Claim(id, last)));
            }
        }
        steps.extend([Step::Raise, Step::Failover]);
        if self.has(Mutation::IgnoresWriters) || state.rows.iter().all(|row| row.phase != Phase::Awaited) {
            steps.push(Step::Settle);
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = *before;
        let mut set = |id: usize, phase, is_reopened| state.rows[id] = Row { phase, is_reopened, ..before.rows[id] };
        match step {
            Step::Insert(id) => set(id, Phase::Uncommitted, id < before.raised && !self.has(Mutation::NoInsertTrigger)),
            Step::Commit(id) => set(id, Phase::Unfinished, before.rows[id].is_reopened),
            Step::Finish(id) => set(id, Phase::Done, false),
            Step::Reopen(id) => set(id, Phase::Unfinished, !self.has(Mutation::NoUpdateTrigger)),
            Step::Claim(head, last) => {
                for row in state.rows[head..=last].iter_mut().filter(|row| row.phase == Phase::Unfinished) {
                    row.done_below = self.of(before, head).max(head.min(before.horizon));
                }
            }
            Step::Raise => {
                state.raised =
                    state.rows.iter().rposition(|row| matches!(row.phase, Phase::Unfinished | Phase::Done))?;
                for row in state.rows.iter_mut().filter(|row| row.phase == Phase::Uncommitted) {
                    row.phase = Phase::Awaited;
                }
            }
            Step::Settle => state.horizon = state.raised,
            Step::Failover if self.has(Mutation::KeepsHorizon) => {
                state = State { horizon: before.horizon, ..State::default() }
            }
            Step::Failover => state = State::default(),
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::<Self>::always("the checks agree", |model, state| {
            (0..MESSAGES).all(|id| state.is_head(model.of(state, id), id) == state.is_head(0, id))
        })]
    }
}

fn counterexample(mutation: Option<Mutation>) -> Option<String> {
    let path = Bound(mutation).checker().spawn_bfs().join().discoveries().into_values().next()?;
    Some(format!("{:?}", path.into_actions()))
}

// P2, P3
#[test]
fn the_bounded_check_agrees_with_the_full_check() {
    assert_eq!(counterexample(None), None);
}

#[test]
fn the_last_done_message_alone_is_an_unsafe_bound() {
    insta::assert_snapshot!(counterexample(Some(Mutation::BoundIsLastDone)).unwrap(), @"[Insert(0), Commit(0), Insert(1), Commit(1), Finish(1)]");
}

#[test]
fn a_horizon_that_ignores_open_transactions_hides_a_late_insert() {
    insta::assert_snapshot!(counterexample(Some(Mutation::IgnoresWriters)).unwrap(), @"[Insert(0), Insert(1), Commit(1), Raise, Settle, Claim(1, 1), Commit(0), Finish(1)]");
}

#[test]
fn without_its_trigger_an_explicit_id_is_hidden() {
    insta::assert_snapshot!(counterexample(Some(Mutation::NoInsertTrigger)).unwrap(), @"[Insert(1), Commit(1), Raise, Insert(0), Settle, Claim(1, 1), Commit(0), Finish(1)]");
}

#[test]
fn without_its_trigger_a_reopened_message_is_hidden() {
    insta::assert_snapshot!(counterexample(Some(Mutation::NoUpdateTrigger)).unwrap(), @"[Insert(0), Commit(0), Finish(0), Insert(1), Commit(1), Raise, Settle, Claim(1, 1), Reopen(0), Finish(1)]");
}

#[test]
fn a_horizon_kept_across_a_failover_hides_a_late_insert() {
    insta::assert_snapshot!(counterexample(Some(Mutation::KeepsHorizon)).unwrap(), @"[Insert(1), Commit(1), Raise, Settle, Failover, Insert(0), Insert(1), Commit(1), Claim(1, 1), Commit(0), Finish(1)]");
}

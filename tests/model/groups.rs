//! A model of a shared transaction (P7, P10): three events of one aggregate, whose functions fail, send COMMIT or
//! ROLLBACK, or run out of time, in a process that can die at any step.
//!
//! It omits other aggregates, deadlines and locks, which `tests/service/sharing` has.

use crate::search::Graph;

const EVENTS: usize = 3;
const FAULTS: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// A group begins only with events that have no record.
    OnlyUsualEvents,
    /// A function's COMMIT fails.
    CommitFails,
    /// A check follows each function that succeeds.
    ChecksBetweenFunctions,
    /// A check precedes the rollback after a function's error.
    ChecksBeforeRollback,
    /// A group that stops early deletes the later records.
    TakesRecordsBack,
    /// The events before a culprit do not count as applied.
    RerunsPredecessors,
    /// Only a failure alone spends an attempt.
    OnlyFailureAloneCounts,
    /// A lost transaction makes a gate even behind a predecessor that was rolled back.
    KeepsGateBehindPredecessor,
    /// After a commit in doubt, the records decide.
    RecordsDecide,
}

#[derive(Clone, Copy, Debug)]
enum Promise {
    NoneLost,
    Once,
    InOrder,
    /// No event spends more attempts than its function has failed.
    FailureIsOwn,
    /// No function is called after it has lost a transaction, unless the process died before it could notice.
    NeverCalledAgain,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Status {
    #[default]
    Pending,
    Done,
    Gate,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Event {
    status: Status,
    has_record: bool,
    /// Those that have committed, apart from the writes of a function after it has lost its transaction.
    effects: u8,
    failures: u8,
    attempts: u8,
    has_lost_transaction: bool,
    was_called_again: bool,
}

/// The events `first..end` are recorded in it, and those before `next` have been called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Transaction {
    first: usize,
    next: usize,
    end: usize,
    is_open: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    events: [Event; EVENTS],
    transaction: Option<Transaction>,
    faults: u8,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Begin { events: usize },
    Succeed,
    Commit,
    Fail,
    SendCommit,
    SendRollback { returns_error: bool },
    CommitInDoubt { has_committed: bool },
    Die,
}

impl Promise {
    const ALL: [Self; 5] = [Self::NoneLost, Self::Once, Self::InOrder, Self::FailureIsOwn, Self::NeverCalledAgain];

    fn is_broken_in(self, State { events, .. }: &State) -> bool {
        match self {
            Self::NoneLost => events.iter().any(|event| event.status == Status::Done && event.effects == 0),
            Self::Once => events.iter().any(|event| event.effects > 1),
            Self::InOrder => events.array_windows().any(|[earlier, later]| earlier.effects == 0 && later.effects > 0),
            Self::FailureIsOwn => events.iter().any(|event| event.attempts > event.failures),
            Self::NeverCalledAgain => events.iter().any(|event| event.was_called_again),
        }
    }
}

struct System {
    without: Option<Rule>,
}

impl System {
    fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn explore(&self) -> Graph<State, Step> {
        let successors =
            |state: &State| self.steps(state).into_iter().map(|step| (step, self.after(*state, step))).collect();
        Graph::explore(State::default(), successors, |_| false)
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let Some(tx) = state.transaction else {
            let unfinished = state.events.iter().skip_while(|event| event.status == Status::Done);
            let claimed: Vec<_> = unfinished.take_while(|event| event.status == Status::Pending).collect();
            let is_unusual = self.has(Rule::OnlyUsualEvents) && claimed.iter().any(|event| event.has_record);
            return (1..=claimed.len())
                .filter(|events| *events == 1 || !is_unusual)
                .map(|events| Step::Begin { events })
                .collect();
        };

        let (mut steps, mut faults) = (Vec::new(), vec![Step::Die]);
        if tx.next < tx.end {
            steps.push(Step::Succeed);
            faults.extend([true, false].map(|returns_error| Step::SendRollback { returns_error }));
            faults.push(Step::Fail);
            // Alone, that commits the event's own record and no other, and the dispatcher makes it a gate.
            faults.extend((tx.end - tx.first > 1).then_some(Step::SendCommit));
        }
        if tx.next > tx.first {
            steps.push(Step::Commit);
            faults.extend([true, false].map(|has_committed| Step::CommitInDoubt { has_committed }));
        }
        steps.extend(faults.into_iter().filter(|_| state.faults < FAULTS));
        steps
    }

    fn after(&self, mut state: State, step: Step) -> State {
        state.faults += u8::from(!matches!(step, Step::Begin { .. } | Step::Succeed | Step::Commit));
        let Some(tx) = state.transaction.take() else {
            let Step::Begin { events } = step else { unreachable!("every other step needs a transaction") };
            return begin(state, events);
        };

        if matches!(step, Step::Succeed | Step::Fail | Step::SendCommit | Step::SendRollback { .. }) {
            let event = &mut state.events[tx.next];
            event.was_called_again |= event.has_lost_transaction;
        }
        let continued = Transaction { next: tx.next + 1, ..tx };

        match step {
            Step::Succeed => {
                state.events[tx.next].effects += u8::from(!tx.is_open);
                state.transaction = Some(continued);
            }
            Step::Fail => self.fail(&mut state, tx),
            // The process then dies, before any check.
            Step::SendCommit if !self.has(Rule::CommitFails) => commit(&mut state, continued, tx.end),
            Step::SendRollback { returns_error: true } if !self.has(Rule::ChecksBeforeRollback) => {
                state.events[tx.next].has_lost_transaction = true;
                self.fail(&mut state, tx);
            }
            Step::SendRollback { returns_error: false } if !self.has(Rule::ChecksBetweenFunctions) => {
                state.transaction = Some(Transaction { is_open: false, ..continued });
            }
            Step::SendCommit | Step::SendRollback { .. } => {
                let culprit = &mut state.events[tx.next];
                culprit.has_lost_transaction = true;
                if tx.next == tx.first || self.has(Rule::KeepsGateBehindPredecessor) {
                    culprit.status = Status::Gate;
                }
            }
            Step::Commit | Step::CommitInDoubt { .. } if tx.is_open => {
                if !matches!(step, Step::CommitInDoubt { has_committed: false }) {
                    commit(&mut state, tx, if self.has(Rule::TakesRecordsBack) { tx.next } else { tx.end });
                }
                if matches!(step, Step::Commit) || !self.has(Rule::RecordsDecide) {
                    finish(&mut state, tx);
                }
            }
            Step::Commit | Step::CommitInDoubt { .. } | Step::Die | Step::Begin { .. } => {}
        }
        state
    }

    fn fail(&self, state: &mut State, tx: Transaction) {
        state.events[tx.next].failures += 1;

        if tx.end - tx.first == 1 || !self.has(Rule::OnlyFailureAloneCounts) {
            state.events[tx.first].attempts += 1;
        }
        if !self.has(Rule::RerunsPredecessors) {
            finish(state, tx);
        }
    }
}

/// A single event goes through `outbox_apply`, which recognizes its record.
fn begin(mut state: State, events: usize) -> State {
    let first = state.events.iter().position(|event| event.status != Status::Done).expect("a pending event");
    if events == 1 && state.events[first].has_record {
        state.events[first].status = Status::Done;
    } else {
        state.transaction = Some(Transaction { first, next: first, end: first + events, is_open: true });
    }
    state
}

/// Commits the effects of the called events, and the records of those before `recorded_until`.
fn commit(state: &mut State, tx: Transaction, recorded_until: usize) {
    for event in &mut state.events[tx.first..tx.next] {
        event.effects += 1;
    }
    for event in &mut state.events[tx.first..recorded_until] {
        event.has_record = true;
    }
}

fn finish(state: &mut State, tx: Transaction) {
    for event in &mut state.events[tx.first..tx.next] {
        event.status = Status::Done;
    }
}

// P7, P10
#[test]
fn a_group_keeps_the_promises_of_single_events() {
    let graph = System { without: None }.explore();

    for promise in Promise::ALL {
        let broken = graph.states.iter().position(|state| promise.is_broken_in(state));
        assert_eq!(broken.map(|index| graph.trace(index)), None, "{promise:?}");
    }
    let is_settled = |state: &State| {
        state.events.iter().find(|event| event.status != Status::Done).is_none_or(|head| head.status == Status::Gate)
    };
    assert_eq!(graph.dead_end(is_settled, |_| true), None);
}

#[test]
fn each_rule_of_a_group_is_needed() {
    for (rule, promise) in [
        (Rule::OnlyUsualEvents, Promise::Once),
        (Rule::CommitFails, Promise::NoneLost),
        (Rule::ChecksBetweenFunctions, Promise::InOrder),
        (Rule::ChecksBeforeRollback, Promise::NeverCalledAgain),
        (Rule::TakesRecordsBack, Promise::NoneLost),
        (Rule::RerunsPredecessors, Promise::NoneLost),
        (Rule::OnlyFailureAloneCounts, Promise::FailureIsOwn),
        (Rule::KeepsGateBehindPredecessor, Promise::NeverCalledAgain),
        (Rule::RecordsDecide, Promise::NoneLost),
    ] {
        let graph = System { without: Some(rule) }.explore();

        let broken = graph.states.iter().position(|state| promise.is_broken_in(state));
        let broken = broken.unwrap_or_else(|| panic!("without {rule:?}, {promise:?} still holds"));
        println!("without {rule:?}, {promise:?} is broken after\n{}", graph.trace(broken));
    }
}

//! A model of losses behind a queue (P10): one aggregate, whose messages name their predecessors.
//!
//! The queue loses any message, and delivers the others in any order, as redrives do. The producer skips
//! messages, the inbox discards those of some types, and a repair runs beside all of that.
//!
//! It omits topics, retention, replays, a consumer that joins later, a handler that fails, and an
//! operator who ends a wait.

mod inbox;
mod rule;
mod system;

use rule::Rule;
use system::{MESSAGES, Sending, State, Step, System};

use crate::ids::Ids;
use crate::search::Graph;

#[derive(Clone, Copy, Debug)]
enum Promise {
    /// A message takes effect only after all earlier ones, unless those are skipped or discarded.
    InOrder,
    /// The aggregate waits only while a message that was not skipped is outstanding, and a later one is not.
    NoWaitInVain,
    /// Unless the queue loses a message, all take effect without a command.
    NeedsNoCommand,
    /// Whatever was lost, repairs make all take effect.
    RepairCompletes,
}

impl Promise {
    const ALL: [Self; 4] = [Self::InOrder, Self::NoWaitInVain, Self::NeedsNoCommand, Self::RepairCompletes];

    /// Whether this state alone shows a violation.
    fn is_broken_in(self, system: &System, state: &State) -> bool {
        let inbox = state.inbox;
        match self {
            Self::InOrder => inbox.applied != inbox.applied.until(system.expected(state) - inbox.applied),
            Self::NoWaitInVain => {
                let known = inbox.stored() | inbox.left_out;
                let outstanding = Ids::below(MESSAGES) - state.skipped - known;
                inbox.wait.is_some() && known == known.until(outstanding)
            }
            Self::NeedsNoCommand | Self::RepairCompletes => false,
        }
    }

    /// The shortest trace that breaks the promise.
    fn counterexample(self, system: &System, graph: &Graph<State, Step>) -> Option<String> {
        let is_complete = |state: &State| state.inbox.applied == system.expected(state);
        let index = match self {
            Self::NeedsNoCommand => graph.dead_end(|state| is_complete(state) || state.has_lost, Step::is_routine),
            Self::RepairCompletes => graph.dead_end(is_complete, |step| step.is_routine() || step.is_of_repair()),
            Self::InOrder | Self::NoWaitInVain => {
                graph.states.iter().position(|state| self.is_broken_in(system, state))
            }
        };
        index.map(|index| {
            format!("with {:?} discarded:\n{}", system.discarded.each().collect::<Vec<_>>(), graph.trace(index))
        })
    }
}

/// One system for each choice of the messages whose type the inbox discards.
fn systems(sending: Sending, without: Option<Rule>) -> impl Iterator<Item = System> {
    Ids::below(MESSAGES).subsets().map(move |discarded| System { sending, discarded, without })
}

fn assert_promises(sending: Sending, promises: &[Promise]) {
    let mut states = 0;
    for system in systems(sending, None) {
        let graph = system.explore(|_| false);
        states += graph.states.len();
        for promise in promises {
            if let Some(trace) = promise.counterexample(&system, &graph) {
                panic!("{promise:?} is broken {trace}");
            }
        }
    }
    println!("{states} states");
}

fn assert_needed(mutations: &[(Rule, Sending, Promise)]) {
    for &(rule, sending, promise) in mutations {
        let trace = systems(sending, Some(rule)).find_map(|system| {
            let graph = system.explore(|state| promise.is_broken_in(&system, state));
            promise.counterexample(&system, &graph)
        });
        match trace {
            Some(trace) => println!("without {rule:?}, {promise:?} is broken {trace}"),
            None => panic!("without {rule:?}, {promise:?} still holds"),
        }
    }
}

// P10
#[test]
fn losses_and_redrives_break_no_order_and_nothing_waits_in_vain() {
    assert_promises(Sending::OneByOne, &Promise::ALL);
}

// P10
#[test]
fn a_partly_refused_request_breaks_no_order() {
    assert_promises(Sending::Batched, &[Promise::InOrder, Promise::NeedsNoCommand, Promise::RepairCompletes]);
}

#[test]
fn each_rule_of_a_link_is_needed() {
    assert_needed(&[
        (Rule::FollowsLink, Sending::OneByOne, Promise::InOrder),
        (Rule::LinkPassesSkipped, Sending::OneByOne, Promise::NoWaitInVain),
        (Rule::LooksForRecord, Sending::OneByOne, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_notice_is_needed() {
    assert_needed(&[
        (Rule::SkipSendsNotice, Sending::Batched, Promise::NeedsNoCommand),
        (Rule::NoticeFollowsEarlier, Sending::Batched, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_discard_is_needed() {
    assert_needed(&[
        (Rule::DiscardPassesWaitOn, Sending::OneByOne, Promise::InOrder),
        (Rule::DiscardLeavesRecord, Sending::OneByOne, Promise::NeedsNoCommand),
    ]);
}

#[test]
fn each_rule_of_a_placement_is_needed() {
    assert_needed(&[
        (Rule::PlacesWhenComplete, Sending::OneByOne, Promise::InOrder),
        (Rule::MovesSuccessors, Sending::OneByOne, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_repair_is_needed() {
    assert_needed(&[
        (Rule::RepairExcludes, Sending::OneByOne, Promise::RepairCompletes),
        (Rule::RepairExcludesLast, Sending::OneByOne, Promise::InOrder),
        (Rule::RepairExcludesOnlyCompared, Sending::OneByOne, Promise::InOrder),
        (Rule::RepairStopsAtUnsent, Sending::Batched, Promise::InOrder),
    ]);
}

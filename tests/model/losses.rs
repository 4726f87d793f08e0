//! A model of losses behind a queue (P10): one aggregate, whose messages name their predecessors.
//!
//! The queue loses any message, and delivers the others in any order, as redrives do. The inbox stores them
//! in batches of any size. The producer skips messages, the inbox discards those of some types, and a repair runs
//! beside all of that. In one scenario, the inbox fails over to a standby that lags.
//!
//! It omits topics, retention, replays, a consumer that joins later, a handler that fails, and an
//! operator who ends a wait.

mod batch;
mod inbox;
mod rule;
mod system;

use rule::Rule;
use system::{MESSAGES, Scenario, State, Step, System};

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
                let known = inbox.stored | inbox.left_out;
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
fn systems(scenario: Scenario, without: Option<Rule>) -> impl Iterator<Item = System> {
    Ids::below(MESSAGES).subsets().map(move |discarded| System { scenario, discarded, without })
}

fn assert_promises(scenario: Scenario, promises: &[Promise]) {
    let mut states = 0;
    for system in systems(scenario, None) {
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

fn assert_needed(mutations: &[(Rule, Scenario, Promise)]) {
    for &(rule, scenario, promise) in mutations {
        let trace = systems(scenario, Some(rule)).find_map(|system| {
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
    assert_promises(Scenario::OneByOne, &Promise::ALL);
}

// P10
#[test]
fn a_partly_refused_request_breaks_no_order() {
    assert_promises(Scenario::Runs, &[Promise::InOrder, Promise::NeedsNoCommand, Promise::RepairCompletes]);
}

// P10
#[test]
fn a_failover_during_a_repair_breaks_no_order() {
    assert_promises(Scenario::Failover, &[Promise::InOrder, Promise::NoWaitInVain, Promise::RepairCompletes]);
}

#[test]
fn each_rule_of_a_link_is_needed() {
    assert_needed(&[
        (Rule::FollowsLink, Scenario::OneByOne, Promise::InOrder),
        (Rule::LinkPassesSkipped, Scenario::OneByOne, Promise::NoWaitInVain),
        (Rule::LooksForRecord, Scenario::OneByOne, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_notice_is_needed() {
    assert_needed(&[
        (Rule::SkipSendsNotice, Scenario::Runs, Promise::NeedsNoCommand),
        (Rule::NoticeFollowsEarlier, Scenario::Runs, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_discard_is_needed() {
    assert_needed(&[
        (Rule::DiscardPassesWaitOn, Scenario::OneByOne, Promise::InOrder),
        (Rule::DiscardLeavesRecord, Scenario::OneByOne, Promise::NeedsNoCommand),
    ]);
}

/// In the batch 1, 0, 3, the wait for 2 begins at 3, and the late 0 must move it to 1.
#[test]
fn each_rule_of_a_batch_is_needed() {
    assert_needed(&[
        (Rule::LateStopsSuccessors, Scenario::OneByOne, Promise::InOrder),
        (Rule::WaitMovesForward, Scenario::OneByOne, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_placement_is_needed() {
    assert_needed(&[
        (Rule::PlacesWhenComplete, Scenario::OneByOne, Promise::InOrder),
        (Rule::MovesSuccessors, Scenario::OneByOne, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_repair_is_needed() {
    assert_needed(&[
        (Rule::RepairExcludes, Scenario::OneByOne, Promise::RepairCompletes),
        (Rule::RepairExcludesLast, Scenario::OneByOne, Promise::InOrder),
        (Rule::RepairExcludesOnlyCompared, Scenario::OneByOne, Promise::InOrder),
        (Rule::RepairStopsAtUnsent, Scenario::Runs, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_fence_is_needed() {
    assert_needed(&[
        (Rule::StoreIsFenced, Scenario::Failover, Promise::InOrder),
        (Rule::ExclusionIsFenced, Scenario::Failover, Promise::InOrder),
        (Rule::FenceIsOfComparison, Scenario::Failover, Promise::InOrder),
    ]);
}

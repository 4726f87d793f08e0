//! A model of the dispatch engine: every state that it can reach, with every promise checked in each.
//!
//! One aggregate of three messages, two dispatchers, two attempts. `step.rs` says what each step stands for.

mod bound;
mod chain;
mod choice;
mod debts;
mod dispatcher;
mod effect;
mod engine;
mod groups;
mod guard;
mod healing;
mod ids;
mod losses;
mod mutations;
mod promise;
mod queue;
mod search;
mod step;
mod table;

use std::collections::BTreeSet;

use engine::Engine;
use guard::Guards;
use promise::Promise;
use stateright::{Checker as _, HasDiscoveries, Model as _};
use test_support::transitions;

// P1, P2, P3, P4, P9
#[test]
fn every_promise_holds_in_every_state_that_the_engine_can_reach() {
    let engine = Engine { guards: Guards { without: None }, promises: Promise::ALL.to_vec() };
    let threads = std::thread::available_parallelism().map_or(1, Into::into);
    // `make quick` stops after the nearest states. Zero is no limit.
    let limit = std::env::var("MODEL_STATES").map_or(0, |states| states.parse().expect("a number"));
    let checker = engine.checker().threads(threads).target_state_count(limit);
    let checker = checker.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{} states, the farthest after {} steps", checker.unique_state_count(), checker.max_depth() - 1);
    checker.assert_properties();
}

#[test]
fn every_transition_is_a_reachable_step() {
    let engine = Engine { guards: Guards { without: None }, promises: Vec::new() };
    let (mut states, mut reached) = (engine.init_states(), BTreeSet::new());
    // A claim, a refusal, its write, and an operator.
    for _ in 0..4 {
        let steps: Vec<_> = states.iter().flat_map(|state| engine.next_steps(state)).collect();
        reached.extend(steps.iter().flat_map(|(step, _)| step.transitions()).copied());
        states = steps.into_iter().map(|(_, state)| state).collect();
    }
    transitions::assert_all(|transition| reached.contains(transition.name.as_str()));
}

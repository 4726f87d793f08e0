//! A model of the dispatch engine: every state that it can reach, with every promise checked in each.
//!
//! One aggregate of three messages, two dispatchers, two attempts. `step.rs` says what each step stands for.

mod bound;
mod choice;
mod dispatcher;
mod effect;
mod engine;
mod guard;
mod mutations;
mod promise;
mod queue;
mod step;
mod table;

use engine::Engine;
use guard::Guards;
use promise::Promise;
use stateright::{Checker as _, HasDiscoveries, Model as _};

// P1, P2, P3, P4, P9
#[test]
fn every_promise_holds_in_every_state_that_the_engine_can_reach() {
    let engine = Engine { guards: Guards { without: None }, promises: Promise::ALL.to_vec() };
    let threads = std::thread::available_parallelism().map_or(1, Into::into);
    let checker = engine.checker().threads(threads).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    println!("{} states, the farthest after {} steps", checker.unique_state_count(), checker.max_depth() - 1);
    checker.assert_properties();
}

//! A breadth-first search of all states.
//!
//! It keeps the steps between them, which stateright does not. So it can check that a goal remains
//! reachable from every state, also where steps form cycles.

use std::fmt::Debug;
use std::hash::Hash;

use fnv::FnvHashMap;

pub(super) struct Graph<State, Step> {
    /// The nearest come first.
    pub(super) states: Vec<State>,
    /// The steps into each state, with the index of their origin. The first is on a shortest path.
    arrivals: Vec<Vec<(usize, Step)>>,
}

impl<State: Copy + Eq + Hash, Step: Copy + Debug> Graph<State, Step> {
    /// Explores every state, or stops after the first for which `is_enough` holds.
    pub(super) fn explore(
        start: State,
        successors: impl Fn(&State) -> Vec<(Step, State)>,
        is_enough: impl Fn(&State) -> bool,
    ) -> Self {
        let mut graph = Self { states: vec![start], arrivals: vec![Vec::new()] };
        // In a debug build, the standard hash function would take most of the time.
        let mut indexes = FnvHashMap::from_iter([(start, 0)]);
        let mut from = 0;
        while let Some(state) = graph.states.get(from).copied().filter(|state| !is_enough(state)) {
            for (step, next) in successors(&state) {
                let to = *indexes.entry(next).or_insert(graph.states.len());
                if to == graph.states.len() {
                    graph.states.push(next);
                    graph.arrivals.push(Vec::new());
                }
                graph.arrivals[to].push((from, step));
            }
            from += 1;
        }
        graph
    }

    /// The nearest state from which the allowed steps lead to no goal.
    pub(super) fn dead_end(&self, is_goal: impl Fn(&State) -> bool, allows: impl Fn(Step) -> bool) -> Option<usize> {
        let mut reaches_goal: Vec<bool> = self.states.iter().map(is_goal).collect();
        let mut open: Vec<usize> = (0..self.states.len()).filter(|index| reaches_goal[*index]).collect();
        while let Some(to) = open.pop() {
            for &(from, step) in &self.arrivals[to] {
                if !reaches_goal[from] && allows(step) {
                    reaches_goal[from] = true;
                    open.push(from);
                }
            }
        }
        reaches_goal.iter().position(|reaches| !reaches)
    }

    /// A shortest path to this state, with one step on each line.
    pub(super) fn trace(&self, mut index: usize) -> String {
        let mut lines = Vec::new();
        while index != 0 {
            let (from, step) = self.arrivals[index][0];
            lines.push(format!("  {step:?}"));
            index = from;
        }
        lines.reverse();
        lines.join("\n")
    }
}

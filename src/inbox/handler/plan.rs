//! Divides a request into groups and single events, and keeps what has become of each. No I/O.
//!
//! An event passes others of its request only if they belong to other aggregates (P2).

use std::sync::Arc;

use super::shared_set::SharedSet;
use crate::model::outcome::Outcome;

/// The events of one request, in its order.
#[derive(Debug)]
pub(super) struct Plan<'a>(Vec<Entry<'a>>);

#[derive(Debug)]
struct Entry<'a> {
    aggregate_id: &'a str,
    /// `None` if its function does not share, or if it has left its group.
    set: Option<&'a Arc<SharedSet>>,
    /// What the dispatcher is told if the request ends now.
    outcome: Outcome,
}

/// One transaction. The numbers are places in the request.
#[derive(Debug)]
pub(super) enum Step<'a> {
    Alone(usize),
    Group(&'a SharedSet, Vec<usize>),
}

impl Step<'_> {
    pub(super) fn first(&self) -> usize {
        match self {
            Self::Alone(place) => *place,
            Self::Group(_, places) => places[0],
        }
    }
}

impl<'a> Plan<'a> {
    /// Each event is its aggregate's id, and its function's set if that shares.
    pub(super) fn new(events: impl Iterator<Item = (&'a str, Option<&'a Arc<SharedSet>>)>) -> Self {
        Self(events.map(|(aggregate_id, set)| Entry { aggregate_id, set, outcome: Outcome::Withheld }).collect())
    }

    /// `None` once every event is applied, or one has failed.
    ///
    /// Events that were rolled back come first, and share a transaction with no other.
    pub(super) fn next(&self) -> Option<Step<'a>> {
        if self.0.iter().any(|entry| entry.outcome.error().is_some()) {
            return None;
        }

        let outcome = if self.has_reruns() { Outcome::RolledBack } else { Outcome::Withheld };
        let mut waiting = self.0.iter().enumerate().filter(|(_, entry)| entry.outcome == outcome);
        let (first, Entry { set, .. }) = waiting.next()?;
        let Some(set) = *set else { return Some(Step::Alone(first)) };

        let mut places = vec![first];
        let mut left_behind = Vec::new();
        for (place, entry) in waiting {
            if entry.set.is_some_and(|own| Arc::ptr_eq(own, set)) && !left_behind.contains(&entry.aggregate_id) {
                places.push(place);
            } else {
                left_behind.push(entry.aggregate_id);
            }
        }

        places.truncate(set.max_events());
        Some(if places.len() == 1 { Step::Alone(first) } else { Step::Group(set, places) })
    }

    /// Whether any function has been called.
    pub(super) fn has_started(&self) -> bool {
        self.0.iter().any(|entry| entry.outcome != Outcome::Withheld)
    }

    /// Whether a function has run in a transaction that was rolled back, and has not run again.
    pub(super) fn has_reruns(&self) -> bool {
        self.0.iter().any(|entry| entry.outcome == Outcome::RolledBack)
    }

    /// Gives each of these events a transaction of its own.
    pub(super) fn separate<'p>(&mut self, places: impl IntoIterator<Item = &'p usize>) {
        for place in places {
            self.0[*place].set = None;
        }
    }

    pub(super) fn set_applied(&mut self, places: &[usize]) {
        for place in places {
            self.set_outcome(*place, Outcome::Applied);
        }
    }

    pub(super) fn set_outcome(&mut self, place: usize, outcome: Outcome) {
        self.0[place].outcome = outcome;
    }

    pub(super) fn fail_if_unfinished(&mut self, place: usize, failure: Outcome) {
        if self.0[place].outcome.is_unsent() {
            self.set_outcome(place, failure);
        }
    }

    pub(super) fn into_outcomes(self) -> Vec<Outcome> {
        self.0.into_iter().map(|entry| entry.outcome).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(step: Step<'_>) -> Vec<usize> {
        match step {
            Step::Alone(place) => vec![place],
            Step::Group(_, places) => places,
        }
    }

    /// The places of each remaining transaction, if all succeed.
    fn transactions(mut plan: Plan<'_>) -> Vec<Vec<usize>> {
        let next = || {
            let places = places(plan.next()?);
            plan.set_applied(&places);
            Some(places)
        };
        std::iter::from_fn(next).collect()
    }

    // P2
    #[test]
    fn a_group_passes_other_sets_only_for_other_aggregates() {
        let (one, other) = (Arc::default(), Arc::default());
        let events = [
            ("a", Some(&one)),
            ("a", None),
            ("a", Some(&one)),
            ("b", Some(&other)),
            ("c", Some(&one)),
            ("d", Some(&other)),
        ];

        assert_eq!(transactions(Plan::new(events.into_iter())), [vec![0, 4], vec![1], vec![2], vec![3, 5]]);
    }

    #[test]
    fn an_event_without_company_makes_no_group() {
        let set = Arc::default();

        let plan = Plan::new([("a", Some(&set)), ("b", None)].into_iter());

        assert!(matches!(plan.next(), Some(Step::Alone(0))));
    }

    #[test]
    fn a_long_run_is_divided_in_order() {
        let set = Arc::default();

        let plan = Plan::new([("a", Some(&set)); 10].into_iter());

        assert_eq!(transactions(plan), [(0..8).collect(), vec![8, 9]]);
    }

    #[test]
    fn the_predecessors_of_a_culprit_run_again_before_it_and_without_new_events() {
        let set = Arc::default();
        let mut plan = Plan::new(["a", "b", "c", "d", "e"].into_iter().map(|id| (id, Some(&set))));

        (0..3).for_each(|place| plan.set_outcome(place, Outcome::RolledBack));
        plan.separate(&[2]);

        assert_eq!(transactions(plan), [vec![0, 1], vec![2], vec![3, 4]]);
    }

    #[test]
    fn a_failure_ends_the_request() {
        let set = Arc::default();
        let mut plan = Plan::new(["a", "b"].into_iter().map(|id| (id, Some(&set))));

        plan.set_outcome(0, Outcome::Backoff { error: "failed".into() });

        assert!(plan.next().is_none());
    }
}

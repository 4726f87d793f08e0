//! Keeps the backlog of one event type from delaying any other message. No I/O.
//!
//! A destination that is [selected by event type](crate::publisher::Destination::for_event_type) shares the
//! ordinary claims while it keeps up, and does not limit them. Once it has a backlog, they pass over its
//! messages, and it gets claims of its own, each as large as its free slots. These take turns with the shared ones:
//!
//! ```text
//! shared, type A, shared, type B, shared, type A, ...
//! ```
//!
//! A *round* ends when each such type is full or has nothing more that is due. Only then does the claimer wait.
//! Without such a destination, every claim is a shared one.
//!
//! Excluding a type only while it is full would not do: a thousand calls free a slot during every claim, so
//! its backlog would fill them all.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::prefetch::{ClaimBudget, PrefetchLimiter};
use crate::dispatcher::destination::policy::TypeSet;
use crate::dispatcher::destination::{Destinations, PublishTarget};
use crate::dispatcher::lane::Lane;
use crate::message::Message;
use crate::model::config::DispatcherConfig;

/// A type's capacity, in multiples of its limit: its calls, the lanes that wait, and unwritten results.
const ROWS_PER_SLOT: usize = 3;

/// Whose turn each claim is, and its budget.
#[derive(Debug)]
pub(super) struct ClaimTurns {
    shared: PrefetchLimiter,
    selected: Vec<SelectedType>,
    /// The place of the type that has the current claim to itself.
    current: Option<usize>,
    /// Where the search for the next such type starts.
    next: usize,
    is_own_claim_next: bool,
}

/// An event type with a destination of its own.
#[derive(Debug)]
struct SelectedType {
    target: Arc<PublishTarget>,
    limiter: PrefetchLimiter,
    /// What its own claims pass over.
    other_types: TypeSet,
    /// Its messages hold these in place of the dispatcher's capacity, which stays free for others.
    rows: Arc<Semaphore>,
    /// Shared claims pass over its messages.
    has_backlog: bool,
    /// In this round, its own claim has found all that is due.
    is_caught_up: bool,
}

impl SelectedType {
    /// `None` while it is full or down.
    fn budget(&mut self, config: &DispatcherConfig) -> Option<ClaimBudget> {
        self.target.demand(Instant::now())?;
        Some(self.limiter.budget(config)).filter(|budget| budget.excluded.full.is_empty())
    }

    /// Whether it needs a limit that a shared claim would impose on the others too.
    fn needs_own_claims(&mut self, config: &DispatcherConfig) -> bool {
        let is_unrestricted = |budget: ClaimBudget| !budget.restricts_retries() && budget.untried_first.is_empty();
        !(self.target.is_closed() && self.budget(config).is_some_and(is_unrestricted))
    }
}

impl ClaimTurns {
    pub(super) fn new(destinations: &Destinations) -> Self {
        let all = destinations.all();
        let (selected, shared): (Vec<_>, Vec<_>) = all.iter().cloned().partition(|it| it.is_for_event_type());

        let selected = selected.into_iter().map(|target| {
            let mut other_types = TypeSet::new(None);
            all.iter().filter(|other| !Arc::ptr_eq(other, &target)).for_each(|other| other_types.add(&other.types));
            SelectedType {
                limiter: PrefetchLimiter::new(vec![Arc::clone(&target)]),
                other_types,
                rows: Arc::new(Semaphore::new(ROWS_PER_SLOT * target.max_concurrency as usize)),
                // A backlog from before the start must not overfill the first claim.
                has_backlog: true,
                is_caught_up: false,
                target,
            }
        });

        Self {
            shared: PrefetchLimiter::new(shared),
            selected: selected.collect(),
            current: None,
            next: 0,
            is_own_claim_next: false,
        }
    }

    /// The limits of the next claim, or `None` if every destination is full.
    pub(super) fn budget(&mut self, config: &DispatcherConfig) -> Option<ClaimBudget> {
        let shared = self.shared_budget(config);
        let own = if self.is_own_claim_next || shared.is_none() { self.next_own_claim(config) } else { None };
        self.current = own.as_ref().map(|(place, _)| *place);

        if own.is_none() && shared.is_none() {
            self.end_round();
        }
        own.map(|(_, budget)| budget).or(shared)
    }

    fn shared_budget(&mut self, config: &DispatcherConfig) -> Option<ClaimBudget> {
        let mut budget = self.shared.budget(config);
        for selected in &mut self.selected {
            selected.has_backlog = selected.has_backlog || selected.needs_own_claims(config);
            if selected.has_backlog {
                budget.excluded.full.add(&selected.target.types);
            }
        }

        let excludes_all = budget.excluded.full.is_all() && self.selected.iter().all(|it| it.has_backlog);
        (!excludes_all).then_some(budget)
    }

    /// The next type that has both a backlog and room, and the budget of its claim.
    fn next_own_claim(&mut self, config: &DispatcherConfig) -> Option<(usize, ClaimBudget)> {
        let count = self.selected.len();
        (0..count).map(|step| (self.next + step) % count).find_map(|place| {
            let selected = &mut self.selected[place];
            if !selected.has_backlog || selected.is_caught_up {
                return None;
            }

            let mut budget = selected.budget(config)?;
            budget.excluded.full.clone_from(&selected.other_types);
            budget.run_length = 1;
            Some((place, budget))
        })
    }

    /// Whether the current claim is for one event type alone.
    pub(super) const fn is_own_claim(&self) -> bool {
        self.current.is_some()
    }

    /// Whether shared claims pass over any event type.
    pub(super) fn has_backlog(&self) -> bool {
        self.selected.iter().any(|selected| selected.has_backlog)
    }

    /// Notes what the current claim has found. Returns whether another must follow at once.
    pub(super) fn pass_turn(&mut self, claim: &TurnResult<'_>, config: &DispatcherConfig) -> bool {
        let TurnResult { budget, messages, except, reached_end } = *claim;

        if let Some(place) = self.current {
            let selected = &mut self.selected[place];
            let may_have_retries = selected.limiter.pass_turn(budget, reached_end);
            selected.is_caught_up = reached_end && !may_have_retries;
            selected.has_backlog = !selected.is_caught_up;
            self.next = place + 1;
            self.is_own_claim_next = false;
            return true;
        }

        for selected in &mut self.selected {
            selected.has_backlog |= !reached_end && messages.iter().any(|message| selected.target.takes(message));
        }
        let is_selected = |message: &&Message| self.selected.iter().any(|selected| selected.target.takes(message));
        let others: Vec<_> = messages.iter().filter(|message| !is_selected(message)).collect();
        self.shared.claimed(&others, except);
        let may_have_retries = self.shared.pass_turn(budget, reached_end);

        self.is_own_claim_next = self.next_own_claim(config).is_some();
        if !self.is_own_claim_next {
            self.end_round();
        }
        may_have_retries || self.is_own_claim_next
    }

    fn end_round(&mut self) {
        self.selected.iter_mut().for_each(|selected| selected.is_caught_up = false);
    }

    /// See [`PrefetchLimiter::may_extend`]. The lane of a selected type has only its head.
    pub(super) fn may_extend(&self, message: &Message, heads: usize) -> bool {
        self.shared.may_extend(message, heads)
    }

    /// Tells the destinations whether more is about to be claimed for them.
    pub(super) fn set_claiming(&self, is_claiming: bool) {
        self.shared.set_claiming(is_claiming);
        for selected in &self.selected {
            selected.limiter.set_claiming(is_claiming && selected.has_backlog && !selected.is_caught_up);
        }
    }

    /// Counts these lanes against their destinations until they end.
    pub(super) fn count(&self, lanes: &mut [Lane]) {
        self.shared.count(lanes);

        for SelectedType { target, limiter, rows, .. } in &self.selected {
            limiter.count(lanes);
            for head in lanes.iter_mut().filter_map(Lane::claimed_head).filter(|head| target.takes(&head.message)) {
                head.permit.exchange_for(rows);
            }
        }
    }
}

/// A claim that has succeeded.
#[derive(Clone, Copy)]
pub(super) struct TurnResult<'c> {
    pub(super) budget: &'c ClaimBudget,
    pub(super) messages: &'c [Message],
    /// The types that it passed over.
    pub(super) except: &'c [String],
    /// It has scanned the last due row.
    pub(super) reached_end: bool,
}

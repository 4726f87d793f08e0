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
//! In a *round*, each such type that has room gets one claim. Another round follows at once if one of those has left
//! due messages. Without such a destination, every claim is a shared one.
//!
//! Excluding a type only while it is full would not do: a thousand calls free a slot during every claim, so
//! its backlog would fill them all.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::prefetch::{ClaimBudget, PrefetchLimiter};
use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::destination::policy::TypeSet;
use crate::dispatcher::destination::{DestinationState, Destinations};
use crate::dispatcher::lane::Lane;
use crate::message::Message;

/// A type's capacity, in multiples of its limit: its calls, the lanes that wait, and unwritten results.
const ROWS_PER_SLOT: usize = 3;

/// Whose turn each claim is, and its budget.
#[derive(Debug)]
pub(super) struct ClaimTurns {
    shared: PrefetchLimiter,
    selected: Vec<SelectedType>,
    /// The place of the type that has the current claim to itself.
    current: Option<usize>,
    /// The first type that has not had its turn in this round.
    next: usize,
    /// An own claim of this round has left due messages.
    needs_another_round: bool,
    is_own_claim_next: bool,
}

/// An event type with a destination of its own.
#[derive(Debug)]
struct SelectedType {
    target: Arc<DestinationState>,
    limiter: PrefetchLimiter,
    /// What its own claims pass over.
    other_types: TypeSet,
    /// Its messages hold these in place of the dispatcher's capacity, which stays free for others.
    rows: Arc<Semaphore>,
    claims: Claims,
}

/// Which claims take an event type's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claims {
    Shared,
    /// It has a backlog, or is full or down.
    Own,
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
                claims: Claims::Own,
                target,
            }
        });

        Self {
            shared: PrefetchLimiter::new(shared),
            selected: selected.collect(),
            current: None,
            next: 0,
            needs_another_round: false,
            is_own_claim_next: false,
        }
    }

    /// The limits of the next claim, or `None` if every destination is full.
    pub(super) fn budget(&mut self, config: &DispatcherConfig) -> Option<ClaimBudget> {
        let shared = self.shared_budget(config);
        let own = if self.is_own_claim_next || shared.is_none() { self.next_own_claim(config) } else { None };
        self.current = own.as_ref().map(|(place, _)| *place);
        own.map(|(_, budget)| budget).or(shared)
    }

    fn shared_budget(&mut self, config: &DispatcherConfig) -> Option<ClaimBudget> {
        let mut budget = self.shared.budget(config);
        for selected in &mut self.selected {
            if selected.claims == Claims::Own || selected.needs_own_claims(config) {
                selected.claims = Claims::Own;
                budget.excluded.full.add(&selected.target.types);
            }
        }

        let excludes_all = budget.excluded.full.is_all() && self.selected.iter().all(|it| it.claims == Claims::Own);
        (!excludes_all).then_some(budget)
    }

    /// The type whose turn is next, and the budget of its claim. `None` ends the round.
    fn next_own_claim(&mut self, config: &DispatcherConfig) -> Option<(usize, ClaimBudget)> {
        let mut found = self.first_own_claim(self.next, config);
        if found.is_none() && std::mem::take(&mut self.needs_another_round) {
            found = self.first_own_claim(0, config);
        }

        self.next = found.as_ref().map_or(0, |(place, _)| *place);
        found
    }

    /// The first type from this place on that has claims of its own, and room.
    fn first_own_claim(&mut self, from: usize, config: &DispatcherConfig) -> Option<(usize, ClaimBudget)> {
        let waiting = self.selected.iter_mut().enumerate().skip(from).filter(|(_, it)| it.claims == Claims::Own);
        let mut budgets = waiting.filter_map(|(place, selected)| {
            let mut budget = selected.budget(config)?;
            budget.excluded.full.clone_from(&selected.other_types);
            budget.run_length = 1;
            Some((place, budget))
        });
        budgets.next()
    }

    /// Whether the current claim is for one event type alone.
    pub(super) const fn is_own_claim(&self) -> bool {
        self.current.is_some()
    }

    /// How many event types have claims of their own.
    pub(super) fn types_with_own_claims(&self) -> u32 {
        self.selected.iter().filter(|selected| selected.claims == Claims::Own).count() as u32
    }

    /// Notes what the current claim has found. Returns whether another must follow at once.
    pub(super) fn pass_turn(&mut self, claim: &TurnResult<'_>, config: &DispatcherConfig) -> bool {
        let TurnResult { budget, messages, except, reached_end } = *claim;

        if let Some(place) = self.current {
            let selected = &mut self.selected[place];
            let may_have_retries = selected.limiter.pass_turn(budget, reached_end);
            let is_caught_up = reached_end && !may_have_retries;

            selected.claims = if is_caught_up { Claims::Shared } else { Claims::Own };
            self.needs_another_round |= !is_caught_up;
            self.next = place + 1;
            self.is_own_claim_next = false;
            return true;
        }

        for selected in &mut self.selected {
            if !reached_end && messages.iter().any(|message| selected.target.takes(message)) {
                selected.claims = Claims::Own;
            }
        }
        let has_own_destination =
            |message: &&Message| self.selected.iter().any(|selected| selected.target.takes(message));
        let others: Vec<_> = messages.iter().filter(|message| !has_own_destination(message)).collect();
        self.shared.claimed(&others, except);
        let may_have_retries = self.shared.pass_turn(budget, reached_end);

        self.is_own_claim_next = self.next_own_claim(config).is_some();
        may_have_retries || self.is_own_claim_next
    }

    /// See [`PrefetchLimiter::may_extend`]. The lane of a selected type has only its head.
    pub(super) fn may_extend(&self, message: &Message, heads: usize) -> bool {
        self.shared.may_extend(message, heads)
    }

    /// Tells the destinations whether more is about to be claimed for them.
    pub(super) fn set_claiming(&self, is_claiming: bool) {
        self.shared.set_claiming(is_claiming);
        for selected in &self.selected {
            selected.limiter.set_claiming(is_claiming && selected.claims == Claims::Own);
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

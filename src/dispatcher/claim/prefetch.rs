//! Limits claims for a destination with [`Prefetch::Slots`] to what it can start soon.
//!
//! It may take seconds for a message. A batch sized for a queue would wait until
//! its lease is nearly over, while other dispatchers cannot take it.
//!
//! [Slowed retries](crate::dispatcher::destination::retries) get only a part of that. They are due before
//! any new message, so while they queue, every second claim excludes them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::capacity::SMALL_CLAIM;
use crate::dispatcher::destination::policy::{Prefetch, TypeSet};
use crate::dispatcher::destination::retries::{EventTypes, RetryBudget};
use crate::dispatcher::destination::{DestinationDemand, DestinationState};
use crate::dispatcher::lane::{Lane, LaneCount};
use crate::message::Message;

/// Work for this long is claimed ahead. Half of it covers a batch, and the time to finalize and claim.
const MAX_PREFETCH: Duration = Duration::from_millis(500);

/// A claim gives a lane messages for this long.
const RUN: Duration = Duration::from_millis(600);

#[derive(Debug)]
pub(super) struct PrefetchLimiter {
    each: Vec<LimitedDestination>,
    is_only_destination: bool,
    /// The last claim was limited for slowed retries, and did not reach the messages behind them.
    is_others_turn: bool,
}

#[derive(Debug)]
struct LimitedDestination {
    target: Arc<DestinationState>,
    lanes: LaneCount,
    /// Those whose head is a retry.
    retry_lanes: LaneCount,
    /// The last claim found only messages of other destinations, so its limits must not slow those.
    is_idle: bool,
    /// A claim of more heads than this keeps it busy without extensions. With 0, it is too slow for them.
    max_extended_lanes: usize,
}

/// The limits of one claim.
#[derive(Debug)]
pub(super) struct ClaimBudget {
    pub(super) rows: u32,
    pub(super) run_length: u32,
    pub(super) excluded: Exclusion,
    pub(super) untried_first: TypeSet,
    /// `rows` is only what slowed retries may take.
    is_limited_for_retries: bool,
}

/// The due messages that a claim passes over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Exclusion {
    /// Their destinations have enough.
    pub(super) full: TypeSet,
    /// Only their retries are excluded.
    pub(super) retries: EventTypes,
}

impl Exclusion {
    pub(super) fn is_empty(&self) -> bool {
        self.full.is_empty() && self.retries.is_empty()
    }
}

impl ClaimBudget {
    pub(super) fn restricts_retries(&self) -> bool {
        self.is_limited_for_retries || !self.excluded.retries.is_empty()
    }

    fn limit_rows(&mut self, rows: usize) {
        self.rows = self.rows.min(u32::try_from(rows).unwrap_or(u32::MAX));
    }
}

impl PrefetchLimiter {
    /// For claims that these destinations share.
    pub(super) fn new(targets: Vec<Arc<DestinationState>>) -> Self {
        let is_only_destination = targets.len() == 1;
        let limited = targets.into_iter().filter(|target| target.policy.prefetch == Prefetch::Slots);
        let each = limited.map(|target| LimitedDestination {
            target,
            lanes: LaneCount::default(),
            retry_lanes: LaneCount::default(),
            is_idle: false,
            max_extended_lanes: 0,
        });
        Self { each: each.collect(), is_only_destination, is_others_turn: false }
    }

    pub(super) fn budget(&mut self, config: &DispatcherConfig) -> ClaimBudget {
        let mut budget = ClaimBudget {
            rows: u32::MAX,
            run_length: u32::MAX,
            excluded: Exclusion::default(),
            untried_first: TypeSet::default(),
            is_limited_for_retries: false,
        };

        // Each message of a lane may wait this long for a slot, so a short lease would allow no runs.
        let prefetch = MAX_PREFETCH.min(config.start_within() / 10);
        for limited in &mut self.each {
            let Some(DestinationDemand { slots, latency, prefers_untried }) = limited.target.demand(Instant::now())
            else {
                continue;
            };
            let latency = latency.unwrap_or(RUN).max(Duration::from_millis(1));
            let ahead = limited.target.fixed_prefetch(slots);
            let ahead = ahead.unwrap_or(slots * prefetch.div_duration_f64(latency) as usize);
            let free = (slots + ahead).saturating_sub(limited.lanes.get());
            let within_lease = (config.start_within() / 2).div_duration_f64(latency + prefetch);
            let run_length = RUN.div_duration_f64(latency).min(within_lease) as u32;
            limited.max_extended_lanes = if run_length < 2 { 0 } else { slots };

            // A small claim costs nearly as much as a large one.
            if free <= ahead / 2 {
                budget.excluded.full.add(&limited.target.types);
                continue;
            }

            let claimed_retries = limited.retry_lanes.get();
            let RetryBudget { excluded, admitted, rows: retry_rows } =
                limited.target.retry_budget(claimed_retries, Instant::now());
            let is_failing = retry_rows.is_some() || !excluded.is_empty();
            budget.excluded.retries.extend(excluded);
            if self.is_others_turn {
                budget.excluded.retries.extend(admitted);
            }
            if limited.is_idle {
                continue;
            }

            // Calls that fail are quick, so claims would grow, and a new message would queue behind all of theirs.
            budget.limit_rows(if is_failing { free.min(SMALL_CLAIM as usize) } else { free });
            if let Some(rows) = retry_rows.filter(|_| !self.is_others_turn) {
                budget.limit_rows(rows);
                budget.is_limited_for_retries = true;
            }
            // With 1, the lanes of other destinations would not be extended.
            budget.run_length = budget.run_length.min(run_length.max(if self.is_only_destination { 1 } else { 2 }));
            if prefers_untried {
                budget.untried_first.add(&limited.target.types);
            }
        }
        budget
    }

    /// Decides whether the next claim excludes slowed retries. Returns whether this one did so only because
    /// it was the other messages' turn, so that retries may be waiting.
    pub(super) const fn pass_turn(&mut self, budget: &ClaimBudget, reached_end: bool) -> bool {
        std::mem::replace(&mut self.is_others_turn, budget.is_limited_for_retries && !reached_end)
    }

    /// Whether the lane of this message is worth extending, if its claim has this many heads.
    pub(super) fn may_extend(&self, message: &Message, heads: usize) -> bool {
        self.each.iter().all(|limited| heads <= limited.max_extended_lanes || !limited.target.takes(message))
    }

    /// Tells the destinations whether more is about to be claimed for them.
    pub(super) fn set_claiming(&self, is_claiming: bool) {
        for limited in &self.each {
            limited.target.set_awaits_claim(is_claiming && !limited.is_idle);
        }
    }

    /// Notes whose messages a claim found.
    pub(super) fn claimed(&mut self, messages: &[&Message], except: &[String]) {
        for LimitedDestination { target, is_idle, .. } in &mut self.each {
            let was_excepted = target.types.names().iter().any(|name| except.contains(name));
            let was_found = messages.iter().any(|message| target.takes(message));
            *is_idle = !(was_excepted || was_found || messages.is_empty());
        }
    }

    /// Counts these lanes until they end.
    pub(super) fn count(&self, lanes: &mut [Lane]) {
        for limited in &self.each {
            for lane in lanes.iter_mut().filter(|lane| lane.head().is_some_and(|head| limited.target.takes(head))) {
                lane.count_in(&limited.lanes, &limited.retry_lanes);
            }
        }
    }
}

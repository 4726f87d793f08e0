//! Learns from each claim where the next one looks, how much it takes, and when it starts. No I/O.
//!
//! The batch size is a maximum. A claim takes up to 100 rows, and doubles while there is a backlog and
//! the destinations keep up. Claims pause while a batch of lanes, or at least 300, waits for a request.
//! So the work in flight follows the round trip.
//!
//! Each set of full destinations and excluded retries has its own cursor, so that a busy handler's
//! backlog is not scanned again.
//!
//! Each handler is told whether a claim is on its way. If it has free slots meanwhile, its metrics
//! name the database as the bottleneck.

use std::collections::{HashMap, HashSet};

use tokio::sync::watch;
use tokio::time::Instant;

use super::cursor::Cursor;
use super::polling::{ClaimObservation, NextStep, Polling};
use super::prefetch::{ClaimBudget, Exclusion};
use super::request::{Claim, ClaimRequest, Look};
use super::runs::RunShare;
use super::statements::{ClaimFindings, ClaimOptions};
use super::turns::{ClaimTurns, TurnResult};
use crate::dispatcher::capacity::{Capacity, PublishLoad, WriteUrgency};
use crate::dispatcher::destination::Admission;
use crate::dispatcher::destination::policy::{Expiry, Identity, Packing, Policy};
use crate::dispatcher::lane::Lane;
use crate::dispatcher::shared::{RunMode, SharedState};
use crate::message::{Message, MessageId};

/// Maximum cursors kept: one for each combination of eight full destinations.
const MAX_CURSORS: usize = 256;

/// The state of the mechanisms that make claims cheaper.
pub(super) struct ClaimTuning {
    shared: SharedState,
    cursor: Cursor,
    /// What `cursor` passes over, and the cursors for other exclusions.
    excluded: Exclusion,
    other_cursors: HashMap<Exclusion, Cursor>,
    polling: Polling,
    turns: ClaimTurns,
    /// A producer has announced a message, for which no shared claim has looked yet.
    is_notified: bool,
    run_share: RunShare,
    options: ClaimOptions,
    may_delay_results: watch::Sender<bool>,
}

/// A claim that has succeeded, with its circumstances.
pub(super) struct FinishedClaim<'c> {
    pub(super) request: &'c ClaimRequest,
    pub(super) budget: &'c ClaimBudget,
    pub(super) claim: &'c Claim,
    pub(super) findings: ClaimFindings,
    /// See [`ClaimObservation::could_find_all`].
    pub(super) could_find_all: bool,
    pub(super) sent_at: Instant,
    pub(super) load: PublishLoad,
}

/// What to do with a claim's messages, and after the claim.
pub(super) struct ClaimAdvice {
    /// How soon their successes should be written.
    pub(super) urgency: WriteUrgency,
    pub(super) heads_to_extend: HashSet<MessageId>,
    pub(super) next: NextStep,
}

impl ClaimTuning {
    pub(super) fn new(shared: &SharedState, claim_rows: u32, may_delay_results: watch::Sender<bool>) -> Self {
        let destinations = &shared.destinations;
        let run_share = RunShare::new(
            destinations.types_where(|policy| policy.packing.has_runs()),
            destinations.types_where(|policy| policy.packing == Packing::Heads),
        );
        let options = ClaimOptions {
            refunded: destinations.types_where(|policy| policy.expiry == Expiry::Refunds),
            recorded: destinations.types_where(|policy| policy.identity == Identity::Recorded),
            in_process: destinations.types_where(Policy::is_in_process),
            remote: destinations.event_types(),
            lag: shared.lag.clone(),
            ..ClaimOptions::default()
        };

        Self {
            shared: shared.clone(),
            cursor: Cursor::new(claim_rows, Instant::now()),
            excluded: Exclusion::default(),
            other_cursors: HashMap::new(),
            polling: Polling::new(shared.mode == RunMode::Drain),
            turns: ClaimTurns::new(destinations),
            is_notified: false,
            run_share,
            options,
            may_delay_results,
        }
    }

    /// Begins a claim. Returns how much the handlers can start soon, or `None` if every destination is full.
    pub(super) fn budget(&mut self) -> Option<ClaimBudget> {
        self.turns.set_claiming(true);
        self.turns.budget(&self.shared.config)
    }

    /// Whether the last [budget](Self::budget) is for one event type alone.
    pub(super) const fn is_own_claim(&self) -> bool {
        self.turns.is_own_claim()
    }

    /// The due rows that the next claim scans.
    pub(super) fn next_look(&mut self, admission: &Admission, budget: &ClaimBudget, claim_rows: u32) -> Look {
        self.switch_cursor(&budget.excluded, claim_rows);

        // The rows of a type that was excluded until now are behind the cursor. A paused event type has its own.
        let mut except = admission.except.clone();
        except.retain(|name| !self.options.remote.names().contains(name));
        if self.polling.except(&except) || admission.probes {
            self.cursor.rewind();
        }

        self.cursor.resize(claim_rows);
        let look = self.cursor.next(Instant::now());

        // A late commit of a type with a backlog is still ahead of that type's position.
        let is_shared = !self.is_own_claim();
        let is_notified = is_shared && std::mem::take(&mut self.is_notified);
        self.options.skips = self.turns.types_with_own_claims() > 0;
        self.options.looks_back = self.options.skips
            && (is_shared || !self.cursor.has_backlog())
            && self.cursor.looks_back(is_notified, Instant::now());
        look
    }

    /// Takes up the cursor for this exclusion.
    ///
    /// A slow destination is full after every claim. A single cursor would rewind each time that it has
    /// room again, and never reach the messages behind its backlog.
    fn switch_cursor(&mut self, wanted: &Exclusion, rows: u32) {
        if *wanted == self.excluded {
            return;
        }

        let cursor = self.other_cursors.remove(wanted).unwrap_or_else(|| Cursor::new(rows, Instant::now()));
        if self.other_cursors.len() >= MAX_CURSORS {
            self.other_cursors.clear();
        }
        let excluded = std::mem::replace(&mut self.excluded, wanted.clone());
        self.other_cursors.insert(excluded, std::mem::replace(&mut self.cursor, cursor));
    }

    /// Limits a claim of new heads to the budget, and chooses its [options](Self::options).
    pub(super) fn fit_to_budget(&mut self, mut request: ClaimRequest, budget: &ClaimBudget) -> ClaimRequest {
        request.batch_size = request.batch_size.min(budget.rows);
        request.run_length = request.run_length.min(budget.run_length);

        self.options.untried_first.clone_from(&budget.untried_first);
        self.options.excluded_retries.clone_from(&budget.excluded.retries);
        self.options.successors_per_head =
            if self.is_own_claim() { 0.0 } else { self.run_share.successors_per_head(&request) };
        request
    }

    pub(super) const fn options(&self) -> &ClaimOptions {
        &self.options
    }

    /// Adapts the size, the position and the statement of the next claim, and says when to make it.
    pub(super) fn learn_from(&mut self, finished: FinishedClaim<'_>, capacity: &mut Capacity) -> ClaimAdvice {
        let FinishedClaim { request, budget, claim, findings, could_find_all, sent_at, load } = finished;
        let Claim { messages, window } = claim;

        // A claim for one event type says nothing about the others, whose claim follows it.
        let is_shared = !self.is_own_claim();
        let mut is_filled = messages.len() == request.batch_size as usize;
        if is_shared {
            is_filled = self.run_share.learn(request, messages, &findings.continued);
            capacity.adapt(is_filled && request.batch_size < budget.rows, load);
        }

        self.cursor.skipped(findings.skipped_rows, if is_shared { 1 } else { self.turns.types_with_own_claims() });
        let at_end = self.cursor.saw(window, is_filled, sent_at.elapsed(), Instant::now());
        let has_no_backlog = window.waiting == 0 && findings.continued.is_empty() && budget.excluded.is_empty();
        self.set_caught_up(at_end && has_no_backlog);

        let seen = ClaimObservation {
            found: !messages.is_empty(),
            is_live_traffic: findings.all_lone && self.polling.is_steady(messages.len(), Instant::now()),
            at_end,
            from_front: request.look.from.is_none(),
            could_find_all,
        };
        self.inform_background_tasks(claim, seen);

        let next = if is_shared { self.polling.next(seen) } else { NextStep::Scan };
        let turn = TurnResult { budget, messages, except: &request.except, reached_end: at_end };
        let is_round_open = self.turns.pass_turn(&turn, &self.shared.config);

        // A pause lets predecessors finish, which is pointless before a claim that skips to other rows.
        let skips_pause = next == NextStep::Pause && self.cursor.avoids_contention();
        let next = if is_round_open || skips_pause { NextStep::Scan } else { next };
        self.turns.set_claiming(!next.is_wait());

        ClaimAdvice {
            urgency: if findings.all_lone { WriteUrgency::None } else { WriteUrgency::Successor },
            heads_to_extend: self.worth_extending(findings.continued, messages),
            next,
        }
    }

    /// Without a backlog, the next claim tries the cheaper statement, and results may gather.
    fn set_caught_up(&mut self, is_caught_up: bool) {
        self.options.expects_lone = is_caught_up;

        let may_delay = is_caught_up && self.shared.mode == RunMode::Continuous;
        self.may_delay_results.send_if_modified(|was| std::mem::replace(was, may_delay) != may_delay);
    }

    /// Wakes the parker if messages wait, and gives the inversion check those that may have committed late.
    fn inform_background_tasks(&self, Claim { messages, window }: &Claim, seen: ClaimObservation) {
        if window.waiting > window.excepted {
            self.shared.saw_waiting.notify_one();
        }

        if self.polling.may_be_late(seen) {
            let first_tries = messages.iter().filter(|message| message.first_tried.is_none());
            // These ids are dropped if the inversion check is behind.
            let _queued = self.shared.tried.try_send(first_tries.map(|message| message.id).collect());
        }
    }

    /// Those of the heads with a due successor whose destination would otherwise run out of work.
    fn worth_extending(&self, mut continued: HashSet<MessageId>, messages: &[Message]) -> HashSet<MessageId> {
        let heads = messages.chunk_by(|one, next| one.aggregate_id == next.aggregate_id).count();
        for message in messages.iter().filter(|message| !self.turns.may_extend(message, heads)) {
            continued.remove(&message.id);
        }
        continued
    }

    /// Counts these lanes against their handler's budget.
    pub(super) fn count_until_they_end(&self, lanes: &mut [Lane]) {
        self.turns.count(lanes);
    }

    /// Notes that nothing can be claimed for a while.
    pub(super) fn suspend(&self) {
        self.turns.set_claiming(false);
    }

    /// Lets the next claim begin at the front.
    pub(super) fn rewind(&mut self) {
        self.cursor.rewind();
    }

    /// Notes that a producer has announced a message. Beside an event type's backlog, a search from the front would
    /// pass all of that, so the next claim only looks back.
    pub(super) fn notified(&mut self) {
        if self.turns.types_with_own_claims() > 0 {
            self.is_notified = true;
        } else {
            self.polling.notified();
        }
    }
}

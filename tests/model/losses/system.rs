//! The producer, the queue and the repair around the inbox, and every step that they can take.

use std::sync::LazyLock;

use fnv::FnvHashMap;

use super::batch::Batch;
use super::inbox::Inbox;
use super::rule::Rule;
use crate::ids::Ids;
use crate::search::Graph;

/// Enough for a discarded message between a lost one and a waiting one, and one more anywhere.
pub(super) const MESSAGES: u8 = 4;

/// The predecessor that each message or notice named when it was sent.
pub(super) type Links = [Option<u8>; MESSAGES as usize];

/// What a repair stores has no links.
const NO_LINKS: Links = [None; MESSAGES as usize];

/// For each set of messages in transit, every way in which some of them can arrive.
static DELIVERIES: LazyLock<FnvHashMap<Ids, Vec<Step>>> = LazyLock::new(|| {
    let deliveries = |in_transit| {
        let is_in_order = |batch| Batch::prefixes_of(in_transit).any(|oldest| oldest == batch);
        let step = |batch| if is_in_order(batch) { Step::Deliver(batch) } else { Step::DeliverOutOfOrder(batch) };
        Batch::all_of(in_transit).into_iter().map(step).collect()
    };
    Ids::below(MESSAGES).subsets().map(|in_transit| (in_transit, deliveries(in_transit))).collect()
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scenario {
    OneByOne,
    /// In a run, the queue can refuse a message and accept its successors. A skip is followed by a notice.
    Runs,
    /// All messages are sent at the start. The inbox fails over once, to a standby that lags by any amount.
    Failover,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    sent: Ids,
    pub(super) skipped: Ids,
    /// The skipped messages whose notices were sent.
    noticed: Ids,
    links: Links,
    /// In the queue, or in its dead-letter queue.
    in_transit: Ids,
    pub(super) has_lost: bool,
    pub(super) inbox: Inbox,
    server: Server,
    /// What the standby has, once it gets no further commits.
    lagging: Option<Inbox>,
    repair: Repair,
}

/// A server of the inbox, as `pg_postmaster_start_time()` tells it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Server {
    #[default]
    Primary,
    Promoted,
}

/// What is left to do of the latest comparison. A new one replaces it, as after an interruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Repair {
    to_store: Ids,
    to_exclude: Ids,
    /// The only server that takes its writes.
    fence: Option<Server>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Send(u8),
    /// The queue refuses the earlier messages of a request, and accepts this one.
    SendAhead(u8),
    Skip(u8),
    /// Sends the notice of a skipped message.
    Notify(u8),
    /// A purge, an expiry or another reader.
    Lose(u8),
    /// The oldest messages of the queue arrive in order.
    Deliver(Batch),
    /// Any others arrive, in any order, as when some are redriven from the dead-letter queue.
    DeliverOutOfOrder(Batch),
    Apply(u8),
    Compare,
    Backfill(Batch),
    Exclude,
    /// The fence refuses the repair's next write, and the repair ends.
    EndAtFence,
    /// The standby gets no further commits.
    Lag,
    FailOver,
}

impl Step {
    /// Neither a fault nor a command.
    pub(super) const fn is_routine(self) -> bool {
        matches!(self, Self::Send(_) | Self::Notify(_) | Self::Deliver(_) | Self::Apply(_))
    }

    pub(super) const fn is_of_repair(self) -> bool {
        matches!(self, Self::Compare | Self::Backfill(_) | Self::Exclude | Self::EndAtFence)
    }
}

impl State {
    fn unsent(&self) -> Ids {
        Ids::below(MESSAGES) - self.sent - self.skipped
    }
}

pub(super) struct System {
    pub(super) scenario: Scenario,
    /// The messages whose type the inbox does not take.
    pub(super) discarded: Ids,
    pub(super) without: Option<Rule>,
}

impl System {
    pub(super) fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// The messages that must take effect.
    pub(super) fn expected(&self, state: &State) -> Ids {
        Ids::below(MESSAGES) - self.discarded - state.skipped
    }

    pub(super) fn explore(&self, is_enough: impl Fn(&State) -> bool) -> Graph<State, Step> {
        let successors = |state: &State| self.steps(state).into_iter().map(|it| (it, self.after(*state, it))).collect();
        Graph::explore(self.start(), successors, is_enough)
    }

    fn start(&self) -> State {
        let sent_before = if self.scenario == Scenario::Failover { MESSAGES } else { 0 };
        (0..sent_before).fold(State::default(), |state, id| self.after(state, Step::Send(id)))
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::new();
        self.add_producer_steps(state, &mut steps);
        self.add_queue_steps(state, &mut steps);
        steps.extend(state.inbox.head().map(Step::Apply));
        self.add_repair_steps(state, &mut steps);

        if self.scenario == Scenario::Failover && state.server == Server::Primary {
            steps.push(if state.lagging.is_some() { Step::FailOver } else { Step::Lag });
        }
        steps
    }

    fn add_producer_steps(&self, state: &State, steps: &mut Vec<Step>) {
        let next = state.unsent().first();
        steps.extend(next.map(Step::Send));
        if self.scenario != Scenario::Runs {
            steps.extend(next.map(Step::Skip));
            return;
        }

        steps.extend(state.unsent().each().skip(1).map(Step::SendAhead));
        steps.extend(state.unsent().each().map(Step::Skip));

        let unnoticed = state.skipped - state.noticed;
        let due = if self.has(Rule::NoticeFollowsEarlier) { unnoticed.until(state.unsent()) } else { unnoticed };
        if self.has(Rule::SkipSendsNotice) {
            steps.extend(due.each().map(Step::Notify));
        }
    }

    fn add_queue_steps(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend_from_slice(&DELIVERIES[&state.in_transit]);

        // Only an operator ends the wait for a lost notice. A failover makes losses of its own.
        if self.scenario != Scenario::Failover {
            steps.extend((state.in_transit - state.skipped).each().map(Step::Lose));
        }
    }

    fn add_repair_steps(&self, state: &State, steps: &mut Vec<Step>) {
        let Repair { to_store, to_exclude, fence } = state.repair;
        let is_on_other_server = fence.is_some_and(|server| server != state.server);
        let unless_fenced = |rule, write| if is_on_other_server && self.has(rule) { Step::EndAtFence } else { write };

        steps.push(Step::Compare);
        steps.extend(Batch::prefixes_of(to_store).map(|it| unless_fenced(Rule::StoreIsFenced, Step::Backfill(it))));
        if !to_exclude.is_empty() && (to_store.is_empty() || !self.has(Rule::RepairExcludesLast)) {
            steps.push(unless_fenced(Rule::ExclusionIsFenced, Step::Exclude));
        }
    }

    fn after(&self, mut state: State, step: Step) -> State {
        match step {
            Step::Send(id) | Step::SendAhead(id) => {
                state.sent = state.sent | Ids::only(id);
                state.in_transit = state.in_transit | Ids::only(id);
                state.links[id as usize] = self.predecessor(&state, id);
            }
            Step::Notify(id) => {
                state.noticed = state.noticed | Ids::only(id);
                state.in_transit = state.in_transit | Ids::only(id);
                state.links[id as usize] = (Ids::below(id) & state.sent).last();
            }
            Step::Skip(id) => state.skipped = state.skipped | Ids::only(id),
            Step::Lose(id) => {
                state.in_transit = state.in_transit - Ids::only(id);
                state.links[id as usize] = None;
                state.has_lost = true;
            }
            Step::Deliver(batch) | Step::DeliverOutOfOrder(batch) => {
                state.inbox.store(self, batch, state.links, state.skipped);
                state.in_transit = state.in_transit - batch.to_set();
                for &id in batch.ids() {
                    state.links[id as usize] = None;
                }
            }
            Step::Apply(id) => state.inbox.apply(id),
            Step::Compare => state.repair = self.compare(&state),
            Step::Backfill(batch) => {
                state.repair.to_store = state.repair.to_store - batch.to_set();
                state.repair.fence.get_or_insert(state.server);
                state.inbox.store(self, batch, NO_LINKS, Ids::NONE);
            }
            Step::Exclude => state.inbox.exclude(self, std::mem::take(&mut state.repair.to_exclude)),
            Step::EndAtFence => state.repair = Repair::default(),
            Step::Lag => state.lagging = Some(state.inbox),
            // The handler's effects are in the same database, and the queue has deleted what the primary had stored.
            Step::FailOver => {
                state.inbox = state.lagging.take().unwrap_or(state.inbox);
                state.server = Server::Promoted;
                state.has_lost = true;
            }
        }

        if (state.repair.to_store | state.repair.to_exclude).is_empty() {
            state.repair = Repair::default();
        }
        state
    }

    fn predecessor(&self, state: &State, id: u8) -> Option<u8> {
        let passed = if self.has(Rule::LinkPassesSkipped) { state.skipped } else { Ids::NONE };
        (Ids::below(id) - passed).last()
    }

    fn compare(&self, state: &State) -> Repair {
        let compared = if self.has(Rule::RepairStopsAtUnsent) { state.sent.until(state.unsent()) } else { state.sent };
        let excludable = match self.without {
            Some(Rule::RepairExcludes) => Ids::NONE,
            Some(Rule::RepairExcludesOnlyCompared) => self.discarded,
            _ => self.discarded & compared,
        };
        Repair {
            to_store: compared - self.discarded - state.inbox.stored,
            to_exclude: excludable - state.inbox.left_out,
            fence: self.has(Rule::FenceIsOfComparison).then_some(state.server),
        }
    }
}

//! The producer, the queue and the repair around the inbox, and every step that they can take.

use super::inbox::Inbox;
use super::rule::Rule;
use crate::ids::Ids;
use crate::search::Graph;

/// Enough for a discarded message between a lost one and a waiting one, and one more anywhere.
pub(super) const MESSAGES: u8 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sending {
    OneByOne,
    /// In a run, the queue can refuse a message and accept its successors. A skip is followed by a notice.
    Batched,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    sent: Ids,
    pub(super) skipped: Ids,
    /// The skipped messages whose notices were sent.
    noticed: Ids,
    /// The predecessor that each message or notice named when it was sent.
    links: [Option<u8>; MESSAGES as usize],
    /// In the queue, or in its dead-letter queue.
    in_transit: Ids,
    pub(super) has_lost: bool,
    pub(super) inbox: Inbox,
    repair: Repair,
}

/// What is left to do of the latest comparison. A new one replaces it, as after an interruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Repair {
    to_store: Ids,
    to_exclude: Ids,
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
    Deliver(u8),
    /// It arrives while an earlier message is in the dead-letter queue, which is redriven later.
    DeliverAhead(u8),
    Apply(u8),
    Compare,
    Backfill(u8),
    Exclude,
}

impl Step {
    /// Neither a fault nor a command.
    pub(super) const fn is_routine(self) -> bool {
        matches!(self, Self::Send(_) | Self::Notify(_) | Self::Deliver(_) | Self::Apply(_))
    }

    pub(super) const fn is_of_repair(self) -> bool {
        matches!(self, Self::Compare | Self::Backfill(_) | Self::Exclude)
    }
}

impl State {
    fn unsent(&self) -> Ids {
        Ids::below(MESSAGES) - self.sent - self.skipped
    }
}

pub(super) struct System {
    pub(super) sending: Sending,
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
        Graph::explore(State::default(), successors, is_enough)
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::new();

        let next = state.unsent().first();
        steps.extend(next.map(Step::Send));
        match self.sending {
            Sending::OneByOne => steps.extend(next.map(Step::Skip)),
            Sending::Batched => {
                steps.extend(state.unsent().each().skip(1).map(Step::SendAhead));
                steps.extend(state.unsent().each().map(Step::Skip));

                let unnoticed = state.skipped - state.noticed;
                let due =
                    if self.has(Rule::NoticeFollowsEarlier) { unnoticed.until(state.unsent()) } else { unnoticed };
                steps.extend(due.each().filter(|_| self.has(Rule::SkipSendsNotice)).map(Step::Notify));
            }
        }

        steps.extend(state.in_transit.first().map(Step::Deliver));
        steps.extend(state.in_transit.each().skip(1).map(Step::DeliverAhead));
        // Only an operator ends the wait for a lost notice.
        steps.extend((state.in_transit - state.skipped).each().map(Step::Lose));
        steps.extend(state.inbox.head().map(Step::Apply));

        let Repair { to_store, to_exclude } = state.repair;
        let may_exclude = to_store.is_empty() || !self.has(Rule::RepairExcludesLast);
        steps.push(Step::Compare);
        steps.extend(to_store.first().map(Step::Backfill));
        steps.extend((may_exclude && !to_exclude.is_empty()).then_some(Step::Exclude));
        steps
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
                state.links[id as usize] = (Ids::below(id) & state.sent).each().last();
            }
            Step::Skip(id) => state.skipped = state.skipped | Ids::only(id),
            Step::Lose(id) => {
                state.in_transit = state.in_transit - Ids::only(id);
                state.has_lost = true;
            }
            Step::Deliver(id) | Step::DeliverAhead(id) => {
                state.in_transit = state.in_transit - Ids::only(id);
                let predecessor = state.links[id as usize].take();
                state.inbox.store(self, id, predecessor, state.skipped.has(id));
            }
            Step::Apply(id) => state.inbox.apply(id),
            Step::Compare => state.repair = self.compare(&state),
            Step::Backfill(id) => {
                state.repair.to_store = state.repair.to_store - Ids::only(id);
                state.inbox.store(self, id, None, false);
            }
            Step::Exclude => state.inbox.exclude(self, std::mem::take(&mut state.repair.to_exclude)),
        }
        state
    }

    fn predecessor(&self, state: &State, id: u8) -> Option<u8> {
        let passed = if self.has(Rule::LinkPassesSkipped) { state.skipped } else { Ids::NONE };
        (Ids::below(id) - passed).each().last()
    }

    fn compare(&self, state: &State) -> Repair {
        let compared = if self.has(Rule::RepairStopsAtUnsent) { state.sent.until(state.unsent()) } else { state.sent };
        let excludable = match self.without {
            Some(Rule::RepairExcludes) => Ids::NONE,
            Some(Rule::RepairExcludesOnlyCompared) => self.discarded,
            _ => self.discarded & compared,
        };
        Repair {
            to_store: compared - self.discarded - state.inbox.stored(),
            to_exclude: excludable - state.inbox.left_out,
        }
    }
}

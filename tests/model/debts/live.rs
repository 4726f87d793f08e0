//! A dispatcher's lane: claim, request, debts and finalize.
//!
//! A request works on one inbox after the other. That loses no outcome, since they share nothing.

use super::rule::Rule;
use super::scenario::{Event, Program};
use super::state::{Consumer, Dispatcher, Leg, MAIL, OtherClaim, Outbox, PAYMENTS, Record, State};
use super::system::System;
use crate::ids::Ids;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Claims the head, alone or with the messages behind it.
    Claim {
        with_run: bool,
    },
    /// Claims a head that is processing, and that no dispatcher works on.
    Recover,
    /// Claims a head on which the other dispatcher still works.
    TakeOver,
    BeginOtherClaim,
    EndOtherClaim,
    /// Reads the standing of the inboxes if the flag is up.
    BeginRequest,
    ReadDebts {
        inbox: usize,
    },
    Store {
        inbox: usize,
    },
    GiveUp {
        inbox: usize,
        commits_later: bool,
    },
    DeleteDebts {
        inbox: usize,
    },
    WriteDebts,
    /// Ends a request that no inbox confirmed, or whose debts were refused.
    Release,
    /// `done_at` is when the statement began, so a listing's cursor can be past it at the commit.
    Finalize {
        is_behind_cursor: bool,
    },
    Crash,
}

pub(super) fn offer(system: &System, state: &State, by: usize, offer: &mut dyn FnMut(Step)) {
    let dispatcher = &state.dispatchers[by];
    if let Some(legs) = dispatcher.request {
        offer_in_request(system, &state.outbox, legs, offer);
    } else if !dispatcher.lane.is_empty() {
        offer(Step::BeginRequest);
    } else if dispatcher.sent.is_empty() {
        offer_claims(system, state, by, offer);
    }
    if !dispatcher.sent.is_empty() {
        offer(Step::Finalize { is_behind_cursor: false });
        if state.outbox.consumers[MAIL].unlisted.is_some_and(|cursor| !(cursor.overlapped & dispatcher.sent).is_empty())
        {
            offer(Step::Finalize { is_behind_cursor: true });
        }
    }
    if dispatcher.other_claim.is_some() {
        offer(Step::EndOtherClaim);
    } else if !dispatcher.lane.is_empty() && system.allows(Event::OtherClaims) {
        offer(Step::BeginOtherClaim);
    }
    if system.may_fault(state, Event::DispatcherCrash) {
        offer(Step::Crash);
    }
}

fn offer_claims(system: &System, state: &State, by: usize, offer: &mut dyn FnMut(Step)) {
    let Some(head) = state.outbox.unfinished().first() else { return };
    if !state.outbox.route_leases[by] && system.has(Rule::ClaimsUnderRouteLease) {
        return;
    }
    let other = &state.dispatchers[1 - by];
    if state.outbox.pending.has(head) {
        offer(Step::Claim { with_run: false });
        if state.outbox.pending.has(head + 1) {
            offer(Step::Claim { with_run: true });
        }
    } else if !(state.outbox.claimed[1 - by] & (other.lane | other.sent)).has(head) {
        offer(Step::Recover);
    } else if system.may_fault(state, Event::Takeover) {
        offer(Step::TakeOver);
    }
}

fn offer_in_request(system: &System, outbox: &Outbox, legs: [Leg; 2], offer: &mut dyn FnMut(Step)) {
    for inbox in [PAYMENTS, MAIL] {
        match legs[inbox] {
            Leg::Behind => return offer(Step::ReadDebts { inbox }),
            Leg::Ready { .. } => {
                if system.scenario.failing.contains(&inbox) {
                    offer(Step::GiveUp { inbox, commits_later: false });
                    if system.allows(Event::LateCommit) {
                        offer(Step::GiveUp { inbox, commits_later: true });
                    }
                }
                return offer(Step::Store { inbox });
            }
            Leg::Paid { .. } => return offer(Step::DeleteDebts { inbox }),
            Leg::OffRoute | Leg::Confirmed | Leg::Skipped | Leg::Failed => {}
        }
    }
    let may_go_on = legs.contains(&Leg::Confirmed) && accepts_debts(system, outbox);
    offer(if may_go_on { Step::WriteDebts } else { Step::Release });
}

fn accepts_debts(system: &System, outbox: &Outbox) -> bool {
    let is_forgotten = outbox.consumers[MAIL].record == Record::Absent;
    !(is_forgotten && system.has(Rule::DebtsNeedRecord))
}

pub(super) fn take(system: &System, state: &mut State, by: usize, step: Step) {
    let State { outbox, dispatchers, inboxes, .. } = state;
    let dispatcher = &mut dispatchers[by];
    let message = dispatcher.lane.first().unwrap_or_default();
    let is_stale = dispatcher.before_failover.lane;
    let is_fenced = |rule| is_stale && system.has(rule);
    match step {
        Step::Claim { with_run } => claim(system, state, by, with_run),
        Step::Recover => claim(system, state, by, false),
        Step::TakeOver => {
            claim(system, state, by, false);
            state.has_faulted = true;
        }
        Step::BeginOtherClaim => {
            let raises_flag = raises_flag(system, outbox) || is_fenced(Rule::FlagChecksServer);
            dispatcher.other_claim = Some(OtherClaim { raises_flag, predates_raise: false });
        }
        Step::EndOtherClaim => {
            let claim = dispatcher.other_claim.take().expect("a claim");
            dispatcher.flag = claim.raises_flag || (claim.predates_raise && system.has(Rule::OlderClaimKeepsFlag));
        }
        Step::BeginRequest => {
            let leg = |inbox: usize| match system.scenario.programs[by] {
                Program::WithoutMail if inbox == MAIL => Leg::OffRoute,
                Program::WithoutMail if !system.has(Rule::LoneInboxObeysFlag) => Leg::Ready { debts: Ids::NONE },
                _ if dispatcher.flag && is_fenced(Rule::StandingChecksServer) => Leg::Failed,
                _ if dispatcher.flag => standing(system, outbox.consumers[inbox]),
                _ => Leg::Ready { debts: Ids::NONE },
            };
            dispatcher.request = Some([leg(PAYMENTS), leg(MAIL)]);
        }
        Step::ReadDebts { inbox } => {
            let debts = outbox.consumers[inbox].debts & Ids::below(message);
            let is_payable =
                (debts - outbox.done - outbox.processing()).is_empty() && !is_fenced(Rule::DebtsCheckServer);
            *leg(dispatcher, inbox) = if is_payable { Leg::Ready { debts } } else { Leg::Skipped };
        }
        Step::Store { inbox } if is_stale && system.checks_server(inbox) => *leg(dispatcher, inbox) = Leg::Failed,
        Step::Store { inbox } => {
            let debts = debts_of(*leg(dispatcher, inbox));
            inboxes[inbox].store(debts | Ids::only(message));
            let next = if debts.is_empty() { Leg::Confirmed } else { Leg::Paid { debts } };
            advance(dispatcher, inbox, next);
        }
        Step::GiveUp { inbox, commits_later } => {
            if commits_later {
                inboxes[inbox].late = debts_of(*leg(dispatcher, inbox)) | Ids::only(message);
            }
            *leg(dispatcher, inbox) = Leg::Failed;
        }
        Step::DeleteDebts { inbox } if is_fenced(Rule::PaymentChecksServer) => {
            advance(dispatcher, inbox, Leg::Confirmed);
        }
        Step::DeleteDebts { inbox } => {
            let consumer = &mut outbox.consumers[inbox];
            consumer.debts = consumer.debts - debts_of(*leg(dispatcher, inbox));
            advance(dispatcher, inbox, Leg::Confirmed);
        }
        Step::WriteDebts => write_debts(system, outbox, dispatcher, Ids::only(message)),
        Step::Release => {
            release(outbox, by, std::mem::take(&mut dispatcher.lane));
            dispatcher.request = None;
        }
        Step::Finalize { .. } if is_fenced(Rule::FinalizeChecksServer) => {
            release(outbox, by, std::mem::take(&mut dispatcher.sent));
        }
        Step::Finalize { is_behind_cursor } => finalize(outbox, dispatcher, by, is_behind_cursor),
        Step::Crash => {
            *dispatcher = Dispatcher::default();
            state.has_faulted = true;
        }
    }
    // These matter only to a lane. Resetting them merges states that behave alike.
    let dispatcher = &mut state.dispatchers[by];
    if dispatcher.lane.is_empty() {
        dispatcher.flag = false;
        dispatcher.other_claim = None;
        dispatcher.lane_predates_hold = false;
        dispatcher.before_failover.lane &= !dispatcher.sent.is_empty();
    }
}

fn release(outbox: &mut Outbox, by: usize, messages: Ids) {
    let released = messages & outbox.claimed[by];
    outbox.claimed[by] = outbox.claimed[by] - released;
    outbox.pending = outbox.pending | released;
}

fn claim(system: &System, state: &mut State, by: usize, with_run: bool) {
    let outbox = &mut state.outbox;
    let head = outbox.unfinished().first().expect("a head");
    let run = outbox.pending.until((outbox.retained() - outbox.pending) - Ids::below(head));
    let lane = if with_run { run } else { Ids::only(head) };
    outbox.pending = outbox.pending - lane;
    outbox.claimed[1 - by] = outbox.claimed[1 - by] - lane;
    outbox.claimed[by] = outbox.claimed[by] | lane;
    state.dispatchers[by].lane = lane;
    state.dispatchers[by].flag = raises_flag(system, outbox);
}

fn raises_flag(system: &System, outbox: &Outbox) -> bool {
    outbox.consumers.iter().any(|consumer| {
        (consumer.is_behind && system.has(Rule::ClaimReportsDebts))
            || (consumer.is_held && system.has(Rule::ClaimReportsHolds))
    })
}

fn standing(system: &System, consumer: Consumer) -> Leg {
    let is_held = consumer.is_held && system.has(Rule::RequestSkipsHeld);
    let is_unlisted = consumer.unlisted.is_some() && system.has(Rule::RequestSkipsUnlisted);
    if is_held || is_unlisted || consumer.has_trouble {
        Leg::Skipped
    } else if consumer.is_behind && system.has(Rule::RequestPaysFirst) {
        Leg::Behind
    } else {
        Leg::Ready { debts: Ids::NONE }
    }
}

fn leg(dispatcher: &mut Dispatcher, inbox: usize) -> &mut Leg {
    &mut dispatcher.request.as_mut().expect("a request")[inbox]
}

fn debts_of(leg: Leg) -> Ids {
    match leg {
        Leg::Ready { debts } | Leg::Paid { debts } => debts,
        _ => Ids::NONE,
    }
}

/// A request that every inbox has confirmed ends without a further statement.
fn advance(dispatcher: &mut Dispatcher, inbox: usize, next: Leg) {
    *leg(dispatcher, inbox) = next;
    if let Some([Leg::Confirmed, Leg::Confirmed | Leg::OffRoute]) = dispatcher.request {
        go_on(dispatcher);
    }
}

fn go_on(dispatcher: &mut Dispatcher) {
    let message = Ids::only(dispatcher.lane.first().expect("a message"));
    dispatcher.lane = dispatcher.lane - message;
    dispatcher.sent = dispatcher.sent | message;
    dispatcher.request = None;
}

/// The statement is not fenced: a stale holder writes debts too.
fn write_debts(system: &System, outbox: &mut Outbox, dispatcher: &mut Dispatcher, message: Ids) {
    for inbox in [PAYMENTS, MAIL] {
        let leg = *leg(dispatcher, inbox);
        let consumer = &mut outbox.consumers[inbox];
        if !matches!(leg, Leg::Skipped | Leg::Failed) || consumer.record == Record::Absent {
            continue;
        }
        if system.has(Rule::DebtsPrecedeNextRequest) {
            consumer.owe(message);
            consumer.has_trouble |= leg == Leg::Failed;
        } else {
            dispatcher.unwritten_debts[inbox] = dispatcher.unwritten_debts[inbox] | message;
        }
    }
    dispatcher.flag |= system.has(Rule::OwnDebtsRaiseFlag);
    if let Some(claim) = &mut dispatcher.other_claim {
        claim.predates_raise = true;
    }
    go_on(dispatcher);
}

fn finalize(outbox: &mut Outbox, dispatcher: &mut Dispatcher, by: usize, is_behind_cursor: bool) {
    let written = std::mem::take(&mut dispatcher.sent) & outbox.claimed[by];
    outbox.claimed[by] = outbox.claimed[by] - written;
    outbox.done = outbox.done | written;
    for inbox in [PAYMENTS, MAIL] {
        outbox.consumers[inbox].owe(std::mem::take(&mut dispatcher.unwritten_debts[inbox]));
    }
    if is_behind_cursor {
        let cursor = outbox.consumers[MAIL].unlisted.as_mut().expect("a cursor");
        cursor.passed = cursor.passed | (written & cursor.overlapped);
    }
}

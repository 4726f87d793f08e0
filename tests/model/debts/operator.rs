//! What operators cause: a new consumer, a change of route, a restore, and purging.

use super::rule::Rule;
use super::scenario::{Event, Joins, Program};
use super::state::{Consumer, Cursor, MAIL, Outbox, PAYMENTS, Payer, Record, Restore, State};
use super::system::System;
use crate::ids::Ids;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    AddConsumer,
    /// A route lease, with its trigger.
    LeaseWithMail {
        by: usize,
    },
    LeaseWithoutMail {
        by: usize,
    },
    /// A lease that arrives after a conflicting one. Its trigger runs, and its dispatcher withdraws it.
    LoseLease {
        by: usize,
    },
    /// The dispatcher goes on with what it has claimed.
    ExpireRouteLease {
        by: usize,
    },
    Hold,
    /// Mail returns from a backup that has only the messages below this id.
    RestoreInbox {
        below: u8,
    },
    /// `outbox restore`
    OweWhatIsMissing,
    Unhold,
    Purge {
        id: u8,
    },
}

pub(super) fn offer(system: &System, state: &State, offer: &mut dyn FnMut(Step)) {
    let outbox = &state.outbox;
    let programs = system.scenario.programs;
    if system.scenario.mail_joins == Joins::WithHistory && outbox.consumers[MAIL].record == Record::Absent {
        offer(Step::AddConsumer);
    } else if programs.first() != programs.last() {
        (0..programs.len()).filter_map(|by| route_step(system, outbox, by)).for_each(&mut *offer);
    }
    if system.allows(Event::Restore) {
        offer_restore(system, state, offer);
    }
    if system.allows(Event::Purge) {
        purgeable(system, outbox).each().for_each(|id| offer(Step::Purge { id }));
    }
}

fn route_step(system: &System, outbox: &Outbox, by: usize) -> Option<Step> {
    let programs = system.scenario.programs;
    if outbox.route_leases[by] {
        return Some(Step::ExpireRouteLease { by });
    }
    if outbox.route_leases[1 - by] && programs.contains(&Program::WithoutMail) {
        return (!system.has(Rule::RefusesSecondLease)).then_some(Step::LoseLease { by });
    }
    match programs[by] {
        Program::Current => Some(Step::LeaseWithMail { by }),
        Program::WithoutMail => system.allows(Event::LeavingRoute).then_some(Step::LeaseWithoutMail { by }),
    }
}

fn offer_restore(system: &System, state: &State, offer: &mut dyn FnMut(Step)) {
    match state.restore {
        Restore::NotBegun => offer(Step::Hold),
        Restore::Held => {
            let is_drained =
                state.dispatchers.iter().all(|it| !it.lane_predates_hold && it.payers[MAIL] == Payer::Idle);
            if is_drained || !system.has(Rule::RestoreAwaitsSenders) {
                offer(Step::RestoreInbox { below: 0 });
                state.inboxes[MAIL].stored.each().for_each(|id| offer(Step::RestoreInbox { below: id + 1 }));
            }
        }
        Restore::Restored => offer(Step::OweWhatIsMissing),
        Restore::DebtsWritten => {}
    }
    let may_unhold = match state.restore {
        Restore::NotBegun | Restore::Held => false,
        Restore::Restored => !system.has(Rule::HoldOutlastsRestore),
        Restore::DebtsWritten => true,
    };
    if may_unhold && state.outbox.consumers[MAIL].is_held {
        offer(Step::Unhold);
    }
}

/// `purge.sql`, with `outbox_unpurgeable`.
fn purgeable(system: &System, outbox: &Outbox) -> Ids {
    let mut ids = outbox.done.until(outbox.unfinished());
    for inbox in [PAYMENTS, MAIL] {
        if system.has(Rule::PurgeKeepsOwed) {
            ids = ids - outbox.consumers[inbox].debts;
        }
        if system.has(Rule::PurgeKeepsUnlisted) {
            ids = ids - outbox.unlisted(inbox);
        }
    }
    ids
}

pub(super) fn take(system: &System, state: &mut State, step: Step) {
    let before = state.outbox;
    let consumer = &mut state.outbox.consumers[MAIL];
    let inbox = &mut state.inboxes[MAIL];
    match step {
        Step::AddConsumer => {
            consumer.record = Record::Unrouted;
            consumer.is_behind = true;
            consumer.unlisted = Some(Cursor::default());
            inbox.meant = before.retained();
        }
        Step::LeaseWithMail { by } => {
            if consumer.record == Record::Absent {
                inbox.meant = before.unfinished();
                if system.has(Rule::JoiningOwesClaims) {
                    consumer.owe(before.processing());
                }
            }
            consumer.record = Record::Routed;
            state.outbox.route_leases[by] = true;
        }
        Step::LeaseWithoutMail { by } => {
            if system.scenario.mail_joins == Joins::ByLease && !consumer.is_behind {
                *consumer = Consumer::default();
                inbox.meant = Ids::NONE;
            } else if consumer.record == Record::Routed {
                consumer.record = Record::Unrouted;
                consumer.is_behind |= system.has(Rule::LeavingMarksBehind);
                if consumer.unlisted.is_none() || !system.has(Rule::LeavingKeepsUnlisted) {
                    consumer.unlisted = Some(Cursor { passed: before.done, overlapped: Ids::NONE });
                }
            }
            state.outbox.route_leases[by] = true;
        }
        Step::LoseLease { by } => {
            let has_mail = system.scenario.programs[by] != Program::WithoutMail;
            take(system, state, if has_mail { Step::LeaseWithMail { by } } else { Step::LeaseWithoutMail { by } });
            state.outbox.route_leases[by] = false;
        }
        Step::ExpireRouteLease { by } => state.outbox.route_leases[by] = false,
        Step::Hold => {
            consumer.is_held = true;
            state.restore = Restore::Held;
            for dispatcher in &mut state.dispatchers {
                dispatcher.lane_predates_hold = !dispatcher.lane.is_empty();
            }
        }
        Step::RestoreInbox { below } => {
            inbox.stored = inbox.stored & Ids::below(below);
            state.restore = Restore::Restored;
        }
        Step::OweWhatIsMissing => {
            consumer.owe(inbox.missing() & before.done);
            if system.has(Rule::RestoreOwesClaims) {
                consumer.owe(inbox.missing() & before.processing());
            }
            state.restore = Restore::DebtsWritten;
        }
        Step::Unhold => consumer.is_held = false,
        Step::Purge { id } => state.outbox.done = before.done - Ids::only(id),
    }
}

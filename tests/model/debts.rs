//! A model of independent consumers (P12): one aggregate, on a direct route to payments and mail.
//!
//! An inbox that misses a message is owed it, and catches up beside the live requests.
//!
//! Small scenarios add crashes, takeovers, a second payer, a restore, a new consumer, route changes,
//! and a failover of the outbox to any earlier state, also together with an inbox.

mod catch_up;
mod live;
mod operator;
mod rule;
mod scenario;
mod state;
mod system;

use rule::Rule;
use scenario::{
    CRASH, FAILOVER, LANE, LEAVE_AND_RETURN, LONE_INBOX, NEW_CONSUMER, RESTORE, SHARED_FAILOVER, STALE_ROUTE, Scenario,
    TAKEOVER, TWO_PAYERS, UNDECLARED,
};
use state::{MAIL, PAYMENTS, Restore, State};
use system::{Step, System};

use crate::search::Graph;

#[derive(Clone, Copy, Debug)]
enum Promise {
    /// An inbox first stores a message only after all earlier ones that are meant for it.
    InOrder,
    /// A done message that an inbox lacks is owed to it, or is in its unlisted history.
    NothingLost,
    /// No message that an inbox lacks is purged.
    NothingPurged,
    /// Once faults stop, every inbox can get all of its messages, and cease to be behind.
    CatchesUp,
    /// An inbox can get all of its messages while the other stays down.
    Independent,
}

impl Promise {
    const ALL: [Self; 5] = [Self::InOrder, Self::NothingLost, Self::NothingPurged, Self::CatchesUp, Self::Independent];

    /// Whether this state alone shows a violation.
    fn is_broken_in(self, state: &State) -> bool {
        let outbox = &state.outbox;
        [PAYMENTS, MAIL].into_iter().any(|inbox| {
            let missing = state.inboxes[inbox].missing();
            match self {
                Self::InOrder => state.inboxes[inbox].is_out_of_order,
                Self::NothingLost => {
                    let owed = outbox.consumers[inbox].debts | outbox.unlisted(inbox);
                    state.restore != Restore::Restored && !((missing & outbox.done) - owed).is_empty()
                }
                Self::NothingPurged => !(missing - outbox.retained()).is_empty(),
                Self::CatchesUp | Self::Independent => false,
            }
        })
    }

    /// The shortest trace that breaks the promise.
    fn counterexample(self, scenario: Scenario, graph: &Graph<State, Step>) -> Option<String> {
        let index = match self {
            Self::CatchesUp => graph.dead_end(is_caught_up, |step| step.is_quiet(None)),
            Self::Independent => scenario.failing.iter().find_map(|&down| {
                let other_has_all = |state: &State| state.inboxes[1 - down].missing().is_empty();
                graph.dead_end(other_has_all, |step| step.is_quiet(Some(down)))
            }),
            _ => graph.states.iter().position(|state| self.is_broken_in(state)),
        };
        index.map(|index| graph.trace(index))
    }
}

fn is_caught_up(state: &State) -> bool {
    state.outbox.unfinished().is_empty()
        && state.inboxes.iter().all(|inbox| inbox.missing().is_empty())
        && state.outbox.consumers.iter().all(|it| !it.is_behind && !it.is_held && it.debts.is_empty())
}

fn assert_promises(scenario: Scenario) {
    let graph = System { scenario, without: None }.explore(|_| false);
    println!("{} states", graph.states.len());
    for promise in Promise::ALL {
        if let Some(trace) = promise.counterexample(scenario, &graph) {
            panic!("{promise:?} is broken after\n{trace}");
        }
    }
}

fn assert_needed(mutations: &[(Rule, Scenario, Promise)]) {
    for &(rule, scenario, promise) in mutations {
        let graph = System { scenario, without: Some(rule) }.explore(|state| promise.is_broken_in(state));
        match promise.counterexample(scenario, &graph) {
            Some(trace) => println!("without {rule:?}, {promise:?} is broken after\n{trace}"),
            None => panic!("without {rule:?}, {promise:?} still holds"),
        }
    }
}

// P12
#[test]
fn an_inbox_catches_up_beside_a_live_lane() {
    assert_promises(LANE);
}

// P12
#[test]
fn debts_survive_a_crash() {
    assert_promises(CRASH);
}

// P12
#[test]
fn two_payers_keep_the_order() {
    assert_promises(TWO_PAYERS);
}

// P12
#[test]
fn a_stale_holder_passes_no_debt() {
    assert_promises(TAKEOVER);
}

// P12
#[test]
fn a_restored_inbox_gets_what_it_lost() {
    assert_promises(RESTORE);
}

// P12
#[test]
fn a_new_consumer_gets_its_history() {
    assert_promises(NEW_CONSUMER);
}

// P12
#[test]
fn a_new_consumer_gets_what_a_stale_holder_sent_by_the_old_route() {
    assert_promises(STALE_ROUTE);
}

// P12
#[test]
fn an_inbox_that_returns_to_the_route_gets_what_it_missed() {
    assert_promises(LEAVE_AND_RETURN);
}

// P12
#[test]
fn debts_outlast_a_change_to_a_route_with_one_inbox() {
    assert_promises(LONE_INBOX);
}

// P12
#[test]
fn an_undeclared_inbox_gets_what_is_sent_while_it_is_recorded() {
    assert_promises(UNDECLARED);
}

#[test]
fn each_rule_of_a_live_request_is_needed() {
    assert_needed(&[
        (Rule::DebtsPrecedeNextRequest, LANE, Promise::InOrder),
        (Rule::DebtsAreFlushed, CRASH, Promise::InOrder),
        (Rule::DebtsNeedRecord, UNDECLARED, Promise::InOrder),
        (Rule::ClaimReportsDebts, LANE, Promise::InOrder),
        (Rule::OwnDebtsRaiseFlag, LANE, Promise::InOrder),
        (Rule::OlderClaimKeepsFlag, LANE, Promise::InOrder),
        (Rule::LoneInboxObeysFlag, LONE_INBOX, Promise::InOrder),
        (Rule::RequestPaysFirst, LANE, Promise::InOrder),
        (Rule::RequestSkipsUnlisted, NEW_CONSUMER, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_catching_up_is_needed() {
    assert_needed(&[
        (Rule::ListsClaims, NEW_CONSUMER, Promise::NothingLost),
        (Rule::EveryPageListsClaims, NEW_CONSUMER, Promise::NothingLost),
        (Rule::ListsOnlyRouted, NEW_CONSUMER, Promise::NothingLost),
        (Rule::PayerAwaitsListing, NEW_CONSUMER, Promise::InOrder),
        (Rule::PayerAwaitsLowerMessages, STALE_ROUTE, Promise::InOrder),
        (Rule::DropsOrphanedDebts, TAKEOVER, Promise::CatchesUp),
        (Rule::ProbeClearsTrouble, CRASH, Promise::Independent),
        (Rule::ClearsUnderLock, LANE, Promise::InOrder),
    ]);
}

#[test]
fn each_rule_of_a_purge_is_needed() {
    assert_needed(&[
        (Rule::PurgeKeepsOwed, TAKEOVER, Promise::NothingPurged),
        (Rule::PurgeKeepsUnlisted, NEW_CONSUMER, Promise::NothingPurged),
    ]);
}

#[test]
fn each_rule_of_a_route_lease_is_needed() {
    assert_needed(&[
        (Rule::ClaimsUnderRouteLease, NEW_CONSUMER, Promise::NothingLost),
        (Rule::RefusesSecondLease, NEW_CONSUMER, Promise::NothingLost),
        (Rule::JoiningOwesClaims, UNDECLARED, Promise::NothingLost),
        (Rule::LeavingMarksBehind, LEAVE_AND_RETURN, Promise::InOrder),
        (Rule::LeavingKeepsUnlisted, NEW_CONSUMER, Promise::NothingLost),
    ]);
}

#[test]
fn each_rule_of_a_restore_is_needed() {
    assert_needed(&[
        (Rule::ClaimReportsHolds, RESTORE, Promise::InOrder),
        (Rule::RequestSkipsHeld, RESTORE, Promise::InOrder),
        (Rule::PayerSkipsHeld, RESTORE, Promise::InOrder),
        (Rule::RestoreAwaitsSenders, RESTORE, Promise::InOrder),
        (Rule::RestoreOwesClaims, RESTORE, Promise::NothingLost),
        (Rule::HoldOutlastsRestore, RESTORE, Promise::InOrder),
    ]);
}

// P12
#[test]
fn a_failover_of_the_outbox_loses_no_debt() {
    assert_promises(FAILOVER);
}

// P12
#[test]
fn an_inbox_that_fails_over_with_the_outbox_gets_what_it_lost() {
    assert_promises(SHARED_FAILOVER);
}

#[test]
fn each_rule_of_a_failover_is_needed() {
    assert_needed(&[
        (Rule::FinalizeChecksServer, FAILOVER, Promise::NothingLost),
        (Rule::FlagChecksServer, FAILOVER, Promise::InOrder),
        (Rule::StandingChecksServer, FAILOVER, Promise::InOrder),
        (Rule::DebtsCheckServer, FAILOVER, Promise::InOrder),
        (Rule::StoreChecksServer, SHARED_FAILOVER, Promise::InOrder),
        (Rule::PaymentChecksServer, SHARED_FAILOVER, Promise::NothingLost),
    ]);
}

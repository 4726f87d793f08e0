//! Mutations: without any one of its guards the engine breaks a promise, and the checker finds the shortest way there.

use stateright::{Checker as _, Model as _};

use super::engine::Engine;
use super::guard::{Guard, Guards};
use super::promise::Promise;

/// The shortest way to a state in which the promise is broken, a line a step.
fn counterexample(without: Guard, promise: Promise) -> String {
    // This promise alone: the checker then stops at the first state that breaks it, which is one of the nearest.
    let engine = Engine { guards: Guards { without: Some(without) }, promises: vec![promise] };
    let checker = engine.checker().spawn_bfs().join();
    let path = checker.discoveries().into_values().next();
    let path = path.unwrap_or_else(|| panic!("{promise:?} is kept without {without:?}"));
    let steps: Vec<_> = path.into_actions().iter().map(|step| format!("{step:?}")).collect();
    let steps = steps.join("\n");
    println!("without {without:?}, {promise:?} is broken:\n{steps}");
    steps
}

#[test]
fn without_the_head_check_a_message_overtakes() {
    insta::assert_snapshot!(counterexample(Guard::HeadCheck, Promise::AcceptedInOrder), @r"
    dispatcher 1 claims A2
    dispatcher 1 sends A2: confirmed
    ");
}

#[test]
fn without_its_gate_a_dead_message_is_passed() {
    insta::assert_snapshot!(counterexample(Guard::DeadHeadGates, Promise::NothingPassesTheDead), @r"
    dispatcher 1 claims A1
    dispatcher 1 sends A1: refused, to be dead
    dispatcher 1 writes A1
    dispatcher 1 claims A2
    ");
}

#[test]
fn without_the_run_rule_a_successor_passes_a_dead_message() {
    insta::assert_snapshot!(counterexample(Guard::UnbrokenRun, Promise::NothingPassesTheDead), @r"
    dispatcher 1 claims A1 and 1 behind it
    dispatcher 1 sends A1: confirmed
    dispatcher 1 sends A2: refused, to be dead
    dispatcher 1 writes A2
    the expired A1 is released
    dispatcher 2 claims A1 and 1 behind it
    ");
}

#[test]
fn without_the_fence_an_old_holder_writes_what_is_its_successors() {
    insta::assert_snapshot!(counterexample(Guard::Fence, Promise::OnlyTheHolderWrites), @r"
    dispatcher 1 claims A1
    dispatcher 1 sends A1: confirmed
    dispatcher 2 takes over A1
    dispatcher 1 writes A1
    ");
}

#[test]
fn without_a_claim_on_disk_a_crash_of_the_server_leaves_a_lease_version_that_is_given_out_again() {
    insta::assert_snapshot!(counterexample(Guard::ClaimIsFlushed, Promise::OnlyTheHolderWrites), @r"
    dispatcher 1 claims A1
    the database server crashes
    ");
}

#[test]
fn a_lane_that_continues_after_a_failure_overtakes() {
    insta::assert_snapshot!(counterexample(Guard::FailureEndsLane, Promise::AcceptedInOrder), @r"
    dispatcher 1 claims A1 and 1 behind it
    dispatcher 1 sends A1: refused, to be dead
    dispatcher 1 sends A2: confirmed
    ");
}

#[test]
fn a_message_that_is_taken_for_done_without_an_answer_is_lost() {
    insta::assert_snapshot!(counterexample(Guard::ConfirmedOnly, Promise::NothingIsLost), @r"
    dispatcher 1 claims A1
    dispatcher 1 sends A1: no answer, taken for done
    dispatcher 1 writes A1
    ");
}

#[test]
fn a_finalize_that_does_not_unpark_leaves_a_parked_head() {
    insta::assert_snapshot!(counterexample(Guard::FinalizeUnparks, Promise::NoHeadIsParked), @r"
    a parker sees A2 wait
    the parker parks A2
    dispatcher 1 claims A1
    dispatcher 1 sends A1: confirmed
    dispatcher 1 writes A1
    ");
}

#[test]
fn a_parker_that_does_not_compare_versions_parks_a_head() {
    insta::assert_snapshot!(counterexample(Guard::ParkComparesVersions, Promise::NoHeadIsParked), @r"
    a parker sees A2 wait
    dispatcher 1 claims A1
    dispatcher 1 sends A1: confirmed
    dispatcher 1 writes A1
    the parker parks A2
    ");
}

#[test]
fn a_parker_that_parks_behind_a_claimed_message_leaves_a_parked_head() {
    insta::assert_snapshot!(counterexample(Guard::NoParkingBehindClaims, Promise::NoHeadIsParked), @r"
    dispatcher 1 claims A1 and 1 behind it
    dispatcher 1 sends A1: confirmed
    the expired A2 is released
    a parker sees A2 wait
    the parker parks A2
    dispatcher 1 writes A1
    ");
}

#[test]
fn without_the_sweep_a_message_stays_parked_that_a_finalize_could_not_lock() {
    insta::assert_snapshot!(counterexample(Guard::Sweep, Promise::NothingIsLost), @r"
    a parker sees A2 wait
    the parker parks A2
    dispatcher 1 claims A1
    dispatcher 1 sends A1: confirmed
    dispatcher 1 writes A1, and cannot lock the next
    ");
}

#[test]
fn with_an_id_for_each_try_a_late_send_reorders_inside_the_window() {
    insta::assert_snapshot!(counterexample(Guard::StableId, Promise::NoLateSendReorders), @r"
    dispatcher 1 claims A1 and 1 behind it
    dispatcher 1 sends A1: confirmed
    dispatcher 1 sends A2: confirmed
    a late request with A1 arrives
    ");
}

#[test]
fn without_a_high_water_mark_a_late_send_reorders_beyond_the_window() {
    insta::assert_snapshot!(counterexample(Guard::HighWaterMark, Promise::NoLateSendReorders), @r"
    dispatcher 1 claims A1 and 1 behind it
    dispatcher 1 sends A1: confirmed
    dispatcher 1 sends A2: confirmed
    a late request with A1 arrives
    ");
}

#[test]
fn an_extension_that_outlives_its_failed_lane_overtakes() {
    insta::assert_snapshot!(counterexample(Guard::FailureCancelsExtension, Promise::AcceptedInOrder), @"
    dispatcher 1 claims A1
    dispatcher 1 ends its lane
    dispatcher 1 extends its lane by A2
    dispatcher 1 sends A2: confirmed
    ");
}

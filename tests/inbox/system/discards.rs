//! What `check`, `reconcile` and `restore` say about the event types that an inbox discards.

use test_support::program::{Outbox, Ran};
use test_support::seed;

use super::System;
use crate::fixture::assert_has;

const RESTORE: &str = "restore --service=bank --reason=test --yes";

/// The bank is restored to a backup that has `Placed`, and takes only that. The shop has since sent
/// `Paid` and another `Placed`. `in_file` is the inbox's list in the file.
async fn restored(in_file: &str) -> System {
    let system = System::new(&format!("event-type = {in_file}")).await;
    seed(&system.shop.store().await, &[("a", "Placed")]).await;
    system.ok("run --service=shop --drain");
    let lose = "DELETE FROM outbox WHERE id IN (SELECT message_id FROM outbox_received WHERE outbox_id > 1);
                DELETE FROM outbox_received WHERE outbox_id > 1";
    system.bank.sql(lose).await;
    system.bank.ok("migrate --inbox --event-type=Placed");
    system
}

fn restore_without_file(system: &System, keys: &str) -> Ran {
    let outbox = Outbox::on(&system.bank.database).env("SHOP_DATABASE_URL", system.shop.url());
    outbox.run(&["restore", &format!("--producer=shop{keys}"), "--reason=test", "--yes", "--json"])
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_about_what_a_direct_route_has_discarded() {
    let system = System::new("event-type = 'Paid'").await;
    system.ok("migrate");
    system.ok("run --service=shop --drain");
    assert_has(&system.ok("check --json"), "a new event type: Placed (1)");
}

#[tokio::test(flavor = "multi_thread")]
async fn reconcile_names_the_types_that_it_leaves_out() {
    let system = System::new("event-type = 'Paid'").await;
    system.ok("migrate");
    system.ok("run --service=shop --drain");
    let reconcile = "reconcile --service=shop --older-than=0s";
    assert_has(&system.ok(reconcile), "the inbox discards these event types: Placed (1)");
    assert_has(&system.ok(&format!("{reconcile} --json")), r#""discarded":{"Placed":1}"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_list_than_the_file_s_is_migrated_before_any_backfill() {
    let system = restored("['Placed', 'Paid']").await;
    let ran = system.run(RESTORE);
    assert_has(&ran, "discards event types that the file wants (Paid)");
    assert_eq!((ran.code, system.bank.each("event_type").await.len()), (3, 1));
    system.ok("migrate");
    system.ok(RESTORE);
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Paid", "Placed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_the_file_a_new_type_is_a_question_that_delays_no_backfill() {
    let system = restored("'Placed'").await;
    let ran = system.run(&format!("{RESTORE} --json"));
    assert_eq!(ran.json()["decisions"][0]["kind"], "unclear", "{ran}");
    assert_has(&ran, "it discards a new event type (Paid)");
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Placed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_the_file_an_acknowledged_type_is_only_a_note() {
    let system = restored("'Placed'").await;
    system.bank.ok("acknowledge --event-type=Paid --reason=unneeded");
    let notes = system.ok(&format!("{RESTORE} --json")).json()["notes"].to_string();
    assert_has(&notes, "1 of the messages have a type that the inbox discards (Paid)");
    assert!(!notes.contains("since="), "{notes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_file_even_an_acknowledged_type_blocks_the_backfill() {
    let system = restored("'Placed'").await;
    system.bank.ok("acknowledge --event-type=Paid --reason=unneeded");
    let ran = restore_without_file(&system, "");
    assert_eq!((ran.code, &ran.json()["decisions"][0]["kind"]), (1, &"unclear".into()), "{ran}");
    assert_has(&ran, "add `event-type=Placed` to `--producer shop`");
    assert_eq!(system.bank.each("event_type").await, ["Placed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_file_a_corrected_list_brings_the_type_back() {
    let system = restored("'Placed'").await;
    system.bank.ok("migrate --inbox --event-type=Placed --event-type=Paid");
    assert_has(&restore_without_file(&system, ""), "exit 0");
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Paid", "Placed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_confirm_a_list_although_one_type_was_never_sent() {
    let system = restored("'Placed'").await;
    system.bank.ok("migrate --inbox --event-type=Placed --event-type=Rare");
    assert_has(&restore_without_file(&system, ",event-type=Placed,event-type=Rare"), "exit 0");
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Placed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_for_a_discarded_type_blocks_the_backfill() {
    let system = restored("'Placed'").await;
    let ran = restore_without_file(&system, ",event-type=Placed,event-type=Paid");
    assert_has(&ran, "names Paid, which the inbox discards");
    assert_eq!(system.bank.each("event_type").await, ["Placed"]);
}

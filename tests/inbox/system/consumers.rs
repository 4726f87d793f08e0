//! With `outbox.toml`, a consumer is named by its service, and the file has its aggregate types.

use test_support::program::TempFile;

use super::{FILE, System};
use crate::fixture::assert_has;

/// The shop's route before the bank joined, or after it left.
fn without_bank() -> TempFile {
    TempFile::new(FILE.replace("inbox:ledger@bank", "inbox:audit"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_is_added_with_its_history() {
    let system = System::new("").await;
    test_support::execute(&system.shop.store().await, "UPDATE outbox SET status = 'done', done_at = now()").await;
    let added = system.ok("consumer add bank --from=all --reason=new");
    assert_has(&added, "inbox:ledger@bank takes order, beginning with 2 messages");
    assert_has(&added, "inbox:ledger takes invoice, beginning with the next message");
    system.ok("run --service=shop --drain");
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_on_no_route_is_not_added() {
    let system = System { file: without_bank(), ..System::new("").await };
    assert_has(&system.run("consumer add bank --service=shop --from=all --reason=new"), "add it to a route first");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_is_removed_only_after_it_has_left_the_file() {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    let remove = "consumer remove bank --service=shop --reason=retired";
    assert_has(&system.run(remove), "outbox.toml still routes to inbox:ledger@bank");
    let system = System { file: without_bank(), ..system };
    assert_has(&system.ok(remove), "inbox:ledger@bank no longer takes order");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_for_producers_says_that_it_was_run_on_an_inbox() {
    let system = System::new("").await;
    let remove = "consumer remove inbox:ledger --reason=retired";
    assert_has(&system.bank.ok(remove), "this is an inbox");
    assert_has(&system.bank.ok(&format!("{remove} --json")), r#""warnings":["this is an inbox"#);
    assert_has(&system.bank.run("consumer rename inbox:ledger inbox:books --reason=moved"), "this is an inbox");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_whose_producers_the_file_lacks_is_named_as_one() {
    let file = TempFile::new("[service.bank.inbox.ledger]\nwebhook = '${HANDLER}'");
    let system = System { file, ..System::new("").await };
    for command in ["consumer list", "consumer remove bank --reason=retired"] {
        assert_has(&system.ok(&format!("{command} --schema=ledger")), "this is an inbox");
    }
}

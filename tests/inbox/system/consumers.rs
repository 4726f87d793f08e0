//! With `outbox.toml`, a consumer is named by its service, and the file has its aggregate types.

use super::{FILE, System};
use crate::fixture::assert_has;
use crate::outbox::TempFile;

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

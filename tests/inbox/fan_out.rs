//! A route to several inboxes, and an inbox that takes only some event types.

use test_support::program::Outbox;
use test_support::{execute, seed};

use crate::fixture::shop::{BOTH, Shop};
use crate::fixture::{Inbox, assert_has, foreign, ours, with};

#[tokio::test]
async fn inboxes_of_one_database_share_a_transaction() {
    let shop = Shop::new().await;
    shop.ok("migrate --inbox --schema=mail");
    shop.ok(&format!("{BOTH}+inbox:mail"));
    assert_eq!(shop.stored().await, ["Placed Paid"; 2]);
    let together =
        "SELECT FROM mail.outbox AS m JOIN ledger.outbox AS l ON l.xmin = m.xmin AND l.event_type = m.event_type";
    assert_eq!(execute(&shop.outbox, together).await, 2);
}

/// The steps of 0.5.0's manual.
#[tokio::test]
async fn a_later_consumer_is_backfilled_in_order() {
    let shop = Shop::new().await;
    let backfill = "resend missing --destination=inbox:ledger@bank --aggregate-type=order --no-hold --reason=new --yes";
    shop.ok("run --drain --route=order=inbox:ledger");
    shop.ok(backfill);
    seed(&shop.outbox, &[("a", "Packed")]).await;
    shop.ok("hold --destination=inbox:ledger@bank --in-advance --reason=new");
    shop.ok("run --drain --route=order=inbox:ledger");
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent", "Placed Paid"]);
    shop.ok(backfill);
    shop.ok("unhold --destination=inbox:ledger@bank");
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent"; 2]);
}

#[tokio::test]
async fn reconcile_expects_only_the_taken_types() {
    let shop = Shop::new().await;
    shop.far.ok("migrate --inbox --event-type=Paid");
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid", "Paid"]);
    shop.far.dispatch();
    let reconcile = "reconcile --consumer-schema=ledger --older-than=0s";
    shop.ok(reconcile);
    shop.far.ok("migrate --inbox --event-type=*");
    assert_has(&shop.run(reconcile), "differ in 1 message");
}

#[tokio::test]
async fn a_filter_keeps_a_message_without_a_type() {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --event-type=Paid");
    let other = |id| with(ours("a", id), "/messageAttributes/event-type/stringValue", "Other");
    assert_eq!(inbox.receive(&[ours("a", 1), other(2)]).await, (1, 0, 0));
    assert_eq!(inbox.receive(&[ours("a", 1), other(3), foreign("x")]).await, (1, 1, 0));
    assert_eq!(inbox.bodies().await, ["1", "x"]);
}

#[test]
fn a_list_is_no_event_type() {
    for value in ["Paid,Placed", "Paid Placed", "Order*"] {
        assert_has(&Outbox::new().run(&["migrate", "--inbox", "--event-type", value]), "one whole name");
    }
}

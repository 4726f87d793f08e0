//! Healing sends what the inbox had, even if that is older than its watermark, and nothing else.

use test_support::{execute, seed};

use super::route::{DRAIN, Route, sql};
use crate::fixture::shop::NEAR;

const ADD: &str = "consumer add inbox:ledger@bank --aggregate-type=order --reason=test";
const RESEND: &str = "resend missing --destination=inbox:ledger@bank --aggregate=a --reason=test --yes";

/// Placed and Paid went to another inbox, two days ago and one day ago.
async fn with_history() -> Route {
    let route = Route::unused().await;
    for event_type in ["Placed", "Paid"] {
        seed(&route.outbox, &[("a", event_type)]).await;
        route.ok(NEAR);
        route.age("1 day").await;
    }
    route
}

/// The inbox has got that history as a new consumer, and has lost it.
async fn after_losing_history() -> Route {
    let mut route = with_history().await;
    route.ok(&format!("{ADD} --from=all"));
    route.ok("hold a --reason=test");
    route.ok(DRAIN);
    route.ok("unhold a");
    route.lose(&["Packed"]).await;
    assert_eq!(route.stored().await, "");
    route
}

#[tokio::test]
async fn the_lost_history_of_a_new_consumer_heals() {
    let route = after_losing_history().await;
    route.send(&["Sent"]).await;
    assert_eq!(route.stored().await, "Placed Paid Packed Sent");
}

#[tokio::test]
async fn lost_history_that_was_purged_waits() {
    let route = after_losing_history().await;
    route.ok("purge --older-than=36h");
    route.ok(DRAIN);
    assert_eq!(route.stored().await, "");
    assert_eq!(route.state().await, "purged");
}

#[tokio::test]
async fn a_lost_resend_heals_without_what_it_left_out() {
    let mut route = Route::new().await;
    seed(&route.outbox, &[("c", "LeftOut")]).await;
    route.ok(DRAIN);
    sql(&route.bank, "DELETE FROM ledger.outbox; DELETE FROM ledger.outbox_received").await;
    route.age("1 day").await;
    seed(&route.outbox, &[("b", "Other")]).await;
    route.ok(DRAIN);
    let backup = route.backup().await;
    route.ok(RESEND);
    route.bank = backup;
    route.send(&["Paid"]).await;
    assert_eq!(route.stored().await, "Other Placed Paid");
}

/// A limit of P13: healing never goes before the recorded start.
#[tokio::test]
async fn a_lost_resend_from_before_the_consumers_start_stays_lost() {
    let mut route = with_history().await;
    route.ok(DRAIN);
    let backup = route.backup().await;
    route.ok(RESEND);
    assert_eq!(route.stored().await, "Placed Paid");
    route.bank = backup;
    route.send(&["Sent"]).await;
    assert_eq!(route.stored().await, "Sent");
}

/// The inbox already takes cards, so its watermark is older than its start for orders.
#[tokio::test]
async fn nothing_from_before_the_consumers_start_is_sent() {
    let mut route = Route::unused().await;
    route.ok("run --drain --route=card=inbox:ledger@bank");
    seed(&route.outbox, &[("a", "Placed")]).await;
    route.ok(NEAR);
    route.ok(&format!("{ADD} --from=now"));
    route.lose(&["Paid"]).await;
    route.ok(DRAIN);
    assert_eq!(route.stored().await, "Paid");
}

/// The outbox's own handler has applied it, so the inbox would apply it twice (P10).
#[tokio::test]
async fn a_message_that_was_stored_once_is_not_sent() {
    const ALL_TYPES: &str = "run --drain --queue-url=inbox:ledger@bank";
    let route = Route::unused().await;
    route.ok(ALL_TYPES);
    route.ok("migrate --require-apply-for=receipt");
    execute(&route.outbox, "SELECT outbox_enqueue('receipt', 'r', 'Printed', '1')").await;
    execute(&route.outbox, "SELECT outbox_apply(source || '-1') FROM outbox_identity").await;
    execute(&route.outbox, "UPDATE outbox SET status = 'done', done_at = now(), first_tried_at = now()").await;
    route.change_key().await;
    route.assert_goes_on("Sent").await;
}

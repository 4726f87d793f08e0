//! A new server that has lost nothing needs no operator and raises no alert.

use test_support::{Database, Postgres, execute, rows, seed};

use super::route::{DRAIN, HOLD, Route, UNHOLD, sql};
use crate::fixture::shop::BOTH;

#[tokio::test]
async fn a_restart_after_an_idle_weekend_with_purges_is_no_loss() {
    let route = Route::new().await;
    route.age("1 day").await;
    execute(&route.outbox, "SELECT outbox_enqueue('card', 'c', 'Issued', '1')").await;
    route.drain("--route=card=inbox:ledger");
    route.age("2 days").await;
    route.ok("purge --older-than=1d");
    assert_eq!(rows(&route.outbox).await, []);
    route.change_key().await;
    route.assert_goes_on("Placed Sent").await;
}

#[tokio::test]
async fn what_the_inbox_has_purged_is_no_loss() {
    let route = Route::new().await;
    route.send(&["Paid"]).await;
    route.ok_in_inbox("run --drain --to=stdout");
    // The records of received messages expire after 30 days.
    route.age("31 days").await;
    route.ok_in_inbox("purge --older-than=1d");
    route.change_key().await;
    route.assert_goes_on("Sent").await;
}

async fn after_discarding_viewed() -> Route {
    let route = Route::new().await;
    route.ok_in_inbox("migrate --inbox --event-type=Paid --event-type=Sent");
    route.send(&["Viewed", "Paid"]).await;
    route
}

#[tokio::test]
async fn a_discarded_message_is_no_loss_and_is_not_discarded_again() {
    let route = after_discarding_viewed().await;
    route.change_key().await;
    route.assert_goes_on("Placed Paid Sent").await;
    assert_eq!(route.ok_in_inbox("status --json").json()["discards"][0]["messages"], 1);
}

#[tokio::test]
async fn a_discarded_message_is_no_loss_once_the_inbox_takes_its_type() {
    let route = after_discarding_viewed().await;
    route.age("2 days").await;
    route.ok_in_inbox("migrate --inbox --event-type=Paid --event-type=Sent --event-type=Viewed");
    route.change_key().await;
    route.assert_goes_on("Placed Paid Sent").await;
}

#[tokio::test]
async fn what_was_owed_already_is_no_loss() {
    let route = Route::new().await;
    route.ok(HOLD);
    seed(&route.outbox, &[("a", "Paid")]).await;
    route.ok(BOTH);
    route.change_key().await;
    route.ok(UNHOLD);
    route.assert_goes_on("Placed Paid Sent").await;
}

#[tokio::test]
async fn a_skipped_message_is_no_loss() {
    let route = Route::new().await;
    seed(&route.outbox, &[("a", "Broken")]).await;
    let dead = test_support::program::die(&route.outbox, "rejected").await;
    route.ok(&format!("skip {} --reason=test", dead[0]));
    route.change_key().await;
    route.assert_goes_on("Placed Sent").await;
}

#[tokio::test]
async fn a_truncated_inbox_starts_empty_and_stays_so_after_a_restart() {
    let route = Route::new().await;
    route.send(&["Paid"]).await;
    sql(&route.bank, "TRUNCATE ledger.outbox, ledger.outbox_received, ledger.outbox_watermark CASCADE").await;
    route.ok(DRAIN);
    route.change_key().await;
    route.assert_goes_on("Sent").await;
}

#[tokio::test]
async fn a_recreated_database_starts_empty() {
    let (mut route, recreated) = tokio::join!(Route::new(), Database::with_inbox(Postgres::Latest));
    route.send(&["Paid"]).await;
    route.bank = route.keep(recreated);
    route.assert_goes_on("Sent").await;
}

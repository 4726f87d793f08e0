//! Live messages do not overtake resent ones.

use ordered_outbox::operator::resend::Purpose;

use crate::fixture::{Shop, to};

#[tokio::test]
async fn each_aggregate_waits_until_it_is_resent() {
    let shop = Shop::sent("a a b").await;
    let id = shop.one_round(to("q")).await;
    shop.write("a b c").await;
    assert_eq!(shop.claim().await, [5, 6]);
    shop.sql("UPDATE outbox SET parked = true WHERE id = 4").await;
    shop.resume(id).await;
    assert_eq!(shop.claim().await, [4]);
}

#[tokio::test]
async fn no_hold_holds_nothing() {
    let shop = Shop::sent("a a").await;
    shop.one_round(Purpose::Missing { queue_url: "q", source: "shop", hold: false }).await;
    assert_eq!(shop.holds().await, [""; 0]);
}

#[tokio::test]
async fn an_operators_holds_survive() {
    let shop = Shop::sent("a a b b").await;
    shop.exits(0, "hold a --reason=before");
    let id = shop.one_round(to("q")).await;
    shop.exits(0, "hold b --reason=meanwhile");
    shop.resume(id).await;
    assert_eq!(shop.holds().await, ["a before", "b meanwhile"]);
}

#[tokio::test]
async fn an_operators_hold_passes_to_the_resend() {
    let shop = Shop::sent("a a").await;
    shop.exits(0, "hold a --reason=before");
    shop.one_round(to("q")).await;
    shop.exits(0, "unhold a");
    assert_eq!(shop.holds().await, ["a resend 1: lost"]);
    shop.exits(0, "unhold a");
    assert_eq!(shop.holds().await, [""; 0]);
}

#[tokio::test]
async fn a_hold_passes_to_an_overlapping_resend() {
    let shop = Shop::sent("a a").await;
    let (first, second) = (shop.one_round(to("q")).await, shop.one_round(to("other")).await);
    shop.resume(first).await;
    assert_eq!(shop.holds().await, ["a resend 2: lost"]);
    shop.resume(second).await;
    assert_eq!(shop.holds().await, [""; 0]);
}

#[tokio::test]
async fn cancel_releases_the_holds() {
    let shop = Shop::sent("a a").await;
    shop.one_round(to("q")).await;
    shop.write("a").await;
    shop.exits(0, "resend cancel 1 --reason=mistake");
    assert_eq!(shop.claim().await, [3]);
}

//! Behind a topic, a type that has never arrived is awaited if the service has a function for it, or the inbox lists it.

use serde_json::Value;

use super::{RECENTLY, awaited, having, with_link};
use crate::fixture::{Inbox, ours};

const HANDLE_SHIPPED: &str = "SELECT outbox_declare_handled_types('{order}', '{Shipped}', '{}')";
const LIST_SHIPPED: &str = "INSERT INTO outbox_subscription VALUES ('Paid'), ('Shipped')";

/// An inbox at which a `Paid` of an `order` has arrived through the topic.
async fn subscribed() -> Inbox {
    having(&[with_link(ours("first", 1), "shop-1 topic -")]).await
}

/// Message 3, whose predecessor has these two types.
fn after(types: &str, tried_at: i64) -> Value {
    with_link(ours("a", 3), &format!("shop-3 topic - 2 {tried_at} {types}"))
}

async fn now(inbox: &Inbox) -> i64 {
    let query = sqlx::query_scalar("SELECT (extract(epoch FROM now()) * 1000000)::bigint");
    query.fetch_one(inbox.store.pool()).await.unwrap()
}

async fn waits(inbox: &Inbox, record: Value) -> bool {
    inbox.receive(&[record]).await;
    awaited(inbox).await == ["2"]
}

#[tokio::test]
async fn a_function_makes_only_its_own_types_expected() {
    for (types, expected) in [("order Shipped", true), ("parcel Shipped", false), ("order Shipped.v2", false)] {
        let inbox = subscribed().await;
        inbox.sql(HANDLE_SHIPPED).await;

        assert_eq!(waits(&inbox, after(types, RECENTLY)).await, expected, "{types}");
    }
}

#[tokio::test]
async fn a_list_makes_each_version_expected_of_an_aggregate_type_that_has_arrived() {
    for (types, expected) in [("order Shipped", true), ("order Shipped.v2", true), ("parcel Shipped", false)] {
        let inbox = subscribed().await;
        inbox.sql(LIST_SHIPPED).await;

        assert_eq!(waits(&inbox, after(types, RECENTLY)).await, expected, "{types}");
    }
}

#[tokio::test]
async fn a_listed_type_that_the_service_ignores_is_not_expected() {
    let inbox = subscribed().await;
    inbox.sql(LIST_SHIPPED).await;
    inbox.sql("SELECT outbox_declare_handled_types('{order}', '{Paid}', '{Shipped}')").await;

    assert!(!waits(&inbox, after("order Shipped", RECENTLY)).await);
}

#[tokio::test]
async fn nothing_is_expected_from_before_the_function_or_the_list() {
    for expect in [HANDLE_SHIPPED, LIST_SHIPPED] {
        let inbox = subscribed().await;
        let tried_at = now(&inbox).await;
        inbox.sql(expect).await;

        assert!(!waits(&inbox, after("order Shipped", tried_at)).await, "{expect}");
    }
}

#[tokio::test]
async fn nothing_is_expected_from_before_the_first_arrival_through_the_topic() {
    for expect in [HANDLE_SHIPPED, LIST_SHIPPED] {
        let inbox = Inbox::new().await;
        inbox.sql(expect).await;
        inbox.sql("SELECT outbox_start_reading('orders.fifo')").await;
        let tried_at = now(&inbox).await;

        assert!(!waits(&inbox, after("order Shipped", tried_at)).await, "{expect}");
    }
}

#[tokio::test]
async fn a_restart_keeps_the_time_of_a_function() {
    let inbox = subscribed().await;
    inbox.sql(HANDLE_SHIPPED).await;
    let tried_at = now(&inbox).await;

    inbox.sql(HANDLE_SHIPPED).await;

    assert!(waits(&inbox, after("order Shipped", tried_at)).await);
}

#[tokio::test]
async fn a_release_without_the_function_no_longer_expects_its_type() {
    let inbox = subscribed().await;
    inbox.sql(HANDLE_SHIPPED).await;

    inbox.sql("SELECT outbox_declare_handled_types('{order}', '{Paid}', '{}')").await;

    assert!(!waits(&inbox, after("order Shipped", RECENTLY)).await);
}

//! What the overview lists, and in which order.

use std::time::Duration;

use test_support::Database;

use crate::fixture::{BOTH, Fixture, gated, inbox, sql};

const DISPATCHER: &str = "INSERT INTO outbox_destination (kind, name, reported_by, routes, labels, routes_until)
                          VALUES ('dispatcher', 'd', 'd', '{}', '{}', now() + interval '1 h')";

#[tokio::test]
async fn a_failing_inbox_is_shown_above_a_healthy_outbox() {
    let database = Database::new().await;
    inbox(&database).await;
    // Only the outbox has a dispatcher.
    sql(&database.store().await, DISPATCHER).await;
    let it = Fixture::on(database, &BOTH).await;
    let page = it.client.until("/", "billing needs attention").await;
    let position = |name: &str| page.body.find(&format!("<h2>{name}</h2>")).unwrap();
    assert!(position("billing") < position("default"), "{}", page.text());
}

#[tokio::test]
async fn it_counts_the_gates_that_it_does_not_list() {
    let it = Fixture::new(7).await;

    let page = it.client.until("/", "7 blocked aggregates").await;

    assert_eq!((page.rows().len(), page.link("2 more gates").is_some()), (5, true));
}

#[tokio::test]
async fn dead_messages_count_as_undelivered() {
    let database = gated(3).await;
    let store = database.store().await;
    sql(&store, DISPATCHER).await;
    store.sample(Duration::ZERO).await.unwrap();

    let page = Fixture::on(database, &[]).await.client.until("/", "Undelivered").await.text();

    // The label of an old sample ends with its age.
    let mut tile = page.split_once("Undelivered").unwrap().1.split(' ');
    assert_eq!(tile.find_map(|word| word.parse().ok()), Some(6), "{page}");
}

//! What the pages say about an inbox of a direct route that is behind.

use ordered_outbox::Store;
use test_support::seed;

use crate::fixture::{AGGREGATE, Fixture, MESSAGE, receive, sql};

/// Messages 1 and 2 of `order-1` are done, and `inbox` is owed the first. `billing` has only the second.
async fn owed_to(inbox: &str) -> (Fixture, Store) {
    let (it, billing) = Fixture::with_inbox().await;
    seed(&it.store, &[("order-1", "Paid"); 2]).await;
    let record = format!(
        "UPDATE outbox SET status = 'done', done_at = now();
         INSERT INTO outbox_direct_consumer (inbox) VALUES ('{inbox}');
         INSERT INTO outbox_direct_route (consumer_id, aggregate_type, since, is_routed) VALUES (1, '', now(), true);
         SELECT outbox_owe('{{{inbox}}}', '{{connection refused}}', '{{order-1}}', '{{1}}', 'shop')"
    );
    sql(&it.store, &record).await;
    receive(&billing, "shop", "order-1", 2, "{}").await;
    (it, billing)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_shows_it_at_the_producer_and_at_the_inbox() {
    let (it, _billing) = owed_to("inbox:billing").await;
    // The two are read separately, and either can be first.
    it.client.until("/", "default still owes it 1 message").await;
    let page = it.client.until("/", "Inbox behind: inbox:billing is owed 1 message").await;
    page.has("default still owes it 1 message").has("connection refused").lacks("Nothing is stuck");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owed_message_is_neither_sent_nor_lost() {
    let (it, _billing) = owed_to("inbox:billing").await;
    let page = it.client.until(AGGREGATE, "Open in billing").await;
    page.has("still owed to inbox:billing").lacks("Lost").lacks("No record");
    let own = page.column(2);
    assert!(own[0].starts_with("Owed") && own[1].starts_with("Sent"), "{own:?}");
    assert_eq!(page.column(3)[0], "Owed");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_is_recognized_by_its_source() {
    let (it, _billing) = owed_to("inbox:other@elsewhere").await;
    it.client.until(AGGREGATE, "1 message lost on the way to billing").await;
    sql(&it.store, "UPDATE outbox_direct_consumer SET inbox_source = (SELECT source FROM billing.outbox_identity)")
        .await;
    assert_eq!(it.client.until(AGGREGATE, "Open in billing").await.column(3)[0], "Owed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_and_the_list_say_that_it_is_owed() {
    let (it, _billing) = owed_to("inbox:billing").await;
    it.client.get(MESSAGE).await.has("It is done, but still owed to inbox:billing").has("which is unavailable");
    it.client.get("/messages?outbox=default&state=delivered").await.has("still owed to inbox:billing");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hold_of_one_inbox_counts_what_that_is_owed() {
    let (it, _billing) = owed_to("inbox:billing").await;
    let hold = r#"
        INSERT INTO outbox_destination (kind, name, reported_by, routes, labels, routes_until)
        VALUES ('dispatcher', 'd', 'd', '{}', '{"": "inbox:billing+inbox:mail"}', now() + interval '1 h');
        INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('queue', 'inbox:billing', 'x', 'ann')"#;
    sql(&it.store, hold).await;

    assert_eq!(it.client.get("/holds").await.column(1), ["1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_says_what_changed_for_a_consumer() {
    let it = Fixture::new(0).await;
    let changes = "SELECT outbox_add_consumer('inbox:mail', '{order}', '-infinity', 'ann', 'new');
                   SELECT outbox_rename_consumer('inbox:mail', 'inbox:notify', 'ann', 'renamed');
                   SELECT outbox_remove_consumer('inbox:mail', '{order}', 'ann', 'retired')";
    sql(&it.store, changes).await;
    let page = it.client.get("/audit").await;
    page.has("takes order since the first message").has("formerly inbox:mail").has("no longer takes order");
    it.client.get("/audit?aggregate=order-1").await.has("No entries");
}

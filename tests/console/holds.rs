//! Holds on a name that the operator types, and what waits under them.

use crate::fixture::{Fixture, audited, sql};
use crate::page::Form;

async fn form(it: &Fixture, name: &str) -> Form {
    it.form("/holds", "/holds/place").await.with("name", name)
}

#[tokio::test]
async fn a_type_and_a_destination_can_be_held() {
    let it = Fixture::new(1).await;
    let url = "https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo";

    it.client.submit(&form(&it, " order ").await).await;
    it.client.submit(&form(&it, url).await.with("kind", "queue")).await;

    assert_eq!(audited(&it.store).await, ["local hold order", "local hold orders.fifo"]);
}

#[tokio::test]
async fn a_typo_holds_nothing_and_gets_a_suggestion() {
    let it = Fixture::new(1).await;

    it.client.post(&form(&it, "ordr").await).await.is(422).has("use order");

    assert_eq!(audited(&it.store).await, [""; 0]);
}

#[tokio::test]
async fn an_unknown_type_can_be_held_in_advance() {
    let it = Fixture::new(1).await;
    let refused = it.client.post(&form(&it, "refund").await).await;

    it.client.submit(&refused.form("/holds/place").with("in_advance", "true")).await;

    assert_eq!(audited(&it.store).await, ["local hold refund"]);
}

#[tokio::test]
async fn the_list_counts_what_waits_under_each_kind_of_hold() {
    let it = Fixture::new(3).await;
    let setup = r#"
        SELECT outbox_enqueue('refund', 'refund-1', 'Paid', '{}'), outbox_enqueue('mail', 'mail-1', 'Sent', '{}');
        INSERT INTO outbox_destination (kind, name, reported_by, routes, labels, routes_until)
        VALUES ('dispatcher', 'd', 'd', '{}', '{"": "shop.fifo", "mail": "mail.fifo"}', now() + interval '1 h');
        INSERT INTO outbox_hold (kind, name, reason, held_by)
        VALUES ('aggregate', 'order-1', 'x', 'ann'), ('aggregate_type', 'order', 'x', 'ann'),
               ('aggregate_type', 'unused', 'x', 'ann'), ('queue', 'shop.fifo', 'x', 'ann')"#;
    sql(&it.store, setup).await;

    assert_eq!(it.client.get("/holds").await.column(1), ["2", "6", "0", "7"]);
}

//! Holds on a name that the operator types.

use crate::fixture::{Fixture, audited};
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

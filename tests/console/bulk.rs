//! Bulk actions: selected first, confirmed by their count, and stoppable.

use ordered_outbox::operator::Action;
use test_support::program::die;
use test_support::{eventually, seed};

use crate::fixture::{ERROR, Fixture, audited, cause, dead, sql, texts};
use crate::page::Form;

const MANY: usize = 100;

/// Starts retrying many gates slowly, and returns the action's address once one is done.
async fn running(it: &Fixture) -> String {
    let (address, confirmation) = it.client.plan(&it.bulk("retry").await.with("rate", "1")).await;
    it.client.post(&confirmation.with("count", &MANY.to_string())).await.is(303);
    eventually("one is retried", || async { dead(&it.store).await.len() < MANY }).await;
    address
}

#[tokio::test]
async fn it_resolves_the_gates_of_its_cause_and_no_others() {
    let it = Fixture::new(3).await;
    seed(&it.store, &[("other", "Paid")]).await;
    let others = die(&it.store, "no such account").await;
    it.client.complete(&it.bulk("retry").await, 3).await.has("3 of 3");
    assert_eq!(dead(&it.store).await, others);
    assert_eq!(audited(&it.store).await, ["local retry 1", "local retry 2", "local retry 3"]);
}

#[tokio::test]
async fn it_keeps_the_filters_of_its_page() {
    let it = Fixture::new(3).await;
    sql(&it.store, "UPDATE outbox SET event_type = 'Refunded' WHERE id = 2").await;
    let page = it.client.until(&format!("{}&event_type=Refunded", cause("default")), "1 blocked aggregate").await;
    it.client.complete(&page.form("/bulk").with("action", "skip").because("x"), 1).await;
    assert_eq!(dead(&it.store).await, [1, 3]);
}

#[tokio::test]
async fn a_mistyped_filter_is_rejected() {
    let it = Fixture::new(1).await;
    let mut form = it.bulk("skip").await;
    form.action += "&event-type=Refunded";
    it.client.post(&form).await.is(400);
}

#[tokio::test]
async fn it_removes_a_header() {
    let it = Fixture::new(2).await;
    sql(&it.store, r#"UPDATE outbox SET headers = '{"a": "1", "b": "2"}' WHERE id <= 2"#).await;
    it.client.complete(&it.bulk("replace").await.with("header", "a"), 2).await;
    assert_eq!(texts(&it.store, "SELECT headers::text FROM outbox WHERE id <= 2").await, [r#"{"b": "2"}"#; 2]);
}

#[tokio::test]
async fn a_header_that_no_gate_has_is_rejected() {
    let it = Fixture::new(2).await;
    sql(&it.store, r#"UPDATE outbox SET headers = '{"user_agent": "1"}' WHERE id <= 2"#).await;
    let started = it.client.post(&it.bulk("replace").await.with("header", "user-agent")).await;
    it.client.until(started.location(), "have no header").await.lacks("to confirm");
    assert_eq!(dead(&it.store).await, [1, 2]);
}

#[tokio::test]
async fn messages_that_fail_again_are_reported() {
    let it = Fixture::new(3).await;
    let (address, confirmation) = it.client.plan(&it.bulk("retry").await).await;
    it.client.post(&confirmation.with("count", "3")).await.is(303);
    it.client.until(&address, "3 not delivered yet").await;
    sql(&it.store, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 1").await;
    sql(&it.store, "UPDATE outbox SET status = 'dead' WHERE id IN (2, 3)").await;
    it.client.until(&address, "2 failed again").await.has("1 delivered").has("Done, with new failures");
}

#[tokio::test]
async fn a_wrong_count_changes_nothing() {
    let it = Fixture::new(3).await;
    let (address, confirmation) = it.client.plan(&it.bulk("skip").await).await;
    for count in ["2", "30", "", "yes"] {
        it.client.post(&confirmation.clone().with("count", count)).await.is(422);
    }
    it.client.get(&address).await.has("Unconfirmed");
    assert_eq!(dead(&it.store).await, [1, 2, 3]);
}

#[tokio::test]
async fn only_its_operator_confirms() {
    let it = Fixture::behind_proxy(1).await;
    let (address, confirmation) = it.client.plan(&it.bulk("skip").await).await;
    it.console.user("bob", "on-call").post(&confirmation.with("count", "1")).await.is(403);
    it.client.get(&address).await.has("Unconfirmed");
}

#[tokio::test]
async fn a_discarded_action_cannot_be_confirmed() {
    let it = Fixture::new(1).await;
    let (address, confirmation) = it.client.plan(&it.bulk("skip").await).await;
    it.client.post(&it.client.get(&address).await.form("/action/stop")).await;
    it.client.until(&address, "Discarded").await;
    it.client.submit(&confirmation.with("count", "1")).await.has("Discarded");
    assert_eq!(dead(&it.store).await, [1]);
}

#[tokio::test]
async fn a_gate_that_appears_after_the_selection_is_left_alone() {
    let it = Fixture::new(2).await;
    let (address, confirmation) = it.client.plan(&it.bulk("skip").await).await;
    seed(&it.store, &[("later", "Paid")]).await;
    let later = die(&it.store, ERROR).await;
    it.client.post(&confirmation.with("count", "2")).await;
    it.client.until(&address, "Done").await.has("2 of 2");
    assert_eq!(dead(&it.store).await, later);
}

#[tokio::test]
async fn a_gate_that_fails_again_after_the_selection_is_left_alone_and_listed() {
    let it = Fixture::new(3).await;
    let (address, confirmation) = it.client.plan(&it.bulk("skip").await).await;
    Action::retry("bob", None).apply(&it.store, 2).await.unwrap();
    die(&it.store, ERROR).await;
    it.client.post(&confirmation.with("count", "3")).await;
    assert_eq!(it.client.until(&address, "Done, with rejections").await.has("2 of 3").column(0), ["2"]);
    assert_eq!(dead(&it.store).await, [2]);
}

#[tokio::test]
async fn another_operator_stops_it_and_sees_how_far_it_got() {
    let it = Fixture::behind_proxy(MANY).await;
    let address = running(&it).await;
    it.console.user("bob", "on-call").post(&Form::to(&address.replace("/action", "/action/stop"))).await.is(303);
    let page = it.client.until(&address, "Stopped").await;
    page.has("stopped by bob").has(&format!("{} of {MANY}", MANY - dead(&it.store).await.len()));
}

#[tokio::test]
async fn sigterm_stops_it_between_batches() {
    let mut it = Fixture::new(MANY).await;
    running(&it).await;
    assert!(it.console.terminate().await.success());
    let remaining = dead(&it.store).await.len();
    assert!(remaining > MANY - 10, "{remaining}");
    assert_eq!(audited(&it.store).await.len(), MANY - remaining);
}

#[tokio::test]
async fn sigterm_discards_an_unconfirmed_action() {
    let mut it = Fixture::new(1).await;
    it.client.plan(&it.bulk("skip").await).await;
    assert!(it.console.terminate().await.success());
    assert_eq!(dead(&it.store).await, [1]);
}

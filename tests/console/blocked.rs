//! Heads that are blocked without being dead.

use test_support::program::publish_heads;
use test_support::{Database, fail, make_due, seed};

use crate::fixture::{ERROR, Fixture, MESSAGE, audited, cause, sql, texts};

/// The heads 1 and 2 keep failing, and message 3 waits.
async fn failing() -> Fixture {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "Paid"), ("order-2", "Paid"), ("order-1", "Shipped")]).await;
    fail(&store, 2, |_| ERROR.to_owned()).await;
    Fixture::on(database, &[]).await
}

async fn due(it: &Fixture) -> Vec<String> {
    texts(&it.store, "SELECT id::text FROM outbox WHERE id < 3 AND available_at <= now() ORDER BY id").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_counts_them() {
    let it = failing().await;
    it.client
        .until("/", "2 blocked aggregates")
        .await
        .has("(2 failing) with 1 message waiting")
        .lacks("Nothing is stuck");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_message_has_that_state_also_while_it_is_due() {
    let it = failing().await;
    it.client.get(MESSAGE).await.has("Paid Failing");
    make_due(&it.store).await;
    it.client.get(MESSAGE).await.has("Paid Failing");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_action_retries_a_cause() {
    let it = failing().await;
    it.client.complete(&it.bulk("retry").await, 2).await.has("2 of 2");
    assert_eq!(due(&it).await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_form_outlasts_further_failures_of_its_cause() {
    let it = failing().await;
    let form = it.form(MESSAGE, "/message/resolve").await;
    make_due(&it.store).await;
    fail(&it.store, 1, |_| ERROR.to_owned()).await;
    it.client.submit(&form).await.has("It was retried");
    assert_eq!(due(&it).await, ["1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_form_is_stale_once_the_cause_changes() {
    let it = failing().await;
    let form = it.form(MESSAGE, "/message/resolve").await.with("action", "skip");
    make_due(&it.store).await;
    fail(&it.store, 1, |_| "another cause".to_owned()).await;
    it.client.post(&form).await.is(409);
    assert_eq!(audited(&it.store).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_head_can_be_replaced() {
    let it = failing().await;
    it.replace(&it.editor(MESSAGE).await.with("payload", r#"{"total": 1}"#).with("not_delivered", "true"))
        .await
        .has("It was replaced");
    assert_eq!(texts(&it.store, "SELECT payload::text FROM outbox WHERE id = 1").await, [r#"{"total": 1}"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivered_message_shows_its_failures() {
    let it = failing().await;
    make_due(&it.store).await;
    publish_heads(&it.store).await;
    it.client.get(MESSAGE).await.has("Failed attempts").has("2 in all").has(ERROR);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_is_a_cause_that_offers_no_retry() {
    let it = failing().await;
    sql(&it.store, "TRUNCATE outbox; INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('aggregate', 'a', 'audit', 'ann')").await;
    seed(&it.store, &[("a", "Paid")]).await;
    let link = it.client.until("/causes", "held: audit").await.link("held: audit").unwrap();
    it.client.get(&link).await.has("See holds").lacks("Retry");
    it.client.get(&cause("default")).await.has("Nothing matches");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_shows_the_last_reconciliation() {
    let it = Fixture::new(0).await;
    sql(&it.store, "SELECT outbox_record_reconciliation('bank.billing', '1 hour', 1200, 2)").await;
    it.client.until("/", "2 differences from bank.billing").await.has("1,200 messages compared");
    sql(&it.store, "UPDATE outbox_reconciliation SET differences = 0, finished_at = now() - interval '5 h', next_at = now() - interval '4 h'").await;
    it.client.until("/", "The reconciliation with bank.billing is overdue").await;
}

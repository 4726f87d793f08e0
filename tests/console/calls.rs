//! A gate whose call to a provider has succeeded, or whose idempotency key has expired.

use crate::fixture::{Fixture, MESSAGE, audited, dead, sql, texts};

/// One gate, whose row in `outbox_call` has these values of `is_key_expired`, `answered_at` and `result`.
async fn called(state: &str) -> Fixture {
    let it = Fixture::new(1).await;
    let call = format!(
        "INSERT INTO outbox_remote_type SELECT aggregate_type, event_type FROM outbox WHERE id = 1;
         INSERT INTO outbox_call
             (message_id, called_at, noted_at, noted_tries, lease_version, is_key_expired, answered_at, result)
         VALUES (1, now() - interval '2 days', now(), 1, 1, {state})"
    );
    sql(&it.store, &call).await;
    it
}

async fn answered() -> Fixture {
    called(r#"false, now(), '"txn-7"'"#).await
}

#[tokio::test]
async fn the_page_says_that_the_call_has_succeeded_without_its_result() {
    answered().await.client.get(MESSAGE).await.has("the call to the provider has succeeded").lacks("txn-7");
}

#[tokio::test]
async fn a_replacement_asks_what_becomes_of_the_result() {
    let it = answered().await;
    let edited = it.editor(MESSAGE).await.with("payload", r#"{"cents": 2}"#);

    it.client.post(&edited).await.has("Not replaced").has("Keep the result").has("Discard the result");
    assert_eq!(dead(&it.store).await, [1]);
}

#[tokio::test]
async fn a_replacement_of_an_unconfirmed_call_needs_the_word_that_it_was_not_executed() {
    let it = called("false, NULL, NULL").await;
    sql(&it.store, "UPDATE outbox_failure SET error_code = 'failed'").await;
    let edited = it.editor(MESSAGE).await.with("payload", r#"{"cents": 2}"#);

    let refused = it.client.post(&edited).await;
    refused.has("Not replaced").has("The provider has executed none of its calls");

    let review = it.client.post(&edited.with("call", "not-executed")).await;
    it.client.post(&review.form("/message/replace").with("call", "not-executed")).await.is(303);
    assert_eq!(dead(&it.store).await, [0; 0]);
}

#[tokio::test]
async fn a_replacement_keeps_or_discards_the_result_as_chosen() {
    for (choice, result) in [("keep-result", r#""txn-7""#), ("discard-result", "none")] {
        let it = answered().await;
        let edited = it.editor(MESSAGE).await.with("payload", r#"{"cents": 2}"#).with("call", choice);

        let review = it.client.post(&edited).await;
        it.client.post(&review.form("/message/replace").with("call", choice)).await.is(303);
        assert_eq!(texts(&it.store, "SELECT coalesce(result, 'none') FROM outbox_call").await, [result]);
    }
}

#[tokio::test]
async fn only_a_confirmation_passes_an_expired_key() {
    let it = called("true, NULL, NULL").await;
    let form = it.client.get(MESSAGE).await.has("Look the charge up").form("/message/resolve").because("checked");

    it.client.post(&form.clone().with("action", "retry")).await.has("forgotten the idempotency key");
    assert_eq!(dead(&it.store).await, [1]);

    it.client.post(&form.with("action", "not-executed")).await.is(303);
    assert_eq!(dead(&it.store).await, [0; 0]);
    assert!(audited(&it.store).await.iter().any(|entry| entry.starts_with("local not-executed 1")));
}

#[tokio::test]
async fn a_result_can_be_supplied_for_an_expired_key() {
    let it = called("true, NULL, NULL").await;
    let form = it.form(MESSAGE, "/message/resolve").await.with("action", "supply-result");

    it.client.post(&form.with("result", r#""txn-7""#)).await.is(303);
    assert_eq!(texts(&it.store, "SELECT result FROM outbox_call WHERE is_supplied").await, [r#""txn-7""#]);
}

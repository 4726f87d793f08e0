//! Replacing contents: validated, reviewed, and exact.

use ordered_outbox::Store;
use ordered_outbox::operator::view;
use ordered_outbox::store::HoldKind;

use test_support::program::die;

use crate::fixture::{ERROR, Fixture, MESSAGE, RECEIVED, dead, receive, texts, write};

const JSON: &str = r#"{"fee": 1.10, "cents": 12345678901234567890123, "currency": "EUR"}"#;
const XML: &str = "\n<a>\r\n\tü &amp; </textarea>\r<b>EUR</b>\n</a> ";
const SPACED: &str = "{ \"z\" :1.10,\r\n\"currency\":\"EUR\" , \"z\":\"\\u00fc\"}\n";

/// The hold spares each replacement the wait for a dispatcher.
async fn stop(store: &Store) {
    die(store, ERROR).await;
    store.hold(HoldKind::Aggregate, "order-1", "bob", "x").await.unwrap();
}

async fn gated(payload: &str, is_text: bool) -> Fixture {
    let it = Fixture::new(0).await;
    write(&it.store, payload, is_text).await;
    stop(&it.store).await;
    it
}

async fn received(body: &str) -> (Fixture, Store) {
    let (it, inbox) = Fixture::with_inbox().await;
    receive(&inbox, "shop", "order-1", 1, body).await;
    stop(&inbox).await;
    (it, inbox)
}

/// The body and the header `tenant` of the only message, which must be pending.
async fn contents(store: &Store) -> Vec<String> {
    let both = "ARRAY[payload #>> '{}', headers ->> 'tenant']";
    texts(store, &format!("SELECT unnest({both}) FROM outbox WHERE status = 'pending'")).await
}

#[tokio::test]
async fn invalid_contents_are_rejected_and_stay_in_the_editor() {
    let it = gated(JSON, false).await;
    let editor = it.editor(MESSAGE).await;
    for (field, value) in [("payload", "{oops"), ("payload", r#"{"a": 1, "a": 2}"#), ("headers", r#"{"a": 1}"#)] {
        it.client.post(&editor.clone().with(field, value)).await.is(422).has(value).lacks("Replace and retry");
    }
    assert_eq!(dead(&it.store).await, [1]);
}

#[tokio::test]
async fn unedited_contents_are_rejected() {
    let it = gated(JSON, false).await;
    it.client.post(&it.editor(MESSAGE).await).await.is(422).has("Nothing was edited");
}

#[tokio::test]
async fn the_first_submission_only_shows_the_diff() {
    let it = gated(JSON, false).await;
    let review = it.client.post(&it.editor(MESSAGE).await.edit("payload", "EUR", "USD")).await;
    review.is(200).has(r#"- "currency": "EUR" + "currency": "USD""#);
    assert_eq!(dead(&it.store).await, [1]);
}

#[tokio::test]
async fn an_edit_after_the_diff_needs_a_new_review() {
    let it = gated(JSON, false).await;
    let review = it.client.post(&it.editor(MESSAGE).await.edit("payload", "EUR", "USD")).await;
    for (field, value) in [("payload", "[]"), ("headers", "{}"), ("event_type", "Refunded"), ("text", "true")] {
        it.client
            .post(&review.form("/message/replace").with(field, value))
            .await
            .is(200)
            .has("Nothing has changed yet");
    }
    assert_eq!(dead(&it.store).await, [1]);
}

#[tokio::test]
async fn editing_json_keeps_its_other_digits_and_the_headers() {
    let it = gated(JSON, false).await;
    it.replace(&it.editor(MESSAGE).await.edit("payload", "EUR", "USD")).await;
    assert_eq!(contents(&it.store).await, [&JSON.replace("EUR", "USD"), "north"]);
}

#[tokio::test]
async fn editing_the_headers_keeps_the_body() {
    for (payload, is_text) in [(JSON, false), (XML, true), (SPACED, true)] {
        let it = gated(payload, is_text).await;
        it.replace(&it.editor(MESSAGE).await.edit("headers", "north", "south")).await;
        assert_eq!(contents(&it.store).await, [payload, "south"]);
        assert_eq!(view(&it.store, 1, "bob").await.unwrap().is_text, is_text);
    }
}

#[tokio::test]
async fn editing_one_line_of_a_text_keeps_its_line_breaks() {
    for text in ["\n<a>\n\tEUR\n</a>\n", "<a>\r\n\tEUR\r\n</a>\r\n"] {
        let it = gated(text, true).await;
        it.replace(&it.editor(MESSAGE).await.edit("payload", "EUR", "USD").with("text", "true")).await;
        assert_eq!(contents(&it.store).await, [&text.replace("EUR", "USD"), "north"]);
    }
}

#[tokio::test]
async fn an_invalid_message_is_corrected_from_what_its_producer_wrote() {
    let it = gated(r#"{"cents": 1.10,}"#, false).await;
    it.replace(&it.editor(MESSAGE).await.edit("payload", ",}", "}")).await;
    assert_eq!(contents(&it.store).await, [r#"{"cents": 1.10}"#, "north"]);
}

#[tokio::test]
async fn an_invalid_message_is_sent_as_text_byte_for_byte() {
    let it = gated(XML, false).await;
    it.replace(&it.editor(MESSAGE).await.with("text", "true")).await;
    assert_eq!(contents(&it.store).await, [XML, "north"]);
}

#[tokio::test]
async fn editing_the_headers_of_a_received_message_keeps_its_body() {
    for body in [SPACED, XML] {
        let (it, inbox) = received(body).await;
        it.replace(&it.editor(RECEIVED).await.edit("headers", "north", "south")).await;
        assert_eq!(contents(&inbox).await, [body, "south"]);
        it.client.get(RECEIVED).await.has("shop/1");
    }
}

#[tokio::test]
async fn editing_a_received_body_keeps_its_spelling() {
    let body = r#"{ "z" :1.10,"currency":"EUR" }"#;
    let (it, inbox) = received(body).await;
    it.replace(&it.editor(RECEIVED).await.edit("payload", "EUR", "USD")).await;
    assert_eq!(contents(&inbox).await, [&body.replace("EUR", "USD"), "north"]);
}

#[tokio::test]
async fn a_payload_of_nearly_1_mib_is_replaced() {
    let payload = format!(r#"["EUR", "{}"]"#, "<".repeat(1_040_000));
    let it = gated(&payload, false).await;
    it.replace(&it.editor(MESSAGE).await.edit("payload", "EUR", "USD")).await;
    let is_exact = contents(&it.store).await[0] == payload.replace("EUR", "USD");
    assert!(is_exact);
}

#[tokio::test]
async fn a_syntax_error_in_headers_has_a_position() {
    let it = gated(JSON, false).await;
    it.client.post(&it.editor(MESSAGE).await.with("headers", r#"{"a":"b",}"#)).await.is(422).has("line 1 column 10");
}

#[tokio::test]
async fn a_replacement_after_a_timeout_needs_its_checkbox() {
    let it = Fixture::new(0).await;
    write(&it.store, JSON, false).await;
    die(&it.store, "retries exhausted after 12 attempts: timed out").await;

    let refused = it.client.post(&it.editor(MESSAGE).await.edit("payload", "EUR", "USD")).await;
    refused.is(422).has("may have arrived before").has("No consumer and no queue has the original");

    it.replace(&refused.form("/message/replace").with("not_delivered", "true")).await.has("It was replaced");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_syntax_error_in_a_received_payload_has_a_position() {
    let (it, _inbox) = received("[1]").await;

    it.client.post(&it.editor(RECEIVED).await.with("payload", "[1,\n 2 3]")).await.is(422).has("line 2 column 4");
}

#[tokio::test]
async fn the_editor_can_remove_the_binary_header() {
    let it = Fixture::new(0).await;
    test_support::execute(&it.store, "SELECT outbox_enqueue_bytes('order', 'order-1', 'Scanned', 'x')").await;
    stop(&it.store).await;
    let review = it.client.post(&it.editor(MESSAGE).await.with("headers", "{}").with("reason", "x")).await;
    it.client.post(&review.form("/message/replace")).await;
    assert_eq!(texts(&it.store, "SELECT (headers - 'outbox:body')::text FROM outbox").await, ["{}"]);
}

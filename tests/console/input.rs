//! Markup, NUL and malformed input are harmless.

use ordered_outbox::internals::Fingerprint;
use ordered_outbox::{NewMessage, enqueue_many};
use serde_json::json;

use test_support::program::die;

use crate::fixture::{AGGREGATE, Fixture, MESSAGE, actions, everything};
use crate::page::href;

/// Also a valid aggregate id.
const MARKUP: &str = "\"'></textarea></title><xss>&amp;";

#[tokio::test]
async fn markup_is_shown_as_text() {
    let it = Fixture::behind_proxy(0).await;
    let client = it.console.user(MARKUP, "on-call");
    let mut tx = it.store.pool().begin().await.unwrap();
    let message = NewMessage::from_json(MARKUP, MARKUP, MARKUP, json!([MARKUP]).to_string());
    enqueue_many(&mut tx, &[message]).await.unwrap();
    tx.commit().await.unwrap();
    die(&it.store, MARKUP).await;

    let aggregate = href("/aggregate", &[("outbox", "default"), ("id", MARKUP)]);
    let key = Fingerprint::of(MARKUP).key();
    let cause = href("/causes", &[("outbox", "default"), ("fingerprint", &key), ("event_type", MARKUP)]);
    client.submit(&client.get(&aggregate).await.form("/hold").because(MARKUP)).await;
    let (action, _) =
        client.plan(&client.until(&cause, "1 blocked aggregate").await.form("/bulk").because(MARKUP)).await;
    let payload = client.submit(&client.get(MESSAGE).await.form("/message/payload")).await;
    let editor = payload.form("/message/replace").because(MARKUP);
    let mut pages = vec![
        client.post(&editor.clone().with("payload", MARKUP)).await,
        client.post(&editor.with("payload", MARKUP).with("text", "true")).await,
        payload,
    ];
    let search = href("/search", &[("q", &format!("{MARKUP}!"))]);
    let unknown = href("/causes", &[(MARKUP, "1")]);
    for path in ["/causes", "/holds", "/audit", "/actions", MESSAGE, &aggregate, &cause, &action, &search, &unknown] {
        pages.push(client.get(path).await);
    }
    for page in pages {
        page.lacks("<xss").has("<xss>");
    }
}

#[tokio::test]
async fn markup_in_an_address_is_escaped_on_the_sign_in_page() {
    let it = Fixture::new(0).await;
    it.console.anonymous().get(&href("/causes", &[(MARKUP, MARKUP)])).await.is(401).lacks("<xss");
}

#[tokio::test]
async fn nul_and_invalid_utf8_in_an_address_are_rejected() {
    let it = Fixture::new(0).await;
    for start in ["/search?q=", "/aggregate?outbox=default&id=", "/audit.csv?aggregate=", "/holds?kind=queue&name="] {
        for bad in ["a%00", "a%ff"] {
            it.client.get(&format!("{start}{bad}")).await.is(400).has("NUL or is not UTF-8");
        }
    }
}

#[tokio::test]
async fn nul_in_a_form_changes_nothing() {
    let it = Fixture::new(1).await;
    let before = everything(&it.store).await;
    for form in actions(&it.store).await {
        it.client.post(&form.because("a\0b")).await.is(400);
    }
    assert_eq!(everything(&it.store).await, before);
}

#[tokio::test]
async fn a_wrong_address_is_the_error_of_the_client() {
    let it = Fixture::new(1).await;
    for (path, status) in [
        ("/message?outbox=default&id=99", 404),
        ("/message?outbox=default&id=-1", 404),
        ("/message?outbox=other&id=1", 404),
        ("/message?outbox=default&id=99999999999999999999", 400),
        ("/aggregate?outbox=default", 400),
        ("/causes?older_than=soon", 400),
        ("/search?q=+", 400),
        ("/action?id=1", 404),
    ] {
        assert_eq!(it.client.get(path).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn a_filter_with_a_mistake_stays_on_the_page() {
    let it = Fixture::new(1).await;
    for (path, field, error) in
        [("/messages", "since", "Since:"), ("/messages", "until", "Until:"), ("/causes", "older_than", "Older than:")]
    {
        let page = it.client.get(&href(path, &[("event_type", "Paid"), (field, "soon")])).await;
        let (_, fields) = page.is(400).has(error).form(path).contents();
        assert_eq!([&fields["event_type"], &fields[field]], ["Paid", "soon"]);
    }
}

#[tokio::test]
async fn a_form_with_a_mistake_stays_on_the_page() {
    let it = Fixture::new(1).await;
    let hold = it.form(AGGREGATE, "/hold").await;
    let unhold = it.client.submit(&hold).await.form("/unhold");
    let resolve = it.form(MESSAGE, "/message/resolve").await;
    let bulk = it.bulk("skip").await.with("rate", "7");
    let resend = it.form(AGGREGATE, "/resend").await.with("purpose", "again").with("skip_copied", "true");
    let replay = it.form("/messages?since=1h", "/resend").await.with("purpose", "again");
    let typed = it.form("/holds", "/holds/place").await.with("name", "order");
    let before = everything(&it.store).await;

    for form in [&hold, &unhold, &resolve, &resolve.clone().with("action", "skip"), &bulk, &resend, &replay, &typed] {
        it.client.assert_form_stays(&form.clone().because("  "), "needs a reason").await;
    }
    for (form, error) in [
        (resolve.with("action", "supply-result").with("result", "{oops"), "result"),
        (bulk.clone().with("rate", "fast"), "Messages per second:"),
        (bulk.with("action", "replace"), "No header is named"),
        (resend.with("since", "soon"), "Since:"),
        (replay.clone().with("since", ""), "needs a start"),
        (replay.with("until", "2h"), "ends before it starts"),
    ] {
        it.client.assert_form_stays(&form, error).await;
    }

    assert_eq!(everything(&it.store).await, before);
}

//! What a handler receives.

use std::time::Duration;

use ordered_outbox::Message;
use ordered_outbox::internals::source_warning;
use ordered_outbox::publisher::webhook::{Format, WebhookPublisher, destination};
use serde_json::{Value, json};
use test_support::handler::{Handler, Reply, Request};

use super::{advance, config, deliver, message, publish, publisher};

const TRACE: &str = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";

async fn request(format: Format, message: Message) -> Request {
    let handler = Handler::start();
    deliver(&publisher(config(&handler).with_format(format)), &handler, message).await
}

async fn envelope(message: Message) -> Request {
    request(Format::CloudEvents, message).await
}

fn with_headers(headers: &Value) -> Message {
    Message { headers_json: headers.to_string(), ..message() }
}

#[tokio::test]
async fn the_envelope_has_the_payload_verbatim() {
    let request = envelope(with_headers(&json!({ "tenant": "a" }))).await;
    assert_eq!(request.header("content-type"), Some("application/cloudevents+json"));
    let expected = concat!(
        r#"{"aggregatetype":"order","headers":"{\"tenant\":\"a\"}","id":"7","idempotencykey":"shop.eu-7","#,
        r#""source":"shop.eu","specversion":"1.0","subject":"order-1","time":"1970-01-01T00:00:00.000000Z","#,
        r#""type":"Placed","datacontenttype":"application/json","data":{"total": 9007199254740993.10, "name": "Zoë"}}"#
    );
    assert_eq!(request.body, expected);
}

#[tokio::test]
async fn any_text_is_delivered_as_a_string() {
    for text in ["", "<a/>", "{\"a\":", "1,\"id\":\"8\"", "\0\u{ffff}", &"[".repeat(2 << 20)] {
        let event = envelope(Message { payload: text.into(), ..message() }).await.json();
        assert_eq!(event["data"], text);
        assert_eq!(event["datacontenttype"], "text/plain; charset=utf-8");
    }
}

#[tokio::test]
async fn an_automatic_retry_has_the_same_body() {
    let retry = Message { attempts: 2, lease_version: 5, age: Duration::from_mins(1), ..message() };
    assert_eq!(envelope(retry).await.body, envelope(message()).await.body);
}

#[tokio::test]
async fn a_revision_changes_the_key_but_not_the_id() {
    for (revision, key) in [(0, "shop.eu-7"), (2, "shop.eu-7-r2")] {
        let request = envelope(Message { revision, ..message() }).await;
        assert_eq!(request.header("idempotency-key"), Some(key));
        assert_eq!(request.header("webhook-id"), Some("shop%2Eeu-7"));
    }
}

#[tokio::test]
async fn an_inbox_row_shows_its_producers_identity() {
    let headers = json!({ "outbox:source": "sqs:a", "outbox:id": "m-1", "outbox:time": "2026-01-01T00:00:00Z" });
    let event = envelope(with_headers(&headers)).await.json();
    let shown = ["source", "id", "time", "headers", "idempotencykey"].map(|name| event[name].clone());
    assert_eq!(shown, ["sqs:a", "m-1", "2026-01-01T00:00:00Z", "{}", "shop.eu-7"]);
}

#[tokio::test]
async fn only_a_valid_traceparent_is_passed_on() {
    for (value, expected) in [(TRACE, Some(TRACE)), ("00-1-2-01", None), (&format!("{TRACE}\r\nx: y"), None)] {
        let request = envelope(with_headers(&json!({ "Traceparent": value, "tracestate": "a=b" }))).await;
        assert_eq!(request.header("traceparent"), expected);
        assert_eq!(request.header("tracestate"), expected.and(Some("a=b")));
    }
}

#[tokio::test]
async fn the_payload_format_encodes_metadata_in_headers() {
    let sent = Message { event_type: "é%\r\nx: y".into(), ..with_headers(&json!({ "authorization": "a" })) };
    let request = request(Format::Payload, sent).await;
    assert_eq!(request.body, message().payload);
    assert_eq!(request.header("content-type"), Some("application/json"));
    assert_eq!(request.header("ce-type"), Some("%C3%A9%25%0D%0Ax:%20y"));
    assert_eq!(request.header("ce-headers"), Some("{%22authorization%22:%22a%22}"));
    assert_eq!(request.header("authorization"), None);
}

#[tokio::test]
async fn a_malformed_reserved_header_is_permanent() {
    let handler = Handler::start();
    let headers = json!({ "outbox:body": "gzip" });
    assert_eq!(publish(&publisher(config(&handler)), with_headers(&headers)).await.class(), "permanent");
    assert!(handler.requests().is_empty());
}

#[tokio::test]
async fn a_connection_is_reused_until_it_idles() {
    let handler = Handler::start();
    handler.script(|_| Reply::status(200).body("ok"));
    let publisher = publisher(config(&handler));
    for _ in 0..20 {
        deliver(&publisher, &handler, message()).await;
    }
    let last = handler.requests().iter().map(|request| request.connection).max().unwrap();
    assert!(last < 3, "{last}");
    advance(Duration::from_millis(1_500)).await;
    assert!(deliver(&publisher, &handler, message()).await.connection > last);
}

#[tokio::test]
async fn a_busy_connection_has_a_maximum_age() {
    let handler = Handler::start();
    let publisher = publisher(config(&handler));
    for _ in 0..150 {
        deliver(&publisher, &handler, message()).await;
        advance(Duration::from_millis(250)).await;
    }
    let requests = handler.requests();
    let on = |connection| requests.iter().filter(|request| request.connection == connection).count();
    assert!(requests.iter().all(|request| on(request.connection) < 140));
}

#[tokio::test]
async fn the_key_is_quoted_only_on_request() {
    let handler = Handler::start();
    let config = config(&handler).with_quoted_idempotency_key();
    for (source, header) in [("shop", r#""shop-7""#), (r#"a"\b"#, r#""a\"\\b-7""#)] {
        let publisher = WebhookPublisher::new(config.clone(), source, Duration::from_secs(30)).unwrap();
        let request = deliver(&publisher, &handler, message()).await;
        assert_eq!(request.header("idempotency-key"), Some(header));
        assert_eq!(request.json()["idempotencykey"], format!("{source}-7"));
    }
}

#[test]
fn a_source_should_be_a_uri_reference() {
    for valid in ["shop.eu", "3f2a", "urn:shop:1", "https://shop.example/a?b#c", "a/1:2", "50%25"] {
        assert_eq!(source_warning(valid), None);
    }
    for invalid in ["shop|eu", "a<b>", "50%", "%zz", "1:2", ":a", "shop_eu:1", "a#b#c", "a[1]", "a\\b"] {
        assert!(source_warning(invalid).is_some(), "{invalid}");
    }
}

#[test]
fn a_name_is_stable_and_hides_path_and_query() {
    let name = |url| destination(url).unwrap().label().to_owned();
    assert_eq!(name("HTTPS://Billing.example:443/events?token=a"), "webhook:billing.example:443:757c5b35ccab");
    assert_ne!(name("https://billing.example/events?token=a"), name("https://billing.example/events?token=b"));
}

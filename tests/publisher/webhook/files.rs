//! The secret and headers files.

use std::time::Duration;

use ordered_outbox::Message;
use ordered_outbox::publisher::webhook::WebhookConfig;
use test_support::eventually;
use test_support::handler::Handler;

use super::{advance, config, deliver, file, message, publisher};

#[tokio::test]
async fn a_broken_file_keeps_the_old_headers_until_repaired() {
    let (handler, headers) = (Handler::start(), file("\u{feff}# token\r\nX-Key: old\r\n"));
    let publisher = publisher(config(&handler).with_headers_file(&headers).unwrap());
    let key = || async { deliver(&publisher, &handler, message()).await.header("x-key").unwrap().to_owned() };
    for broken in [Some(""), Some("X-Key: new\noops"), None] {
        broken.map_or_else(|| std::fs::remove_file(&headers), |text| std::fs::write(&headers, text)).unwrap();
        advance(Duration::from_secs(1)).await;
        assert_eq!(key().await, "old");
    }
    std::fs::write(&headers, "X-Key: new").unwrap();
    eventually("the new key is sent", || async { key().await == "new" }).await;
}

fn two_hosts() -> (Handler, Handler, WebhookConfig) {
    let (orders, refunds) = (Handler::start(), Handler::start());
    let config = WebhookConfig::by_aggregate_type([("order", &*orders.url()), ("refund", &*refunds.url())]).unwrap();
    (orders, refunds, config)
}

#[tokio::test]
async fn a_section_reaches_only_its_origin() {
    let (orders, refunds, config) = two_hosts();
    let headers = file(&format!("[*]\nX-Team: shop\n[{}]\nX-Key: orders", orders.origin()));
    let publisher = publisher(config.with_headers_file(&headers).unwrap());
    let order = deliver(&publisher, &orders, message()).await;
    let refund = deliver(&publisher, &refunds, Message { aggregate_type: "refund".into(), ..message() }).await;
    assert_eq!([order.header("x-team"), order.header("x-key")], [Some("shop"), Some("orders")]);
    assert_eq!([refund.header("x-team"), refund.header("x-key")], [Some("shop"), None]);
}

#[tokio::test]
async fn invalid_headers_are_rejected_without_quoting_them() {
    let (orders, _, config) = two_hosts();
    for (text, expected) in [
        ("X-Key: s3cret", "line 1 would apply to several hosts"),
        (&format!("[{}/s3cret]", orders.origin()), "line 1 is not the origin"),
        ("[*]\ns3cret", "line 2 is not a header"),
        ("[*]\n'X-Key: s3cret'", "line 2 is not a header"),
        ("[*]\nIdempotency-Key: s3cret", "reserved"),
        ("[*]\nCE-Id: s3cret", "reserved"),
        ("[*]\nX-Key: s3cret\nx-key: b", "line 3 repeats"),
        ("[*]", "empty"),
    ] {
        let error = config.clone().with_headers_file(file(text)).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn invalid_secrets_are_rejected_without_quoting_them() {
    for (text, expected) in [("s3cret", "not a secret"), ("whsec_s3cret!", "not a secret"), ("whsec_s3cretAA", "24")] {
        let error = config(&Handler::start()).with_secret_file(file(text)).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn quotes_and_variables_are_a_warning() {
    let handler = Handler::start();
    for (value, warns) in [
        (r#""Bearer s3cret""#, true),
        ("Bearer 's3cret'", true),
        ("Bearer ${TOKEN}", true),
        (r#"Token key="s3cret", realm="a b""#, false),
        ("$2b$s3cret", false),
    ] {
        let config = config(&handler).with_headers_file(file(&format!("# token\nX-Key: {value}"))).unwrap();
        let checks = format!("{:?}", config.checks().await);
        assert!(checks.contains("line 2 has") == warns && !checks.contains("s3cret"), "{checks}");
    }
}

#[tokio::test]
async fn a_trailing_comment_is_a_warning() {
    let handler = Handler::start();
    for (value, warns) in
        [("Bearer s3cret  # expires in May", true), ("s3cret\t#old", true), ("# todo", true), ("#fff a#b", false)]
    {
        let config = config(&handler).with_headers_file(file(&format!("# token\nX-Key: {value}"))).unwrap();
        let checks = format!("{:?}", config.checks().await);
        assert!(checks.contains("line 2 has a #") == warns && !checks.contains("s3cret"), "{checks}");
    }
}

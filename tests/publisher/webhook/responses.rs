//! How responses and transport failures become outcomes.

use std::time::Duration;

use ordered_outbox::internals::Origin;
use ordered_outbox::publisher::webhook::{WebhookConfig, WebhookPublisher};
use ordered_outbox::{Outcome, Publisher as _, Trouble};
use test_support::handler::{Handler, Reply};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};

use super::{SECRET, config, file, message, publish, publisher};

/// The outcome of one request, and the pause that follows it.
async fn respond(reply: Reply) -> (Outcome, Option<Duration>) {
    let (handler, mut reply) = (Handler::start(), Some(reply));
    handler.script(move |_| reply.take().unwrap());
    let publisher = publisher(config(&handler));
    let outcome = publish(&publisher, message()).await;
    assert_eq!(handler.requests().len(), 1);
    (outcome, publisher.retry_after(&publisher.destinations()[0]))
}

fn error_500(response: &str) -> Outcome {
    Outcome::Backoff { error: Origin::Handler.error(format!("HTTP 500 Internal Server Error; response: {response}")) }
}

#[tokio::test]
async fn each_status_has_its_class() {
    for (expected, statuses) in [
        ("published", &[200, 202, 204][..]),
        ("endpoint", &[301, 302, 307, 308]),
        ("credentials", &[401]),
        ("access", &[403]),
        ("queue", &[404, 410]),
        ("defer", &[409]),
        ("throttled", &[429]),
        ("internal", &[502, 503]),
        ("backoff", &[400, 413, 422, 500, 504, 599]),
    ] {
        for status in statuses {
            let class = match respond(Reply::status(*status).header("location", "/moved")).await.0 {
                Outcome::Unavailable { trouble, .. } => trouble.as_str(),
                outcome => outcome.class(),
            };
            assert_eq!(class, expected, "{status}");
        }
    }
}

#[tokio::test]
async fn the_marker_makes_a_failure_permanent() {
    for (status, class) in [(422, "permanent"), (404, "permanent"), (200, "published")] {
        assert_eq!(respond(Reply::status(status).header("outbox-failure", "Permanent")).await.0.class(), class);
    }
}

#[tokio::test]
async fn the_marker_defers_one_message_and_pauses_no_other() {
    for (status, retry_after, seconds) in [(409, "", 5), (503, "60", 60), (404, "0", 1)] {
        let reply = Reply::status(status).header("outbox-failure", "deferred").header("retry-after", retry_after);
        let reason =
            Origin::Deferral.error(format!("the handler is not ready for it: HTTP {status}; response: no customer"));
        let deferred = Outcome::Defer { delay: Duration::from_secs(seconds), reason };
        assert_eq!(respond(reply.body("no customer")).await, (deferred, None));
    }
}

#[tokio::test]
async fn an_invalid_payload_is_no_permanent_failure() {
    let reply = Reply::status(422).header("outbox-failure", "invalid").body("carrier is unknown");
    let reason = Origin::InvalidPayload.error("InvalidPayload: HTTP 422; response: carrier is unknown");
    assert_eq!(respond(reply).await, (Outcome::Defer { delay: Duration::from_secs(1), reason }, None));
}

#[tokio::test]
async fn retry_after_pauses_the_destination() {
    for (status, value, minutes) in [
        (429, "120", Some(2)),
        (503, "Thu, 01 Jan 2026 00:03:00 GMT", Some(3)),
        (429, "99999999999999999999999", Some(5)),
        (429, "Wed, 31 Dec 2025 00:00:00 GMT", None),
        (429, "-1", None),
        (429, "soon", None),
        (409, "120", None),
        (500, "120", None),
    ] {
        let reply = Reply::status(status).header("retry-after", value).header("date", "Thu, 01 Jan 2026 00:00:00 GMT");
        assert_eq!(respond(reply).await.1.map(|pause| pause.as_secs().div_ceil(60)), minutes, "{status} {value}");
    }
}

#[tokio::test]
async fn a_disconnect_after_the_request_spends_an_attempt() {
    assert_eq!(respond(Reply::disconnect()).await.0.class(), "backoff");
}

#[tokio::test]
async fn a_silent_handler_times_out() {
    let handler = Handler::start();
    handler.script(|_| Reply::status(200).after(std::future::pending()));
    let publisher = WebhookPublisher::new(config(&handler), "shop", Duration::from_secs(1)).unwrap();
    assert_eq!(publish(&publisher, message()).await.class(), "timed out");
}

#[tokio::test]
async fn a_failure_to_connect_is_an_outage() {
    let refusing = TcpSocket::new_v4().unwrap();
    refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let without_handshake = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for (scheme, address) in [("http", refusing.local_addr()), ("https", without_handshake.local_addr())] {
        let config = WebhookConfig::new(&format!("{scheme}://{}/s3cret", address.unwrap())).unwrap();
        let outcome = publish(&WebhookPublisher::new(config, "shop", Duration::from_secs(2)).unwrap(), message()).await;
        assert!(matches!(outcome, Outcome::Unavailable { trouble: Trouble::Network, .. }), "{outcome:?}");
        assert!(!format!("{outcome:?}").contains("s3cret"), "{outcome:?}");
    }
}

#[tokio::test]
async fn an_endless_response_is_truncated() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let publisher = publisher(WebhookConfig::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap());
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u8().await.unwrap();
        stream.write_all(b"HTTP/1.1 500 Oops\r\n\r\n").await.unwrap();
        while stream.write_all(&[b'x'; 4096]).await.is_ok() {}
    });
    assert_eq!(publish(&publisher, message()).await, error_500(&format!("{}...", "x".repeat(380))));
}

#[tokio::test]
async fn a_response_is_sanitized() {
    let (outcome, _) = respond(Reply::status(500).body(&b"a\0b\r\n\x1b[31m\xff"[..])).await;
    assert_eq!(outcome, error_500("a b [31m\u{fffd}"));
}

#[tokio::test]
async fn echoed_secrets_are_redacted() {
    let handler = Handler::start();
    handler.script(|request| Reply::status(500).body(format!(r"{} t0k\/en qu3ry/key {SECRET} events", request.target)));
    let (secret, headers) = (file(SECRET), file("Authorization: Bearer t0k/en"));
    let config = WebhookConfig::new(&format!("{}/p4thkey?key=qu3ry%2Fkey", handler.url())).unwrap();
    let publisher = publisher(config.with_secret_file(&secret).unwrap().with_headers_file(&headers).unwrap());
    assert_eq!(publish(&publisher, message()).await, error_500("***?*** *** *** whsec_***= events"));
    let debug = format!("{publisher:?}");
    assert!(["t0k/en", "p4thkey", "qu3ry", &SECRET[6..20]].iter().all(|secret| !debug.contains(secret)), "{debug}");
}

#[tokio::test]
async fn a_response_may_have_1000_headers() {
    let with = |headers| (0..headers).fold(Reply::status(200), |reply, _| reply.header("set-cookie", "a=b"));
    assert_eq!(respond(with(990)).await.0, Outcome::published());
    let (outcome, _) = respond(with(1_001)).await;
    assert!(format!("{outcome:?}").contains("at most 1000 headers"), "{outcome:?}");
}

/// Takes 45 s, to outlast a timer of the kernel.
#[tokio::test]
async fn an_unread_request_waits_for_our_timeout() {
    let busy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = WebhookConfig::new(&format!("http://{}", busy.local_addr().unwrap())).unwrap();
    let publisher = WebhookPublisher::new(config, "shop", Duration::from_secs(45)).unwrap();
    let large = ordered_outbox::Message { payload: "x".repeat(1 << 20), ..message() };
    assert_eq!(publish(&publisher, large).await.class(), "timed out");
}

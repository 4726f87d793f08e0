//! The webhook publisher against a scripted handler.

use std::time::Duration;

use ordered_outbox::publisher::webhook::{WebhookConfig, WebhookPublisher};
use ordered_outbox::{Message, Outcome, Publisher as _};
use tempfile::NamedTempFile;
use test_support::handler::{Handler, Request};

mod files;
mod properties;
mod requests;
mod responses;
mod signatures;
mod tls;

const SECRET: &str = "whsec_b2xkIHNlY3JldCBvZiB0aGUgd2ViaG9vayB0ZXN0cyE=";

fn message() -> Message {
    Message {
        id: 7,
        lease_version: 1,
        attempts: 1,
        aggregate_type: "order".into(),
        aggregate_id: "order-1".into(),
        event_type: "Placed".into(),
        payload: r#"{"total": 9007199254740993.10, "name": "Zoë"}"#.into(),
        headers_json: "{}".into(),
        first_tried: None,
        created_at: chrono::DateTime::UNIX_EPOCH,
        age: Duration::ZERO,
        ..Message::default()
    }
}

fn config(handler: &Handler) -> WebhookConfig {
    WebhookConfig::new(&handler.url()).unwrap()
}

fn publisher(config: WebhookConfig) -> WebhookPublisher {
    WebhookPublisher::new(config, "shop.eu", Duration::from_secs(30)).unwrap()
}

fn file(content: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    file
}

async fn publish(publisher: &WebhookPublisher, message: Message) -> Outcome {
    publisher.publish(&publisher.destination(&message).unwrap(), &[message]).await.remove(0)
}

/// Publishes a message, and returns the request that carried it.
async fn deliver(publisher: &WebhookPublisher, handler: &Handler, message: Message) -> Request {
    assert_eq!(publish(publisher, message).await, Outcome::published());
    handler.requests().pop().unwrap()
}

/// Advances the clock of a single-threaded test.
async fn advance(duration: Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}

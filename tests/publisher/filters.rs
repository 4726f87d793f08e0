//! Attribute values for which a filter policy may drop a message that SNS has accepted.
//!
//! LocalStack delivers such messages, so these tests show what is sent, rejected and reported.

use std::time::Duration;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use ordered_outbox::Message;
use ordered_outbox::publisher::sns::{Routes, SnsPublisher};
use serde_json::{Value, json};

use crate::contract::{PUBLISH_TIMEOUT, claimed, classes, publish};
use test_support::queue::{Queue, Server};
use test_support::sqs::{Fault, Sqs};
use test_support::topic::Topic;

const BY_EVENT: (&str, &str) = ("FilterPolicy", r#"{"event-type": [{"prefix": "Order"}]}"#);
const BY_NOTE: (&str, &str) = ("FilterPolicy", r#"{"note": [{"prefix": "a"}]}"#);
const LARGE_ID: i64 = 1_798_163_348_000_001;

async fn connect(topic: &Topic, timeout: Duration) -> SnsPublisher {
    SnsPublisher::connect_at(topic.endpoint(), Routes::All(topic.arn().into()), "test", timeout).await.unwrap()
}

async fn subscribed(attributes: &[(&str, &str)]) -> (Topic, SnsPublisher) {
    let mut topic = Topic::alone().await;
    topic.subscribe(Queue::fifo().await, attributes).await;
    let publisher = connect(&topic, PUBLISH_TIMEOUT).await;
    (topic, publisher)
}

fn mock(topic: &Topic) -> &Sqs {
    topic.queues[0].sqs().unwrap()
}

async fn failing(operation: &'static str, fault: Fault) -> Topic {
    let topic = Topic::fifo_on(Server::Breakable).await;
    mock(&topic).script(move |request| (request.operation == operation).then(|| fault.clone()));
    topic
}

fn with_note(note: impl Into<Value>) -> Message {
    Message { headers_json: json!({"note": note.into()}).to_string(), ..claimed(LARGE_ID, "order-1", "{}") }
}

fn with_unsafe_type() -> Message {
    Message { event_type: "App\\Paid".into(), ..with_note("a") }
}

/// Publishes a message with this outcome, and returns whether it was counted as doubtful.
async fn is_counted_as(outcome: &str, publisher: &SnsPublisher, message: Message) -> bool {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    assert_eq!(classes(&publish(publisher, &[message]).await), [outcome]);
    let series = recorder.snapshotter().snapshot().into_vec();
    series.into_iter().any(|(key, _, _, value)| {
        (key.key().name(), value) == ("outbox_unsafe_attribute_messages_total", DebugValue::Counter(1))
    })
}

async fn is_counted(publisher: &SnsPublisher, message: Message) -> bool {
    is_counted_as("published", publisher, message).await
}

async fn assert_rejected(publisher: &SnsPublisher, message: Message) {
    assert!(!is_counted_as("permanent", publisher, message).await);
}

async fn expire_cache() {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(10)).await;
    tokio::time::resume();
}

/// Type and value of these attributes of the next message.
async fn received<const N: usize>(topic: &Topic, names: [&str; N]) -> [String; N] {
    let attributes = topic.receive(1).await.remove(0).attributes;
    names.map(|name| format!("{} {}", attributes[name].0, attributes[name].1))
}

#[tokio::test]
async fn an_unsafe_header_that_a_filter_would_match_is_rejected() {
    let (topic, publisher) = subscribed(&[BY_NOTE]).await;
    for note in ["a\tb", "a\"b", "a\\b", "a\nb", "a\rb", "a🙂"] {
        assert_rejected(&publisher, with_note(note)).await;
    }
    assert_eq!(topic.queues[0].receive_all().await, []);
}

#[tokio::test]
async fn an_unsafe_header_that_a_filter_would_drop_anyway_is_sent() {
    for policy in [r#"{"note": ["b"]}"#, r#"{"note": [{"prefix": "b"}, {"suffix": "a"}]}"#] {
        let (_topic, publisher) = subscribed(&[("FilterPolicy", policy)]).await;
        assert!(!is_counted(&publisher, with_note("a\tb")).await, "{policy}");
    }
}

#[tokio::test]
async fn unsafe_event_and_aggregate_types_are_rejected() {
    let policy = r#"{"event-type": [{"prefix": "App"}], "aggregate-type": [{"anything-but": ["b"]}]}"#;
    let (_topic, publisher) = subscribed(&[("FilterPolicy", policy)]).await;
    let aggregate = Message { aggregate_type: "\"order\"".into(), ..with_note("a") };
    for message in [with_unsafe_type(), aggregate] {
        assert_rejected(&publisher, message).await;
    }
}

// P2
#[tokio::test]
async fn nothing_is_sent_behind_a_rejected_message() {
    let (_topic, publisher) = subscribed(&[BY_NOTE]).await;
    let successor = Message { id: LARGE_ID + 1, ..with_note("a") };
    assert_eq!(classes(&publish(&publisher, &[with_note("a\t"), successor]).await), ["permanent", "untried"]);
}

#[tokio::test]
async fn ordinary_values_are_not_counted() {
    let (_topic, publisher) = subscribed(&[BY_NOTE]).await;
    for note in json!(["it's a=b&c", "größe 注文", 5, true, [1, 2]]).as_array().unwrap() {
        assert!(!is_counted(&publisher, with_note(note.clone())).await, "{note}");
    }
}

#[tokio::test]
async fn a_body_filter_refers_to_no_attribute() {
    let (_topic, publisher) = subscribed(&[BY_NOTE, ("FilterPolicyScope", "MessageBody")]).await;
    assert!(!is_counted(&publisher, with_note("a\t")).await);
}

#[tokio::test]
async fn a_filter_added_after_the_start_is_noticed() {
    let (mut topic, publisher) = subscribed(&[]).await;
    assert!(!is_counted(&publisher, with_note("a\t")).await);
    topic.subscribe(Queue::fifo().await, &[BY_NOTE]).await;
    expire_cache().await;
    assert_rejected(&publisher, with_note("a\t")).await;
}

#[tokio::test]
async fn without_privileges_the_filter_is_unknown() {
    for denied in ["ListSubscriptionsByTopic", "GetSubscriptionAttributes"] {
        let topic = Topic::fifo_on(Server::Breakable).await;
        script_filter(&topic, Some(denied));
        assert!(is_counted(&connect(&topic, PUBLISH_TIMEOUT).await, with_unsafe_type()).await, "{denied}");
    }
}

/// Lets the mock report one subscription with a filter.
fn script_filter(topic: &Topic, denied: Option<&'static str>) {
    let listed = json!({"Subscriptions": [{"SubscriptionArn": format!("{}:1", topic.arn())}]});
    mock(topic).script(move |request| match request.operation.as_str() {
        operation if Some(operation) == denied => Some(Fault::Refused(403, "AuthorizationError")),
        "ListSubscriptionsByTopic" => Some(Fault::says(&listed)),
        "GetSubscriptionAttributes" => Some(Fault::says(&json!({"Attributes": {"FilterPolicy": BY_NOTE.1}}))),
        _ => None,
    });
}

#[tokio::test]
async fn a_known_filter_survives_a_failed_lookup() {
    let topic = Topic::fifo_on(Server::Breakable).await;
    let publisher = connect(&topic, PUBLISH_TIMEOUT).await;
    for denied in [None, Some("ListSubscriptionsByTopic")] {
        script_filter(&topic, denied);
        assert_rejected(&publisher, with_note("a\t")).await;
        expire_cache().await;
    }
}

#[tokio::test]
async fn only_the_first_unsafe_value_costs_a_lookup() {
    let topic = Topic::fifo_on(Server::Breakable).await;
    let publisher = connect(&topic, PUBLISH_TIMEOUT).await;
    let (seen, operations) = std::sync::mpsc::channel();
    mock(&topic).script(move |request| {
        seen.send(request.operation.clone()).unwrap();
        None
    });
    for (note, requests) in [("a", 1), ("\t", 2), ("\t", 1)] {
        is_counted(&publisher, with_note(note)).await;
        assert_eq!(operations.try_iter().count(), requests);
    }
}

#[tokio::test]
async fn a_lookup_that_hangs_ends_within_the_publish_timeout() {
    let topic = failing("ListSubscriptionsByTopic", Fault::Hang).await;
    let publisher = connect(&topic, Duration::from_secs(8)).await;
    let counting = tokio::time::timeout(Duration::from_secs(6), is_counted(&publisher, with_unsafe_type()));
    assert!(counting.await.unwrap());
}

#[tokio::test]
async fn a_rejected_value_is_dead_and_not_counted() {
    let topic = failing("PublishBatch", Fault::Refused(400, "ParameterValueInvalid")).await;
    assert!(!is_counted_as("permanent", &connect(&topic, PUBLISH_TIMEOUT).await, with_note("🙂")).await);
}

#[tokio::test]
async fn only_an_unsafe_value_is_sent_as_binary() {
    let (topic, publisher) = subscribed(&[BY_EVENT]).await;
    assert!(!is_counted(&publisher, with_note("a\t\"🙂\"")).await);
    let expected = ["Binary a\t\"🙂\"", "Number 1798163348000001", "String OrderPlaced"];
    assert_eq!(received(&topic, ["note", "outbox-id", "event-type"]).await, expected);
}

#[tokio::test]
async fn safe_attributes_send_the_id_as_a_string() {
    let (topic, publisher) = subscribed(&[BY_EVENT]).await;
    assert!(!is_counted(&publisher.with_safe_attributes(), with_note("a\t\"🙂\"")).await);
    let expected = ["Binary a\t\"🙂\"", "String 1798163348000001", "String OrderPlaced"];
    assert_eq!(received(&topic, ["note", "outbox-id", "event-type"]).await, expected);
}

#[tokio::test]
async fn a_filter_in_one_alternative_counts() {
    let policy = r#"{"$or": [{"note": [{"prefix": "a"}]}, {"event-type": ["OrderPaid"]}]}"#;
    let (_topic, publisher) = subscribed(&[("FilterPolicy", policy)]).await;
    assert_rejected(&publisher, with_note("a\tb")).await;
}

#[tokio::test]
async fn an_unknown_filter_is_assumed_to_use_no_binary_header() {
    let topic = failing("ListSubscriptionsByTopic", Fault::Refused(403, "AuthorizationError")).await;
    let publisher = connect(&topic, PUBLISH_TIMEOUT).await;
    assert!(!is_counted(&publisher, with_note("a\t")).await);
    assert!(is_counted(&publisher, with_unsafe_type()).await);
}

#[tokio::test]
async fn an_envelope_yields_the_text_of_a_binary_attribute() {
    let (topic, publisher) = subscribed(&[BY_EVENT, ("RawMessageDelivery", "false")]).await;
    is_counted(&publisher, with_note("a\tb")).await;
    let envelope = ordered_outbox::without_inbox::Envelope::open(&topic.receive(1).await[0].body).unwrap();
    assert_eq!(envelope.attributes["note"], "a\tb");
}

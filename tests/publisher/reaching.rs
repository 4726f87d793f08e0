//! A start while a queue cannot be used yet: what is refused for good, and what heals.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aws_sdk_sqs::types::QueueAttributeName;
use futures::future::join_all;
use ordered_outbox::publisher::sqs::{Routes, SqsError, SqsPublisher};
use ordered_outbox::{Outcome, Publisher, Trouble};
use tokio::time::Instant;

use crate::connecting::in_its_own_process;
use crate::contract::{PUBLISH_TIMEOUT, claimed, classes, one_each, publish};
use test_support::sqs::{Fault, Sqs};

/// A publisher that has asked nobody.
async fn lazy(sqs: &Sqs, url: &str) -> SqsPublisher {
    let routes = Routes::All(url.into());
    SqsPublisher::connect_lazy_at(&sqs.endpoint(), routes, "test", PUBLISH_TIMEOUT).await.unwrap()
}

fn trouble(outcome: &Outcome) -> Trouble {
    match outcome {
        Outcome::Unavailable { trouble, .. } => *trouble,
        other => panic!("not unavailable: {other:?}"),
    }
}

fn asks(operation: &str) -> bool {
    operation == "GetQueueAttributes"
}

#[tokio::test]
async fn a_publisher_starts_while_sqs_is_away_and_sends_once_it_is_back() {
    let mut sqs = Sqs::start();
    let url = sqs.create("orders.fifo", &[]);
    sqs.refuse_connections().await;
    let publisher = lazy(&sqs, &url).await;
    let outcomes = publish(&publisher, &one_each(1..=2)).await;
    assert_eq!(outcomes.iter().map(trouble).collect::<Vec<_>>(), [Trouble::Network; 2]);
    sqs.take_connections();
    assert_eq!(classes(&publish(&publisher, &one_each(1..=2)).await), ["published"; 2]);
}

#[tokio::test]
async fn the_messages_of_a_queue_that_cannot_be_used_are_unavailable_for_its_reason_and_none_is_sent() {
    for (status, code, expected) in [
        (403, "AccessDenied", Trouble::Access),
        (403, "ExpiredToken", Trouble::Credentials),
        (400, "AWS.SimpleQueueService.NonExistentQueue", Trouble::Queue),
        (403, "RequestThrottled", Trouble::Throttled),
        (500, "InternalError", Trouble::Internal),
        (400, "InvalidParameterValue", Trouble::Endpoint),
        (400, "NeverHeardOf", Trouble::Endpoint),
    ] {
        let sqs = Sqs::start();
        let publisher = lazy(&sqs, &sqs.create("orders.fifo", &[])).await;
        sqs.script(move |_| Some(Fault::Refused(status, code)));
        let outcomes = publish(&publisher, &one_each(1..=2)).await;
        assert_eq!(outcomes.iter().map(trouble).collect::<Vec<_>>(), [expected; 2], "{code}");
        assert!(sqs.arrivals().is_empty());
    }
    let sqs = Sqs::start();
    let url = sqs.create("orders.fifo", &[(QueueAttributeName::FifoQueue, "false")]);
    let outcomes = publish(&lazy(&sqs, &url).await, &one_each(1..=1)).await;
    assert_eq!(trouble(&outcomes[0]), Trouble::Queue);
    assert!(sqs.arrivals().is_empty());
}

#[tokio::test]
async fn a_queue_is_asked_once_for_all_who_send_and_again_only_after_a_refusal() {
    let sqs = Sqs::start();
    let publisher = lazy(&sqs, &sqs.create("orders.fifo", &[])).await;
    let asked = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&asked);
    sqs.script(move |request| {
        let refuses = asks(&request.operation) && count.fetch_add(1, Ordering::Relaxed) == 0;
        refuses.then_some(Fault::Refused(403, "AccessDenied"))
    });
    let ten_at_once = async || {
        let messages: Vec<_> = (1..=10).map(|id| [claimed(id, &format!("order-{id}"), "{}")]).collect();
        let outcomes = join_all(messages.iter().map(|messages| publish(&publisher, messages))).await.concat();
        (classes(&outcomes), asked.load(Ordering::Relaxed))
    };
    assert_eq!(ten_at_once().await, (vec!["unavailable"; 10], 1));
    assert_eq!(ten_at_once().await, (vec!["published"; 10], 2));
    assert_eq!(ten_at_once().await, (vec!["published"; 10], 2));
}

#[tokio::test]
async fn the_queues_that_cannot_be_used_are_reported_with_the_reason_and_the_others_flow() {
    let sqs = Sqs::start();
    let orders = sqs.create("orders.fifo", &[]);
    let missing = sqs.url("payments.fifo");
    let routes = [("order", &orders), ("payment", &missing)].map(|(kind, url)| (kind.to_owned(), url.clone()));
    let routes = Routes::ByAggregateType(routes.into());
    let publisher = SqsPublisher::connect_lazy_at(&sqs.endpoint(), routes, "test", PUBLISH_TIMEOUT).await.unwrap();
    let mut payment = claimed(2, "payment-2", "{}");
    payment.aggregate_type = "payment".into();
    let destination = publisher.destination(&payment).unwrap();
    let code = "AWS.SimpleQueueService.NonExistentQueue".to_owned();
    assert_eq!(publisher.reach().await, [(destination, SqsError::QueueMissing { url: missing, code })]);
    assert_eq!(classes(&publish(&publisher, &one_each(1..=1)).await), ["published"]);
    assert_eq!(classes(&publish(&publisher, std::slice::from_ref(&payment)).await), ["unavailable"]);

    sqs.create("payments.fifo", &[]);
    assert_eq!(publisher.reach().await, []);
    // who has answered is not asked again
    sqs.script(|request| asks(&request.operation).then_some(Fault::Refused(403, "AccessDenied")));
    assert_eq!(publisher.reach().await, []);
    assert_eq!(classes(&publish(&publisher, &[payment]).await), ["published"]);
}

// the clock jumps while nobody has anything to do
#[tokio::test(start_paused = true)]
async fn queues_that_give_no_answer_are_waited_for_together_and_not_for_long() {
    let sqs = Sqs::start();
    let urls = ["a.fifo", "b.fifo", "c.fifo"].map(|name| (name.to_owned(), sqs.create(name, &[])));
    sqs.script(|_| Some(Fault::Hang));
    let routes = Routes::ByAggregateType(urls.into());
    let hour = Duration::from_hours(1);
    let publisher = SqsPublisher::connect_lazy_at(&sqs.endpoint(), routes, "test", hour).await.unwrap();
    let start = Instant::now();
    let unreached = publisher.reach().await;
    assert!(start.elapsed() < Duration::from_secs(16), "{:?}", start.elapsed());
    assert_eq!(unreached.len(), 3);
    assert!(unreached.iter().all(|(_, error)| matches!(error, SqsError::Unreachable { .. })), "{unreached:?}");
}

#[tokio::test]
async fn what_can_never_work_is_refused_without_asking_anybody() {
    let mut sqs = Sqs::start();
    sqs.refuse_connections().await;
    let refused = async |routes, source| {
        let publisher = SqsPublisher::connect_lazy_at(&sqs.endpoint(), routes, source, PUBLISH_TIMEOUT).await;
        publisher.unwrap_err()
    };
    let all = |url: &str| Routes::All(url.into());
    assert_eq!(refused(Routes::ByAggregateType([].into()), "test").await, SqsError::NoRoutes);
    assert_eq!(refused(all(&sqs.url("orders.fifo")), "two words").await, SqsError::Source("two words".into()));
    assert!(matches!(refused(all("orders.fifo"), "test").await, SqsError::MalformedUrl { .. }));
    assert_eq!(refused(all(&sqs.url("orders")), "test").await, SqsError::StandardQueue(sqs.url("orders")));
    let abroad = format!("{}/queue/eu-west-1/000000000000/orders.fifo", sqs.endpoint());
    assert!(matches!(refused(all(&abroad), "test").await, SqsError::RegionMismatch { .. }));
}

#[test]
fn credentials_that_come_after_the_start_are_found_by_the_next_message() {
    let name = "reaching::sends_before_and_after_there_are_credentials";
    let output = in_its_own_process(name, &[("AWS_REGION", "us-east-1")]);
    assert!(output.contains("before Credentials, after published"), "{output}");
}

#[tokio::test]
#[ignore = "run by the test that needs an environment of its own"]
async fn sends_before_and_after_there_are_credentials() {
    let Ok(file) = std::env::var("AWS_SHARED_CREDENTIALS_FILE") else { return };
    let sqs = Sqs::start();
    let publisher = lazy(&sqs, &sqs.create("orders.fifo", &[])).await;
    let before = trouble(&publish(&publisher, &one_each(1..=1)).await[0]);
    std::fs::write(file, "[default]\naws_access_key_id = test\naws_secret_access_key = test\n").unwrap();
    let after = publish(&publisher, &one_each(1..=1)).await;
    println!("before {before:?}, after {}", after[0].class());
}

/// P7: a dispatcher ends a publish that takes longer, and would not know whose fault it was.
#[tokio::test]
async fn a_queue_that_gives_no_answer_is_unavailable_before_the_publish_timeout_ends() {
    const SHORT: Duration = Duration::from_millis(500);
    test_support::run_alone();
    let sqs = Sqs::start();
    let routes = Routes::All(sqs.create("orders.fifo", &[]));
    sqs.script(|_| Some(Fault::Hang));
    let publisher = SqsPublisher::connect_lazy_at(&sqs.endpoint(), routes, "test", SHORT).await.unwrap();
    let outcomes = tokio::time::timeout(SHORT, publish(&publisher, &one_each(1..=2))).await.expect("in time");
    assert_eq!(outcomes.iter().map(trouble).collect::<Vec<_>>(), [Trouble::Timeout; 2]);
}

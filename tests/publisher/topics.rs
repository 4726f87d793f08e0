//! Topics: what SNS makes different from SQS, and what a check finds out about the queues behind.

use ordered_outbox::publisher::sns::{Routes, SnsError, SnsPublisher};
use ordered_outbox::{Check, Message, Outcome, Publisher as _, State};

use crate::contract::{PUBLISH_TIMEOUT, claimed, classes, ids_of, one_each, publish, unsendable};
use test_support::queue::{Queue, Received, Server};
use test_support::sqs::{Entry, EntryFault, Fault, Loss, Sqs};
use test_support::topic::{Topic, client};

/// A topic with two queues behind it.
fn topic() -> (Sqs, String) {
    let sqs = Sqs::start();
    for queue in ["billing.fifo", "search.fifo"] {
        sqs.create(queue, &[]);
    }
    let arn = sqs.create_topic("orders.fifo", &["billing.fifo", "search.fifo"]);
    (sqs, arn)
}

async fn publisher_to(endpoint: &str, arn: &str) -> SnsPublisher {
    SnsPublisher::connect_at(endpoint, Routes::All(arn.into()), "test", PUBLISH_TIMEOUT).await.unwrap()
}

async fn outcomes_where(fault: Fault, messages: &[Message]) -> Vec<Outcome> {
    let (sqs, arn) = topic();
    let publisher = publisher_to(&sqs.endpoint(), &arn).await;
    sqs.fail_with(fault);
    publish(&publisher, messages).await
}

#[tokio::test]
async fn a_queue_behind_a_topic_gets_what_it_would_get_without_one() {
    for server in Server::ALL {
        let topic = Topic::fifo_on(server).await;
        let publisher = publisher_to(topic.endpoint(), topic.arn()).await;
        let mut message = claimed(7, "order-7", r#"{"text": "<é> & \"more\""}"#);
        message.headers_json = r#"{"trace": "a=b&c d"}"#.into();
        let outcomes = publish(&publisher, &[message]).await;
        assert!(
            matches!(&outcomes[0], Outcome::Published { broker_message_id: Some(_), broker_sequence: Some(number) }
                if number.parse::<u128>().is_ok()),
            "{outcomes:?}"
        );
        let received = topic.receive(1).await.remove(0);
        assert_eq!((received.group.as_str(), received.deduplication_id.as_str()), ("order-7", "test-7"));
        assert_eq!(received.body, r#"{"text": "<é> & \"more\""}"#);
        let attributes = received.attributes.iter().map(|(name, (kind, value))| format!("{name} {kind} {value}"));
        let expected = [
            "aggregate-type String order",
            "created-at String 1970-01-01T00:00:00.000000Z",
            "event-type String OrderPlaced",
            "outbox-id Number 7",
            "trace String a=b&c d",
        ];
        assert_eq!(attributes.collect::<Vec<_>>(), expected);
    }
}

// P9
#[tokio::test]
async fn a_message_whose_answer_was_lost_is_sent_again_and_reaches_each_queue_once() {
    let (sqs, arn) = topic();
    let publisher = publisher_to(&sqs.endpoint(), &arn).await;
    sqs.fail_next([Fault::LosesReply(Loss::Reset), Fault::LosesReply(Loss::Reset)]);
    assert_eq!(classes(&publish(&publisher, &one_each(1..=3)).await), ["unavailable"; 3]);
    assert_eq!(classes(&publish(&publisher, &one_each(1..=3)).await), ["published"; 3]);
    for queue in ["billing.fifo", "search.fifo"] {
        assert_eq!(sqs.kept(queue).iter().map(Entry::outbox_id).collect::<Vec<_>>(), [1, 2, 3], "{queue}");
    }

    let topic = Topic::fifo_on(Server::LocalStack).await;
    let publisher = publisher_to(topic.endpoint(), topic.arn()).await;
    for _ in 0..2 {
        assert_eq!(classes(&publish(&publisher, &one_each(1..=3)).await), ["published"; 3]);
    }
    // what comes behind the copies shows that they do not come
    assert_eq!(classes(&publish(&publisher, &one_each(4..=4)).await), ["published"]);
    assert_eq!(ids_of(&topic.receive(4).await), [1, 2, 3, 4]);
}

// P2
#[tokio::test]
async fn of_a_request_that_fails_in_part_each_message_has_its_own_outcome() {
    let refused = |code, sender| Some(EntryFault::Refused(code, sender));
    let faults = vec![
        None,
        refused("InvalidParameter", true),
        refused("Throttled", true),
        refused("KMSAccessDenied", true),
        refused("InternalError", false),
        Some(EntryFault::AcceptedUnmentioned),
    ];
    let outcomes = outcomes_where(Fault::Entries(faults), &one_each(1..=6)).await;
    let expected = ["published", "permanent", "unavailable", "unavailable", "backoff", "backoff"];
    assert_eq!(classes(&outcomes), expected);
    let Outcome::Permanent { error } = &outcomes[1] else { panic!("{outcomes:?}") };
    assert_eq!(&**error, "SnsRejected: InvalidParameter: scripted");
}

// P7
#[tokio::test]
async fn a_refusal_that_is_not_about_the_messages_is_an_outage_by_its_name() {
    for (status, code, trouble) in [
        (403, "AuthorizationError", "access"),
        (404, "NotFound", "queue"),
        (429, "Throttled", "throttled"),
        (400, "KMSDisabled", "kms"),
        (403, "InvalidClientTokenId", "credentials"),
        (500, "InternalError", "internal"),
    ] {
        let outcomes = outcomes_where(Fault::Refused(status, code), &one_each(1..=2)).await;
        let troubles = outcomes.iter().map(|outcome| match outcome {
            Outcome::Unavailable { trouble, .. } => trouble.as_str(),
            other => other.class(),
        });
        assert_eq!(troubles.collect::<Vec<_>>(), [trouble; 2], "{code}");
    }
}

// SNS has one code for every parameter, the topic's name included
#[tokio::test]
async fn a_request_refused_for_the_arn_of_the_topic_kills_no_message() {
    let text = "<ErrorResponse><Error><Type>Sender</Type><Code>InvalidParameter</Code>\
                <Message>Invalid parameter: TopicArn</Message></Error></ErrorResponse>";
    let outcomes = outcomes_where(Fault::Says(400, text.into()), &one_each(1..=2)).await;
    assert_eq!(classes(&outcomes), ["unavailable"; 2]);
}

#[tokio::test]
async fn a_request_refused_for_one_message_is_sent_one_by_one() {
    let (sqs, arn) = topic();
    sqs.script(|request| {
        request.entries.iter().any(|entry| entry.body == "\"bad\"").then_some(Fault::Refused(400, "InvalidParameter"))
    });
    let mut messages = one_each(1..=4);
    messages[2] = claimed(3, "order-3", "\"bad\"");
    let outcomes = publish(&publisher_to(&sqs.endpoint(), &arn).await, &messages).await;
    assert_eq!(classes(&outcomes), ["published", "published", "permanent", "published"]);
    assert_eq!(sqs.kept("search.fifo").len(), 3);
}

// P2. LocalStack refuses a request as a whole, as SNS does for some reasons
#[tokio::test]
async fn a_request_that_is_too_long_goes_one_by_one_and_keeps_its_order() {
    let topic = Topic::fifo_on(Server::LocalStack).await;
    let payload = format!("\"{}\"", "x".repeat(120_000));
    let messages = [("a", 1), ("a", 2), ("b", 3)].map(|(aggregate, id)| claimed(id, aggregate, &payload));
    let publisher = publisher_to(topic.endpoint(), topic.arn()).await;
    assert_eq!(classes(&publish(&publisher, &messages).await), ["published"; 3]);
    let received = topic.receive(3).await;
    let of_a = received.iter().filter(|message| message.group == "a").map(Received::outbox_id);
    assert_eq!(of_a.collect::<Vec<_>>(), [1, 2]);
}

// with raw delivery, SNS would drop it without a word
#[tokio::test]
async fn a_message_with_more_than_ten_attributes_is_dead_with_the_reason() {
    let topic = Topic::fifo_on(Server::Breakable).await;
    let mut messages = [claimed(1, "order-1", "{}"), claimed(2, "order-2", "{}")];
    messages[0].headers_json = r#"{"a":"1","b":"1","c":"1","d":"1","e":"1","f":"1","g":"1","h":"1"}"#.into();
    messages[1].headers_json = r#"{"a":"1","b":"1","c":"1","d":"1","e":"1","f":"1","g":"1"}"#.into();
    let outcomes = publish(&publisher_to(topic.endpoint(), topic.arn()).await, &messages).await;
    assert_eq!(classes(&outcomes), ["permanent", "published"]);
    let Outcome::Permanent { error } = &outcomes[0] else { panic!("{outcomes:?}") };
    let expected = "PreflightRejected: 8 headers: SQS has room for 6, or 7 in an unordered message, beside the outbox's own attributes; \
                    move the others into the payload";
    assert_eq!(&**error, expected);
    assert_eq!(topic.receive(1).await[0].attributes.len(), 10);
}

#[tokio::test]
async fn a_topic_takes_256_kib_unless_it_says_otherwise() {
    let (sqs, arn) = topic();
    let publisher = publisher_to(&sqs.endpoint(), &arn).await;
    let large = claimed(1, "order-1", &format!("\"{}\"", "x".repeat(300_000)));
    let destination = publisher.destination(&large).unwrap();
    assert_eq!(publisher.limits(&destination).bytes, 262_144, "of a request, too");
    let outcomes = publish(&publisher, std::slice::from_ref(&large)).await;
    let Outcome::Permanent { error } = &outcomes[0] else { panic!("{outcomes:?}") };
    assert!(error.ends_with("bytes with attributes: the topic allows 262144"), "{error}");
    sqs.set("sns:orders.fifo", "MaximumMessageSize", "1048576");
    assert_eq!(classes(&publish(&publisher, &[large]).await), ["published"]);
    assert_eq!(publisher.limits(&destination).bytes, 1 << 20);
}

#[tokio::test]
async fn where_no_message_can_be_sent_no_request_is_made() {
    let (sqs, arn) = topic();
    let publisher = publisher_to(&sqs.endpoint(), &arn).await;
    assert_eq!(classes(&publish(&publisher, &[unsendable(1, "order-1")]).await), ["permanent"]);
    assert!(sqs.arrivals().is_empty());
}

#[tokio::test]
async fn a_topic_that_cannot_be_used_is_refused_with_the_remedy() {
    let (sqs, arn) = topic();
    let endpoint = sqs.endpoint();
    let refused = async |arn: &str| {
        let connected = SnsPublisher::connect_at(&endpoint, Routes::All(arn.into()), "test", PUBLISH_TIMEOUT);
        connected.await.unwrap_err().to_string()
    };
    let lines = [
        refused(&arn.replace("orders.fifo", "orders")).await,
        refused(&arn.replace("orders", "missing")).await,
        refused(&arn.replace("us-east-1", "eu-west-1")).await,
        refused("arn:aws:sns:us-east-1:1").await,
    ];
    insta::assert_snapshot!(lines.join("\n"), @r#"
        arn:aws:sns:us-east-1:000000000000:orders is a standard topic, which does not preserve order: create a FIFO topic, whose name ends in .fifo
        there is no topic arn:aws:sns:us-east-1:000000000000:missing.fifo (NotFound): create it, or correct region, account and name in the ARN
        topic arn:aws:sns:eu-west-1:000000000000:orders.fifo is in region eu-west-1, but us-east-1 is configured: set AWS_REGION=eu-west-1
        topic ARN "arn:aws:sns:us-east-1:1" lacks the region, the account or the topic: use the form arn:aws:sns:REGION:ACCOUNT:NAME.fifo
        "#);
    let source = SnsPublisher::connect_lazy_at(&sqs.endpoint(), Routes::All(arn), "two words", PUBLISH_TIMEOUT).await;
    assert!(matches!(source, Err(SnsError::Start(_))), "{source:?}");
}

async fn checks(endpoint: &str, arn: &str) -> Vec<Check> {
    SnsPublisher::checks_at(
        endpoint,
        &Routes::ByAggregateType([("order".into(), arn.into())].into()),
        PUBLISH_TIMEOUT,
        None,
    )
    .await
}

/// What is not as it has to be, with the names of queues and topic that every run has.
async fn troubles(endpoint: &str, arn: &str, queues: &[&Queue]) -> String {
    let found = checks(endpoint, arn).await.into_iter().filter(|check| check.state != State::Ok);
    let lines = found.map(|check| format!("{}: {}: {}", check.state, check.name, check.finding).replace(arn, "TOPIC"));
    queues.iter().fold(lines.collect::<Vec<_>>().join("\n"), |lines, queue| lines.replace(queue.name(), "QUEUE"))
}

#[tokio::test]
async fn a_topic_as_it_has_to_be_passes_every_check_and_gets_no_message() {
    let mut topic = Topic::alone().await;
    let (queue, dead) = (Queue::fifo().await, Queue::fifo().await);
    test_support::topic::admit_sns(&dead).await;
    let redrive = format!(r#"{{"deadLetterTargetArn": "{}"}}"#, test_support::topic::arn_of(&dead));
    topic.subscribe(queue, &[("RedrivePolicy", &redrive)]).await;
    let checks = checks(topic.endpoint(), topic.arn()).await;
    assert!(checks.iter().all(|check| check.state == State::Ok), "{checks:?}");
    let lines: Vec<_> = checks.iter().map(|check| format!("{}: {}", check.name, check.finding)).collect();
    insta::assert_snapshot!(lines.join("\n").replace(topic.queues[0].name(), "QUEUE"), @r"
        SDK retries: 2 attempts of 13s 450ms within 27s, publish timeout 30s
        credentials: found by the AWS default chain
        region: us-east-1
        topic: exists, and accepts messages of up to 262144 bytes
        FIFO: keeps order
        throughput limit: 3000 messages a second
        encryption: no KMS key is needed
        archive: none; an ArchivePolicy would let consumers replay messages for up to 365 days
        permission to send: SNS authorized a deliberately invalid test request
        subscriptions: messages are delivered unchanged and in order to QUEUE
        ");
    assert_eq!(topic.queues[0].receive_all().await, []);
}

#[tokio::test]
async fn what_would_go_wrong_behind_a_topic_is_a_warning_with_its_remedy() {
    let mut topic = Topic::alone().await;
    let alone = troubles(topic.endpoint(), topic.arn(), &[]).await;
    insta::assert_snapshot!(alone, @"warning: subscriptions: the topic has no subscriptions, so accepted messages are not delivered: subscribe a FIFO queue");

    topic.subscribe(Queue::fifo().await, &[("RawMessageDelivery", "false")]).await;
    let enveloped = troubles(topic.endpoint(), topic.arn(), &[&topic.queues[0]]).await;
    insta::assert_snapshot!(enveloped, @r"
        warning: raw delivery: QUEUE receives each message and its attributes wrapped in an SNS envelope: set RawMessageDelivery=true, or unwrap it in the consumer
        warning: undeliverable messages: any message that SNS cannot deliver to QUEUE is lost, for example if the queue is deleted or denies SNS access: set a RedrivePolicy that names another FIFO queue
        ");

    let mut topic = Topic::alone().await;
    topic.subscribe(Queue::standard().await, &[("FilterPolicy", r#"{"aggregate-type": ["payment"]}"#)]).await;
    let unordered = troubles(topic.endpoint(), topic.arn(), &[&topic.queues[0]]).await;
    insta::assert_snapshot!(unordered, @r"
        warning: order behind the topic: QUEUE is a standard queue, which does not preserve order: subscribe a FIFO queue
        warning: undeliverable messages: any message that SNS cannot deliver to QUEUE is lost, for example if the queue is deleted or denies SNS access: set a RedrivePolicy that names another FIFO queue
        warning: filter: QUEUE may receive nothing, because its FilterPolicy requires values of aggregate-type that no message has; this topic receives order: correct the policy
        warning: large ids: QUEUE has a FilterPolicy, and SNS does not document what that does with a number above 10^9, such as outbox-id: --sns-safe-attributes sends it as a String
        ");
}

#[tokio::test]
async fn a_missing_right_is_found_without_a_send() {
    let (sqs, arn) = topic();
    let denied = async |operation: &'static str| {
        sqs.script(move |request| {
            (request.operation == operation).then_some(Fault::Refused(403, "AuthorizationError"))
        });
        troubles(&sqs.endpoint(), &arn, &[]).await
    };
    let lines =
        [denied("GetTopicAttributes").await, denied("PublishBatch").await, denied("ListSubscriptionsByTopic").await];
    insta::assert_snapshot!(lines.join("\n"), @r"
        problem: topic: access to topic TOPIC is denied (AuthorizationError): allow sns:GetTopicAttributes and sns:Publish on it
        problem: permission to send: access to topic TOPIC is denied (AuthorizationError): allow sns:GetTopicAttributes and sns:Publish on it
        warning: subscriptions: the topic has no subscriptions, so accepted messages are not delivered: subscribe a FIFO queue
        warning: subscriptions: access to the subscriptions is denied: allow sns:ListSubscriptionsByTopic and sns:GetSubscriptionAttributes, or check with credentials that have them
        ");
    assert!(sqs.accepted().is_empty());
}

#[tokio::test]
async fn a_standard_topic_is_a_problem_and_is_not_asked_to_refuse_a_message() {
    let endpoint = Topic::alone().await.endpoint().to_owned();
    let made = client(&endpoint).await.create_topic().name("outbox-test-standard").send().await.unwrap();
    let arn = made.topic_arn.unwrap();
    insta::assert_snapshot!(troubles(&endpoint, &arn, &[]).await, @"problem: FIFO: TOPIC is a standard topic, which does not preserve order: create a FIFO topic, whose name ends in .fifo");
    client(&endpoint).await.delete_topic().topic_arn(arn).send().await.unwrap();
}

//! A backfill behind a topic reads the filter of the inbox's subscription.

use test_support::program::{Outbox, Ran, TempFile};
use test_support::queue::Queue;
use test_support::topic::Topic;

use crate::fixture::{Pair, assert_exit, sql};
use crate::waiting::{arrive, having_sent, order};

const REPAIR: &str = "reconcile --repair --reason=lost --yes";

const BY_TYPE: &[(&str, &str)] = &[("FilterPolicy", r#"{"event-type": ["Paid"]}"#)];
const BY_HEADER: &[(&str, &str)] = &[("FilterPolicy", r#"{"tenant": ["acme"]}"#)];
const BY_BODY: &[(&str, &str)] = &[("FilterPolicy", r#"{"tenant": ["acme"]}"#), ("FilterPolicyScope", "MessageBody")];

/// The inbox reads the topic's first queue. It has message 1, and 3 waits for 2.
struct Subscriber {
    pair: Pair,
    topic: Topic,
    queue_url: String,
}

impl Subscriber {
    /// The topic has a queue for each of these filters.
    async fn new(filters: &[&[(&str, &str)]]) -> Self {
        let mut topic = Topic::alone().await;
        for filter in filters {
            topic.subscribe(Queue::fifo().await, filter).await;
        }

        let name = topic.arn().rsplit(':').next().unwrap();
        let pair = having_sent(&format!("sns:{name}"), &[("a", "Paid"); 3]).await;
        arrive(&pair, &[1]).await;
        sql(&pair.consumer, "UPDATE outbox_reading SET since = now() - interval '2h'").await;
        arrive(&pair, &[3]).await;
        Self { pair, queue_url: topic.queues[0].url().to_owned(), topic }
    }

    fn run(&self, command: &str) -> Ran {
        let (arn, url) = (self.topic.arn(), &self.queue_url);
        let file = TempFile::new(format!(
            "[service.shop]
             outbox.route.order = '{arn}'
             inbox.ledger = {{ queue-url = '{url}', subscribed-to = '{arn}', embedded-handler = true }}"
        ));
        let program = Outbox::new().with_aws().env("OUTBOX_CONFIG", file.path());
        program.env("SHOP_DATABASE_URL", self.pair.database.url()).run(&command.split(' ').collect::<Vec<_>>())
    }

    /// Names the types, so that only the subscription is in question.
    fn run_without_the_file(&self) -> Ran {
        let program = Outbox::on(&self.pair.database).with_aws().env("CONSUMER_DATABASE_URL", self.pair.database.url());
        program.run(&format!("{REPAIR} --consumer-schema=ledger --event-type=Paid").split(' ').collect::<Vec<_>>())
    }
}

#[tokio::test]
async fn what_a_filter_on_a_header_or_the_body_may_have_excluded_needs_an_option() {
    for (filter, command, finding) in [
        (BY_HEADER, REPAIR, r#"filters on the attribute "tenant""#),
        (BY_BODY, "restore --service=shop --reason=lost --yes", "filters on the body"),
    ] {
        let subscriber = Subscriber::new(&[filter]).await;

        assert_exit(&subscriber.run(command), 1, finding);
        assert_eq!(order(&subscriber.pair).await, "1 [3]");

        assert_exit(&subscriber.run(&format!("{command} --include-filtered")), 0, "1 message backfilled");
        assert_eq!(order(&subscriber.pair).await, "1 2 3");
    }
}

#[tokio::test]
async fn a_filter_on_types_and_the_filter_of_another_consumer_stop_nothing() {
    let subscriber = Subscriber::new(&[BY_TYPE, BY_HEADER]).await;

    assert_exit(&subscriber.run(REPAIR), 0, "1 message backfilled");
    assert_eq!(order(&subscriber.pair).await, "1 2 3");
}

#[tokio::test]
async fn it_asks_if_the_queue_is_not_subscribed() {
    let subscriber = Subscriber::new(&[BY_TYPE]).await;
    let subscriber = Subscriber { queue_url: subscriber.queue_url.replace(".fifo", "-other.fifo"), ..subscriber };

    assert_exit(&subscriber.run(REPAIR), 1, "cannot be read (none of the inbox's queues is subscribed)");
    assert_eq!(order(&subscriber.pair).await, "1 [3]");
}

#[tokio::test]
async fn without_the_file_it_asks_until_a_dispatcher_names_the_topic() {
    let subscriber = Subscriber::new(&[BY_TYPE]).await;
    let Subscriber { pair, topic, .. } = &subscriber;
    sql(&pair.consumer, &format!("SELECT outbox_start_reading('{}')", topic.queues[0].name())).await;

    assert_exit(&subscriber.run_without_the_file(), 1, "its subscription cannot be read");
    assert_eq!(order(pair).await, "1 [3]");

    let lease = format!(
        "INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until)
         VALUES ('dispatcher', 'key', 'one', jsonb_build_object('order', '{}'), now() + interval '1h')",
        topic.arn()
    );
    sql(&pair.producer, &lease).await;
    assert_exit(&subscriber.run_without_the_file(), 0, "1 message backfilled");
}

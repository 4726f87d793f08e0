//! P10: each ordered message to SQS or SNS names its predecessor.

use std::collections::BTreeMap;
use std::time::Duration;

use ordered_outbox::publisher::{Destination, Limits, Routes, SqsPublisher};
use ordered_outbox::{
    Dispatcher, DispatcherConfig, Message, MessageId, NewMessage, Outcome, Publisher, Store, enqueue,
};
use test_support::queue::{Queue, Received};
use test_support::{Database, execute, seed};
use tokio_util::sync::CancellationToken;

async fn drain_with(store: &Store, queue: &Queue, routes: Routes, source: &str, config: DispatcherConfig) {
    let publisher = SqsPublisher::connect_at(queue.endpoint(), routes, source, Duration::from_secs(5)).await.unwrap();
    Dispatcher::new(store.clone(), publisher, config).unwrap().drain(CancellationToken::new()).await.unwrap();
}

async fn drain(store: &Store, queue: &Queue, source: &str) {
    drain_with(store, queue, Routes::All(queue.url().to_owned()), source, DispatcherConfig::default()).await;
}

async fn add(store: &Store, message: NewMessage) -> MessageId {
    let mut tx = store.pool().begin().await.unwrap();
    let id = enqueue(&mut tx, &message).await.unwrap();
    tx.commit().await.unwrap();
    id
}

fn of_type(aggregate_type: &str) -> NewMessage {
    NewMessage::from_json(aggregate_type, "a", "Changed", "{}")
}

fn link(message: &Received) -> Option<&str> {
    message.attributes.get("outbox-link").map(|(_, link)| link.as_str())
}

/// The predecessor that each message in the queue names.
async fn predecessors(queue: &Queue) -> Vec<Option<MessageId>> {
    let predecessor = |message: &Received| link(message).unwrap().split(' ').nth(3).map(|id| id.parse().unwrap());
    queue.receive_all().await.iter().map(predecessor).collect()
}

#[tokio::test]
async fn a_link_has_the_source_and_the_predecessors_id_first_try_and_types() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let first = add(&store, NewMessage::from_json("order", "a", "Order Placed", "{}")).await;
    drain(&store, &queue, "shop").await;
    let second = add(&store, of_type("order")).await;
    drain(&store, &queue, "shop").await;

    let first_try = "SELECT (extract(epoch FROM first_tried_at) * 1000000)::bigint FROM outbox ORDER BY id";
    let tried_at: i64 = sqlx::query_scalar(first_try).fetch_one(store.pool()).await.unwrap();
    let expected =
        [format!("shop-{first} queue -"), format!("shop-{second} queue - {first} {tried_at} order Order%20Placed")];
    assert_eq!(queue.receive_all().await.iter().filter_map(link).collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn the_links_of_a_hot_aggregate_are_unbroken_across_runs_and_extensions() {
    for group_batching in [1, 10] {
        let (database, queue) = (Database::new().await, Queue::fifo().await);
        let store = database.store().await;
        let ids = seed(&store, &[("a", "Changed"); 120]).await;

        let config = DispatcherConfig { run_length: 20, group_batching, ..DispatcherConfig::default() };
        drain_with(&store, &queue, Routes::All(queue.url().to_owned()), "shop", config).await;

        let expected: Vec<_> = [None].into_iter().chain(ids[..119].iter().copied().map(Some)).collect();
        assert_eq!(predecessors(&queue).await, expected);
    }
}

#[tokio::test]
async fn a_skipped_message_is_no_predecessor() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let first = add(&store, of_type("order")).await;
    drain(&store, &queue, "shop").await;
    add(&store, of_type("order")).await;
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now(), skip_reason = 'no' WHERE status = 'pending'")
        .await;
    add(&store, of_type("order")).await;

    drain(&store, &queue, "shop").await;

    assert_eq!(predecessors(&queue).await, [None, Some(first)]);
}

#[tokio::test]
async fn the_predecessor_is_of_any_type_that_went_to_the_same_destination() {
    let (database, orders, audits) = (Database::new().await, Queue::fifo().await, Queue::fifo().await);
    let store = database.store().await;
    let routes = [("order", &orders), ("payment", &orders), ("audit", &audits)];
    let routes: BTreeMap<_, _> = routes.map(|(name, queue)| (name.to_owned(), queue.url().to_owned())).into();

    let mut ids = Vec::new();
    for together in [&["order", "audit", "payment", "audit"][..], &["order"]] {
        for aggregate_type in together {
            ids.push(add(&store, of_type(aggregate_type)).await);
        }
        drain_with(&store, &orders, Routes::ByAggregateType(routes.clone()), "shop", DispatcherConfig::default()).await;
    }

    assert_eq!(predecessors(&orders).await, [None, Some(ids[0]), Some(ids[2])]);
    assert_eq!(predecessors(&audits).await, [None, Some(ids[1])]);
}

#[tokio::test]
async fn after_a_move_a_link_names_the_former_queue() {
    let (database, former, queue) = (Database::new().await, Queue::fifo().await, Queue::fifo().await);
    let store = database.store().await;
    let first = add(&store, of_type("order")).await;
    drain(&store, &former, "shop").await;
    let second = add(&store, of_type("order")).await;
    drain(&store, &queue, "shop").await;

    let sent = "SELECT queue || ' ' || (extract(epoch FROM first_tried_at) * 1000000)::bigint FROM outbox ORDER BY id";
    let sent: String = sqlx::query_scalar(sent).fetch_one(store.pool()).await.unwrap();
    let expected = format!("shop-{second} queue - {first} 0 order Changed {sent}");
    assert_eq!(queue.receive_all().await.iter().filter_map(link).collect::<Vec<_>>(), [expected]);
}

#[tokio::test]
async fn after_a_move_the_predecessor_is_of_any_type_that_has_moved() {
    let (database, former, queue) = (Database::new().await, Queue::fifo().await, Queue::fifo().await);
    let store = database.store().await;
    let mut ids = Vec::new();
    for aggregate_type in ["order", "payment", "audit"] {
        ids.push(add(&store, of_type(aggregate_type)).await);
    }
    drain(&store, &former, "shop").await;

    add(&store, of_type("order")).await;
    let routes = [("order", &queue), ("payment", &queue), ("audit", &former)];
    let routes = routes.map(|(name, queue)| (name.to_owned(), queue.url().to_owned())).into();
    drain_with(&store, &queue, Routes::ByAggregateType(routes), "shop", DispatcherConfig::default()).await;

    assert_eq!(predecessors(&queue).await, [Some(ids[1])]);
}

#[tokio::test]
async fn a_link_crosses_from_nothing_but_a_queue() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;

    for former in ["sns:orders.fifo", "kafka:orders.fifo", "inbox:ledger", "handler"] {
        add(&store, of_type("order")).await;
        let publish = "UPDATE outbox SET status = 'done', done_at = now(), first_tried_at = now(), queue = $1 \
                       WHERE status = 'pending'";
        sqlx::query(publish).bind(former).execute(store.pool()).await.unwrap();
    }
    add(&store, of_type("order")).await;
    drain(&store, &queue, "shop").await;

    assert_eq!(predecessors(&queue).await, [None]);
}

#[tokio::test]
async fn a_link_never_crosses_a_change_of_source() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;

    let mut ids = Vec::new();
    for source in ["old", "new", "new", "old"] {
        ids.push(add(&store, of_type("order")).await);
        drain(&store, &queue, source).await;
    }

    assert_eq!(predecessors(&queue).await, [None, None, Some(ids[1]), None]);
}

#[tokio::test]
async fn a_purged_predecessor_is_not_named() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;

    for _ in 0..2 {
        add(&store, of_type("order")).await;
        drain(&store, &queue, "shop").await;
        execute(&store, "DELETE FROM outbox").await;
    }

    assert_eq!(predecessors(&queue).await, [None, None]);
}

#[tokio::test]
async fn an_unordered_message_has_no_link() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    add(&store, of_type("order").unordered()).await;

    drain(&store, &queue, "shop").await;

    assert_eq!(queue.receive_all().await.iter().map(link).collect::<Vec<_>>(), [None]);
}

/// Has only the methods that a publisher must have.
struct Wrapper(SqsPublisher);

impl Publisher for Wrapper {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.0.destination(message)
    }

    fn limits(&self, destination: &Destination) -> Limits {
        self.0.limits(destination)
    }

    fn size(&self, message: &Message) -> usize {
        self.0.size(message)
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.0.publish(destination, messages).await
    }
}

#[tokio::test]
async fn a_publisher_that_wraps_ours_sends_links() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let first = add(&store, of_type("order")).await;
    add(&store, of_type("order")).await;
    let routes = Routes::All(queue.url().to_owned());
    let inner = SqsPublisher::connect_at(queue.endpoint(), routes, "shop", Duration::from_secs(10)).await.unwrap();

    let dispatcher = Dispatcher::new(store, Wrapper(inner), DispatcherConfig::default()).unwrap();
    dispatcher.drain(CancellationToken::new()).await.unwrap();

    assert_eq!(predecessors(&queue).await, [None, Some(first)]);
}

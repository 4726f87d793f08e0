//! Ten orders go through a FIFO queue that loses or reorders their events, from one service to another (P10).

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use ordered_outbox::NewMessage;
use ordered_outbox::service::{EventType, ReconcileSchedule, Service};
use test_support::WithFunction as _;
use test_support::eventually;
use test_support::program::{self, Ran};
use test_support::sqs::{Entry, EntryFault, Fault, Sqs};

use crate::fixture::{App, STEP, Started, book, start};
use crate::guest::sdk_config;

mod joining;
mod moves;
mod runs;

const QUEUE: &str = "orders.fifo";
const DEAD_LETTERS: &str = "dead-letters.fifo";
const ORDERS: usize = 10;

const REFUNDED: EventType<String> = EventType::new("order", "Refunded");
const REFUSAL: EntryFault = EntryFault::Refused("InternalError", false);

/// An event's payload is `ORDER EVENT`. Orders count from 0, and their events from 1.
fn message(event_type: EventType<String>, order: usize, event: usize) -> NewMessage {
    event_type.message(format!("order-{order}"), &format!("{order} {event}")).unwrap()
}

fn order_and_event(payload: &str) -> (usize, usize) {
    let (order, event) = payload.trim_matches('"').split_once(' ').unwrap();
    (order.parse().unwrap(), event.parse().unwrap())
}

/// Three of each order's first ten events: first ones, neighbours, and single ones. Event 11 reveals them all.
fn is_among_three_in_ten(entry: &Entry) -> bool {
    let (order, event) = order_and_event(&entry.body);
    event <= 10 && [0, 1, 5].contains(&((event - 1 + 10 - order) % 10))
}

/// The number of each order's events before the first of those.
const BEFORE_FIRST_OF_THREE: [usize; ORDERS] = [0, 1, 2, 3, 4, 0, 1, 2, 3, 0];

/// Two services with default settings. Fields drop in order: the services before their servers.
struct Pipeline {
    sender: Started,
    receiver: Started,
    producer: App,
    consumer: App,
    sqs: Sqs,
}

impl Pipeline {
    async fn start() -> Self {
        Self::with_sender(|sender, _| sender).await
    }

    /// The sender has a schedule. Returns once its queue gets runs.
    async fn with_runs() -> Self {
        let pipeline = Self::with_sender(|sender, consumer| sender.reconcile(schedule_of(consumer))).await;
        pipeline.until_runs().await;
        pipeline
    }

    /// `configure` also gets the consumer.
    async fn with_sender(configure: impl FnOnce(Service, &App) -> Service) -> Self {
        let (producer, consumer) = tokio::join!(App::new(), App::new());
        let sqs = Sqs::start();
        sqs.create(DEAD_LETTERS, &[]);
        let sender = Service::new("orders", producer.pool.clone()).send_to(sqs.create(QUEUE, &[]));

        let sender = start(configure(sender, &consumer).aws_config(&sdk_config(&sqs.endpoint()))).await;
        let receiver = start_receiver(&consumer, &sqs).await;
        Self { sender, receiver, producer, consumer, sqs }
    }

    /// Enqueues these events of every order, and waits until the queue has accepted them.
    async fn send(&self, event_type: EventType<String>, events: RangeInclusive<usize>) {
        let messages = (0..ORDERS).flat_map(|order| events.clone().map(move |event| message(event_type, order, event)));
        self.producer.enqueue(messages).await;
        self.until_sent().await;
    }

    async fn until_sent(&self) {
        let unsent = "SELECT status FROM outbox WHERE status <> 'done'";
        eventually("all are sent", || async { self.producer.texts(unsent).await.is_empty() }).await;
    }

    /// Sends them, and lets `damage` change the queue before the consumer gets any.
    async fn send_and<T>(&self, event_type: EventType<String>, events: RangeInclusive<usize>, damage: fn(&Sqs) -> T) {
        self.sqs.withhold(QUEUE);
        self.send(event_type, events).await;
        damage(&self.sqs);
        self.sqs.resume(QUEUE);
    }

    /// Waits until nothing moves. Each order must then have had this many of its events, in order.
    async fn assert_applied(&self, counts: [usize; ORDERS]) {
        let moving = "SELECT status FROM (SELECT DISTINCT ON (aggregate_id) status FROM ledger.outbox
                                          WHERE status <> 'done' ORDER BY aggregate_id, id) AS heads
                      WHERE status <> 'dead'";
        let is_at_rest = || async { self.sqs.kept(QUEUE).is_empty() && self.consumer.texts(moving).await.is_empty() };
        eventually("the consumer is at rest", is_at_rest).await;

        let mut applied: [Vec<usize>; ORDERS] = Default::default();
        for (order, event) in self.consumer.entries().await.iter().map(|entry| order_and_event(entry)) {
            applied[order].push(event);
        }
        assert_eq!(applied, counts.map(|count| (1..=count).collect::<Vec<_>>()));
    }

    async fn assert_all_wait_after(&self, counts: [usize; ORDERS]) {
        self.assert_applied(counts).await;
        assert_eq!(self.waiting_orders().await, ORDERS);
    }

    async fn assert_complete(self, events: usize) {
        self.assert_applied([events; ORDERS]).await;
        assert_eq!(self.waiting_orders().await, 0);
        assert_eq!(self.consumer.texts("SELECT last_error FROM ledger.outbox WHERE status <> 'done'").await, [""; 0]);
        self.stop().await;
    }

    async fn stop(self) {
        tokio::join!(self.sender.stop(), self.receiver.stop());
    }

    async fn waiting_orders(&self) -> usize {
        self.consumer.texts("SELECT aggregate_id FROM ledger.outbox_wait").await.len()
    }

    /// The services run on this thread, so the command must not block it.
    async fn run_repair(&self) -> Ran {
        let repair =
            program::Outbox::on(&self.producer.database).env("CONSUMER_DATABASE_URL", self.consumer.database.url());
        let arguments = ["reconcile", "--repair", "--consumer-schema=ledger", "--reason=test", "--yes"];
        tokio::task::spawn_blocking(move || repair.run(&arguments)).await.unwrap()
    }

    async fn repair(&self) {
        let ran = self.run_repair().await;
        assert_eq!(ran.code, 0, "{ran}");
    }
}

fn schedule_of(consumer: &App) -> ReconcileSchedule {
    let schedule = ReconcileSchedule::new("ledger", consumer.database.url()).inbox_schema("ledger");
    schedule.short_every(Some(Duration::from_millis(200)))
}

/// Returns once it reads the queue.
async fn start_receiver(consumer: &App, sqs: &Sqs) -> Started {
    let service = consumer.consumer().on(REFUNDED, book).receive_from(sqs.url(QUEUE));
    let receiver = start(service.aws_config(&sdk_config(&sqs.endpoint()))).await;

    let queues = "SELECT queue FROM ledger.outbox_reading";
    eventually("it reads the queue", || async { consumer.texts(queues).await == [QUEUE] }).await;
    receiver
}

/// Event 2 has this type, and is purged.
async fn assert_purge_between_two_events_is_repaired(lost_type: EventType<String>) {
    let pipeline = Pipeline::start().await;
    pipeline.send(STEP, 1..=1).await;
    pipeline.assert_applied([1; ORDERS]).await;

    pipeline.send_and(lost_type, 2..=2, |sqs| sqs.purge(QUEUE)).await;
    pipeline.send(STEP, 3..=4).await;
    pipeline.assert_all_wait_after([1; ORDERS]).await;

    pipeline.repair().await;
    pipeline.assert_complete(4).await;
}

#[tokio::test]
async fn after_a_purge_between_two_events_all_wait_for_one_repair() {
    Box::pin(assert_purge_between_two_events_is_repaired(STEP)).await;
}

#[tokio::test]
async fn the_first_event_of_a_type_is_awaited_and_repaired() {
    Box::pin(assert_purge_between_two_events_is_repaired(REFUNDED)).await;
}

#[tokio::test]
async fn the_very_first_events_of_an_inbox_are_awaited_and_repaired() {
    let pipeline = Pipeline::start().await;

    pipeline.send_and(STEP, 1..=2, |sqs| sqs.purge(QUEUE)).await;
    pipeline.send(STEP, 3..=4).await;
    pipeline.assert_all_wait_after([0; ORDERS]).await;

    pipeline.repair().await;
    pipeline.assert_complete(4).await;
}

#[tokio::test]
async fn one_repair_brings_back_what_another_reader_has_taken() {
    let pipeline = Pipeline::start().await;

    pipeline.send_and(STEP, 1..=11, |sqs| sqs.remove(QUEUE, is_among_three_in_ten)).await;
    pipeline.assert_all_wait_after(BEFORE_FIRST_OF_THREE).await;

    pipeline.repair().await;
    pipeline.assert_complete(11).await;
}

#[tokio::test]
async fn a_restored_consumer_waits_for_what_its_backup_lacks() {
    let mut pipeline = Pipeline::start().await;
    pipeline.send(STEP, 1..=1).await;
    pipeline.assert_applied([1; ORDERS]).await;

    // Nobody may be connected while the database is copied.
    pipeline.receiver.stop().await;
    pipeline.consumer.pool.close().await;
    let backup = pipeline.consumer.database.physical_copy().await;
    pipeline.consumer = App::connected_to(pipeline.consumer.database).await;
    pipeline.receiver = start_receiver(&pipeline.consumer, &pipeline.sqs).await;
    pipeline.send(STEP, 2..=3).await;
    pipeline.assert_applied([3; ORDERS]).await;

    pipeline.receiver.stop().await;
    pipeline.consumer = App::connected_to(backup).await;
    pipeline.receiver = start_receiver(&pipeline.consumer, &pipeline.sqs).await;
    pipeline.send(STEP, 4..=5).await;
    pipeline.assert_all_wait_after([1; ORDERS]).await;

    pipeline.repair().await;
    pipeline.assert_complete(5).await;
}

#[tokio::test]
async fn redriven_events_take_their_places_without_a_command() {
    let pipeline = Pipeline::start().await;

    pipeline.send_and(STEP, 1..=11, |sqs| sqs.transfer(QUEUE, DEAD_LETTERS, is_among_three_in_ten)).await;
    pipeline.assert_all_wait_after(BEFORE_FIRST_OF_THREE).await;

    // The last ones first, since a redrive may keep no order.
    for event in (1..=10).rev() {
        pipeline.sqs.transfer(DEAD_LETTERS, QUEUE, |entry| order_and_event(&entry.body).1 == event);
    }
    pipeline.assert_complete(11).await;
}

#[tokio::test]
async fn refused_entries_of_a_batch_take_their_places_without_a_command() {
    let pipeline = Pipeline::with_sender(|sender, _| sender.configure(|config| config.group_batching = 10)).await;
    let mut refused = HashSet::new();
    pipeline.sqs.script(move |request| {
        let refuse_one_in_ten = |entry: &Entry| {
            let (order, event) = order_and_event(&entry.body);
            let is_refused = event % 10 == order && refused.insert((order, event));
            is_refused.then_some(REFUSAL)
        };
        request.offers().then(|| Fault::Entries(request.entries.iter().map(refuse_one_in_ten).collect()))
    });

    pipeline.send(STEP, 1..=20).await;

    assert!(pipeline.sqs.delivered().values().any(|ids| !ids.is_sorted()), "no event was overtaken");
    pipeline.assert_complete(20).await;
}

/// What a repair stores has no link, so nothing would make it wait.
#[tokio::test]
async fn a_repair_stores_nothing_ahead_of_a_refused_entry() {
    let pipeline = Pipeline::with_sender(|sender, _| sender.configure(|config| config.group_batching = 10)).await;
    pipeline.send(STEP, 1..=1).await;
    pipeline.assert_applied([1; ORDERS]).await;

    pipeline.sqs.withhold(QUEUE);
    pipeline.sqs.script(|request| {
        let refuse_second = |entry: &Entry| (order_and_event(&entry.body) == (0, 2)).then_some(REFUSAL);
        request.offers().then(|| Fault::Entries(request.entries.iter().map(refuse_second).collect()))
    });
    pipeline.producer.enqueue([2, 3].map(|event| message(STEP, 0, event))).await;
    let unsent = "SELECT payload #>> '{}' FROM outbox WHERE status <> 'done'";
    eventually("one is overtaken", || async { pipeline.producer.texts(unsent).await == ["0 2"] }).await;

    let ran = pipeline.run_repair().await;
    assert_eq!(ran.code, 1, "{ran}");
    pipeline.sqs.resume(QUEUE);
    pipeline.assert_applied([1; ORDERS]).await;

    pipeline.sqs.heal();
    pipeline.until_sent().await;
    pipeline.assert_applied([3, 1, 1, 1, 1, 1, 1, 1, 1, 1]).await;
    pipeline.stop().await;
}

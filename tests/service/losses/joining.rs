//! The consumer starts after its producer, or gains a function behind a topic.

use ordered_outbox::service::Service;
use test_support::program;
use test_support::sqs::Sqs;

use super::{ORDERS, Pipeline, QUEUE, REFUNDED, message, order_and_event, start_receiver};
use crate::fixture::{App, STEP, start};
use crate::guest::sdk_config;

impl Pipeline {
    /// Event 1 of each order has left the queue before the consumer's first start, and 2 and 3 wait for it.
    async fn joined_after_first_events() -> Self {
        let (producer, consumer) = tokio::join!(App::new(), App::new());
        let sqs = Sqs::start();
        let sender = Service::new("orders", producer.pool.clone()).send_to(sqs.create(QUEUE, &[]));
        let sender = start(sender.aws_config(&sdk_config(&sqs.endpoint()))).await;

        producer.enqueue((0..ORDERS).map(|order| message(STEP, order, 1))).await;
        producer.reaches("public", &["done"; ORDERS]).await;
        sqs.purge(QUEUE);

        let receiver = start_receiver(&consumer, &sqs).await;
        let pipeline = Self { sender, receiver, producer, consumer, sqs };
        pipeline.send(STEP, 2..=3).await;
        pipeline.assert_all_wait_after([0; ORDERS]).await;
        pipeline
    }
}

#[tokio::test]
async fn what_was_lost_before_the_first_start_comes_back_after_the_answer() {
    let pipeline = Box::pin(Pipeline::joined_after_first_events()).await;
    let ran = pipeline.run_repair().await;
    assert!(ran.code == 1 && ran.stdout.contains("add `--not-taken-over` to this command"), "{ran}");

    let (producer, consumer) = (&pipeline.producer.database, &pipeline.consumer.database);
    let repair = program::Outbox::on(producer).env("CONSUMER_DATABASE_URL", consumer.url());
    let arguments = ["reconcile", "--repair", "--consumer-schema=ledger", "--reason=test", "--yes", "--not-taken-over"];
    let ran = tokio::task::spawn_blocking(move || repair.run(&arguments)).await.unwrap();

    assert_eq!(ran.code, 0, "{ran}");
    pipeline.assert_complete(3).await;
}

#[tokio::test]
async fn after_a_takeover_the_orders_go_on_and_no_repair_repeats_their_first_events() {
    let pipeline = Box::pin(Pipeline::joined_after_first_events()).await;

    let declare = program::Outbox::on(&pipeline.consumer.database);
    let arguments = ["stop-waiting", "--schema=ledger", "--taken-over-queue=orders.fifo", "--reason=test", "--yes"];
    let ran = tokio::task::spawn_blocking(move || declare.run(&arguments)).await.unwrap();
    assert_eq!(ran.code, 0, "{ran}");
    pipeline.repair().await;

    pipeline.consumer.reaches("ledger", &["done"; 2 * ORDERS]).await;
    let mut applied: Vec<_> = pipeline.consumer.entries().await.iter().map(|entry| order_and_event(entry)).collect();
    applied.sort_by_key(|(order, _)| *order);
    assert_eq!(applied, Vec::from_iter((0..ORDERS).flat_map(|order| [(order, 2), (order, 3)])));
    pipeline.stop().await;
}

#[tokio::test]
async fn behind_a_topic_all_wait_for_a_type_that_has_a_function_and_never_arrives() {
    let (producer, consumer) = tokio::join!(App::new(), App::new());
    let sqs = Sqs::start();
    sqs.create(QUEUE, &[]);
    let sender = Service::new("orders", producer.pool.clone()).send_to(sqs.create_topic("orders.fifo", &[QUEUE]));
    let sender = start(sender.aws_config(&sdk_config(&sqs.endpoint()))).await;
    let receiver = start_receiver(&consumer, &sqs).await;
    let pipeline = Pipeline { sender, receiver, producer, consumer, sqs };
    pipeline.send(STEP, 1..=1).await;
    pipeline.assert_applied([1; ORDERS]).await;

    // As a filter would.
    pipeline.send_and(REFUNDED, 2..=2, |sqs| sqs.purge(QUEUE)).await;
    pipeline.send(STEP, 3..=3).await;

    pipeline.assert_all_wait_after([1; ORDERS]).await;
    pipeline.stop().await;
}

//! The route moves to a new queue with no hold, while the consumer is behind on the former one.

use ordered_outbox::service::Service;
use test_support::eventually;
use test_support::program::{self, Ran, TempFile};

use super::{ORDERS, Pipeline, QUEUE};
use crate::fixture::{STEP, start};
use crate::guest::sdk_config;

const NEW_QUEUE: &str = "orders-v2.fifo";

impl Pipeline {
    /// Each order has had event 1. Its event 2 is withheld in the former queue, and 3 and 4 have come by the new one.
    async fn moved_while_behind() -> Self {
        let mut pipeline = Self::start().await;
        let (new_queue, aws) = (pipeline.sqs.create(NEW_QUEUE, &[]), sdk_config(&pipeline.sqs.endpoint()));
        pipeline.send(STEP, 1..=1).await;
        pipeline.assert_applied([1; ORDERS]).await;

        pipeline.receiver.stop().await;
        let receiver = pipeline.consumer.consumer().receive_from(pipeline.sqs.url(QUEUE)).receive_from(&new_queue);
        pipeline.receiver = start(receiver.aws_config(&aws)).await;
        pipeline.sqs.withhold(QUEUE);
        pipeline.send(STEP, 2..=2).await;

        pipeline.sender.stop().await;
        pipeline.producer.expire_route_leases("public", "true").await;
        let sender = Service::new("orders", pipeline.producer.pool.clone()).send_to(new_queue);
        pipeline.sender = start(sender.aws_config(&aws)).await;
        pipeline.send(STEP, 3..=4).await;

        eventually("the new queue is empty", || async { pipeline.sqs.kept(NEW_QUEUE).is_empty() }).await;
        assert_eq!((pipeline.waiting_orders().await, pipeline.consumer.entries().await.len()), (ORDERS, ORDERS));
        pipeline
    }

    /// Runs a command with a file that has only the new route.
    async fn run_with_file(&self, command: &'static str) -> Ran {
        let (former, new) = (self.sqs.url(QUEUE), self.sqs.url(NEW_QUEUE));
        let file = TempFile::new(format!(
            "[service.orders.outbox]
             route.order = '{new}'
             [service.shop.inbox.ledger]
             queue-url = ['{former}', '{new}']
             embedded-handler = true"
        ));
        let program = program::Outbox::new()
            .env("OUTBOX_CONFIG", file.path())
            .env("ORDERS_DATABASE_URL", self.producer.database.url())
            .env("SHOP_DATABASE_URL", self.consumer.database.url());
        tokio::task::spawn_blocking(move || program.run(&Vec::from_iter(command.split(' ')))).await.unwrap()
    }
}

#[tokio::test]
async fn the_new_queues_events_wait_for_those_of_the_former() {
    let pipeline = Box::pin(Pipeline::moved_while_behind()).await;

    pipeline.sqs.resume(QUEUE);

    pipeline.assert_complete(4).await;
}

#[tokio::test]
async fn what_is_still_in_the_former_queue_is_not_reported_as_missing() {
    let pipeline = Box::pin(Pipeline::moved_while_behind()).await;

    let ran = pipeline.run_with_file("reconcile").await;

    assert!(ran.code == 0 && ran.stdout.contains("10 possibly still in flight"), "{ran}");
    pipeline.stop().await;
}

#[tokio::test]
async fn one_repair_brings_back_what_the_former_queue_has_lost() {
    for has_file in [false, true] {
        let pipeline = Box::pin(Pipeline::moved_while_behind()).await;
        pipeline.sqs.purge(QUEUE);

        let ran = if has_file {
            pipeline.run_with_file("reconcile --repair --reason=test --yes").await
        } else {
            pipeline.run_repair().await
        };

        assert_eq!(ran.code, 0, "{ran}");
        pipeline.assert_complete(4).await;
    }
}

#[tokio::test]
async fn with_the_file_a_repair_needs_no_wait_to_know_the_former_queue() {
    let pipeline = Box::pin(Pipeline::moved_while_behind()).await;
    pipeline.sqs.resume(QUEUE);
    pipeline.assert_applied([4; ORDERS]).await;
    let lost =
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, first_tried_at, done_at, queue)
                VALUES ('order', 'order-0', 'Step', '\"0 5\"', 'done', now(), now(), 'orders.fifo')";
    pipeline.producer.sql(lost).await;

    let ran = pipeline.run_with_file("reconcile --repair --reason=test --yes").await;

    assert_eq!(ran.code, 0, "{ran}");
    pipeline.assert_applied([5, 4, 4, 4, 4, 4, 4, 4, 4, 4]).await;
    pipeline.stop().await;
}

//! A service's readiness also gates its application's API, so it depends on the database and on no broker.

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use ordered_outbox::service::Service;
use test_support::eventually;
use test_support::sqs::{Fault, Sqs};

use crate::fixture::{App, start};
use crate::guest::sdk_config;

const QUEUE: &str = "orders.fifo";

/// Sends to the queue, and receives from it.
fn through_queue(app: &App, sqs: &Sqs) -> Service {
    let url = sqs.url(QUEUE);
    app.consumer().route("order", &url).receive_from(&url).aws_config(&sdk_config(&sqs.endpoint()))
}

/// Waits for the series that `OutboxReceiverPaused` reads.
async fn receiver_pauses(recorder: &PrometheusRecorder) {
    let paused = r#"outbox_receiver_paused{outbox="shop.ledger"} 1"#;
    eventually("the receiver is paused", || async { recorder.handle().render().contains(paused) }).await;
}

async fn becomes_ready(service: &Service) {
    eventually("it is ready", || async { service.readiness().await.is_ok() }).await;
}

async fn receiver_fails_readiness(service: &Service) {
    let names_receiver = |reason: String| reason.starts_with("shop.ledger: the requests of the receiver fail");
    eventually("it is not ready", || async { service.readiness().await.is_err_and(names_receiver) }).await;
}

#[tokio::test]
async fn it_becomes_ready_while_sqs_refuses_connections() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let (app, mut sqs) = (App::new().await, Sqs::start());
    sqs.refuse_connections().await;
    let service = through_queue(&app, &sqs);

    let running = start(service.clone()).await;

    receiver_pauses(&recorder).await;
    becomes_ready(&service).await;
    running.stop().await;
}

#[tokio::test]
async fn it_becomes_ready_while_sqs_never_responds() {
    let (app, sqs) = (App::new().await, Sqs::start());
    sqs.script(|_| Some(Fault::Hang));
    let service = through_queue(&app, &sqs);

    let running = start(service.clone()).await;

    becomes_ready(&service).await;
    running.stop().await;
}

#[tokio::test]
async fn it_becomes_ready_with_a_queue_that_does_not_exist() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let (app, sqs) = (App::new().await, Sqs::start());
    app.steps(&["waits for the queue"]).await;
    let service = through_queue(&app, &sqs);

    let running = start(service.clone()).await;

    receiver_pauses(&recorder).await;
    becomes_ready(&service).await;
    running.stop().await;
}

#[tokio::test]
async fn it_stays_ready_when_its_queue_is_deleted() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let (app, sqs) = (App::new().await, Sqs::start());
    sqs.create(QUEUE, &[]);
    let service = through_queue(&app, &sqs);
    let running = start(service.clone()).await;
    app.steps(&["1"]).await;
    app.reaches("ledger", &["done"]).await;

    sqs.delete(QUEUE);

    receiver_pauses(&recorder).await;
    becomes_ready(&service).await;
    running.stop().await;
}

#[tokio::test]
async fn it_stays_ready_when_deletes_are_denied() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let (app, sqs) = (App::new().await, Sqs::start());
    sqs.create(QUEUE, &[]);
    sqs.script(|request| (request.operation == "DeleteMessageBatch").then_some(Fault::Refused(403, "AccessDenied")));
    let service = through_queue(&app, &sqs);
    let running = start(service.clone()).await;

    app.steps(&["1"]).await;

    receiver_pauses(&recorder).await;
    becomes_ready(&service).await;
    running.stop().await;
}

#[tokio::test]
async fn it_is_not_ready_while_its_receiver_cannot_store() {
    let (app, sqs) = (App::new().await, Sqs::start());
    sqs.create(QUEUE, &[]);
    let service = through_queue(&app, &sqs);
    let running = start(service.clone()).await;
    becomes_ready(&service).await;

    app.sql("ALTER TABLE ledger.outbox ADD CONSTRAINT broken CHECK (false)").await;
    app.steps(&["1"]).await;
    receiver_fails_readiness(&service).await;

    app.sql("ALTER TABLE ledger.outbox DROP CONSTRAINT broken").await;
    becomes_ready(&service).await;
    running.stop().await;
}

#[tokio::test]
async fn an_outage_of_sqs_does_not_hide_that_its_receiver_cannot_store() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let (app, mut sqs) = (App::new().await, Sqs::start());
    sqs.refuse_connections().await;
    let service = through_queue(&app, &sqs);
    let running = start(service.clone()).await;
    receiver_pauses(&recorder).await;

    app.sql("ALTER FUNCTION ledger.outbox_receive RENAME TO away").await;

    receiver_fails_readiness(&service).await;
    running.stop().await;
}

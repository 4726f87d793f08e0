//! A service on a restored copy leaves production's queue alone, and keeps its API in service (P1).

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use ordered_outbox::service::Service;
use test_support::eventually;
use test_support::sqs::Sqs;

use crate::fixture::{App, assert_has, start};
use crate::guest::sdk_config;

const QUEUE: &str = "orders.fifo";

/// It receives what it sends.
fn service(app: &App, sqs: &Sqs) -> Service {
    let queue = sqs.url(QUEUE);
    app.consumer().send_to(&queue).receive_from(&queue).aws_config(&sdk_config(&sqs.endpoint()))
}

/// Production, which has applied one event, and a copy of it. Another event then waits in the queue.
async fn with_copy() -> (App, App, Sqs) {
    let (app, sqs) = (App::new().await, Sqs::start());
    sqs.create(QUEUE, &[]);
    let running = start(service(&app, &sqs)).await;
    app.steps(&["first"]).await;
    app.reaches("ledger", &["done"]).await;
    running.stop().await;

    app.pool.close().await;
    let copy = App::connected_to(app.database.copy().await).await;
    let app = App::connected_to(app.database).await;

    sqs.withhold(QUEUE);
    let running = start(service(&app, &sqs)).await;
    app.steps(&["production"]).await;
    app.reaches("public", &["done", "done"]).await;
    running.stop().await;
    sqs.resume(QUEUE);
    (app, copy, sqs)
}

async fn reports(recorder: &PrometheusRecorder, series: &[&str]) {
    let has_all = || async { series.iter().all(|line| recorder.handle().render().contains(line)) };
    eventually(&format!("it reports {series:?}"), has_all).await;
}

const BOTH_PAUSED: [&str; 3] = [
    r#"outbox_paused{outbox="shop.public"} 1"#,
    r#"outbox_paused{outbox="shop.ledger"} 1"#,
    r#"outbox_receiver_paused{outbox="shop.ledger"} 1"#,
];

#[tokio::test]
async fn a_rehearsal_pauses_and_stays_ready() {
    let (production, rehearsal, sqs) = with_copy().await;
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    rehearsal.steps(&["rehearsal"]).await;

    let rehearsing = service(&rehearsal, &sqs);
    let paused = start(rehearsing.clone()).await;
    reports(&recorder, &BOTH_PAUSED).await;
    eventually("it is ready", || async { rehearsing.readiness().await.is_ok() }).await;

    let running = start(service(&production, &sqs)).await;
    production.reaches("ledger", &["done", "done"]).await;
    running.stop().await;
    paused.stop().await;
    assert_eq!(production.entries().await, ["first", "production"]);
    assert_eq!(rehearsal.entries().await, ["first"]);
    rehearsal.reaches("public", &["done", "pending"]).await;
}

#[tokio::test]
async fn a_confirmed_original_resumes_without_a_restart() {
    let (_lost, restored, sqs) = with_copy().await;
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let running = start(service(&restored, &sqs)).await;
    reports(&recorder, &BOTH_PAUSED).await;

    for schema in ["public", "ledger"] {
        assert_has(&restored.run(&format!("source --keep --reason=restored --schema={schema}")), "exit 0");
    }

    restored.reaches("ledger", &["done", "done"]).await;
    reports(&recorder, &[r#"outbox_paused{outbox="shop.public"} 0"#, r#"outbox_paused{outbox="shop.ledger"} 0"#]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_declared_copy_does_not_read_the_queue_of_its_original() {
    let (_production, staging, sqs) = with_copy().await;
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    assert_has(&staging.run("source --renew --reason=staging"), "exit 0");

    let running = start(service(&staging, &sqs)).await;

    reports(&recorder, &BOTH_PAUSED).await;
    running.stop().await;
    assert_eq!(sqs.kept(QUEUE).len(), 1);
    assert_eq!(staging.entries().await, ["first"]);
}

#[tokio::test]
async fn a_paused_inbox_stores_only_a_providers_events() {
    let (_production, copy, _sqs) = with_copy().await;

    let from_queue = r#"SELECT ledger.outbox_receive('[{"messageId": "1", "body": "1"}]')"#;
    assert_has(&sqlx::raw_sql(from_queue).execute(&copy.pool).await.unwrap_err(), "neither sends nor receives");

    copy.sql("SELECT ledger.outbox_receive_event('bank', '1', 'order', 'a', 'Step', '\"paid\"')").await;
    copy.reaches("ledger", &["done", "pending"]).await;
}

#[tokio::test]
async fn a_tests_copy_of_a_template_runs_by_itself() {
    let template = App::new().await;
    template.pool.close().await;
    let (app, sqs) = (App::connected_to(template.database.copy().await).await, Sqs::start());
    sqs.create(QUEUE, &[]);
    app.steps(&["first"]).await;

    let running = start(service(&app, &sqs)).await;

    app.reaches("ledger", &["done"]).await;
    running.stop().await;
}

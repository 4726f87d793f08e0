//! A service within an application that has its own logs, probes, credentials and AWS configuration.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_config::timeout::TimeoutConfig;
use aws_config::{Region, SdkConfig};
use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};
use ordered_outbox::NewMessage;
use ordered_outbox::service::{ErrorKind, Event, FailureKind, HandlerError, Service};
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, PgTransaction};
use test_support::WithFunction as _;
use test_support::eventually;
use test_support::queue::{Queue, Server};
use test_support::topic::Topic;

use crate::fixture::{App, BILLED, STEP, assert_has, book, message, start};
use crate::log::Log;

type Failures = Arc<Mutex<Vec<(String, FailureKind, String)>>>;

/// Notes the aggregate, the kind and the text of each failure.
fn reporting(service: Service) -> (Service, Failures) {
    let failures = Failures::default();
    let noted = Arc::clone(&failures);
    let hook = move |event: &Event<()>, error: &HandlerError| {
        noted.lock().unwrap().push((event.aggregate_id.clone(), error.kind(), error.to_string()));
    };
    (service.on_error(hook), failures)
}

/// Waits until this many aggregates have failed, and returns the first failure of each.
async fn first_failures(failures: &Failures, count: usize) -> Vec<(String, FailureKind, String)> {
    let firsts = || {
        let mut all = failures.lock().unwrap().clone();
        all.sort_by(|one, other| one.0.cmp(&other.0));
        all.dedup_by(|one, other| one.0 == other.0);
        all
    };
    eventually("each has failed", || async { firsts().len() == count }).await;
    firsts()
}

#[tokio::test]
async fn the_hook_gets_every_kind_of_failure() {
    let app = App::new().await;
    let function = async |event: Event<String>, tx: &mut PgTransaction<'_>| {
        assert!(event.payload != "panic", "a bug");
        book(event, tx).await
    };
    let service = Service::new("shop", app.pool.clone()).handle_own("order").on(STEP, function);
    let (service, failures) = reporting(service);
    let running = start(service).await;

    let step = |value: &str| STEP.message(value, &value.to_owned()).unwrap();
    let (unreadable, unknown) = (
        NewMessage::from_json("order", "unreadable", "Step", "1"),
        NewMessage::from_json("order", "unknown", "New", "1"),
    );
    app.enqueue([step("fine"), step("commit"), step("panic"), step("reject"), unknown, unreadable]).await;
    let found = first_failures(&failures, 5).await;
    running.stop().await;

    let expected = [
        ("commit", FailureKind::Retryable, "must not end its transaction"),
        ("panic", FailureKind::Retryable, "a bug"),
        ("reject", FailureKind::Permanent, "closed account"),
        ("unknown", FailureKind::Retryable, "add New of the aggregate type order"),
        ("unreadable", FailureKind::InvalidPayload, "Step: "),
    ];
    for ((aggregate, kind, text), (expected_aggregate, expected_kind, part)) in found.iter().zip(expected) {
        assert_eq!((aggregate.as_str(), *kind), (expected_aggregate, expected_kind));
        assert_has(text, part);
    }
}

#[tokio::test]
async fn a_hook_that_panics_changes_nothing() {
    let app = App::new().await;
    let running = start(app.service().handle_own("order").on_error(|_, _| panic!("a bug in the hook"))).await;

    app.steps(&["reject"]).await;
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_has(&app.texts("SELECT text FROM outbox_failure_text").await[0], "closed account");
}

#[tokio::test]
async fn only_the_application_logs_an_error_and_its_line_names_the_event() {
    let app = App::new().await;
    let (log, _logging) = Log::start();
    let service = app.consumer().send_to("inbox:ledger").on_error(|_, error| tracing::error!(%error, "failed"));
    let running = start(service).await;

    let ids = app.steps(&["reject"]).await;
    app.reaches("ledger", &["dead"]).await;
    running.stop().await;

    let text = log.text();
    let [line] = text.lines().filter(|line| line.contains("closed account")).collect::<Vec<_>>()[..] else {
        panic!("not exactly one line has the error: {text}")
    };
    let event_id = format!("event.id=\"{}\"", ids[0]);
    for field in [r#"outbox="shop.ledger""#, r#"event.type="Step""#, &event_id, r#"aggregate.id="a""#, "message.id="] {
        assert_has(&line, field);
    }
    assert_has(&text.lines().find(|line| line.contains("message is dead")).unwrap(), r#"event.type="Step""#);
}

#[tokio::test]
async fn a_call_ends_at_the_inboxs_timeout_and_the_hook_learns_of_it() {
    let app = App::new().await;
    let hanging = async |_: Event<String>, _: &mut PgTransaction<'_>| pending().await;
    let service = Service::new("shop", app.pool.clone()).inbox_schema("ledger").send_to("inbox:ledger");
    let service = service.on(STEP, hanging).configure(crate::fixture::without_timeouts);
    let (service, failures) = reporting(service.inbox_timeout(Duration::from_secs(1)));
    let running = start(service).await;

    app.steps(&["1"]).await;
    let found = first_failures(&failures, 1).await;
    running.stop().await;

    assert_has(&found[0].2, "exceeded its timeout");
}

#[tokio::test]
async fn a_function_can_have_80_seconds_beside_a_route_to_sqs() {
    let note_lease = async |_: Event<String>, tx: &mut PgTransaction<'_>| {
        let lease = "INSERT INTO entries (value) SELECT (lease_until - first_tried_at)::text FROM ledger.outbox";
        sqlx::query(lease).execute(&mut **tx).await?;
        Ok(())
    };
    for has_file in [false, true] {
        let (app, queue) = (App::new().await, Queue::fifo().await);
        let service = Service::new("shop", app.pool.clone()).on(STEP, note_lease);
        let service = if has_file {
            let file = format!(
                "service.shop.outbox.route = {{ order = 'shop.ledger', invoice = '{}' }}
                 service.shop.inbox.ledger = {{ embedded-handler = true, publish-timeout = '80s' }}",
                queue.url()
            );
            service.config_text(&file).unwrap()
        } else {
            let routed = service.inbox_schema("ledger").route("order", "inbox:ledger").route("invoice", queue.url());
            routed.inbox_timeout(Duration::from_secs(80))
        };
        let running = start(service).await;

        app.enqueue([message(STEP, "1"), message(BILLED, "2")]).await;
        app.reaches("public", &["done"; 2]).await;
        app.reaches("ledger", &["done"]).await;
        running.stop().await;

        assert_eq!(app.entries().await, ["00:02:40"]);
    }
}

#[tokio::test]
async fn a_setting_that_cannot_take_effect_fails_the_start() {
    let app = App::new().await;
    let with_file = app.service().config_text("service.shop.inbox.ledger.embedded-handler = true").unwrap();
    for (service, expected) in [
        (app.service().handle_own("order").inbox_timeout(Duration::from_secs(80)), "the service has no inbox"),
        (app.consumer().inbox_timeout(Duration::ZERO), "`inbox_timeout` is out of range"),
        (app.consumer().inbox_timeout(Duration::MAX), "`inbox_timeout` is out of range"),
        (with_file.database_pool("bank", app.pool.clone()), "outbox.toml has no service `bank`"),
    ] {
        let error = service.run(pending::<()>()).await.unwrap_err();
        assert_has(&error, expected);
        assert_eq!(error.kind(), ErrorKind::Configuration);
    }
}

#[tokio::test]
async fn the_probes_follow_a_clone_that_runs() {
    let app = App::new().await;
    let service = app.consumer().send_to("inbox:ledger");
    assert_eq!((service.health().await, service.readiness().await), (Ok(()), Err("starting".to_owned())));

    let running = start(service.clone()).await;
    eventually("it is ready", || async { service.readiness().await.is_ok() }).await;
    assert_eq!(service.health().await, Ok(()));

    running.stop().await;
    assert_eq!(service.readiness().await.unwrap_err(), "shop.ledger: stopping\nshop.public: stopping");
    assert_eq!(service.health().await, Ok(()));
}

#[tokio::test]
async fn both_probes_fail_if_the_application_ignores_a_failed_start() {
    let app = App::new().await;
    let service = app.service().inbox_schema("never_migrated");

    service.clone().run(pending::<()>()).await.unwrap_err();

    assert_has(&service.health().await.unwrap_err(), "has ended with an error");
    assert_has(&service.readiness().await.unwrap_err(), "has ended with an error");
}

/// Only this configuration leads to the server at `endpoint`, and no request could meet its timeouts.
pub(crate) fn sdk_config(endpoint: &str) -> SdkConfig {
    let instant = Duration::from_nanos(1);
    SdkConfig::builder()
        .endpoint_url(endpoint)
        .region(Region::new("us-east-1"))
        .credentials_provider(SharedCredentialsProvider::new(Credentials::new("test", "test", None, None, "own")))
        .timeout_config(TimeoutConfig::builder().read_timeout(instant).operation_timeout(instant).build())
        .build()
}

#[tokio::test]
async fn a_queue_is_reached_by_the_applications_configuration_with_our_timeouts() {
    let (app, queue) = (App::new().await, Queue::fifo_on(Server::Breakable, 262_144).await);
    let service = app.consumer().route("order", queue.url()).receive_from(queue.url());
    let running = start(service.aws_config(&sdk_config(queue.endpoint()))).await;

    app.steps(&["1", "2"]).await;
    app.reaches("ledger", &["done"; 2]).await;
    running.stop().await;

    assert_eq!(app.entries().await, ["1", "2"]);
}

#[tokio::test]
async fn so_is_a_topic_of_the_file() {
    let (app, topic) = (App::new().await, Topic::fifo_on(Server::Breakable).await);
    let file = format!("service.shop.outbox.route.order = '{}'", topic.arn());
    let service = Service::new("shop", app.pool.clone()).aws_config(&sdk_config(topic.endpoint()));
    let running = start(service.config_text(&file).unwrap()).await;

    app.steps(&["1"]).await;
    app.reaches("public", &["done"]).await;
    running.stop().await;

    assert_eq!(topic.receive(1).await[0].body, r#""1""#);
}

#[tokio::test]
async fn a_direct_route_follows_the_applications_pool() {
    const FILE: &str = "service.shop.outbox.route.order = 'bank'
                        service.bank.inbox.ledger.embedded-handler = true";
    let described: [fn(Service, PgPool) -> Service; 3] = [
        |service, bank| service.route("order", "inbox:ledger@bank").database_pool("bank", bank),
        |service, bank| service.config_text(FILE).unwrap().database_pool("bank", bank),
        |service, bank| service.database_pool("bank", bank).config_text(FILE).unwrap(),
    ];
    for describe in described {
        let (producer, consumer) = tokio::join!(App::new(), App::new());
        let current = (*consumer.pool.connect_options()).clone();
        let bank = PgPoolOptions::new().connect_lazy_with(current.clone().username("revoked"));
        let (log, _logging) = Log::start();
        let running = start(describe(Service::new("shop", producer.pool.clone()), bank.clone())).await;
        producer.steps(&["1"]).await;
        eventually("the old login is refused", || async { log.text().contains("revoked") }).await;

        bank.set_connect_options(current);

        consumer.reaches("ledger", &["pending"]).await;
        running.stop().await;
    }
}

#[tokio::test]
async fn the_services_own_connections_log_no_statement() {
    let (producer, consumer) = tokio::join!(App::new(), App::new());
    producer.steps(&["1"]).await;
    let service = Service::new("shop", producer.pool.clone()).send_to("inbox:ledger@bank");

    let (log, _logging) = Log::start();
    let running = start(service.database("bank", consumer.database.url())).await;
    consumer.reaches("ledger", &["pending"]).await;
    running.stop().await;

    let text = log.text();
    let (own, others): (Vec<_>, Vec<_>) =
        text.lines().filter(|line| line.contains("sqlx::query")).partition(|line| line.contains("SELECT status FROM"));
    assert!(!own.is_empty(), "the application's statements are still logged");
    assert_eq!(others, [""; 0]);
}

#[tokio::test]
async fn a_call_begins_only_one_transaction() {
    let app = App::new().await;
    let service = app.service().handle_own("order");
    service.migrate().await.unwrap();
    app.steps(&["1", "2", "3"]).await;

    let (log, _logging) = Log::start();
    let running = start(service).await;
    app.reaches("public", &["done"; 3]).await;
    running.stop().await;

    // sqlx does not log the BEGIN of its own transactions.
    let text = log.text();
    let of_calls: Vec<_> =
        text.lines().filter(|line| line.contains("sqlx::query") && line.contains("event{")).collect();
    assert_eq!(of_calls.iter().filter(|line| line.contains(r#"summary="COMMIT""#)).count(), 3, "{text}");
    assert!(of_calls.iter().all(|line| !line.contains("; BEGIN")), "{text}");
}

#[tokio::test]
async fn no_statement_on_the_applications_connections_pins_them_in_rds_proxy() {
    let app = App::new().await;
    let service = app.consumer().route("order", "inbox:ledger");
    let webhook = ordered_outbox::service::ExternalEvent {
        source: "stripe",
        id: "evt_1",
        aggregate_type: "order",
        aggregate_id: "a",
        event_type: "Step",
        body: r#""continue""#,
    };

    let (log, _logging) = Log::start();
    let running = start(service.clone()).await;
    service.receive(webhook).await.unwrap();
    app.reaches("ledger", &["done"; 2]).await;
    running.stop().await;

    let text = log.text();
    let statements: Vec<_> = text.lines().filter(|line| line.contains("sqlx::query")).collect();
    for function in ["outbox_apply(", "outbox_enqueue_text(", "outbox_receive_"] {
        assert!(statements.iter().any(|line| line.contains(function)), "{function}");
    }
    let pinning = statements.into_iter().filter(|line| line.contains("set_config") || line.contains("SET "));
    assert_eq!(pinning.collect::<Vec<_>>(), [""; 0]);
}

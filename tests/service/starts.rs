//! What the start of the program notices, that of a service notices too.

use std::process::Child;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use ordered_outbox::service::Service;
use tempfile::NamedTempFile;
use test_support::WithFunction as _;
use test_support::eventually;
use test_support::queue::Queue;
use test_support::topic::Topic;

use crate::fixture::{App, BILLED, STEP, assert_has, book, message, refusal, start};
use crate::log::Log;

/// `outbox run`, with its log in a file.
struct Program(Child, NamedTempFile);

impl Program {
    fn start(app: &App, options: &[String]) -> Self {
        let log = NamedTempFile::new().unwrap();
        let mut command = test_support::program::command();
        command.args(["run", "--listen=off"]).args(options).env("DATABASE_URL", app.database.url());
        Self(command.stderr(log.reopen().unwrap()).spawn().unwrap(), log)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.1).unwrap()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[tokio::test]
async fn the_program_and_a_service_warn_of_the_same_set_ups() {
    let (topic, queue, short_lived, impatient) =
        tokio::join!(Topic::alone(), Queue::fifo(), Queue::fifo(), Queue::fifo());
    short_lived.set("MessageRetentionPeriod", "60").await;
    let dead_letters = format!("arn:aws:sqs:us-east-1:000000000000:{}", queue.name());
    let policy = serde_json::json!({ "deadLetterTargetArn": dead_letters, "maxReceiveCount": 1 });
    impatient.set("RedrivePolicy", &policy.to_string()).await;

    for (aggregate_type, destination, group_batching, finding) in [
        ("order", topic.arn(), 1, "the topic has no subscriptions"),
        ("order", short_lived.url(), 1, "deletes a message that is not consumed within 1m"),
        ("order", impatient.url(), 1, "has maxReceiveCount 1,"),
        ("order", queue.url(), 2, "a request that partly fails can reorder messages"),
        ("order", queue.url(), 1, "waiting messages have no route for their aggregate type (`invoice`)"),
        ("order*", queue.url(), 1, "the route for `order*` matches only an aggregate type of exactly that name"),
        ("order", "inbox:ledger", 1, "inbox:ledger has no dispatcher"),
    ] {
        let (of_program, of_service) = tokio::join!(App::new(), App::new());
        of_program.enqueue([message(BILLED, "unrouted")]).await;
        of_service.enqueue([message(BILLED, "unrouted")]).await;

        let options = [format!("--route={aggregate_type}={destination}"), format!("--group-batching={group_batching}")];
        let program = Program::start(&of_program, &options);
        let (log, _logging) = Log::start();
        let service = Service::new("shop", of_service.pool.clone()).route(aggregate_type, destination);
        let running = start(service.configure(move |config| config.group_batching = group_batching)).await;

        eventually(&format!("the program says: {finding}"), || async { program.log().contains(finding) }).await;
        eventually(&format!("the service says: {finding}"), || async { log.text().contains(finding) }).await;
        running.stop().await;
    }
}

#[tokio::test]
async fn a_setting_that_stops_the_program_stops_a_service() {
    let app = App::new().await;
    assert_has(&app.run("run --route=order=inbox:ledger --min-concurrency=65 --listen=off"), "exit 2");

    assert_has(&refusal(app.consumer().min_concurrency(65)).await, "`min_concurrency` 65 exceeds `concurrency` 64");
}

#[tokio::test]
async fn new_connections_have_the_pools_current_options() {
    let app = App::new().await;
    app.sql(
        "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             INSERT INTO entries (value) VALUES (concat('options:', current_setting('shop.options', true)));
             RETURN NULL;
         END $$;
         CREATE TRIGGER note AFTER UPDATE ON outbox FOR EACH ROW WHEN (NEW.status = 'done') EXECUTE FUNCTION note()",
    )
    .await;
    let running = start(Service::new("shop", app.pool.clone()).route("order", "inbox:ledger")).await;
    app.steps(&["1"]).await;
    app.reaches("public", &["done"]).await;

    app.pool.set_connect_options((*app.pool.connect_options()).clone().options([("shop.options", "new")]));
    // A login that is under way at the first termination still has the old options.
    eventually("a result is written with the new options", || async {
        let terminate = "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity
                         WHERE datname = current_database() AND application_name = 'outbox'";
        app.sql(terminate).await;
        let sent = app.steps(&["next"]).await[0];
        let status = format!("SELECT status FROM outbox WHERE id = {sent}");
        eventually("it is sent", || async { app.texts(&status).await == ["done"] }).await;
        app.entries().await.last().is_some_and(|entry| entry == "options:new")
    })
    .await;
    running.stop().await;

    assert_eq!(app.entries().await[0], "options:");
}

/// The value of a gauge for one outbox or inbox.
fn gauge(recorder: &PrometheusRecorder, name: &str, part: &str) -> Option<u64> {
    let series = format!("{name}{{outbox=\"{part}\"}} ");
    recorder.handle().render().lines().find_map(|line| line.strip_prefix(&series)?.parse().ok())
}

#[tokio::test]
async fn two_adopted_services_with_their_own_queues_on_one_inbox_raise_the_alerts_gauge() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    app.sql("INSERT INTO ledger.outbox_service VALUES ('billing', true), ('mail', true)").await;
    let queues = tokio::join!(Queue::fifo(), Queue::fifo(), Queue::fifo());
    let service = |name: &str, queue: &Queue| {
        Service::new(name, app.pool.clone()).on(STEP, book).inbox_schema("ledger").receive_from(queue.url())
    };
    let is_shared = |name: &str| gauge(&recorder, "outbox_inbox_shared", &format!("{name}.ledger"));

    // One at a time, since their starts share this thread. The others notice one only at their next renewal.
    let leasing = async |service: Service, name: &str| {
        let running = start(service).await;
        let lease = format!("SELECT service FROM ledger.outbox_destination WHERE service = '{name}'");
        eventually(&format!("{name} has its lease"), || async { !app.texts(&lease).await.is_empty() }).await;
        running
    };

    let billing = leasing(service("billing", &queues.0), "billing").await;
    let mail = leasing(service("mail", &queues.1), "mail").await;
    let on_purpose = leasing(service("billing-eu", &queues.2).share_inbox(), "billing-eu").await;
    eventually("both have noticed", || async { [is_shared("billing"), is_shared("mail")] == [Some(1); 2] }).await;

    let status = app.run("status --schema=ledger");
    assert_has(&status, "shared inbox: the services billing and mail handle the same inbox");
    assert_has(&status, "give each its own with `inbox_schema`");

    tokio::join!(mail.stop(), on_purpose.stop());
    app.expire_route_leases("ledger", "service <> 'billing'").await;
    assert_eq!(is_shared("billing-eu"), Some(0));
    eventually("it is alone again", || async { is_shared("billing") == Some(0) }).await;
    billing.stop().await;
}

#[tokio::test]
async fn only_a_discard_after_the_start_counts_against_a_function() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    app.sql("INSERT INTO ledger.outbox_subscription VALUES ('Billed')").await;
    app.steps(&["before the function"]).await;
    assert_has(&app.run("run --drain --route=order=inbox:ledger"), "exit 0");
    app.sql("INSERT INTO ledger.outbox_subscription VALUES ('Step')").await;
    let missed = || gauge(&recorder, "outbox_discarded_with_function", "shop.ledger");

    let service = app.consumer().route("order", "inbox:ledger");
    let running =
        start(service.configure(|config| config.sample_interval = std::time::Duration::from_millis(100))).await;
    eventually("it has sampled", || async { recorder.handle().render().contains(r#"event_type="Step""#) }).await;
    assert_eq!(missed(), Some(0));

    app.sql("DELETE FROM ledger.outbox_subscription WHERE event_type = 'Step'").await;
    app.steps(&["1", "2"]).await;
    eventually("both count", || async { missed() == Some(2) }).await;

    app.sql("INSERT INTO ledger.outbox_subscription VALUES ('Step')").await;
    eventually("the type is taken", || async { missed() == Some(0) }).await;
    running.stop().await;
}

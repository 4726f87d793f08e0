//! A service notices a lost message, and warns if it would not.

use std::future::pending;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use ordered_outbox::service::{ErrorKind, ReconcileSchedule, Service, Warning};
use sqlx::{Executor as _, PgPool};
use test_support::eventually;
use test_support::program::{Outbox, TempFile};
use test_support::queue::Queue;
use test_support::server::{self, Server};

use crate::fixture::{App, assert_has, start};
use crate::log::Log;

const UNSCHEDULED: &str = "a message that is lost there goes unnoticed";
const ASYNCHRONOUS: &str = "the server has physical standbys, but none is synchronous";

fn producer(app: &App, queue: &Queue) -> Service {
    Service::new("shop", app.pool.clone()).route("order", queue.url())
}

fn often(consumer_url: &str) -> ReconcileSchedule {
    let schedule = ReconcileSchedule::new("bank", consumer_url).inbox_schema("ledger");
    schedule.short_every(Some(Duration::from_millis(200))).older_than(Duration::ZERO)
}

/// `keys` stand at the top.
fn file(queue: &Queue, keys: &str) -> String {
    format!(
        "{keys}
         service.shop.outbox.route.order = '{queue}'
         service.bank.inbox.ledger.queue-url = '{queue}'
         service.bank.inbox.ledger.embedded-handler = true",
        queue = queue.url()
    )
}

/// The log of a service until it has sent a message.
async fn log_of(app: &App, service: Service) -> String {
    let (log, _logging) = Log::start();
    let running = start(service).await;
    let sent = app.steps(&["1"]).await[0];
    let status = format!("SELECT status FROM outbox WHERE id = {sent}");
    eventually("it is sent", || async { app.texts(&status).await == ["done"] }).await;
    running.stop().await;
    log.text()
}

#[tokio::test]
async fn the_builder_and_the_file_both_find_a_message_until_it_has_arrived() {
    // Each wait spans several comparisons, which open new connections and do not count as progress.
    test_support::run_alone();
    for consumer_label in ["bank", "bank.ledger"] {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _local = metrics::set_default_local_recorder(&recorder);
        let (shop, bank, queue) = tokio::join!(App::new(), App::new(), Queue::fifo());
        let url = TempFile::new(bank.database.url());
        let keys = format!(
            "reconcile-every = '1d'\nreconcile-short-every = '200ms'\nreconcile-older-than = '0s'
             service.bank.database-url-file = '{}'",
            url.path()
        );
        let service = match consumer_label {
            "bank" => producer(&shop, &queue).reconcile(often(bank.database.url())),
            _ => Service::new("shop", shop.pool.clone()).config_text(&file(&queue, &keys)).unwrap(),
        };
        let until_missing = async |count: u32| {
            let labels = format!(r#"kind="missing",outbox="shop.public",consumer="{consumer_label}""#);
            let series = format!("outbox_reconcile_differences{{{labels}}} {count}\n");
            eventually(&series, || async { recorder.handle().render().contains(&series) }).await;
        };

        let sending = start(service).await;
        until_missing(0).await;
        shop.steps(&["1"]).await;
        until_missing(1).await;

        let receiving = start(bank.consumer().receive_from(queue.url())).await;
        until_missing(0).await;
        tokio::join!(sending.stop(), receiving.stop());
    }
}

/// Whether the service's first full comparison doubts the spelling of an aggregate type.
async fn doubts_a_spelling(service: Service) -> bool {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let (log, _logging) = Log::start();
    let running = start(service).await;

    let is_verdict = |line: &str| line.starts_with("outbox_reconcile_messages") && line.contains("consumer=");
    eventually("it has a verdict", || async { recorder.handle().render().lines().any(is_verdict) }).await;
    running.stop().await;
    log.text().contains("check its spelling")
}

/// It sends all types to the queue, so no route vouches for the one that it reconciles.
fn reconciling_type(aggregate_type: &str, shop: &App, bank: &App, queue: &Queue) -> Service {
    let schedule = often(bank.database.url()).aggregate_type(aggregate_type);
    Service::new("shop", shop.pool.clone()).send_to(queue.url()).reconcile(schedule)
}

#[tokio::test]
async fn an_empty_outbox_casts_no_doubt_on_a_spelling() {
    let (shop, bank, queue) = tokio::join!(App::new(), App::new(), Queue::fifo());

    assert!(!doubts_a_spelling(reconciling_type("order", &shop, &bank, &queue)).await);
}

#[tokio::test]
async fn a_type_that_neither_a_route_nor_a_message_has_is_doubted() {
    let (shop, bank, queue) = tokio::join!(App::new(), App::new(), Queue::fifo());
    shop.steps(&["1"]).await;

    assert!(doubts_a_spelling(reconciling_type("odrer", &shop, &bank, &queue)).await);
}

#[tokio::test]
async fn a_routed_type_without_messages_is_not_doubted() {
    for has_file in [false, true] {
        let (shop, bank, queue) = tokio::join!(App::new(), App::new(), Queue::fifo());
        shop.steps(&["1"]).await;
        let url = TempFile::new(bank.database.url());
        let keys = format!(
            "reconcile-every = '1d'
             service.shop.outbox.route.refund = '{}'
             service.bank.database-url-file = '{}'",
            queue.url(),
            url.path()
        );
        let service = if has_file {
            Service::new("shop", shop.pool.clone()).config_text(&file(&queue, &keys)).unwrap()
        } else {
            producer(&shop, &queue).route("refund", queue.url()).reconcile(often(bank.database.url()))
        };

        assert!(!doubts_a_spelling(service).await, "with a file: {has_file}");
    }
}

#[tokio::test]
async fn delivery_goes_on_without_the_consumers_database() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let missing_database = producer(&app, &queue).reconcile(often(&format!("{}_gone", app.database.url())));
    let missing_variable = Service::new("shop", app.pool.clone()).config_text(&file(&queue, ""));

    for (service, cause) in [(missing_database, "_gone"), (missing_variable.unwrap(), "BANK_DATABASE_URL is not set")] {
        let (log, _logging) = Log::start();
        let running = start(service).await;
        let sent = app.steps(&["1"]).await[0];

        let status = format!("SELECT status FROM outbox WHERE id = {sent}");
        eventually("it is sent", || async { app.texts(&status).await == ["done"] }).await;
        let is_failure = |line: &str| line.contains("the reconciliation has no verdict") && line.contains(cause);
        eventually(cause, || async { log.text().lines().any(is_failure) }).await;
        running.stop().await;
    }
}

#[tokio::test]
async fn a_schedule_that_cannot_be_meant_fails_the_start() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let schedule = often(app.database.url());
    let with_file = Service::new("shop", app.pool.clone()).config_text(&file(&queue, "")).unwrap();

    for (service, remedy) in [
        (producer(&app, &queue).route("invoice", queue.url().replace(".fifo", "2.fifo")), "call `aggregate_type`"),
        (producer(&app, &queue).reconcile(schedule.clone()), "bank has two calls of `reconcile`"),
        (with_file, "set `reconcile-every` in the file"),
    ] {
        let error = service.reconcile(schedule.clone()).run(pending::<()>()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Configuration);
        assert_has(&error, remedy);
    }
}

#[tokio::test]
async fn a_service_on_sqs_warns_unless_a_reconciliation_is_scheduled_recorded_or_declined() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let warnings = async |service: Service| log_of(&app, service).await.matches(UNSCHEDULED).count();
    let with_file = |keys| Service::new("shop", app.pool.clone()).config_text(&file(&queue, keys)).unwrap();

    assert_eq!(warnings(producer(&app, &queue)).await, 1);
    assert_eq!(warnings(with_file("")).await, 0);
    assert_eq!(warnings(producer(&app, &queue).ignore_warning(Warning::Reconciliation)).await, 0);
    assert_eq!(warnings(with_file("ignore-warning = ['reconciliation']")).await, 0);
    assert_eq!(warnings(producer(&app, &queue).reconcile(often(&format!("{}_gone", app.database.url())))).await, 0);

    app.sql("SELECT outbox_record_reconciliation('bank.ledger', '1 hour', 1, 0)").await;
    assert_eq!(warnings(producer(&app, &queue)).await, 0);
}

/// What `check` says about the service `shop` of this file.
fn findings(app: &App, file: &str) -> String {
    let file = TempFile::new(file);
    let program = Outbox::new().with_aws().env("SHOP_DATABASE_URL", app.database.url());
    program.run(&["check", "--json", "--service=shop", "--config", file.path()]).stdout
}

#[tokio::test]
async fn an_inbox_is_the_consumer_of_each_topic_in_a_comma_separated_list() {
    const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:orders.fifo";
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let file = format!(
        "service.shop.outbox.route.order = '{TOPIC}'
         [service.bank.inbox]
         queue-url = '{}'
         subscribed-to = 'arn:aws:sns:us-east-1:000000000000:carts.fifo, {TOPIC}'
         embedded-handler = true",
        queue.url()
    );

    assert!(findings(&app, &file).contains("shop.public cannot be reconciled with bank.inbox"));
}

const UNFED: &str = "which no outbox of the file is known to feed";

/// The shop sends to the queue of the bank. `mail` continues the table of an inbox that reads another queue.
fn with_mail(queue: &Queue, mail: &str) -> String {
    format!(
        "{}
         [service.mail.inbox]
         embedded-handler = true
         queue-url = '{}'
         {mail}",
        file(queue, ""),
        queue.url().replace(".fifo", "-mail.fifo")
    )
}

#[tokio::test]
async fn a_producer_warns_at_its_start_of_a_queue_that_nothing_feeds() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let service = Service::new("shop", app.pool.clone()).config_text(&with_mail(&queue, "")).unwrap();

    assert_eq!(log_of(&app, service).await.matches(UNFED).count(), 1);
}

#[tokio::test]
async fn check_warns_of_a_queue_that_nothing_feeds_and_still_passes() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    for (mail, warns) in [("", true), ("ignore-warning = 'reconciliation'", false)] {
        let file = TempFile::new(with_mail(&queue, mail));
        let program = Outbox::new().with_aws().env("SHOP_DATABASE_URL", app.database.url());
        let ran = program.run(&["check", "--json", "--service=shop", "--config", file.path()]);

        assert_eq!((ran.code, ran.stdout.contains(UNFED)), (0, warns), "{ran}");
    }
}

#[tokio::test]
async fn reconcile_says_why_an_inbox_has_nothing_to_be_compared_with() {
    let file = TempFile::new(with_mail(&Queue::fifo().await, ""));

    let ran = Outbox::new().run(&["reconcile", "--service=mail", "--config", file.path()]);

    assert!(ran.stderr.contains(UNFED), "{ran}");
}

#[tokio::test]
async fn a_topic_feeds_one_queue_of_each_inbox_that_is_subscribed_to_it() {
    const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:orders.fifo";
    let (app, first, second) = tokio::join!(App::new(), Queue::fifo(), Queue::fifo());
    let subscribed = format!("subscribed-to = '{TOPIC}'");
    let both = format!("{}, {}", first.url(), second.url());

    for (queues, subscription, warnings) in
        [(first.url(), "", 1), (first.url(), &subscribed, 0), (&both, &subscribed, 2)]
    {
        let file = format!(
            "service.shop.outbox.route.order = '{TOPIC}'
             [service.mail.inbox]
             embedded-handler = true
             queue-url = '{queues}'
             {subscription}"
        );

        assert_eq!(findings(&app, &file).matches(UNFED).count(), warnings, "{file}");
    }
}

#[tokio::test]
async fn a_file_that_sends_to_no_queue_or_topic_expects_no_feeder() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let file = format!(
        "service.shop.outbox.route.order = 'inbox:inbox@mail'
         service.mail.inbox = {{ queue-url = '{}', embedded-handler = true }}",
        queue.url()
    );

    let findings = findings(&app, &file);
    assert!(findings.contains("no two inboxes share a queue") && !findings.contains(UNFED), "{findings}");
}

#[tokio::test]
async fn check_warns_of_a_comma_in_require_apply_for() {
    let app = App::new().await;
    let file = "service.shop.outbox = { require-apply-for = 'order, invoice', embedded-handler = true }";

    assert!(findings(&app, file).contains("as one aggregate type: for several, write an array"));
}

#[tokio::test]
async fn check_warns_of_a_schedule_that_cannot_reach_its_consumer() {
    let (shop, bank, queue) = tokio::join!(App::new(), App::new(), Queue::fifo());
    let file = TempFile::new(file(&queue, ""));
    for (url, warns) in [("", true), (bank.database.url(), false)] {
        let program = Outbox::new().with_aws().env("SHOP_DATABASE_URL", shop.database.url());
        let ran =
            program.env("BANK_DATABASE_URL", url).run(&["check", "--json", "--service=shop", "--config", file.path()]);

        assert_eq!(
            (ran.code, ran.stdout.contains("shop.public cannot be reconciled with bank.ledger")),
            (0, warns),
            "{ran}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_plain_login_is_warned_of_a_standby_until_it_is_synchronous() {
    let shared = test_support::Postgres::Latest.url();
    let programs = server::programs_of(&shared).await.or_else(server::installed);
    let primary = Server::create(programs.expect("PostgreSQL is not installed: run `make tools`"));
    primary.write("postgresql.conf", "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off");
    primary.start();
    let url = |login: &str| format!("postgres://{login}@127.0.0.1:{}/postgres", primary.port());
    let administrator = PgPool::connect(&url("outbox")).await.unwrap();
    administrator.execute("CREATE ROLE shop LOGIN; ALTER DATABASE postgres OWNER TO shop").await.unwrap();

    let pool = PgPool::connect(&url("shop")).await.unwrap();
    let service = Service::new("shop", pool).route("order", "inbox:inbox").inbox_schema("inbox");
    service.migrate().await.unwrap();
    let check = |options: &[&str]| {
        let ran = Outbox::new().env("DATABASE_URL", &url("shop")).run(&[&["check", "--json"], options].concat());
        assert_eq!(ran.code, 0, "{ran}");
        ran.stdout.contains(ASYNCHRONOUS)
    };
    assert!(!check(&["--to=stdout"]));

    let standby = primary.standby();
    standby.start();
    eventually("the outbox is at risk", || async { check(&["--to=stdout"]) }).await;
    assert!(!check(&["--to=stdout", "--ignore-warning=replication"]));

    // The inbox of a direct route heals, so only the outbox warns.
    let (log, _logging) = Log::start();
    let running = start(service).await;
    eventually("both parts run", || async { log.text().matches("the service is dispatching").count() == 2 }).await;
    running.stop().await;
    assert_eq!(log.text().matches(ASYNCHRONOUS).count(), 1);

    administrator.execute("ALTER SYSTEM SET synchronous_standby_names = '*'").await.unwrap();
    administrator.execute("SELECT pg_reload_conf()").await.unwrap();
    eventually("it is protected", || async { !check(&["--route=order=inbox:inbox"]) }).await;
}

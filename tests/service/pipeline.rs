//! `Service::migrate`, `run` and `receive`.

use std::future::pending;
use std::time::Duration;

use futures::future::try_join_all;
use ordered_outbox::service::{ErrorKind, Event, ExternalEvent, Outbox, Service};
use sqlx::{PgPool, PgTransaction};
use test_support::{Database, Postgres, WithFunction as _, eventually};
use tokio_util::sync::CancellationToken;

use crate::fixture::{App, BILLED, STEP, assert_has, book, message, start, without_timeouts};

#[tokio::test]
async fn a_direct_route_leads_to_another_service() {
    let (producer, consumer) = tokio::join!(App::new(), App::new());
    producer.steps(&["1", "2", "3"]).await;
    let sender = Service::new("orders", producer.pool.clone()).send_to("inbox:ledger@shop");
    let sender = start(sender.database("shop", consumer.database.url())).await;
    let handler = start(consumer.consumer()).await;
    consumer.reaches("ledger", &["done"; 3]).await;
    assert_eq!(consumer.entries().await, ["1", "2", "3"]);
    tokio::join!(sender.stop(), handler.stop());
}

#[tokio::test]
async fn replicas_can_migrate_at_the_same_time() {
    let app = App::of(Database::unmigrated(Postgres::Latest).await).await;
    let service = app.consumer().outbox(Outbox::in_schema("Se\"nt")).handle_own("order");
    try_join_all((0..3).map(|_| service.migrate())).await.unwrap();
    assert_eq!(app.run("status --schema=Se\"nt --json").json()["require_apply_for"][0], "order");
    assert_eq!(app.run("status --schema=ledger --json").json()["require_apply"], true);
}

#[tokio::test]
async fn a_production_login_can_migrate_and_run() {
    let app = App::new().await;
    let login = format!("shop{:08x}", rand::random::<u32>());
    app.sql(&format!("CREATE ROLE {login} LOGIN PASSWORD 'secret'")).await;
    for (part, options) in [("out", "--require-apply-for=order"), ("in", "--schema=ledger --inbox --require-apply")] {
        assert_has(&app.run(&format!("migrate {options} --roles={login}_{part} --login={login}")), "exit 0");
    }
    let options = (*app.pool.connect_options()).clone().username(&login).password("secret");
    let service = Service::new("shop", PgPool::connect_lazy_with(options))
        .inbox_schema("ledger")
        .handle_own("order")
        .route("invoice", "inbox:ledger")
        .retention(Duration::from_hours(1));
    let running = start(service.on(STEP, book).on(BILLED, book)).await;
    app.enqueue([message(STEP, "continue"), message(BILLED, "1")]).await;
    app.reaches("public", &["done"; 3]).await;
    app.reaches("ledger", &["done"]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_shutdown_lets_a_running_function_commit() {
    let app = App::new().await;
    let stop = CancellationToken::new();
    let signal = stop.clone();
    let function = async move |event: Event<String>, tx: &mut PgTransaction<'_>| {
        signal.cancel();
        book(event, tx).await
    };
    let service = Service::new("shop", app.pool.clone()).handle_own("order").on(STEP, function);
    service.migrate().await.unwrap();
    app.steps(&["1"]).await;
    service.run(stop.cancelled()).await.unwrap();
    assert_eq!(app.texts("SELECT status FROM outbox").await, ["done"]);
}

#[tokio::test]
async fn a_mistake_fails_the_start_with_its_remedy() {
    use ErrorKind::{Configuration, OutdatedSchema};

    let app = App::new().await;
    let service = || app.consumer();
    for (service, kind, remedy) in [
        (Service::new("shop", app.pool.clone()), Configuration, "add a function or a route"),
        (app.service(), OutdatedSchema, "or call `Service::migrate`"),
        (service().handle_own("order"), OutdatedSchema, "call `migrate`"),
        (service().inbox_schema("public"), Configuration, "is an outbox"),
        (service().send_to("orders.fifo"), Configuration, "a queue URL"),
        (service().send_to("kafka:orders"), Configuration, "to the program"),
        (service().send_to("inbox:inbox@bank"), Configuration, "call `database(\"bank\", url)`"),
        (service().send_to("inbox:ledger").handle_own("order"), Configuration, "use `route` for each type"),
        (service().route("order", "inbox:a").route("order", "inbox:b"), Configuration, "two routes"),
    ] {
        let error = service.run(pending::<()>()).await.unwrap_err();
        assert_has(&error, remedy);
        assert_eq!(error.kind(), kind, "{error}");
    }
}

#[tokio::test]
#[should_panic(expected = "Step has a function already")]
async fn a_second_function_for_a_type_panics() {
    let pool = PgPool::connect_lazy("postgres://127.0.0.1:1/unused").unwrap();
    drop(Service::new("shop", pool).on(STEP, book).on(STEP, book));
}

#[tokio::test]
async fn a_missing_outbox_is_an_outdated_schema() {
    let app = App::new().await;
    let mut tx = app.pool.begin().await.unwrap();
    let error = Outbox::in_schema("missing").enqueue(&mut tx, message(STEP, "1")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutdatedSchema);
}

const WEBHOOK: ExternalEvent<'static> = ExternalEvent {
    source: "stripe",
    id: "evt_1",
    aggregate_type: "order",
    aggregate_id: "a",
    event_type: "Step",
    body: "\"paid\"",
};

#[tokio::test]
async fn a_repeated_webhook_is_handled_once() {
    let app = App::new().await;
    assert!(app.consumer().receive(WEBHOOK).await.unwrap());
    assert!(!app.consumer().receive(WEBHOOK).await.unwrap());
    let running = start(app.consumer()).await;
    app.reaches("ledger", &["done"]).await;
    assert_eq!(app.entries().await, ["paid"]);
    running.stop().await;
}

#[tokio::test]
async fn only_a_webhook_of_an_unknown_type_is_skipped() {
    let app = App::new().await;
    let service = app.consumer().ignore("Viewed");
    for event_type in ["Step", "Viewed", "Unknown"] {
        service.receive_or_skip(ExternalEvent { id: event_type, event_type, ..WEBHOOK }).await.unwrap();
    }
    assert_eq!(app.texts("SELECT event_type FROM ledger.outbox WHERE status = 'done'").await, ["Unknown"]);
}

#[tokio::test]
async fn an_invalid_webhook_is_a_typed_error() {
    let app = App::new().await;
    for event in [ExternalEvent { id: "", ..WEBHOOK }, ExternalEvent { body: "a\0", ..WEBHOOK }] {
        assert_eq!(app.consumer().receive(event).await.unwrap_err().kind(), ErrorKind::InvalidMessage);
    }
}

#[tokio::test]
async fn the_remedy_for_a_missing_function_is_not_masked() {
    let app = App::new().await;
    let running = start(app.service().handle_own("order").handle_own("invoice")).await;
    app.enqueue([message(BILLED, "1")]).await;

    let repeated_failures = "SELECT number::text FROM outbox_failure WHERE number > 1";
    eventually("it has failed twice", || async { !app.texts(repeated_failures).await.is_empty() }).await;
    running.stop().await;

    assert_has(&app.run("blocked").stdout, "add Billed of the aggregate type invoice with Functions::on");
}

#[tokio::test]
async fn requests_to_a_slow_inbox_do_not_queue_for_its_connections() {
    let app = App::new().await;
    app.sql(
        "CREATE TABLE slow AS SELECT;
         CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS $$
         BEGIN
             WHILE EXISTS (SELECT FROM public.slow) LOOP PERFORM pg_sleep(0.05); END LOOP;
             RETURN NEW;
         END $$;
         CREATE TRIGGER wait BEFORE INSERT ON ledger.outbox FOR EACH ROW EXECUTE FUNCTION wait()",
    )
    .await;
    let running =
        start(Service::new("shop", app.pool.clone()).send_to("inbox:ledger").configure(without_timeouts)).await;

    for count in 1..=12 {
        app.enqueue([STEP.message(count.to_string(), &String::new()).unwrap()]).await;
        app.reaches("public", &vec!["processing"; count]).await;
    }
    app.sql("DELETE FROM slow").await;
    app.reaches("public", &["done"; 12]).await;
    running.stop().await;

    // One for each connection, one for the messages that waited, and one if the last was still on its way.
    let transactions = app.texts("SELECT DISTINCT xmin::text FROM ledger.outbox").await.len();
    assert!(transactions <= 6, "{transactions} transactions");
}

//! A service does not start on a mistake that its file, its code or its own database proves.

use ordered_outbox::service::{ErrorKind, Service};
use test_support::program::{Outbox, Ran, TempFile};
use test_support::{Database, Postgres, WithFunction as _};

use crate::fixture::{App, BILLED, assert_has, book, refusal, start};

const FIFO: &str = "http://127.0.0.1:1/1/orders.fifo";
const OTHER_FIFO: &str = "http://127.0.0.1:1/1/other.fifo";
const STANDARD: &str = "http://127.0.0.1:1/1/orders";
const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:orders.fifo";

fn inbox(service: &str, keys: &str) -> String {
    format!("service.{service}.inbox.ledger = {{ embedded-handler = true, {keys} }}\n")
}

fn outbox(service: &str, destination: &str) -> String {
    format!("service.{service}.outbox.route.order = '{destination}'\n")
}

fn outbox_with_source(service: &str, destination: &str) -> String {
    format!("{}service.{service}.outbox.source = 'one'\n", outbox(service, destination))
}

fn shop(app: &App, file: &str) -> Service {
    Service::new("shop", app.pool.clone()).config_text(file).unwrap()
}

fn run_program(app: &App, file: &str, command: &[&str]) -> Ran {
    let file = TempFile::new(file);
    let program = Outbox::new().with_aws().env("OUTBOX_CONFIG", file.path()).env("OUTBOX_SERVICE", "shop");
    program.env("SHOP_DATABASE_URL", app.database.url()).run(command)
}

/// Each file with the refusal that the service `shop` gets.
fn wrong_files() -> Vec<(String, &'static str)> {
    let reading = |service, queue: &str| inbox(service, &format!("queue-url = '{queue}'"));
    let subscribed = |queues: &[&str]| inbox("shop", &format!("queue-url = {queues:?}, subscribed-to = '{TOPIC}'"));
    let (standard, same_source) =
        ("through orders, a standard queue", "web.public has the same `source` as shop.public");
    let to_two_queues = format!("service.web.outbox.route = {{ order = '{FIFO}', payment = '{OTHER_FIFO}' }}\n");
    let of_two_queues = |service| inbox(service, &format!("queue-url = ['{FIFO}', '{OTHER_FIFO}']"));

    vec![
        (reading("shop", FIFO) + &reading("mail", FIFO), "shop.ledger shares its queue with mail.ledger"),
        (outbox("shop", "inbox:typo"), "sends to inbox:typo, which the file lacks"),
        (to_two_queues + &of_two_queues("shop"), "can overtake each other"),
        (outbox("web", STANDARD) + &reading("shop", STANDARD), standard),
        (outbox("web", TOPIC) + &subscribed(&[STANDARD]), standard),
        (outbox_with_source("shop", FIFO) + &outbox_with_source("web", &format!("{FIFO}/")), same_source),
        (
            outbox_with_source("shop", FIFO) + &outbox_with_source("web", OTHER_FIFO) + &of_two_queues("mail"),
            same_source,
        ),
    ]
}

#[tokio::test]
async fn a_service_and_the_program_refuse_the_same_files() {
    let app = App::new().await;
    for (file, expected) in wrong_files() {
        assert_has(&refusal(shop(&app, &file)).await, expected);

        let ran = run_program(&app, &file, &["run", "--drain"]);
        assert_has(&ran.stderr, expected);
        assert_eq!(ran.code, 2, "{ran}");
    }
}

#[tokio::test]
async fn a_migration_refuses_those_files_before_it_changes_anything() {
    let app = App::of(Database::unmigrated(Postgres::Latest).await).await;
    for (file, expected) in wrong_files() {
        let error = shop(&app, &file).migrate().await.unwrap_err();
        assert_has(&error, expected);
        assert_eq!(error.kind(), ErrorKind::Configuration);

        let ran = run_program(&app, &file, &["migrate"]);
        assert_has(&ran.stderr, expected);
        assert_eq!(ran.code, 2, "{ran}");
    }
    assert_eq!(app.texts("SELECT relname::text FROM pg_class WHERE relname = 'outbox'").await, [""; 0]);
}

#[tokio::test]
async fn a_similar_file_without_the_mistake_is_accepted() {
    let app = App::new().await;
    let reading = |service, queue: &str| inbox(service, &format!("queue-url = '{queue}'"));
    let subscribed = |queues: &[&str]| inbox("shop", &format!("queue-url = {queues:?}, subscribed-to = '{TOPIC}'"));

    for file in [
        // Only foreign messages use the standard queue.
        reading("shop", STANDARD),
        outbox("web", TOPIC) + &subscribed(&[STANDARD, FIFO]),
        // A variable that is not set proves nothing.
        outbox("web", TOPIC) + &subscribed(&["${UNSET_QUEUE}"]),
        outbox("shop", "inbox:${UNSET_SCHEMA}"),
        // The mistake is another service's.
        outbox("shop", FIFO) + &reading("billing", FIFO) + &reading("mail", FIFO),
        // No destination gets the messages of both.
        outbox_with_source("shop", FIFO) + &outbox_with_source("web", OTHER_FIFO),
    ] {
        shop(&app, &file).migrate().await.unwrap_or_else(|error| panic!("{error}\n{file}"));
    }
}

#[tokio::test]
async fn a_stored_source_that_the_file_gives_to_another_outbox_is_refused() {
    let app = App::new().await;
    app.sql("UPDATE outbox_identity SET source = 'one'").await;
    let file = outbox("shop", FIFO) + &outbox_with_source("web", FIFO);
    let expected = "web.public has the same `source` as shop.public";

    assert_has(&refusal(shop(&app, &file)).await, expected);
    assert_has(&run_program(&app, &file, &["run", "--drain"]).stderr, expected);
}

#[tokio::test]
async fn a_source_that_its_own_functions_could_not_apply_is_refused() {
    let app = App::new().await;
    let file = "service.shop.outbox = { source = 'one', require-apply-for = 'order', embedded-handler = true }";
    let service = app.service().config_text(file).unwrap();
    service.migrate().await.unwrap();

    assert_has(&refusal(service).await, "outbox_apply accepts only the stored source");
}

#[tokio::test]
async fn a_route_to_a_standard_queue_is_refused() {
    let app = App::new().await;
    let service = Service::new("shop", app.pool.clone()).route("order", STANDARD);

    assert_has(&refusal(service).await, "is a standard queue");
}

#[tokio::test]
async fn a_function_whose_type_the_inbox_discards_is_refused() {
    let app = App::new().await;
    app.sql("INSERT INTO ledger.outbox_subscription VALUES ('Step')").await;

    let refused = refusal(app.consumer().on(BILLED, book)).await;

    assert_has(&refused, "the service has functions for Billed, but its inbox would discard those events");
}

#[tokio::test]
async fn a_function_whose_type_the_file_lacks_is_refused_although_the_inbox_still_takes_all() {
    let app = App::new().await;
    let service = app.service().on(BILLED, book).config_text(&inbox("shop", "event-type = 'Step'")).unwrap();

    assert_has(&refusal(service).await, "the service has functions for Billed");
}

#[tokio::test]
async fn an_older_release_starts_on_a_newer_list_that_has_its_types() {
    let app = App::new().await;
    app.sql("INSERT INTO ledger.outbox_subscription VALUES ('Step'), ('Billed')").await;
    let file_without_list = outbox("shop", "inbox:ledger") + &inbox("shop", "retention = '7d'");
    app.steps(&["1"]).await;

    let running = start(app.service().config_text(&file_without_list).unwrap()).await;

    app.reaches("ledger", &["done"]).await;
    running.stop().await;
}

#[tokio::test]
async fn an_unreachable_queue_or_database_does_not_stop_the_start() {
    let app = App::new().await;
    let url = TempFile::new("postgres://bank@127.0.0.1:1/bank");
    let file = format!(
        "service.shop.outbox.route = {{ order = 'inbox:ledger', invoice = 'bank', refund = '{OTHER_FIFO}' }}
         service.bank = {{ database-url-file = '{}', inbox.embedded-handler = true }}\n",
        url.path()
    ) + &inbox("shop", &format!("queue-url = '{FIFO}'"));
    app.steps(&["1"]).await;

    let running = start(app.service().config_text(&file).unwrap()).await;

    app.reaches("ledger", &["done"]).await;
    running.stop().await;
}

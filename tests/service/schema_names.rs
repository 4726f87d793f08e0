//! A release that changes the name of a schema does not leave the old outbox or inbox behind.

use ordered_outbox::service::{ErrorKind, Outbox, Service};
use test_support::program::{self, Ran, TempFile};
use test_support::{Database, Postgres, WithFunction as _};

use crate::fixture::{App, STEP, assert_has, book, refusal, start_and_stop};

const LEFT_INBOX: &str = "shop no longer lists its inbox in schema old";

async fn empty() -> App {
    App::of(Database::unmigrated(Postgres::Latest).await).await
}

async fn schemas(app: &App) -> Vec<String> {
    app.texts("SELECT relnamespace::regnamespace::text FROM pg_class WHERE relname = 'outbox' ORDER BY 1").await
}

async fn refused_migration(service: Service) -> String {
    let error = service.migrate().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Configuration, "{error}");
    error.to_string()
}

fn inbox(schema: &str) -> String {
    format!("[service.shop.inbox.{schema}]\nembedded-handler = true\n")
}

fn run_program(app: &App, file: &str, command: &str) -> Ran {
    let file = TempFile::new(file);
    let program = program::Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", app.database.url());
    program.run(&command.split(' ').collect::<Vec<_>>())
}

#[tokio::test]
async fn a_renamed_inbox_is_not_installed() {
    let app = empty().await;
    start_and_stop(app.service().inbox_schema("old")).await.unwrap();

    assert_has(&refused_migration(app.service().inbox_schema("new")).await, LEFT_INBOX);
    assert_has(&refused_migration(app.service().config_text(&inbox("new")).unwrap()).await, LEFT_INBOX);
    let ran = run_program(&app, &inbox("new"), "migrate");
    assert_has(&ran, LEFT_INBOX);
    assert_has(&ran, "exit 1");

    assert_eq!(schemas(&app).await, ["old"]);
}

#[tokio::test]
async fn a_renamed_outbox_is_not_installed() {
    let app = empty().await;
    let service = |schema| Service::new("shop", app.pool.clone()).outbox(Outbox::in_schema(schema));
    service("old").migrate().await.unwrap();

    assert_has(&refused_migration(service("new")).await, "shop no longer lists its outbox in schema old");
    assert_eq!(schemas(&app).await, ["old"]);
}

#[tokio::test]
async fn an_outbox_that_names_no_service_is_left_behind_only_without_a_backlog() {
    let app = empty().await;
    assert_has(&app.run("migrate --schema=old"), "exit 0");
    app.sql("SELECT old.outbox_enqueue('order', '1', 'Placed', '{}')").await;
    let service = || Service::new("shop", app.pool.clone()).outbox(Outbox::in_schema("new"));
    assert_has(&refused_migration(service()).await, "outbox in schema old");

    app.sql("DELETE FROM old.outbox").await;
    service().migrate().await.unwrap();
}

#[tokio::test]
async fn the_command_protects_an_inbox_that_no_rust_service_handles() {
    let app = empty().await;
    let file = |schema| format!("service.shop.inbox.{schema}.webhook = 'http://127.0.0.1:1'");
    assert_has(&run_program(&app, &file("old"), "migrate"), "exit 0");

    assert_has(&run_program(&app, &file("new"), "migrate"), LEFT_INBOX);
}

#[tokio::test]
async fn the_start_is_refused_if_another_tool_has_installed_the_new_schema() {
    let app = empty().await;
    start_and_stop(app.service().inbox_schema("old")).await.unwrap();
    app.sql(&run_program(&app, &inbox("new"), "migrate --print --service=shop").stdout).await;

    assert_has(&refusal(app.service().inbox_schema("new")).await, LEFT_INBOX);
    assert_has(&run_program(&app, &inbox("new"), "run --drain"), LEFT_INBOX);
}

#[tokio::test]
async fn a_new_name_of_the_service_does_not_hide_its_inbox() {
    let app = empty().await;
    start_and_stop(app.service().inbox_schema("old")).await.unwrap();
    let renamed = Service::new("store", app.pool.clone()).former_name("shop").on(STEP, book);

    assert_has(&refused_migration(renamed).await, "store no longer lists its inbox in schema old");
}

#[tokio::test]
async fn the_release_that_upgrades_cannot_rename_the_inbox_of_a_running_service() {
    let app = empty().await;
    app.install_released_inbox("old").await;
    app.lease_as_released_service("old", "shop").await;

    assert_has(&refused_migration(app.service().inbox_schema("new")).await, LEFT_INBOX);
}

#[tokio::test]
async fn a_second_inbox_is_installed_if_it_is_asked_for_or_both_are_listed() {
    let app = empty().await;
    app.service().inbox_schema("old").migrate().await.unwrap();

    assert_has(&run_program(&app, &(inbox("old") + &inbox("listed")), "migrate --schema=listed"), "exit 0");
    assert_has(&run_program(&app, &inbox("option"), "migrate --another"), "exit 0");
    app.service().config_text(&(inbox("key") + "another = true")).unwrap().migrate().await.unwrap();
    app.service().inbox_schema("method").another_schema().migrate().await.unwrap();

    assert_eq!(schemas(&app).await, ["key", "listed", "method", "old", "option"]);
}

#[tokio::test]
async fn a_schema_that_was_asked_for_once_and_its_predecessor_both_start() {
    let app = empty().await;
    start_and_stop(app.service().inbox_schema("old")).await.unwrap();
    app.service().inbox_schema("new").another_schema().migrate().await.unwrap();

    start_and_stop(app.service().inbox_schema("new")).await.unwrap();
    start_and_stop(app.service().inbox_schema("old")).await.unwrap();
}

#[tokio::test]
async fn a_service_that_has_always_had_two_inboxes_upgrades_both() {
    let app = empty().await;
    for tenant in ["first", "second"] {
        app.install_released_inbox(tenant).await;
    }

    for tenant in ["first", "second"] {
        start_and_stop(app.service().inbox_schema(tenant)).await.unwrap();
    }
}

#[tokio::test]
async fn an_outbox_does_not_count_as_a_former_inbox() {
    let app = empty().await;
    Service::new("shop", app.pool.clone()).outbox(Outbox::new()).migrate().await.unwrap();

    app.service().migrate().await.unwrap();
}

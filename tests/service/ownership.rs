//! An inbox belongs to the service that first runs its functions.

use ordered_outbox::service::Service;
use sqlx::Executor as _;
use test_support::{Database, Postgres, WithFunction as _, eventually};

use crate::fixture::{App, STEP, assert_has, book, refusal, start_and_stop};

fn named(app: &App, name: &str) -> Service {
    Service::new(name, app.pool.clone()).on(STEP, book).inbox_schema("ledger")
}

/// An inbox in `ledger` that billing has handled.
async fn of_billing() -> App {
    let app = App::new().await;
    start_and_stop(named(&app, "billing")).await.unwrap();
    app
}

#[tokio::test]
async fn a_second_service_is_refused_the_default_inbox_and_starts_on_its_own() {
    let app = App::new().await;
    let service = |name| Service::new(name, app.pool.clone()).on(STEP, book);
    start_and_stop(service("billing")).await.unwrap();

    service("mail").migrate().await.unwrap();
    assert_has(&refusal(service("mail")).await, "the inbox in schema inbox belongs to billing");

    start_and_stop(service("mail").inbox_schema("mail")).await.unwrap();
    start_and_stop(service("billing")).await.unwrap();
}

#[tokio::test]
async fn a_migration_alone_takes_no_inbox() {
    let app = App::new().await;
    named(&app, "migration-job").migrate().await.unwrap();

    start_and_stop(named(&app, "billing")).await.unwrap();
}

#[tokio::test]
async fn of_two_first_starts_the_second_waits_and_is_refused() {
    let app = App::new().await;
    let mut first = app.pool.begin().await.unwrap();
    first.execute("SELECT ledger.outbox_admit_service('billing', '{}', false)").await.unwrap();

    let second = tokio::spawn(refusal(named(&app, "mail")));
    let waiting = "SELECT mode FROM pg_locks WHERE relation = 'ledger.outbox_service'::regclass AND NOT granted
                   AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    eventually("the second waits", || async { !app.texts(waiting).await.is_empty() }).await;
    first.commit().await.unwrap();

    assert_has(&second.await.unwrap(), "belongs to billing");
}

#[tokio::test]
async fn a_service_that_shares_on_purpose_starts_beside_the_first() {
    let app = of_billing().await;

    start_and_stop(named(&app, "billing-eu").share_inbox()).await.unwrap();

    start_and_stop(named(&app, "billing")).await.unwrap();
    assert_has(&refusal(named(&app, "mail")).await, "belongs to billing and billing-eu");
}

#[tokio::test]
async fn after_a_rename_the_former_name_is_valid_until_it_is_removed() {
    let app = of_billing().await;
    let renamed = || named(&app, "invoicing").former_name("billing");
    assert_has(&refusal(named(&app, "invoicing")).await, "call `former_name`");

    start_and_stop(renamed()).await.unwrap();
    start_and_stop(named(&app, "billing")).await.unwrap();
    start_and_stop(named(&app, "invoicing")).await.unwrap();

    let removal = app.run("migrate --schema=ledger --remove-service=billing --remove-service=biling");
    assert_has(&removal, "service billing is removed\nservice biling was not recorded here");
    start_and_stop(renamed()).await.unwrap();
    assert_has(&refusal(named(&app, "billing")).await, "belongs to invoicing");
}

#[tokio::test]
async fn a_former_name_gives_no_right_to_anothers_inbox() {
    let app = of_billing().await;

    assert_has(&refusal(named(&app, "mail").former_name("letters")).await, "belongs to billing");
}

#[tokio::test]
async fn an_upgrade_adopts_the_services_that_are_running() {
    let app = App::of(Database::unmigrated(Postgres::Latest).await).await;
    app.install_released_inbox("ledger").await;
    app.lease_as_released_service("ledger", "billing").await;
    app.lease_as_released_service("ledger", "mail").await;

    named(&app, "billing").migrate().await.unwrap();
    app.expire_route_leases("ledger", "true").await;

    assert_has(&refusal(named(&app, "stock")).await, "belongs to billing and mail");
    start_and_stop(named(&app, "mail")).await.unwrap();
    start_and_stop(named(&app, "billing")).await.unwrap();
}

#[tokio::test]
async fn a_released_service_that_starts_after_the_migration_keeps_its_inbox() {
    let app = App::new().await;
    app.lease_as_released_service("ledger", "billing").await;

    assert_has(&refusal(named(&app, "mail")).await, "belongs to billing");
    start_and_stop(named(&app, "billing")).await.unwrap();
}

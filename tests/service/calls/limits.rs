//! Throttling, timeouts, and the share of the pool.

use std::time::Duration;

use ordered_outbox::NewMessage;
use ordered_outbox::service::{Event, EventType, HandlerError, Service};
use sqlx::PgTransaction;
use sqlx::postgres::PgPoolOptions;
use test_support::WithFunction as _;
use test_support::eventually;

use super::fixture::{Bank, CHARGE, LONG, Response, has_entries, has_failed, shop};
use crate::fixture::{App, STEP, assert_has, book, message, start, without_timeouts};

const REFUND: EventType<String> = EventType::new("order", "Refund");
const PAYOUT: EventType<String> = EventType::new("order", "Payout");

/// Each has an aggregate of its own.
fn many(event_type: EventType<String>, count: usize) -> Vec<NewMessage> {
    let of = |nth| event_type.message(format!("{}-{nth}", event_type.name()), &"10".to_owned()).unwrap();
    (0..count).map(of).collect()
}

/// Lets a plain event pass the due calls, which shows that claims have seen those.
async fn let_claims_pass(app: &App) {
    let applied = app.entries().await.len();
    app.steps(&["step"]).await;
    eventually("the step is applied", || async { app.entries().await.len() > applied }).await;
}

// P7
#[tokio::test]
async fn a_throttled_call_pauses_the_first_tries_of_its_type() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Throttled(LONG));
    let running = start(shop(&app, bank.functions())).await;
    app.enqueue(many(CHARGE, 1)).await;
    has_failed(&app, "public", 1).await;

    app.enqueue(many(CHARGE, 20).split_off(1)).await;
    let_claims_pass(&app).await;
    let_claims_pass(&app).await;
    running.stop().await;

    assert_eq!(bank.calls().len(), 1);
    let states = "SELECT DISTINCT concat(status, ' ', attempts) FROM outbox WHERE event_type = 'Charge'";
    assert_eq!(app.texts(states).await, ["pending 0"]);
}

#[tokio::test]
async fn throttled_calls_resume_by_themselves_and_have_started_no_clock() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Throttled(Duration::ZERO));
    let running = start(shop(&app, bank.functions().key_lifetime(CHARGE, Duration::from_millis(1)))).await;
    app.enqueue(many(CHARGE, 5)).await;
    has_failed(&app, "public", 1).await;

    bank.respond(Response::Approved);
    app.reaches("public", &["done"; 5]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_type_has_a_timeout_of_its_own() {
    let app = App::new().await;
    let functions = Bank::responding(Response::Hanging).functions().call_timeout(CHARGE, Duration::from_millis(50));
    let running = start(shop(&app, functions)).await;

    app.enqueue([message(CHARGE, "10")]).await;
    has_failed(&app, "public", 1).await;
    running.stop().await;

    assert_has(&app.texts("SELECT error FROM outbox_failure").await[0], "within the call's timeout of 50ms");
}

// P6
#[tokio::test]
async fn the_lease_of_a_long_call_covers_both_steps() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Hanging);
    let functions = bank.functions().call_timeout(CHARGE, Duration::from_mins(20));
    let service = Service::new("shop", app.pool.clone()).handle_own("order").functions(functions);
    service.migrate().await.unwrap();
    let running = tokio::spawn(service.run(std::future::pending::<()>()));

    app.enqueue([message(CHARGE, "10")]).await;
    bank.has_calls(1).await;
    let covers_both = "SELECT (lease_until > first_tried_at + interval '20 minutes 10 seconds')::text FROM outbox";
    assert_eq!(app.texts(covers_both).await, ["true"]);
    running.abort();
}

#[tokio::test]
async fn second_steps_that_wait_for_a_lock_leave_connections_to_others() {
    async fn wait(_: &Bank, _: Event<String>, _: String, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        sqlx::query("SELECT pg_advisory_xact_lock_shared(7)").execute(&mut **tx).await?;
        Ok(())
    }

    let app = App::new().await;
    let mut lock = app.pool.begin().await.unwrap();
    sqlx::query("SELECT pg_advisory_xact_lock(7)").execute(&mut *lock).await.unwrap();

    let bank = Bank::responding(Response::Approved);
    let functions = bank.functions().on_remote(REFUND, Bank::call, wait).on_remote(PAYOUT, Bank::call, wait);
    let pool = PgPoolOptions::new().max_connections(10).connect_lazy(app.database.url()).unwrap();
    let service = Service::new("shop", pool).handle_own("order").on(STEP, book).functions(functions);
    let running = start(service.configure(without_timeouts)).await;

    app.enqueue([many(REFUND, 15), many(PAYOUT, 15)].concat()).await;
    let waiting = "SELECT '' FROM pg_locks WHERE locktype = 'advisory' AND NOT granted
                   AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    eventually("their share is full", || async { app.texts(waiting).await.len() == 7 }).await;

    app.enqueue([message(STEP, "step"), message(CHARGE, "10")]).await;
    eventually("both are applied", || async { app.entries().await.len() == 2 }).await;

    lock.rollback().await.unwrap();
    app.reaches("public", &["done"; 32]).await;
    running.stop().await;
}

#[tokio::test]
async fn no_call_starts_while_a_result_has_waited_a_second_for_a_connection() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Approved);
    let options = PgPoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(3));
    let pool = options.connect_lazy(app.database.url()).unwrap();
    let service = Service::new("shop", pool.clone()).handle_own("order");
    let running = start(service.functions(bank.functions()).configure(without_timeouts)).await;
    let taken = pool.acquire().await.unwrap();

    app.enqueue([message(CHARGE, "10")]).await;
    bank.has_calls(1).await;
    assert!(matches!(pool.acquire().await, Err(sqlx::Error::PoolTimedOut)));

    app.enqueue(many(CHARGE, 1)).await;
    let released = "SELECT status FROM outbox WHERE lease_version > 0 AND first_tried_at IS NULL";
    eventually("the next one is released", || async { app.texts(released).await == ["pending"] }).await;
    assert_eq!(bank.calls().len(), 1);

    drop(taken);
    has_entries(&app, &["10 as txn-1", "10 as txn-2"]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_late_commit_is_found_beside_a_deep_backlog() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Hanging);
    let service = shop(&app, bank.functions().concurrency(CHARGE, 2));
    service.migrate().await.unwrap();
    app.sql(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, available_at)
         SELECT 'order', 'order-' || n, 'Charge', '\"10\"', now() - interval '1 hour' FROM generate_series(1, 25000) AS n",
    )
    .await;
    let running = tokio::spawn(service.run(std::future::pending::<()>()));
    bank.has_calls(2).await;

    let mut late = app.pool.begin().await.unwrap();
    let step = STEP.message("late", &"late".to_owned()).unwrap();
    ordered_outbox::service::Outbox::new().enqueue(&mut late, step).await.unwrap();
    let_claims_pass(&app).await;
    late.commit().await.unwrap();

    has_entries(&app, &["step", "late"]).await;
    running.abort();
}

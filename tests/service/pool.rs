//! Functions share their pool with an ordinary application.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use ordered_outbox::handler::{self, Handler};
use ordered_outbox::publisher::Destination;
use ordered_outbox::service::{Event, HandlerError, Service};
use ordered_outbox::{Publisher as _, internals};
use sqlx::postgres::PgPoolOptions;
use sqlx::{Executor as _, PgConnection, PgPool, PgTransaction};
use test_support::{WithFunction as _, eventually, request, seed};
use tokio_util::sync::CancellationToken;

use crate::fixture::{App, BILLED, STEP, book, message, start, without_timeouts};

async fn resetting_pool(app: &App) -> PgPool {
    let options = PgPoolOptions::new()
        .max_connections(2)
        .after_release(|connection, _| Box::pin(async move { connection.execute("RESET ALL").await.map(|_| true) }));
    options.connect(app.database.url()).await.unwrap()
}

/// Books the tenant that its session has, and then sets one.
async fn leave_a_tenant(tx: &mut PgConnection) -> Result<(), HandlerError> {
    tx.execute("INSERT INTO entries (value) VALUES (concat('tenant:', current_setting('shop.tenant', true)))").await?;
    tx.execute("SET shop.tenant = 'acme'").await?;
    Ok(())
}

#[tokio::test]
async fn the_pools_hooks_run_between_any_two_calls_of_a_service() {
    let app = App::new().await;
    let function = async |_: Event<String>, tx: &mut PgTransaction<'_>| leave_a_tenant(tx).await;
    let service = Service::new("shop", resetting_pool(&app).await).handle_own("order").on(STEP, function);
    service.migrate().await.unwrap();
    app.steps(&["step"; 100]).await;

    let running = start(service).await;
    app.reaches("public", &["done"; 100]).await;
    running.stop().await;

    assert_eq!(app.entries().await, ["tenant:"; 100]);
}

#[tokio::test]
async fn a_handler_shares_nothing_between_calls_by_default() {
    let app = App::new().await;
    let store = app.database.store().await;
    seed(&store, &[("a", "e"), ("b", "e")]).await;
    let messages = internals::claim(&store, &request("test", 2)).await.unwrap().messages;
    let function = async |_: handler::Event, tx: &mut PgConnection| leave_a_tenant(tx).await;
    let handler = Handler::new(resetting_pool(&app).await, &store, Duration::from_secs(10), function).await.unwrap();
    let destination = Destination::new("handler");

    handler.publish(&destination, &messages).await;

    assert_eq!(app.entries().await, ["tenant:"; 2]);
    assert_eq!((handler.limits(&destination).entries, handler.accepts_runs(&destination)), (1, false));
}

#[tokio::test]
async fn a_leaked_savepoint_is_a_failure_and_closes_its_connection() {
    let app = App::new().await;
    let store = app.database.store().await;
    seed(&store, &[("a", "e")]).await;
    let messages = internals::claim(&store, &request("test", 1)).await.unwrap().messages;
    let function = async |_: handler::Event, tx: &mut PgConnection| {
        leave_a_tenant(tx).await?;
        std::mem::forget(sqlx::Connection::begin(tx).await?);
        Ok(())
    };
    let pool = PgPoolOptions::new().max_connections(1).connect(app.database.url()).await.unwrap();
    let handler = Handler::new(pool.clone(), &store, Duration::from_secs(10), function).await.unwrap();

    let outcomes = handler.publish(&Destination::new("handler"), &messages).await;

    assert!(format!("{outcomes:?}").contains("left a savepoint open"), "{outcomes:?}");
    let entries: i64 = sqlx::query_scalar("SELECT count(*) FROM entries").fetch_one(&pool).await.unwrap();
    assert_eq!(entries, 0);
}

#[tokio::test]
async fn a_function_can_switch_to_a_role_without_access_to_the_inbox() {
    let app = App::new().await;
    app.sql("REVOKE ALL ON SCHEMA ledger FROM PUBLIC").await;
    let function = async |event: Event<String>, tx: &mut PgTransaction<'_>| {
        tx.execute("SET LOCAL ROLE pg_signal_backend").await?;
        book(event, tx).await
    };
    let service = Service::new("shop", app.pool.clone()).inbox_schema("ledger").send_to("inbox:ledger");
    let running = start(service.on(STEP, function)).await;

    app.steps(&["1", "2"]).await;
    app.reaches("ledger", &["done"; 2]).await;
    running.stop().await;

    assert_eq!(app.entries().await, ["1", "2"]);
}

#[tokio::test]
async fn connections_that_were_opened_to_a_standby_are_replaced_at_once() {
    let app = App::new().await;
    let leads_to_standby = Arc::new(AtomicBool::new(true));
    let is_standby = Arc::clone(&leads_to_standby);
    let options = PgPoolOptions::new().max_connections(5).min_connections(5).after_connect(move |connection, _| {
        let setting = if is_standby.load(SeqCst) { "SET default_transaction_read_only = on" } else { "SELECT" };
        Box::pin(async move { connection.execute(setting).await.map(drop) })
    });
    let pool = options.connect(app.database.url()).await.unwrap();
    eventually("the pool is full", || async { pool.num_idle() == 5 }).await;
    leads_to_standby.store(false, SeqCst);

    let running =
        start(Service::new("shop", pool).handle_own("order").on(STEP, book).configure(without_timeouts)).await;
    app.steps(&["1"]).await;
    app.reaches("public", &["done"]).await;
    running.stop().await;

    assert_eq!(app.texts("SELECT lease_version::text FROM outbox").await, ["1"], "its first try applies it");
}

#[tokio::test]
async fn retries_that_hang_leave_a_connection_to_the_application() {
    let app = App::new().await;
    let pool = PgPoolOptions::new().max_connections(5).connect(app.database.url()).await.unwrap();
    let provider_hangs = CancellationToken::new();
    let provider_recovers = CancellationToken::new();
    let hanging = Arc::new(AtomicUsize::new(0));
    let (hangs, recovers, calls) = (provider_hangs.clone(), provider_recovers.clone(), Arc::clone(&hanging));
    let charge = async move |_: Event<String>, _: &mut PgTransaction<'_>| {
        if !hangs.is_cancelled() {
            return Err(HandlerError::deferred("the provider is down", Duration::ZERO));
        }
        calls.fetch_add(1, SeqCst);
        recovers.cancelled().await;
        Ok(())
    };
    let service = Service::new("shop", pool.clone())
        .handle_own("order")
        .handle_own("invoice")
        .on(STEP, book)
        .on(BILLED, charge)
        .min_concurrency(16)
        .configure(without_timeouts);
    let running = start(service).await;

    app.enqueue((0..20).map(|nth| BILLED.message(format!("invoice-{nth}"), &String::new()).unwrap())).await;
    let deferred = "SELECT status FROM outbox WHERE error_code = 'deferred'";
    eventually("each was tried", || async { app.texts(deferred).await.len() == 20 }).await;
    provider_hangs.cancel();
    eventually("retries hang", || async { hanging.load(SeqCst) >= 4 }).await;

    app.enqueue([message(STEP, "healthy")]).await;
    eventually("the healthy event is applied", || async { app.entries().await == ["healthy"] }).await;
    pool.execute("SELECT").await.unwrap();
    assert_eq!(hanging.load(SeqCst), 4);

    provider_recovers.cancel();
    app.reaches("public", &["done"; 21]).await;
    running.stop().await;
}

// The program blocks its thread, and the service must report meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn the_status_says_that_the_pool_is_full() {
    let app = App::new().await;
    let pool = PgPoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(2));
    let pool = pool.connect_lazy(app.database.url()).unwrap();
    let finish = CancellationToken::new();
    let finished = finish.clone();
    let function = async move |_: Event<String>, _: &mut PgTransaction<'_>| {
        finished.cancelled().await;
        Ok(())
    };
    let service = Service::new("shop", pool).handle_own("order").on(STEP, function).configure(without_timeouts);
    let running = start(service).await;

    app.enqueue(["a", "b", "c"].map(|aggregate| STEP.message(aggregate, &String::new()).unwrap())).await;
    let names_the_pool = || async { app.run("status").stdout.contains("the handler's pool was full") };
    eventually("the status names the full pool", names_the_pool).await;

    finish.cancel();
    running.stop().await;
}

#[tokio::test]
async fn a_healthy_event_passes_claimed_ones_whose_calls_time_out() {
    let app = App::new().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let hang = async move |_: Event<String>, _: &mut PgTransaction<'_>| {
        counter.fetch_add(1, SeqCst);
        std::future::pending().await
    };
    let service = app.service().handle_own("order").handle_own("invoice").on(BILLED, hang).configure(|config| {
        config.publish_timeout = Duration::from_secs(3);
        config.lease = Duration::from_mins(15);
    });
    let running = start(service).await;

    // After quick calls, all of the hanging events are claimed at once.
    app.steps(&["quick"; 20]).await;
    app.reaches("public", &["done"; 20]).await;
    app.enqueue((0..100).map(|nth| BILLED.message(format!("invoice-{nth}"), &String::new()).unwrap())).await;
    eventually("calls hang", || async { calls.load(SeqCst) > 0 }).await;

    app.steps(&["healthy"]).await;
    eventually("the healthy event is applied", || async { app.entries().await.len() == 21 }).await;
    assert!(calls.load(SeqCst) < 100);
    running.stop().await;
}

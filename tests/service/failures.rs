//! Whose failure it is: that of the service's database (P7), of another system, or of the function.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use futures::FutureExt as _;
use ordered_outbox::handler::{self, Handler};
use ordered_outbox::publisher::Destination;
use ordered_outbox::service::{Event, FailureKind, Functions, HandlerError, Service};
use ordered_outbox::{DispatcherConfig, Outcome, Publisher as _, internals};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection, PgTransaction};
use test_support::{WithFunction as _, eventually, request, seed};
use tokio::sync::Barrier;

use crate::fixture::{App, BILLED, STEP, assert_has, book, message, start, without_timeouts};

/// A URL on loopback where nothing listens.
const DATABASE_THAT_IS_DOWN: &str = "postgres://rates@127.0.0.1:1/rates";

type Classifier = fn(anyhow::Error) -> HandlerError;

const RETRY: Classifier = HandlerError::from;
const PERMANENT: Classifier = HandlerError::permanent;
const DEFER: Classifier = |error| HandlerError::deferred(error, Duration::from_hours(1));

/// Fails as this text says. Unless it is a keyword, it is a statement.
async fn fail(how: &str, tx: &mut PgConnection) -> sqlx::Result<()> {
    match how {
        "second database" => PgConnection::connect(DATABASE_THAT_IS_DOWN).await.map(drop),
        "second pool" => Err(sqlx::Error::PoolTimedOut),
        "missing bind" => sqlx::query("SELECT $1::int").execute(tx).await.map(drop),
        statement => tx.execute(AssertSqlSafe(statement)).await.map(drop),
    }
}

/// The outcome of a function that fails like this, and wraps the error as a source.
async fn outcome_of(how: &'static str, classify: Classifier) -> Outcome {
    let app = App::new().await;
    let store = app.database.store().await;
    seed(&store, &[("a", "e")]).await;
    let messages = internals::claim(&store, &request("test", 1)).await.unwrap().messages;
    let function = async move |_: handler::Event, tx: &mut PgConnection| {
        fail(how, tx).await.map_err(|error| classify(anyhow::Error::new(error).context("load the rate")))
    };

    let handler = Handler::new(app.pool.clone(), &store, Duration::from_mins(5), function).await.unwrap();
    handler.publish(&Destination::new("handler"), &messages).await.remove(0)
}

async fn classes_of(how: &'static str) -> [&'static str; 3] {
    let mut classes = Vec::new();
    for classify in [RETRY, PERMANENT, DEFER] {
        classes.push(outcome_of(how, classify).await.class());
    }
    classes.try_into().unwrap()
}

// P7
#[tokio::test]
async fn a_lost_connection_is_an_outage_however_it_is_classified() {
    assert_eq!(classes_of("SELECT pg_terminate_backend(pg_backend_pid())").await, ["unavailable"; 3]);
}

// P7
#[tokio::test]
async fn a_read_only_server_spends_no_attempt_however_it_is_classified() {
    let write = "SET TRANSACTION READ ONLY; INSERT INTO entries (value) VALUES ('x')";
    assert_eq!(classes_of(write).await, ["unavailable", "unavailable", "defer"]);
}

// P7
#[tokio::test]
async fn a_full_disk_spends_no_attempt_however_it_is_classified() {
    let write = "DO $$ BEGIN RAISE disk_full; END $$";
    assert_eq!(classes_of(write).await, ["unavailable", "unavailable", "defer"]);
}

#[tokio::test]
async fn another_database_that_is_down_is_the_functions_error_and_never_permanent() {
    assert_eq!(classes_of("second database").await, ["backoff", "backoff", "defer"]);
}

#[tokio::test]
async fn a_deferral_for_a_pool_without_connections_stays_one() {
    assert_eq!(classes_of("second pool").await, ["unavailable", "unavailable", "defer"]);
    assert_eq!(DEFER(sqlx::Error::PoolTimedOut.into()).kind(), FailureKind::Deferred);
}

#[tokio::test]
async fn a_missing_bind_is_the_functions_error() {
    let Outcome::Backoff { error } = outcome_of("missing bind", RETRY).await else { panic!("another outcome") };
    assert!(error.starts_with("the function returned an error"), "{error}");
    assert_has(&error, "bind message supplies 0 parameters");
}

#[tokio::test]
async fn events_that_defer_for_another_database_spend_no_attempts_beside_healthy_ones() {
    let app = App::new().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let look_up = async move |_: Event<String>, tx: &mut PgTransaction<'_>| {
        counter.fetch_add(1, SeqCst);
        fail("second database", tx).await.map_err(|error| HandlerError::deferred(error, Duration::ZERO))
    };
    let service = app.service().handle_own("order").handle_own("invoice").on(BILLED, look_up);
    let running = start(service.configure(without_timeouts)).await;

    app.enqueue((0..5).map(|nth| BILLED.message(format!("invoice-{nth}"), &String::new()).unwrap())).await;
    for round in 1..=4 {
        eventually("all are tried again", || async { calls.load(SeqCst) >= 5 * round }).await;
        app.steps(&["healthy"]).await;
        eventually("the healthy event is applied", || async { app.entries().await.len() == round }).await;
    }
    running.stop().await;

    let states = "SELECT concat_ws(' ', status, error_code, attempts) FROM outbox WHERE aggregate_type = 'invoice'";
    assert_eq!(app.texts(states).await, ["pending deferred 0"; 5]);
}

/// The limit with which a dispatcher starts.
const INITIAL_LIMIT: usize = 4;

async fn enqueue_a_full_round(app: &App) {
    app.enqueue((0..INITIAL_LIMIT).map(|nth| STEP.message(nth.to_string(), &String::new()).unwrap())).await;
}

/// Runs functions that fill their pool, and then each ask it for a second connection.
async fn assert_second_connections_lower_the_limit(acquire_timeout: Duration, call_timeout: Duration) {
    let app = App::new().await;
    let options = PgPoolOptions::new().max_connections(INITIAL_LIMIT as u32).acquire_timeout(acquire_timeout);
    let pool = options.connect(app.database.url()).await.unwrap();
    let (same_pool, all_called) = (pool.clone(), Arc::new(Barrier::new(INITIAL_LIMIT)));
    let function = async move |_: Event<String>, _: &mut PgTransaction<'_>| {
        all_called.wait().await;
        same_pool.acquire().await?;
        std::future::pending().await
    };
    let service = Service::new("shop", pool).handle_own("order").on(STEP, function);
    let service = service.configure(move |config| config.publish_timeout = call_timeout);
    service.migrate().await.unwrap();
    enqueue_a_full_round(&app).await;

    let (log, _logging) = crate::log::Log::start();
    tokio::select! {
        ended = service.run(std::future::pending::<()>()) => panic!("{ended:?}"),
        () = eventually("the limit falls", || async { log.text().contains("the handler is overloaded") }) => {}
    }
}

#[tokio::test]
async fn a_second_connection_lowers_the_limit_if_its_own_wait_ends_first() {
    assert_second_connections_lower_the_limit(Duration::from_secs(3), Duration::from_secs(30)).await;
}

#[tokio::test]
async fn a_second_connection_lowers_the_limit_if_our_timeout_ends_first() {
    assert_second_connections_lower_the_limit(Duration::from_mins(5), Duration::from_secs(4)).await;
}

#[tokio::test]
async fn errors_that_take_long_leave_the_limit_alone() {
    let app = App::new().await;
    let all_called = Arc::new(Barrier::new(INITIAL_LIMIT));
    let calls = Arc::new(AtomicUsize::new(0));
    let function = async move |_: Event<String>, _: &mut PgTransaction<'_>| {
        // The retries pass.
        if calls.fetch_add(1, SeqCst) >= INITIAL_LIMIT {
            return Ok(());
        }
        all_called.wait().await;
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        Err("the provider has failed".into())
    };
    let service = Service::new("shop", app.pool.clone()).handle_own("order").on(STEP, function);
    service.migrate().await.unwrap();
    enqueue_a_full_round(&app).await;

    let (log, _logging) = crate::log::Log::start();
    let running = start(service.configure(without_timeouts)).await;
    app.reaches("public", &["done"; INITIAL_LIMIT]).await;
    running.stop().await;

    assert_has(&log.text(), "the handler failed");
    assert!(!log.text().contains("the handler is overloaded"), "{}", log.text());
}

/// Loses its transaction as the first word of the payload says, books the payload, and ends as the rest says.
async fn lose_transaction((): &(), event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    let (loss, ending) = event.payload.split_once(' ').unwrap();
    match loss {
        "cancel" => assert!(tx.begin().now_or_never().is_none()),
        _ => _ = tx.execute("ROLLBACK").await?,
    }

    sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(&event.payload).execute(&mut **tx).await?;
    match ending {
        "and fail" => Err("no account".into()),
        "and fail in SQL" => Ok(tx.execute("SELECT 1 / 0").await.map(drop)?),
        "and fail like an outage" => Err(sqlx::Error::PoolTimedOut.into()),
        "and defer" => Err(HandlerError::deferred("not yet", Duration::ZERO)),
        "and panic" => panic!("a bug"),
        "and hang" => std::future::pending().await,
        "and hang in SQL" => Ok(tx.execute("SELECT pg_sleep(20)").await.map(drop)?),
        "and hang in a savepoint" => {
            let _savepoint = tx.begin().await?;
            std::future::pending().await
        }
        "and begin" => Ok(tx.execute("BEGIN").await.map(drop)?),
        _ => Ok(()),
    }
}

fn losing_service(app: &App) -> Service {
    let functions = Functions::new(()).on(STEP, lose_transaction);
    Service::new("shop", app.pool.clone()).handle_own("order").functions(functions).configure(without_timeouts)
}

// P10
#[tokio::test]
async fn a_function_whose_transaction_has_ended_is_a_gate_at_once_whatever_it_returns() {
    let endings = ["succeed", "fail", "fail in SQL", "fail like an outage", "defer", "panic", "begin"];
    let mut payloads = Vec::new();
    for loss in ["cancel", "rollback"] {
        payloads.extend(endings.map(|ending| format!("{loss} and {ending}")));
    }
    payloads.sort();
    let app = App::new().await;
    let running = start(losing_service(&app)).await;

    app.enqueue(payloads.iter().map(|payload| STEP.message(payload.replace(' ', "-"), payload).unwrap())).await;
    app.reaches("public", &["dead"; 14]).await;
    running.stop().await;

    assert_eq!(app.texts("SELECT value FROM entries ORDER BY value COLLATE \"C\"").await, payloads);
    let gates = app.run("blocked --dead --json").json();
    let kinds: Vec<_> = gates["blocked"].as_array().unwrap().iter().map(|gate| &gate["kind"]).collect();
    assert_eq!(kinds, ["TransactionEnded"; 14]);
}

// P10
#[tokio::test]
async fn an_ended_transaction_is_noticed_between_two_calls_on_one_connection() {
    let app = App::new().await;
    let functions = Functions::new(()).on(BILLED, lose_transaction);
    let service = app.service().handle_own("order").handle_own("invoice").functions(functions).batching(true);
    service.migrate().await.unwrap();
    app.steps(&["before"; 30]).await;
    app.enqueue([message(BILLED, "cancel and succeed"), message(STEP, "behind")]).await;

    let running = start(service.configure(without_timeouts)).await;
    app.reaches("public", &[&["done"; 30][..], &["dead", "pending"]].concat()).await;
    running.stop().await;

    assert_eq!(app.entries().await[30..], ["cancel and succeed"]);
}

#[tokio::test]
async fn the_retry_of_an_ended_transaction_is_refused_unless_it_names_that_kind() {
    let app = App::new().await;
    let running = start(losing_service(&app)).await;
    let id = app.steps(&["cancel and fail"]).await[0];
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    let shown = app.run(&format!("show row:{id}"));
    assert_has(&shown, "some of the function's writes may have committed");
    assert_has(&shown, "no account");

    for target in [&format!("row:{id}"), "--aggregate-type=order --yes"] {
        assert_has(&app.run(&format!("retry {target}")), "repeats any write that has committed");
    }
    assert_eq!(app.texts("SELECT status FROM outbox").await, ["dead"]);
    assert_has(&app.run(&format!("retry row:{id} --override=TransactionEnded --reason=checked")), "exit 0");
}

fn with_a_short_timeout(config: &mut DispatcherConfig) {
    config.publish_timeout = Duration::from_secs(2);
}

// P10
#[tokio::test]
async fn a_function_that_times_out_after_its_transaction_has_ended_is_a_gate() {
    for payload in
        ["cancel and hang", "rollback and hang", "rollback and hang in SQL", "cancel and hang in a savepoint"]
    {
        let app = App::new().await;
        let running = start(losing_service(&app).configure(with_a_short_timeout)).await;

        app.steps(&[payload]).await;
        app.reaches("public", &["dead"]).await;
        running.stop().await;

        assert_eq!(app.entries().await, [payload]);
        assert_eq!(app.run("blocked --dead --json").json()["blocked"][0]["kind"], "TransactionEnded", "{payload}");
    }
}

// P10
#[tokio::test]
async fn a_second_step_that_times_out_after_its_transaction_has_ended_is_a_gate() {
    async fn call((): &(), _: &Event<String>) -> Result<(), HandlerError> {
        Ok(())
    }
    async fn record(state: &(), event: Event<String>, (): (), tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        lose_transaction(state, event, tx).await
    }

    let app = App::new().await;
    let functions = Functions::new(()).on_remote(STEP, call, record);
    let service = Service::new("shop", app.pool.clone()).handle_own("order").functions(functions);
    let running = start(service.configure(with_a_short_timeout)).await;

    app.steps(&["cancel and hang"]).await;
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_eq!(app.entries().await, ["cancel and hang"]);
    assert_eq!(app.run("blocked --dead --json").json()["blocked"][0]["kind"], "TransactionEnded");
}

// P7
#[tokio::test]
async fn a_timeout_is_retried_if_the_function_has_written_nothing() {
    /// Runs the payload, ignores its error, and hangs.
    async fn hang((): &(), event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        let _ignored = tx.execute(AssertSqlSafe(event.payload)).await;
        std::future::pending().await
    }

    for sql in ["SELECT 1", "SELECT pg_sleep(20)", "SELECT 1 / 0", "SELECT pg_terminate_backend(pg_backend_pid())"] {
        let app = App::new().await;
        let functions = Functions::new(()).on(STEP, hang);
        let service = Service::new("shop", app.pool.clone()).handle_own("order").functions(functions);
        let running = start(service.configure(with_a_short_timeout)).await;

        app.enqueue([STEP.message("order-1", &sql.to_owned()).unwrap()]).await;
        let errors = || app.texts("SELECT error FROM outbox_failure");
        eventually("it has failed", || async { !errors().await.is_empty() }).await;

        assert_has(&errors().await[0], "no response within the publish timeout of 2s");
        running.stop().await;
    }
}

#[tokio::test]
async fn a_savepoint_that_is_rolled_back_ends_no_transaction() {
    let app = App::new().await;
    let function = async |event: Event<String>, tx: &mut PgTransaction<'_>| {
        tx.begin().await?.rollback().await?;
        book(event, tx).await
    };
    let running = start(Service::new("shop", app.pool.clone()).handle_own("order").on(STEP, function)).await;

    app.steps(&["1"]).await;
    app.reaches("public", &["done"]).await;
    running.stop().await;
}

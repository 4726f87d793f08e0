//! Functions with the application's own state, transaction type and errors.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use chrono::{DateTime, Utc};
use ordered_outbox::service::{Event, FailureKind, Functions, HandlerError, Outbox, Service};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, PgTransaction};
use test_support::WithFunction as _;

use crate::fixture::{App, BILLED, STEP, book, message, start};

#[derive(Debug, thiserror::Error)]
enum AppError {
    #[error("the provider is down")]
    ProviderDown,
    #[error("the account is closed")]
    AccountClosed,
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}

fn classify(error: AppError) -> HandlerError {
    match error {
        AppError::ProviderDown => HandlerError::deferred(error, Duration::from_secs(15)),
        AppError::AccountClosed => HandlerError::permanent(error),
        AppError::Database(_) | AppError::Other(_) => error.into(),
    }
}

/// A repository, which writes and enqueues.
async fn save(tx: &mut PgTransaction<'_>, value: &str) -> anyhow::Result<()> {
    sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(value).execute(&mut **tx).await?;
    Outbox::new().enqueue(tx, message(BILLED, value)).await?;
    Ok(())
}

#[derive(Default)]
struct Ledger {
    seen: Mutex<Vec<Event<String>>>,
}

impl Ledger {
    async fn book(&self, event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), AppError> {
        self.seen.lock().unwrap().push(event.clone());
        save(tx, &event.payload).await?;
        match event.payload.as_str() {
            "down" => Err(AppError::ProviderDown),
            "closed" => Err(AppError::AccountClosed),
            "bug" => Err(anyhow::anyhow!("a bug").into()),
            _ => Ok(()),
        }
    }
}

fn ledger(app: &App, state: impl Into<Arc<Ledger>>) -> Service {
    Service::new("shop", app.pool.clone()).functions(Functions::with_classifier(state, classify).on(STEP, Ledger::book))
}

#[tokio::test]
async fn a_repositorys_write_and_its_message_commit_with_the_event() {
    let app = App::new().await;
    let running = start(ledger(&app, Ledger::default()).handle_own("order").route("invoice", "inbox:ledger")).await;

    app.steps(&["1", "2"]).await;
    app.reaches("ledger", &["pending"; 2]).await;
    running.stop().await;

    assert_eq!(app.entries().await, ["1", "2"]);
    assert_eq!(app.texts("SELECT payload #>> '{}' FROM ledger.outbox ORDER BY id").await, [r#""1""#, r#""2""#]);
}

#[tokio::test]
async fn the_classifier_decides_what_each_error_means() {
    let app = App::new().await;
    let test = ledger(&app, Ledger::default()).test().await.unwrap();

    for (payload, expected) in
        [("down", FailureKind::Deferred), ("closed", FailureKind::Permanent), ("bug", FailureKind::Retryable)]
    {
        // An aggregate of its own, since each stays unapplied.
        let error = test.deliver(STEP, payload, &payload.to_owned()).await.unwrap_err();
        assert_eq!(error.kind(), expected, "{payload}");
        assert!(error.downcast_ref::<AppError>().is_some());
    }
    assert_eq!((app.entries().await, test.enqueued_types().await.unwrap()), (vec![], vec![]));
}

/// As in axum's examples, whose blanket `From` rules out `std::error::Error`.
struct Opaque(anyhow::Error);

#[tokio::test]
async fn functions_of_every_form_share_a_service() {
    async fn refuse(reason: &String, _: Event<String>, _: &mut PgTransaction<'_>) -> Result<(), Opaque> {
        Err(Opaque(anyhow::anyhow!("{reason}")))
    }
    let app = App::new().await;
    let classify = |Opaque(error)| HandlerError::permanent(error);
    let functions = Functions::with_classifier("refused".to_owned(), classify).on(BILLED, refuse);
    let test = app.service().functions(functions).test().await.unwrap();

    test.deliver(STEP, "a", &"1".to_owned()).await.unwrap();
    let error = test.deliver(BILLED, "a", &"2".to_owned()).await.unwrap_err();

    assert_eq!((app.entries().await, error.to_string()), (vec!["1".to_owned()], "refused".to_owned()));
}

#[tokio::test]
#[should_panic(expected = "Step has a function already")]
async fn a_second_function_for_a_type_panics_across_sets() {
    let pool = PgPoolOptions::new().connect_lazy("postgres://127.0.0.1:1").unwrap();
    let functions = Functions::new(Ledger::default()).on(STEP, Ledger::book);
    let _ = Service::new("shop", pool).on(STEP, book).functions(functions);
}

#[tokio::test]
async fn what_a_repository_enqueues_has_the_events_cause_and_trace() {
    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let app = App::new().await;
    let test = ledger(&app, Ledger::default()).test().await.unwrap();

    test.deliver_message(message(STEP, "1").header("traceparent", TRACE)).await.unwrap();
    let mut outside = app.pool.begin().await.unwrap();
    save(&mut outside, "2").await.unwrap();
    outside.commit().await.unwrap();

    let enqueued = test.enqueued(BILLED).await.unwrap();
    let origins: Vec<_> = enqueued.iter().map(|it| (it.cause.is_some(), it.traceparent.as_deref())).collect();
    assert_eq!(origins, [(true, Some(TRACE)), (false, None)]);
}

/// The same error of sqlx in each usual wrapper.
async fn wrapped(error: impl AsyncFn() -> sqlx::Error) -> [HandlerError; 5] {
    [
        error().await.into(),
        anyhow::Error::new(error().await).into(),
        Err::<(), _>(error().await).context("load the order").unwrap_err().into(),
        AppError::Database(error().await).into(),
        AppError::Other(error().await.into()).into(),
    ]
}

async fn server_error(app: &App, code: &str) -> sqlx::Error {
    let raise = format!("DO $$ BEGIN RAISE EXCEPTION 'refused' USING ERRCODE = '{code}'; END $$");
    app.pool.execute(AssertSqlSafe(raise)).await.unwrap_err()
}

// P7
#[tokio::test]
async fn an_outage_is_recognized_in_any_wrapper() {
    let app = App::new().await;
    let errors = [
        wrapped(async || sqlx::Error::PoolTimedOut).await,
        wrapped(async || sqlx::Error::PoolClosed).await,
        wrapped(async || sqlx::Error::Io(std::io::ErrorKind::ConnectionReset.into())).await,
        wrapped(async || server_error(&app, "53300").await).await,
    ];

    assert_eq!(errors.map(|forms| forms.map(|error| error.kind())), [[FailureKind::Outage; 5]; 4]);
}

#[tokio::test]
async fn no_other_error_is_an_outage() {
    let app = App::new().await;
    let mut errors = Vec::from(wrapped(async || server_error(&app, "23505").await).await);
    errors.extend(wrapped(async || sqlx::Error::RowNotFound).await);
    errors.push(anyhow::Error::new(std::io::Error::other("reset")).context("call the provider").into());
    errors.push(format!("the provider says: {}", sqlx::Error::PoolTimedOut).into());

    assert_eq!(errors.iter().map(HandlerError::kind).collect::<Vec<_>>(), [FailureKind::Retryable; 12]);
}

#[tokio::test]
async fn a_wrapped_error_of_the_server_is_shown_once() {
    let app = App::new().await;
    let texts = wrapped(async || server_error(&app, "23505").await).await.map(|error| error.to_string());
    assert_eq!(texts, ["refused", "refused", "load the order: refused", "refused", "refused"]);
}

#[tokio::test]
async fn an_event_has_the_producers_time_and_the_time_since_its_first_try_here() {
    let app = App::new().await;
    let state = Arc::new(Ledger::default());
    app.steps(&["1", "2"]).await;
    app.sql("UPDATE outbox SET created_at = '2020-01-31 08:00Z', first_tried_at = now() - interval '1 day'").await;
    let sender = start(Service::new("orders", app.pool.clone()).route("order", "inbox:ledger")).await;
    app.reaches("ledger", &["pending"; 2]).await;
    sender.stop().await;
    app.sql("UPDATE ledger.outbox SET first_tried_at = now() - interval '1 hour' WHERE payload #>> '{}' = '\"1\"'")
        .await;

    let running = start(ledger(&app, Arc::clone(&state)).inbox_schema("ledger")).await;
    app.reaches("ledger", &["done"; 2]).await;
    running.stop().await;

    let enqueued_at: DateTime<Utc> = "2020-01-31T08:00:00Z".parse().unwrap();
    let seen = state.seen.lock().unwrap();
    let times: Vec<_> = seen.iter().map(|it| (it.enqueued_at(), it.since_first_try().as_secs() / 3600)).collect();
    assert_eq!(times, [(enqueued_at, 1), (enqueued_at, 0)]);
}

#[tokio::test]
async fn a_test_can_deliver_a_late_retry() {
    let app = App::new().await;
    let state = Arc::new(Ledger::default());
    let test = ledger(&app, Arc::clone(&state)).test().await.unwrap().since_first_try(Duration::from_hours(2));

    test.deliver(STEP, "a", &"1".to_owned()).await.unwrap();

    let effect = test.enqueued(BILLED).await.unwrap().remove(0);
    let event = state.seen.lock().unwrap().remove(0);
    assert_eq!(event.since_first_try(), Duration::from_hours(2));
    assert_eq!((effect.enqueued_at() - event.enqueued_at()).num_hours(), 2);
}

#[tokio::test]
async fn a_function_has_the_isolation_level_of_its_pool() {
    async fn note_isolation((): &(), _: Event<String>, tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
        tx.execute("INSERT INTO entries (value) VALUES (current_setting('transaction_isolation'))").await.map(drop)
    }
    let app = App::new().await;
    let options = (*app.pool.connect_options()).clone().options([("default_transaction_isolation", "serializable")]);
    let service = Service::new("shop", PgPoolOptions::new().connect_lazy_with(options)).inbox_schema("ledger");
    let running = start(service.send_to("inbox:ledger").functions(Functions::new(()).on(STEP, note_isolation))).await;

    app.steps(&["1", "2"]).await;
    app.reaches("ledger", &["done"; 2]).await;
    running.stop().await;

    assert_eq!(app.entries().await, ["serializable"; 2]);
}

//! Functions in two steps, whose call runs outside the transaction.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::NewMessage;
use ordered_outbox::service::{Event, EventType, FailureKind, Functions, HandlerError, Outbox, Service};
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, PgTransaction};
use test_support::{WithFunction as _, eventually, program};
use tokio::sync::watch;

use crate::fixture::{App, BILLED, STEP, assert_has, book, message, start, without_timeouts};

const CHARGE: EventType<String> = EventType::new("order", "Charge");
const SHIP: EventType<String> = EventType::new("order", "Ship");

/// Does what each payload says.
struct Provider {
    pool: PgPool,
    calls: Mutex<Vec<String>>,
    is_hanging: watch::Sender<bool>,
}

impl Provider {
    fn new(pool: &PgPool) -> Arc<Self> {
        Arc::new(Self { pool: pool.clone(), calls: Mutex::default(), is_hanging: watch::Sender::new(true) })
    }

    async fn call(&self, event: &Event<String>) -> anyhow::Result<String> {
        self.calls.lock().unwrap().push(event.payload.clone());
        if event.payload.starts_with("hang") {
            self.is_hanging.subscribe().wait_for(|is_hanging| !is_hanging).await?;
        }

        match event.payload.as_str() {
            "count" => Ok(sqlx::query_scalar("SELECT count(*)::text FROM entries").fetch_one(&self.pool).await?),
            "after a step" => {
                let step = sqlx::query("SELECT FROM entries").fetch_optional(&self.pool).await?;
                step.map(|_| "charge".to_owned()).ok_or_else(|| anyhow::anyhow!("rejected"))
            }
            "panic" => panic!("a bug"),
            error @ ("down" | "failing" | "rejected" | "hang and be rejected") => anyhow::bail!("{error}"),
            payload => Ok(payload.to_owned()),
        }
    }

    async fn record(&self, event: Event<String>, result: String, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
        anyhow::ensure!(result != "unrecordable", "the record is rejected");
        sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(&result).execute(&mut **tx).await?;
        if result == "bill" {
            Outbox::new().enqueue(tx, BILLED.message(event.aggregate_id, &result)?).await?;
        }
        Ok(())
    }

    fn calls(&self) -> usize {
        self.calls.lock().unwrap().len()
    }

    async fn has_calls(&self, calls: usize) {
        eventually(&format!("the provider has {calls} calls"), || async { self.calls() >= calls }).await;
    }

    fn respond(&self) {
        self.is_hanging.send_replace(false);
    }

    fn functions(self: &Arc<Self>) -> Functions<Self, anyhow::Error> {
        Functions::with_classifier(Arc::clone(self), classify).on_remote(CHARGE, Self::call, Self::record).on_remote(
            SHIP,
            Self::call,
            Self::record,
        )
    }
}

fn classify(error: anyhow::Error) -> HandlerError {
    match error.to_string().as_str() {
        "down" => HandlerError::deferred(error, Duration::from_hours(1)),
        text if text.ends_with("rejected") => HandlerError::permanent(error),
        _ => error.into(),
    }
}

fn own(pool: &PgPool, functions: Functions<Provider, anyhow::Error>) -> Service {
    Service::new("shop", pool.clone())
        .handle_own("order")
        .on(STEP, book)
        .functions(functions)
        .configure(without_timeouts)
}

fn behind_inbox(pool: &PgPool, functions: Functions<Provider, anyhow::Error>) -> Service {
    let service = Service::new("shop", pool.clone()).inbox_schema("ledger").send_to("inbox:ledger");
    service.on(STEP, book).functions(functions).configure(without_timeouts)
}

/// Each has an aggregate of its own.
fn many(event_type: EventType<String>, payload: &str, count: usize) -> Vec<NewMessage> {
    let of = |nth| event_type.message(format!("{}-{nth}", event_type.name()), &payload.to_owned()).unwrap();
    (0..count).map(of).collect()
}

fn pool_of_one(app: &App) -> PgPool {
    let options = PgPoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(2));
    options.connect_lazy(app.database.url()).unwrap()
}

async fn has_entries(app: &App, expected: &[&str]) {
    eventually(&format!("the entries are {expected:?}"), || async { app.entries().await == expected }).await;
}

// P5, P10
#[tokio::test]
async fn a_call_holds_no_connection_and_starts_after_its_predecessors_have_committed() {
    for describe in [own, behind_inbox] {
        let app = App::new().await;
        let pool = pool_of_one(&app);
        let running = start(describe(&pool, Provider::new(&pool).functions())).await;

        let (step, charge, ship) = (message(STEP, "step"), message(CHARGE, "count"), message(SHIP, "count"));
        app.enqueue([&step, &step, &charge, &step, &charge, &ship, &step, &step].map(Clone::clone)).await;
        has_entries(&app, &["step", "step", "2", "step", "4", "5", "step", "step"]).await;
        running.stop().await;
    }
}

#[tokio::test]
async fn a_call_is_never_claimed_in_a_run() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let service = own(&app.pool, provider.functions());
    service.migrate().await.unwrap();
    app.steps(&["step"; 120]).await;
    app.enqueue([message(CHARGE, "hang"), message(STEP, "behind")]).await;

    let running = start(service).await;
    provider.has_calls(1).await;
    let last_two = "SELECT concat(status, ' ', lease_version) FROM outbox ORDER BY id OFFSET 120";
    assert_eq!(app.texts(last_two).await, ["processing 1", "pending 0"]);
    assert_eq!(
        app.texts("SELECT DISTINCT status FROM (SELECT * FROM outbox ORDER BY id LIMIT 120) AS o").await,
        ["done"]
    );

    provider.respond();
    running.stop().await;
}

#[tokio::test]
async fn a_provider_at_its_limit_delays_neither_other_events_nor_a_second_provider() {
    for (describe, schema) in [(own as fn(&PgPool, _) -> _, "public"), (behind_inbox, "ledger")] {
        let app = App::new().await;
        let provider = Provider::new(&app.pool);
        let running = start(describe(&app.pool, provider.functions().concurrency(CHARGE, 8))).await;

        app.enqueue(many(CHARGE, "hang", 300)).await;
        provider.has_calls(8).await;
        app.enqueue([message(STEP, "step"), message(SHIP, "ship")]).await;
        has_entries(&app, &["step", "ship"]).await;

        // Two more are claimed ahead. All others wait in the table, untried.
        let claimed =
            format!("SELECT status FROM {schema}.outbox WHERE event_type = 'Charge' AND first_tried_at IS NOT NULL");
        eventually("the surplus is released", || async { app.texts(&claimed).await.len() <= 10 }).await;
        assert_eq!(provider.calls(), 8 + 1);

        provider.respond();
        app.reaches(schema, &["done"; 302]).await;
        assert_eq!(provider.calls(), 300 + 1);
        running.stop().await;
    }
}

#[tokio::test]
async fn a_backlog_that_never_fills_its_limit_lets_other_events_pass() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let service = own(&app.pool, provider.functions().concurrency(CHARGE, 10_000));
    service.migrate().await.unwrap();
    app.enqueue(many(CHARGE, "hang", 1_500)).await;
    app.steps(&["step"]).await;
    let running = start(service).await;

    provider.has_calls(1_500).await;
    has_entries(&app, &["step"]).await;
    let later = "SELECT status FROM outbox
                 WHERE first_tried_at > (SELECT first_tried_at FROM outbox WHERE event_type = 'Step')";
    assert_ne!(app.texts(later).await.len(), 0, "it has waited for the whole backlog");

    provider.respond();
    running.stop().await;
}

#[tokio::test]
async fn calls_beyond_the_dispatchers_rows_and_bytes_leave_room_for_other_events() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let service = own(&app.pool, provider.functions().concurrency(CHARGE, 100)).configure(|config| {
        config.batch_size = 10;
        config.batch_bytes = 100_000;
    });
    let running = start(service).await;

    app.enqueue(many(CHARGE, &format!("hang{}", "x".repeat(10_000)), 100)).await;
    provider.has_calls(100).await;
    app.steps(&["step"]).await;
    has_entries(&app, &["step"]).await;

    provider.respond();
    running.stop().await;
}

#[tokio::test]
async fn calls_go_on_while_the_other_functions_are_full() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let (same_provider, started) = (Arc::clone(&provider), Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&started);
    let hang = async move |_: Event<String>, _: &mut PgTransaction<'_>| {
        counter.fetch_add(1, SeqCst);
        same_provider.is_hanging.subscribe().wait_for(|is_hanging| !is_hanging).await?;
        Ok(())
    };
    let service = behind_inbox(&app.pool, provider.functions()).on(BILLED, hang);
    let running = start(service.configure(|config| config.concurrency = 2)).await;

    app.enqueue(many(BILLED, "", 50)).await;
    eventually("both slots are taken", || async { started.load(SeqCst) == 2 }).await;
    app.enqueue([message(CHARGE, "charge")]).await;
    has_entries(&app, &["charge"]).await;

    provider.respond();
    running.stop().await;
}

// P10
#[tokio::test]
async fn the_retry_of_a_recorded_event_makes_no_call() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let running = start(own(&app.pool, provider.functions())).await;
    app.enqueue([message(CHARGE, "charge")]).await;
    app.reaches("public", &["done"]).await;

    // A crash has lost the result.
    app.sql("UPDATE outbox SET status = 'pending', done_at = NULL").await;
    app.reaches("public", &["done"]).await;
    running.stop().await;

    assert_eq!((provider.calls(), app.entries().await.len()), (1, 1));
}

#[tokio::test]
async fn a_result_waits_for_a_full_pool_beyond_the_pools_own_timeout() {
    let app = App::new().await;
    let pool = pool_of_one(&app);
    let provider = Provider::new(&pool);
    let running = start(own(&pool, provider.functions())).await;
    let taken = pool.acquire().await.unwrap();

    app.enqueue([message(CHARGE, "charge")]).await;
    provider.has_calls(1).await;
    for _ in 0..2 {
        assert!(matches!(pool.acquire().await, Err(sqlx::Error::PoolTimedOut)));
    }
    drop(taken);
    app.reaches("public", &["done"]).await;
    running.stop().await;

    assert_eq!(provider.calls(), 1);
    assert_eq!(app.texts("SELECT lease_version::text FROM outbox").await, ["1"]);
}

// P7
#[tokio::test]
async fn a_timeout_in_the_wait_for_a_connection_spends_no_attempt() {
    let app = App::new().await;
    let pool = pool_of_one(&app);
    let provider = Provider::new(&pool);
    let service = own(&pool, provider.functions()).configure(|config| config.publish_timeout = Duration::from_secs(5));
    let running = start(service).await;
    let taken = pool.acquire().await.unwrap();

    app.enqueue([message(CHARGE, "charge")]).await;
    let failed =
        "SELECT concat(attempts, ' ', last_error) FROM outbox WHERE status = 'pending' AND last_error IS NOT NULL";
    let is_waiting = |state: &String| state.starts_with("0 ") && state.contains("no connection");
    eventually("it has failed", || async { app.texts(failed).await.first().is_some_and(is_waiting) }).await;
    assert_eq!(app.texts("SELECT error FROM outbox_failure WHERE error ~ 'publish timeout'").await, [""; 0]);

    drop(taken);
    has_entries(&app, &["charge"]).await;
    running.stop().await;

    assert_eq!(provider.calls(), 1);
}

#[tokio::test]
async fn the_classifier_and_the_hook_get_the_errors_of_both_steps() {
    let app = App::new().await;
    let failures = Arc::new(Mutex::new(std::collections::BTreeMap::new()));
    let seen = Arc::clone(&failures);
    let service = own(&app.pool, Provider::new(&app.pool).functions())
        .on_error(move |event, error| _ = seen.lock().unwrap().insert(event.aggregate_id.clone(), error.kind()));
    let running = start(service).await;

    let payloads = ["down", "failing", "panic", "rejected", "unrecordable"];
    app.enqueue(payloads.map(|payload| CHARGE.message(payload, &payload.to_owned()).unwrap())).await;
    app.enqueue([NewMessage::from_json("order", "unreadable", "Charge", "1")]).await;
    eventually("each has failed", || async { failures.lock().unwrap().len() == 6 }).await;
    running.stop().await;

    let kinds: Vec<_> = failures.lock().unwrap().values().copied().collect();
    let [deferred, retried, permanent] = [FailureKind::Deferred, FailureKind::Retryable, FailureKind::Permanent];
    assert_eq!(kinds, [deferred, retried, retried, permanent, FailureKind::InvalidPayload, permanent]);
    assert_eq!(app.texts("SELECT aggregate_id FROM outbox WHERE status = 'dead' ORDER BY id").await, payloads[3..]);
}

// P7
#[tokio::test]
async fn a_permanent_error_of_the_call_makes_no_gate_while_the_pool_is_down() {
    let app = App::new().await;
    let pool = pool_of_one(&app);
    let provider = Provider::new(&pool);
    let running = start(own(&pool, provider.functions())).await;
    app.enqueue([message(CHARGE, "hang and be rejected")]).await;
    provider.has_calls(1).await;

    pool.close().await;
    provider.respond();
    let errors = "SELECT error FROM outbox_failure ORDER BY number";
    eventually("it has failed", || async { !app.texts(errors).await.is_empty() }).await;
    running.stop().await;

    assert_has(&app.texts(errors).await[0], "the database is unavailable");
    assert_eq!(app.texts("SELECT concat(status, ' ', attempts) FROM outbox").await, ["pending 0"]);
}

#[tokio::test]
async fn each_kind_of_hold_keeps_a_call_back() {
    for target in ["a", "--aggregate-type=order", "--destination=handler"] {
        let app = App::new().await;
        let provider = Provider::new(&app.pool);
        let service = own(&app.pool, provider.functions()).route("invoice", "inbox:ledger");
        service.migrate().await.unwrap();
        assert_has(&app.run(&format!("hold {target} --in-advance --reason=test")), "exit 0");
        app.enqueue([message(CHARGE, "charge")]).await;

        // A later message shows that claims have passed the call.
        let running = start(service).await;
        for sent in 1..=2 {
            app.enqueue(many(BILLED, "", 1)).await;
            app.reaches("public", &[&["pending"][..], &vec!["done"; sent]].concat()).await;
        }
        assert_eq!(provider.calls(), 0, "{target}");

        assert_has(&app.run(&format!("unhold {target}")), "exit 0");
        has_entries(&app, &["charge"]).await;
        running.stop().await;
    }
}

// The program blocks its thread, and the service must report meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn a_failing_provider_opens_only_its_own_breaker_and_the_status_names_it() {
    let app = App::new().await;
    let service = own(&app.pool, Provider::new(&app.pool).functions()).configure(|config| {
        config.breaker.base = Duration::from_millis(100);
        config.breaker.cap = Duration::from_secs(1);
    });
    let running = start(service).await;

    app.enqueue(many(CHARGE, "failing", 5)).await;
    let failing = "SELECT name FROM outbox_destination WHERE trouble IS NOT NULL";
    eventually("its breaker opens", || async {
        // In a shared destination, these successes would count against the charges.
        app.enqueue([message(STEP, "step"), message(SHIP, "ship")]).await;
        app.texts(failing).await == ["handler:order.Charge"]
    })
    .await;

    assert_has(&app.run("status"), "queue handler:order.Charge");
    let attempts = "SELECT DISTINCT attempts::text FROM outbox WHERE event_type = 'Charge' AND status <> 'processing'";
    assert_eq!(app.texts(attempts).await, ["0"]);
    running.stop().await;
}

#[tokio::test]
async fn a_hold_on_the_name_of_one_event_type_is_refused() {
    let app = App::new().await;
    own(&app.pool, Provider::new(&app.pool).functions()).migrate().await.unwrap();

    for option in ["", " --in-advance"] {
        let ran = app.run(&format!("hold --destination=handler:order.Charge --reason=test{option}"));
        assert_has(&ran.stderr, "hold its aggregate type, or the destination `handler`");
    }
    assert_eq!(app.texts("SELECT name FROM outbox_hold").await, [""; 0], "that hold would have no effect");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_names_the_type_that_is_deferred_and_the_one_at_its_limit() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let running = start(own(&app.pool, provider.functions().concurrency(SHIP, 2))).await;

    app.enqueue([many(CHARGE, "down", 3), many(SHIP, "hang", 5)].concat()).await;
    let is_at_limit =
        |line: &str| line.contains("handler:order.Ship") && line.contains("2 of 2") && !line.contains("none");
    eventually("the status names both", || async {
        let status = app.run("status").stdout;
        status.contains("the last 3 calls of handler:order.Charge") && status.lines().any(is_at_limit)
    })
    .await;

    provider.respond();
    running.stop().await;
}

// P10
#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_failed_for_lack_of_a_lost_event_succeeds_once_the_order_is_restored() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    app.steps(&["step"]).await;
    app.sql("UPDATE outbox SET status = 'done', done_at = now(), queue = 'ledger'").await;
    app.enqueue([message(CHARGE, "after a step"), message(STEP, "behind")]).await;

    let service = behind_inbox(&app.pool, provider.functions());
    service.migrate().await.unwrap();
    let running = start(service).await;
    app.reaches("ledger", &["dead", "pending"]).await;

    let repair = "reconcile --consumer-schema=ledger --repair --aggregate-type=order --since=1h --reason=lost --yes";
    let program = program::Outbox::on(&app.database).env("CONSUMER_DATABASE_URL", app.database.url());
    assert_has(&program.run(&repair.split(' ').collect::<Vec<_>>()), " retry ");
    assert_has(&app.run("retry --aggregate-type=order --include-blocked --schema=ledger --yes"), "exit 0");

    has_entries(&app, &["step", "charge", "behind"]).await;
    assert_eq!(provider.calls(), 2);
    running.stop().await;
}

#[tokio::test]
async fn replicas_with_either_form_run_side_by_side() {
    let app = App::new().await;
    let in_transaction = Service::new("shop", app.pool.clone()).handle_own("order").on(STEP, book).on(CHARGE, book);
    let old = start(in_transaction.configure(without_timeouts)).await;
    let new = start(own(&app.pool, Provider::new(&app.pool).functions())).await;
    let leases = "SELECT routes::text FROM outbox_destination WHERE kind = 'dispatcher' AND routes_until > now()";
    eventually("both may claim", || async { app.texts(leases).await == [r#"{"order": "handler"}"#; 2] }).await;

    let numbers: Vec<_> = (0..60).map(|number| number.to_string()).collect();
    let alternating = |(nth, number): (usize, &String)| message([STEP, CHARGE][nth % 2], number);
    app.enqueue(numbers[..30].iter().enumerate().map(alternating)).await;
    app.reaches("public", &["done"; 30]).await;
    old.stop().await;
    app.enqueue(numbers[30..].iter().enumerate().map(alternating)).await;
    app.reaches("public", &["done"; 60]).await;
    new.stop().await;

    assert_eq!(app.entries().await, numbers);
    assert_eq!(app.texts("SELECT DISTINCT queue FROM outbox").await, ["handler"]);
}

#[tokio::test]
async fn a_shutdown_lets_a_call_finish_and_records_it() {
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let running = start(own(&app.pool, provider.functions())).await;
    app.enqueue([message(CHARGE, "hang")]).await;
    provider.has_calls(1).await;

    let responding = async {
        let is_stopping = "SELECT status FROM outbox WHERE stopping_in_lease = lease_version";
        eventually("the shutdown has begun", || async { !app.texts(is_stopping).await.is_empty() }).await;
        provider.respond();
    };
    tokio::join!(running.stop(), responding);

    assert_eq!(app.texts("SELECT status FROM outbox").await, ["done"]);
    assert_eq!(app.entries().await, ["hang"]);
}

#[tokio::test]
async fn the_test_helper_runs_both_steps_twice_and_the_record_continues_the_trace() {
    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let app = App::new().await;
    let provider = Provider::new(&app.pool);
    let test = own(&app.pool, provider.functions()).test().await.unwrap();

    test.deliver_message(message(CHARGE, "bill").header("traceparent", TRACE)).await.unwrap();

    assert_eq!((provider.calls(), app.entries().await.len()), (2, 1));
    let billed = test.enqueued(BILLED).await.unwrap().remove(0);
    assert_eq!((billed.cause.is_some(), billed.traceparent.as_deref()), (true, Some(TRACE)));
}

#[tokio::test]
async fn a_unit_test_makes_the_call_without_a_database() {
    let provider = Provider::new(&PgPool::connect_lazy("postgres://127.0.0.1:1/unused").unwrap());
    let event = Event::for_test(CHARGE, "order-1", "approved".to_owned()).first_tried_ago(Duration::from_hours(1));

    assert_eq!(provider.call(&event).await.unwrap(), "approved");
    assert_eq!(event.since_first_try(), Duration::from_hours(1));
}

#[tokio::test]
#[should_panic(expected = "register it with `on_remote` before you call `concurrency`")]
async fn a_limit_for_a_type_without_a_remote_call_panics() {
    let provider = Provider::new(&PgPool::connect_lazy("postgres://127.0.0.1:1/unused").unwrap());
    let _functions = provider.functions().concurrency(STEP, 8);
}

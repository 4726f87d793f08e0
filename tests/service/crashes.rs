//! P7's exception: an event that kills its process. The application is a child process, which really dies.

use std::cell::RefCell;
use std::fs::File;
use std::hint::black_box;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Service};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sqlx::PgTransaction;
use sqlx::postgres::PgPoolOptions;
use tempfile::TempDir;
use test_support::WithFunction as _;
use test_support::eventually;
use test_support::running::ask;
use tokio::signal::unix::{SignalKind, signal};

use crate::fixture::{App, BILLED, STEP, assert_has, book};

const CHARGE: EventType<String> = EventType::new("order", "Charge");
const NOTED: EventType<String> = EventType::new("order", "Noted");

const SIGABRT: i32 = 6;
const CALLED_ALONE: &str = "calling a function alone";
const LONG_CALL_BEGINS: &str = "a long call begins";
const EXPIRED_ONCE: &str = "handler failed: the lease expired without a result (dispatcher crash?)";
const EXPIRED_TWICE: &str = "handler failed: the lease expired again without a result (dispatcher crash?)";

/// One of the application's two handlers.
#[derive(Clone, Copy)]
struct Part {
    schema: &'static str,
    event_type: EventType<String>,
}

const OWN: Part = Part { schema: "public", event_type: STEP };
const INBOX: Part = Part { schema: "ledger", event_type: BILLED };

/// The calls in flight in the child.
static CALLS: AtomicUsize = AtomicUsize::new(0);

fn overflow(depth: u64) -> u64 {
    let frame = black_box([depth; 512]);
    if black_box(true) { overflow(depth + 1) + frame[0] } else { 0 }
}

/// The release `buggy` crashes on the payload `poison`, `broken` on every event, and `fixed` on none.
async fn work((): &(), event: &Event<String>) -> Result<(), HandlerError> {
    let release = std::env::var("RELEASE")?;
    let payload = event.payload.as_str();

    let others_before = CALLS.fetch_add(1, Ordering::SeqCst);
    let millis = if ["slow", "defer"].contains(&payload) { 300 } else { 30 };
    tokio::time::sleep(Duration::from_millis(millis)).await;
    let others_after = CALLS.fetch_sub(1, Ordering::SeqCst) - 1;

    match (release.as_str(), payload) {
        ("broken", _) | ("buggy", "poison") => {
            eprintln!("crashing {}", if others_before + others_after == 0 { "alone" } else { "beside others" });
            overflow(0);
        }
        ("deferring", "poison") | (_, "defer") => {
            return Err(HandlerError::deferred("not yet", Duration::from_hours(1)));
        }
        (_, "long") => {
            eprintln!("{LONG_CALL_BEGINS}");
            std::future::pending::<()>().await;
        }
        _ => {}
    }
    Ok(())
}

async fn handle(event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    work(&(), &event).await?;
    book(event, tx).await
}

/// The inbox's events share transactions, so a crash there takes a whole group with it.
async fn handle_in_group((): &(), event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    handle(event, tx).await
}

async fn record((): &(), event: Event<String>, (): (), tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(event.payload).execute(&mut **tx).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the child process of the other tests"]
async fn the_crashing_application() {
    let Ok(url) = std::env::var("APPLICATION_DATABASE_URL") else { return };
    let lease = Duration::from_secs(std::env::var("LEASE_SECONDS").unwrap().parse().unwrap());
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();

    // A call that gets no connection has a result, which would clear its count of crashes.
    let pool = PgPoolOptions::new().max_connections(20).connect(&url).await.unwrap();
    let service = Service::new("shop", pool)
        .on(STEP, handle)
        .functions(Functions::new(()).on(BILLED, handle_in_group).share_transactions())
        .functions(Functions::new(()).on_remote(CHARGE, work, record))
        .ignore(NOTED.name())
        .handle_own("order")
        .route("invoice", "inbox:ledger")
        .inbox_schema("ledger")
        .listen("127.0.0.1:0")
        .min_concurrency(8)
        .configure(move |config| {
            config.lease = lease;
            config.concurrency = 8;
            config.publish_timeout = config.publish_timeout.min(lease / 2);
            config.sample_interval = Duration::from_secs(1);
        });
    let mut terminate = signal(SignalKind::terminate()).unwrap();
    service.run(terminate.recv()).await.unwrap();
}

/// Starts the application, and counts its crashes.
struct Supervisor {
    child: RefCell<Option<Child>>,
    app: App,
    folder: TempDir,
    lease_seconds: u64,
    crashes: usize,
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}

impl Supervisor {
    /// With this lease, only [`expire_leases`](Self::expire_leases) ends one.
    async fn new() -> Self {
        let app = App::new().await;
        app.sql("SELECT outbox_require_apply_for('order')").await;
        Self { child: RefCell::default(), app, folder: TempDir::new().unwrap(), lease_seconds: 600, crashes: 0 }
    }

    fn start(&self, release: &str) {
        self.kill();
        let log = File::options().create(true).append(true).open(self.folder.path().join("log")).unwrap();
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["crashes::the_crashing_application", "--exact", "--ignored", "--nocapture"])
            .env("APPLICATION_DATABASE_URL", self.app.database.url())
            .env("RELEASE", release)
            .env("LEASE_SECONDS", self.lease_seconds.to_string())
            // Any core dump is deleted with this folder.
            .current_dir(&self.folder)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        self.child.replace(Some(child.unwrap()));
    }

    fn kill(&self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Stops the application during the long call of the aggregate `bad`, as a platform does: SIGTERM, and
    /// later SIGKILL.
    async fn deploy_during_long_call(&self) {
        let calls_before = self.log().matches(LONG_CALL_BEGINS).count();
        self.restart_under_traffic("fixed", OWN).await;
        eventually("it is called", || async { self.log().matches(LONG_CALL_BEGINS).count() > calls_before }).await;

        let pid = self.child.borrow().as_ref().unwrap().id().to_string();
        assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
        let is_marked =
            || async { self.each(OWN, "bad", "stopping_in_lease IS NOT DISTINCT FROM lease_version").await == ["t"] };
        eventually("the shutdown has begun", is_marked).await;
        self.kill();
    }

    fn has_crashed(&self) -> bool {
        let status = self.child.borrow_mut().as_mut().unwrap().try_wait().unwrap();
        status.inspect(|status| assert_eq!(status.signal(), Some(SIGABRT), "{status}")).is_some()
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    async fn await_crash(&mut self) {
        eventually("the application crashes", || async { self.has_crashed() }).await;
        self.crashes += 1;
    }

    async fn enqueue(&self, part: Part, aggregate_id: &str, payload: &str) {
        self.app.enqueue([part.event_type.message(aggregate_id, &payload.to_owned()).unwrap()]).await;
    }

    /// This expression for each message of an aggregate, in order.
    async fn each(&self, part: Part, aggregate_id: &str, expression: &str) -> Vec<String> {
        let rows = format!("{}.outbox WHERE aggregate_id = '{aggregate_id}'", part.schema);
        self.app.texts(&format!("SELECT concat({expression}) FROM {rows} ORDER BY id")).await
    }

    async fn has(&self, part: Part, aggregate_id: &str, statuses: &[&str]) -> bool {
        self.each(part, aggregate_id, "status").await == statuses
    }

    async fn apply_another(&self, part: Part) {
        let aggregate_id = format!("healthy-{}", self.app.entries().await.len());
        self.enqueue(part, &aggregate_id, "healthy").await;
        eventually("another event is applied", || self.has(part, &aggregate_id, &["done"])).await;
    }

    /// A claim that was sent just before a kill still commits.
    async fn await_end_of_sessions(&self) {
        let sessions =
            "SELECT state FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'outbox'";
        eventually("its sessions have ended", || async { self.app.texts(sessions).await.is_empty() }).await;
    }

    async fn expire_leases(&self) {
        for Part { schema, .. } in [OWN, INBOX] {
            self.app.sql(&format!("UPDATE {schema}.outbox SET lease_until = now() WHERE status = 'processing'")).await;
        }
    }

    /// Restarts the application, which applies another event before the leases of its predecessor expire.
    async fn restart_under_traffic(&self, release: &str, part: Part) {
        self.start(release);
        self.apply_another(part).await;
        self.expire_leases().await;
    }

    async fn gates(&self) -> Vec<String> {
        let both = "SELECT aggregate_id FROM outbox WHERE status = 'dead' \
                    UNION ALL SELECT aggregate_id FROM ledger.outbox WHERE status = 'dead'";
        self.app.texts(both).await
    }

    async fn is_drained(&self) -> bool {
        let both = "SELECT status FROM outbox UNION SELECT status FROM ledger.outbox";
        self.app.texts(both).await == ["done"]
    }

    /// Gives the aggregate `bad` an event that crashes the application twice, so that it runs alone next.
    async fn crash_twice(&mut self) {
        self.enqueue(OWN, "bad", "poison").await;
        for _ in 0..2 {
            self.expire_leases().await;
            self.start("buggy");
            self.await_crash().await;
        }
    }
}

/// The neighbours are in flight at the first crash. One of them never succeeds.
async fn gate_among_neighbours(part: Part) -> Supervisor {
    let mut supervisor = Supervisor::new().await;
    for (aggregate_id, payload) in [("slow", "slow"), ("waiting", "defer"), ("bad", "poison"), ("bad", "behind")] {
        supervisor.enqueue(part, aggregate_id, payload).await;
    }
    supervisor.start("buggy");
    supervisor.await_crash().await;

    loop {
        assert!(supervisor.crashes <= 5);
        supervisor.restart_under_traffic("buggy", part).await;
        let has_gate = || async { !supervisor.gates().await.is_empty() };
        eventually("a crash or a gate", || async { supervisor.has_crashed() || has_gate().await }).await;
        if !supervisor.has_crashed() {
            break;
        }
        supervisor.crashes += 1;
    }

    eventually("a neighbour is applied", || supervisor.has(part, "slow", &["done"])).await;
    eventually("the other is deferred", || async {
        supervisor.each(part, "waiting", "error_code").await == ["deferred"]
    })
    .await;
    eventually("its successor waits", || supervisor.has(part, "bad", &["dead", "pending"])).await;
    assert_eq!(supervisor.gates().await, ["bad"]);
    assert_eq!(supervisor.crashes, 5);
    assert_eq!(supervisor.log().matches("has overflowed its stack").count(), 5);
    supervisor
}

#[tokio::test]
async fn an_own_event_that_overflows_the_stack_is_a_gate_until_it_is_retried() {
    let supervisor = gate_among_neighbours(OWN).await;

    supervisor.start("fixed");
    let id = supervisor.each(OWN, "bad", "id").await.remove(0);
    assert_has(&supervisor.app.run(&format!("retry row:{id}")), "exit 0");
    eventually("both are applied", || supervisor.has(OWN, "bad", &["done", "done"])).await;
    assert!(supervisor.app.entries().await.ends_with(&["poison".to_owned(), "behind".to_owned()]));
}

#[tokio::test]
async fn a_remote_call_that_overflows_the_stack_is_a_gate() {
    gate_among_neighbours(Part { event_type: CHARGE, ..OWN }).await;
}

#[tokio::test]
async fn a_received_event_that_overflows_the_stack_is_a_gate_that_says_why() {
    let supervisor = gate_among_neighbours(INBOX).await;

    let id = supervisor.each(INBOX, "bad", "id").await.remove(0);
    let shown = supervisor.app.run(&format!("show row:{id} --schema=ledger"));
    assert_has(&shown, "Crashed: the process died five times, the last three while only this message's function");
    assert_has(&shown, "without a fix the process crashes another five times");
    assert_eq!(supervisor.app.run("blocked --dead --schema=ledger --json").json()["blocked"][0]["kind"], "Crashed");
    assert_has(&supervisor.log(), &format!(r#"message.id={id} aggregate.id="bad" event.type="Billed" deaths=2"#));
}

#[tokio::test]
async fn with_real_leases_and_two_busy_handlers_only_the_culprit_is_a_gate() {
    let mut supervisor = Supervisor::new().await;
    supervisor.lease_seconds = 10;
    supervisor.enqueue(OWN, "bad", "poison").await;
    supervisor.start("buggy");

    let mut sent = 0;
    while supervisor.gates().await.is_empty() {
        assert!(supervisor.crashes <= 5 && sent < 3_000);
        supervisor.enqueue(OWN, &format!("own-{sent}"), "healthy").await;
        supervisor.enqueue(INBOX, &format!("received-{sent}"), "slow").await;
        sent += 1;
        tokio::time::sleep(Duration::from_millis(200)).await;
        if supervisor.has_crashed() {
            supervisor.crashes += 1;
            supervisor.start("buggy");
        }
    }

    eventually("the others are applied", || async { supervisor.app.entries().await.len() == 2 * sent }).await;
    assert_eq!(supervisor.gates().await, ["bad"]);
    let log = supervisor.log();
    let crashes: Vec<_> = log.lines().filter_map(|line| line.strip_prefix("crashing ")).collect();
    assert_eq!(crashes[2..], ["alone"; 3]);
}

#[tokio::test]
async fn a_release_that_crashes_on_every_event_pages_and_makes_no_gates() {
    let mut supervisor = Supervisor::new().await;
    supervisor.start("fixed");
    supervisor.apply_another(OWN).await;
    supervisor.kill();

    for aggregate_id in ["a", "b"] {
        supervisor.enqueue(OWN, aggregate_id, aggregate_id).await;
    }
    for _ in 0..7 {
        supervisor.expire_leases().await;
        supervisor.start("broken");
        supervisor.await_crash().await;
    }
    assert_eq!(supervisor.each(OWN, "a", "last_error").await, [EXPIRED_TWICE]);
    assert_eq!(supervisor.gates().await, [""; 0]);
    let log = supervisor.log();
    assert_has(&log.lines().find(|line| line.contains(CALLED_ALONE)).unwrap(), r#"event.type="Step" deaths=0"#);

    // Between two crashes, it exports the age on which `OutboxOldestPendingTooOld` pages.
    supervisor.app.sql("UPDATE outbox SET created_at = now() - interval '6 minutes'").await;
    supervisor.start("broken");
    eventually("the oldest event is too old", || async {
        let Some(address) = supervisor.log()[log.len()..].split_once("address=").map(|(_, rest)| rest.to_owned())
        else {
            return false;
        };
        let metrics = ask(address.split_whitespace().next().unwrap(), "GET /metrics HTTP/1.0\r\n\r\n").await.body;
        let age =
            |line: &str| line.strip_prefix("outbox_oldest_pending_age_seconds{outbox=\"shop.public\"} ")?.parse().ok();
        metrics.lines().find_map(age) > Some(300.0_f64)
    })
    .await;

    supervisor.start("fixed");
    supervisor.expire_leases().await;
    eventually("the next release applies all", || supervisor.is_drained()).await;
}

#[tokio::test]
async fn kills_at_random_times_make_no_gates() {
    let supervisor = Supervisor::new().await;
    let mut random = StdRng::seed_from_u64(1);

    // Whether an event is in flight at two kills depends on the machine's speed, so one is a suspect already.
    supervisor.enqueue(OWN, "suspect", "healthy").await;
    let suspect =
        format!("lease_version = 2, expired_leases = 2, first_tried_at = now(), last_error = '{EXPIRED_TWICE}'");
    supervisor.app.sql(&format!("UPDATE outbox SET {suspect}")).await;
    let mut sent = 1;

    for _ in 0..12 {
        supervisor.start("fixed");
        // The time is measured in applied events, so that it does not depend on the machine's speed.
        let kill_at = supervisor.app.entries().await.len() + random.random_range(1..=30);
        while sent < kill_at + 20 {
            supervisor.enqueue([OWN, INBOX][sent % 2], &format!("a-{}", sent % 14), &sent.to_string()).await;
            sent += 1;
        }
        eventually("it is time to kill", || async { supervisor.app.entries().await.len() >= kill_at }).await;
        supervisor.kill();
        supervisor.await_end_of_sessions().await;
        supervisor.expire_leases().await;
    }

    supervisor.start("fixed");
    eventually("all are applied", || supervisor.is_drained()).await;
    assert_eq!(supervisor.app.entries().await.len(), sent);
    assert_has(&supervisor.log(), CALLED_ALONE);
}

#[tokio::test]
async fn a_success_of_the_other_handler_counts_no_death() {
    let mut supervisor = Supervisor::new().await;
    supervisor.crash_twice().await;

    supervisor.restart_under_traffic("buggy", INBOX).await;
    supervisor.await_crash().await;
    assert_next_error(&supervisor, EXPIRED_TWICE).await;
}

#[tokio::test]
async fn a_record_of_another_destination_counts_no_death() {
    let mut supervisor = Supervisor::new().await;
    supervisor.crash_twice().await;

    supervisor.start("buggy");
    supervisor.apply_another(INBOX).await;
    let record = "INSERT INTO outbox_applied (message_id, revision, aggregate_id) \
                  SELECT id, 0, aggregate_id FROM outbox WHERE aggregate_type = 'invoice'";
    supervisor.app.sql(record).await;
    supervisor.expire_leases().await;
    supervisor.await_crash().await;
    assert_next_error(&supervisor, EXPIRED_TWICE).await;
}

#[tokio::test]
async fn an_ignored_event_counts_no_death() {
    let mut supervisor = Supervisor::new().await;
    supervisor.crash_twice().await;

    supervisor.restart_under_traffic("buggy", Part { event_type: NOTED, ..OWN }).await;
    supervisor.await_crash().await;
    assert_next_error(&supervisor, EXPIRED_TWICE).await;
}

#[tokio::test]
async fn a_duplicate_counts_no_death() {
    let mut supervisor = Supervisor::new().await;
    supervisor.start("buggy");
    supervisor.apply_another(OWN).await;
    supervisor.kill();
    supervisor.crash_twice().await;

    supervisor.app.sql("UPDATE outbox SET status = 'pending', done_at = NULL WHERE status = 'done'").await;
    supervisor.start("buggy");
    eventually("the duplicate is done", || supervisor.has(OWN, "healthy-0", &["done"])).await;
    supervisor.expire_leases().await;
    supervisor.await_crash().await;
    assert_next_error(&supervisor, EXPIRED_TWICE).await;
}

#[tokio::test]
async fn a_death_counts_if_the_restart_has_outlasted_the_lease() {
    // An event must be enqueued and applied within a new dispatcher's first 5 s.
    test_support::run_alone();
    let mut supervisor = Supervisor::new().await;
    supervisor.crash_twice().await;
    supervisor.expire_leases().await;

    supervisor.start("buggy");
    eventually("it is claimed", || async { supervisor.each(OWN, "bad", "lease_version > 2").await == ["t"] }).await;
    // The crash can come before this event is done, so only its effect is certain.
    supervisor.enqueue(OWN, "other", "healthy").await;
    supervisor.await_crash().await;
    assert_eq!(supervisor.app.entries().await, ["healthy"]);

    let counted = "handler failed: the process died while only this message's function was running (1 of 3)";
    assert_next_error(&supervisor, counted).await;
}

/// A claim releases expired leases, and then takes over those of brokers. The trigger lets the lease expire
/// between these two statements.
#[tokio::test]
async fn a_lease_that_expires_during_a_claim_is_not_taken_over() {
    let mut supervisor = Supervisor::new().await;
    supervisor.enqueue(OWN, "first", "healthy").await;
    supervisor.enqueue(OWN, "bad", "poison").await;
    let arrange = "
        UPDATE outbox SET status = 'processing', lease_owner = 'gone', lease_version = 1, attempts = 1,
            first_tried_at = now(), lease_until = now() + interval '1 hour' * (aggregate_id = 'bad')::int;
        CREATE FUNCTION expire() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            UPDATE outbox SET lease_until = now() WHERE aggregate_id = 'bad';
            RETURN NULL;
        END $$;
        CREATE TRIGGER expire AFTER UPDATE ON outbox FOR EACH ROW
        WHEN (NEW.aggregate_id = 'first' AND NEW.status = 'pending') EXECUTE FUNCTION expire()";
    supervisor.app.sql(arrange).await;

    supervisor.start("buggy");
    supervisor.await_crash().await;
    assert_eq!(supervisor.each(OWN, "bad", "attempts, ' ', last_error").await, [format!("1 {EXPIRED_ONCE}")]);
}

#[tokio::test]
async fn a_result_clears_the_count() {
    let mut supervisor = Supervisor::new().await;
    supervisor.crash_twice().await;
    supervisor.restart_under_traffic("buggy", OWN).await;
    supervisor.await_crash().await;

    supervisor.restart_under_traffic("deferring", OWN).await;
    eventually("it is deferred", || async { supervisor.each(OWN, "bad", "error_code").await == ["deferred"] }).await;
    assert_has(&supervisor.log(), "deaths=1");
    supervisor.kill();

    supervisor.app.sql("UPDATE outbox SET available_at = now() WHERE status = 'pending'").await;
    supervisor.start("buggy");
    supervisor.await_crash().await;
    assert_next_error(&supervisor, EXPIRED_ONCE).await;
}

#[tokio::test]
async fn a_call_that_outlasts_six_shutdowns_neither_runs_alone_nor_becomes_a_gate() {
    let supervisor = Supervisor::new().await;
    supervisor.enqueue(OWN, "bad", "long").await;
    let leased = "status = 'processing', lease_owner = 'gone', stopping_in_lease = lease_version,
                  lease_until = now() + interval '1 hour'";
    supervisor.app.sql(&format!("UPDATE outbox SET {leased}")).await;

    for _ in 0..6 {
        supervisor.deploy_during_long_call().await;
    }

    assert!(!supervisor.log().contains(CALLED_ALONE));
    let interrupted = "handler failed: the call outlasted a shutdown: raise the grace period, or shorten the function";
    assert_next_error(&supervisor, interrupted).await;
}

#[tokio::test]
async fn a_suspects_death_during_a_shutdown_does_not_count() {
    let mut supervisor = Supervisor::new().await;
    supervisor.crash_twice().await;
    supervisor.app.sql(r#"UPDATE outbox SET payload = '"long"'"#).await;

    supervisor.deploy_during_long_call().await;

    assert_has(&supervisor.log(), CALLED_ALONE);
    assert_next_error(&supervisor, EXPIRED_TWICE).await;
}

/// Checks the error that the aggregate `bad` gets when its lease expires. A hold keeps it from running again.
async fn assert_next_error(supervisor: &Supervisor, error: &str) {
    assert_has(&supervisor.app.run("hold bad --reason=test"), "exit 0");
    supervisor.expire_leases().await;
    supervisor.start("buggy");
    eventually("it is released", || supervisor.has(OWN, "bad", &["pending"])).await;
    assert_eq!(supervisor.each(OWN, "bad", "last_error").await, [error]);
}

/// Each suspect has 1.5 s to start, and those before it take longer.
#[tokio::test]
async fn a_suspect_whose_turn_comes_too_late_is_released_without_an_error() {
    let mut supervisor = Supervisor::new().await;
    supervisor.lease_seconds = 4;
    for aggregate in 0..8 {
        supervisor.enqueue(OWN, &aggregate.to_string(), "slow").await;
    }
    supervisor.app.sql("UPDATE outbox SET available_at = now() + interval '1 hour'").await;
    supervisor.start("fixed");
    supervisor.apply_another(OWN).await;

    let suspect =
        format!("lease_version = 2, expired_leases = 2, first_tried_at = now(), last_error = '{EXPIRED_TWICE}'");
    supervisor.app.sql(&format!("UPDATE outbox SET {suspect}, available_at = now() WHERE status = 'pending'")).await;
    eventually("all are applied", || supervisor.is_drained()).await;
    assert_ne!(supervisor.app.texts("SELECT aggregate_id FROM outbox WHERE lease_version > 3").await, [""; 0]);
    assert_eq!(supervisor.app.texts("SELECT error FROM outbox_failure WHERE error ~ 'Untried'").await, [""; 0]);
}

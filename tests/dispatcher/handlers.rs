//! Handler destinations, played by a script. P7

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::config::{Backoff, Patience};
use ordered_outbox::internals::Origin;
use ordered_outbox::publisher::{Destination, Limits};
use ordered_outbox::{Dispatcher, DispatcherConfig, Message, Outcome, Publisher, Store, Summary, Trouble};
use sqlx::AssertSqlSafe;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use test_support::{Database, Postgres, eventually};

mod capacity;
mod outages;
mod overload;
mod poison;
mod retries;
mod revisions;

const MS: Duration = Duration::from_millis(1);
/// In place of a status.
const HANG: u16 = 0;
const REFUSED: u16 = 1;
const INVALID: u16 = 2;

/// Responds with the status that a message has as its event type.
#[derive(Clone, Default)]
struct Script {
    state: Arc<Mutex<State>>,
    /// Each request holds a clone of the inner `Arc`.
    in_flight: Arc<InFlight>,
    latency: Duration,
    /// The aggregate type `queue` goes to a fast queue.
    has_queue: bool,
}

#[derive(Default)]
struct InFlight(Arc<()>, AtomicUsize);

#[derive(Default)]
struct State {
    /// The response to every message.
    outage: Option<u16>,
    /// Begins with the next request.
    pause: Option<Duration>,
    paused_until: Option<Instant>,
    /// Every retry hangs from now on, unless it would succeed.
    hangs_failing_retries: bool,
    hanging: usize,
    /// Each success takes this much longer from now on.
    success_latency: Duration,
    requests: Vec<(Instant, Message)>,
}

impl Publisher for Script {
    fn destination(&self, message: &Message) -> Option<Destination> {
        Some(Destination::new(&message.aggregate_type))
    }

    fn destinations(&self) -> Vec<Destination> {
        ["order"].into_iter().chain(self.has_queue.then_some("queue")).map(Destination::new).collect()
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        self.has_queue.then(|| vec![destination.to_string()])
    }

    fn limits(&self, _destination: &Destination) -> Limits {
        Limits { entries: 1, bytes: usize::MAX }
    }

    fn size(&self, message: &Message) -> usize {
        message.size_bytes()
    }

    fn is_handler(&self, destination: &Destination) -> bool {
        destination.as_str() == "order"
    }

    fn retry_after(&self, _destination: &Destination) -> Option<Duration> {
        self.state.lock().unwrap().paused_until?.checked_duration_since(Instant::now())
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let _in_flight = Arc::clone(&self.in_flight.0);
        self.in_flight.1.fetch_max(Arc::strong_count(&self.in_flight.0) - 1, SeqCst);
        let status = {
            let mut state = self.state.lock().unwrap();
            state.requests.push((Instant::now(), messages[0].clone()));
            if let Some(pause) = state.pause.take() {
                state.paused_until = Some(Instant::now() + pause);
                429
            } else if state.hangs_failing_retries
                && messages[0].first_tried.is_some()
                && messages[0].event_type != "200"
            {
                state.hanging += 1;
                HANG
            } else {
                state.outage.unwrap_or_else(|| messages[0].event_type.parse().unwrap())
            }
        };
        if self.latency.is_zero() {
            // Even a timer of zero can fire after the publish timeout, if the thread was preempted.
            tokio::task::yield_now().await;
        } else if self.is_handler(destination) {
            tokio::time::sleep(self.latency).await;
        }
        let success_latency = self.state.lock().unwrap().success_latency;
        if status == 200 && !success_latency.is_zero() {
            tokio::time::sleep(success_latency).await;
        }
        let origin = match status {
            REFUSED => Origin::Unknown,
            INVALID => Origin::InvalidPayload,
            408 | 504 | 524 => Origin::GatewayTimeout,
            502 => Origin::Gateway,
            503 => Origin::Pause,
            _ => Origin::Handler,
        };
        let error = origin.error(format!("HTTP {status}; response: secret"));
        vec![match status {
            HANG => std::future::pending().await,
            REFUSED => Outcome::Unavailable { trouble: Trouble::Network, error },
            200 => Outcome::published(),
            401 => Outcome::Unavailable { trouble: Trouble::Credentials, error },
            403 => Outcome::Unavailable { trouble: Trouble::Access, error },
            404 => Outcome::Unavailable { trouble: Trouble::Queue, error },
            409 => Outcome::Defer { delay: 10 * MS, reason: error },
            INVALID => {
                Outcome::Defer { delay: 1_000 * MS, reason: error.with_text(format!("InvalidPayload: {error}")) }
            }
            422 => Outcome::Permanent { error },
            429 => Outcome::Unavailable { trouble: Trouble::Throttled, error },
            502 | 503 => Outcome::Unavailable { trouble: Trouble::Internal, error },
            _ => Outcome::Backoff { error },
        }]
    }
}

struct Scene {
    store: Store,
    script: Script,
    config: DispatcherConfig,
    _database: Database,
}

struct Running(JoinHandle<Summary>, CancellationToken);

impl Running {
    async fn stop(self) -> Summary {
        self.1.cancel();
        self.0.await.unwrap()
    }
}

impl Scene {
    async fn new(max_attempts: u32) -> Self {
        Self::on(Postgres::Latest, max_attempts).await
    }

    async fn on(postgres: Postgres, max_attempts: u32) -> Self {
        let database = Database::on(postgres).await;
        let backoff = Backoff { base: 10 * MS, cap: 50 * MS };
        let config = DispatcherConfig {
            patience: Patience { max_attempts, max_defer_age: MS, backoff },
            breaker: backoff,
            poll_interval: 20 * MS,
            ..DispatcherConfig::default()
        };
        Self { store: database.store().await, script: Script::default(), config, _database: database }
    }

    fn start(&self) -> Running {
        let stop = CancellationToken::new();
        let dispatcher = Dispatcher::new(self.store.clone(), self.script.clone(), self.config.clone()).unwrap();
        let run = dispatcher.run(stop.clone());
        Running(tokio::spawn(async { run.await.unwrap() }), stop)
    }

    /// Adds aggregates with one message each.
    async fn add(&self, count: i32, status: u16) {
        self.add_to("order", count, status).await;
    }

    async fn add_to(&self, aggregate_type: &str, count: i32, status: u16) {
        let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
                      SELECT $1, gen_random_uuid(), $2, '{}' FROM generate_series(1, $3)";
        let insert = sqlx::query(insert).bind(aggregate_type).bind(status.to_string()).bind(count);
        insert.execute(self.store.pool()).await.unwrap();
    }

    async fn count(&self, condition: &str) -> i64 {
        let count = AssertSqlSafe(format!("SELECT count(*) FROM outbox WHERE {condition}"));
        sqlx::query_scalar(count).fetch_one(self.store.pool()).await.unwrap()
    }

    async fn until(&self, count: i64, condition: &str) {
        eventually(condition, || async { self.count(condition).await >= count }).await;
    }

    async fn healthy_are_done(&self) {
        let left = "event_type = '200' AND status <> 'done'";
        eventually("the healthy messages are done", || async { self.count(left).await == 0 }).await;
    }

    async fn one_succeeds(&self) {
        self.add(1, 200).await;
        self.healthy_are_done().await;
    }

    fn set_outage(&self, status: Option<u16>) {
        self.script.state.lock().unwrap().outage = status;
    }

    fn requests(&self) -> usize {
        self.script.state.lock().unwrap().requests.len()
    }

    async fn more_requests(&self, count: usize) {
        let wanted = self.requests() + count;
        eventually("more requests", || async { self.requests() >= wanted }).await;
    }

    async fn outage_is_reported(&self) {
        eventually("an outage", || async { !self.store.troubles().await.unwrap().is_empty() }).await;
    }
}

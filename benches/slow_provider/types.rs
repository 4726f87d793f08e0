//! Whether one event type delays another, and how a throttled one resumes.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bench_support::database::{Database, execute};
use bench_support::report::Report;
use bench_support::{count, quick_or};
use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Outbox, Service};
use sqlx::{PgPool, PgTransaction};
use tokio::time::{Instant, sleep};

use crate::{CHARGE, Form, LATENCY, NOTED, Shop, TRAFFIC_INTERVAL, WARM_UP, beside_traffic, with_backlog};

const SECOND: Duration = Duration::from_secs(1);

/// The other events that a scenario enqueues have numbers from here on, unlike those of the usual traffic.
const FIRST_NUMBER: u64 = 1_000_000;

/// A type that has no backlog.
const RARE: EventType<u64> = EventType::new("order", "Rare");

/// A provider for many event types.
struct Provider {
    latency: Duration,
    requests_per_second: usize,
    requests: AtomicU64,
    /// When each request of the last second was accepted.
    accepted: Mutex<VecDeque<Instant>>,
    recorded: Mutex<HashMap<String, u64>>,
}

impl Provider {
    fn new(latency: Duration, requests_per_second: usize) -> Arc<Self> {
        let (requests, accepted, recorded) = Default::default();
        Arc::new(Self { latency, requests_per_second, requests, accepted, recorded })
    }

    fn accepts(&self) -> bool {
        let mut accepted = self.accepted.lock().unwrap();
        accepted.retain(|accepted_at| accepted_at.elapsed() < SECOND);

        let has_room = accepted.len() < self.requests_per_second;
        accepted.extend(has_room.then(Instant::now));
        has_room
    }

    async fn call(&self, _: &Event<u64>) -> Result<(), HandlerError> {
        self.requests.fetch_add(1, Relaxed);
        if !self.accepts() {
            return Err(HandlerError::throttled("429", SECOND));
        }
        sleep(self.latency).await;
        Ok(())
    }

    /// It waits while another session has locked the row of `balance`.
    async fn record(&self, event: Event<u64>, (): (), tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        sqlx::query("SELECT FROM balance FOR SHARE").execute(&mut **tx).await?;
        *self.recorded.lock().unwrap().entry(event.name).or_default() += 1;
        Ok(())
    }

    fn register(self: &Arc<Self>, service: Service, event_types: &[EventType<u64>], limit: u32) -> Service {
        let add = |functions: Functions<_, _>, &event_type| {
            functions.on_remote(event_type, Self::call, Self::record).concurrency(event_type, limit)
        };
        service.functions(event_types.iter().fold(Functions::new(Arc::clone(self)), add))
    }

    fn recorded(&self, event_type: EventType<u64>) -> u64 {
        self.recorded.lock().unwrap().get(event_type.name()).copied().unwrap_or(0)
    }
}

pub(crate) async fn measure_all(report: &mut Report) {
    measure_locked_row(report).await;
    measure_eleventh_type(report).await;
    measure_twenty_types(report).await;
    measure_late_commits(report).await;
    measure_throttling(report).await;
}

fn event_types(count: usize) -> Vec<EventType<u64>> {
    (1..=count).map(|nth| EventType::new("order", format!("Charge{nth}").leak())).collect()
}

fn duration() -> Duration {
    LATENCY * quick_or(5, 10)
}

/// A backlog of these types, and the row that their second steps read.
async fn with_balance(event_types: &[EventType<u64>], per_type: u64) -> Database {
    let database = with_backlog(event_types, per_type).await;
    execute(&mut database.connection().await, "CREATE TABLE balance AS SELECT 0 AS cents").await;
    database
}

/// Enqueues an event twice a second, in a transaction that lasts so long. Its wait counts from the commit.
async fn enqueue_for_a_while(shop: &Shop, producer: &PgPool, event_type: EventType<u64>, transaction: Duration) {
    sleep(LATENCY).await;
    for number in FIRST_NUMBER..FIRST_NUMBER + 2 * duration().as_secs() {
        let mut tx = producer.begin().await.unwrap();
        Outbox::new().enqueue(&mut tx, event_type.message(format!("other-{number}"), &number).unwrap()).await.unwrap();
        sleep(transaction).await;

        shop.waiting.lock().unwrap().insert(number, Instant::now());
        tx.commit().await.unwrap();
        sleep((SECOND / 2).saturating_sub(transaction)).await;
    }
}

fn report_waits(report: &mut Report, scenario: &str, shop: &Shop) {
    report.at_most(1.0, scenario, "longest wait of another event", shop.longest_event_wait().as_secs_f64(), "s");
    report.row(scenario, "longest query of the API", shop.longest_query.lock().unwrap().as_secs_f64(), "s");
}

async fn measure_locked_row(report: &mut Report) {
    let (event_types, provider) = (event_types(2), Provider::new(LATENCY, usize::MAX));
    let (database, shop) = (with_balance(&event_types, 2_500).await, Arc::new(Shop::default()));
    let mut locker = database.connection().await;
    execute(&mut locker, "BEGIN; SELECT FROM balance FOR UPDATE").await;

    let register = |service| provider.register(service, &event_types, 64);
    beside_traffic(&database, &shop, register, sleep(WARM_UP + duration())).await;
    report_waits(report, "two types wait for a locked row", &shop);
}

async fn measure_eleventh_type(report: &mut Report) {
    async fn quick_call(_: &Shop, _: &Event<u64>) -> sqlx::Result<()> {
        Ok(())
    }
    async fn note(shop: &Shop, event: Event<u64>, (): (), tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
        shop.note(event, tx).await
    }

    let (event_types, provider) = (event_types(10), Provider::new(Duration::from_millis(100), usize::MAX));
    let (database, shop) = (with_balance(&event_types, 2_000).await, Arc::new(Shop::default()));
    let producer = database.plain_pool(1).await;

    let eleventh = Functions::new(Arc::clone(&shop)).on_remote(RARE, quick_call, note);
    let register = |service| provider.register(service, &event_types, 4).functions(eleventh);
    let enqueueing = Box::pin(enqueue_for_a_while(&shop, &producer, RARE, Duration::ZERO));
    beside_traffic(&database, &shop, register, enqueueing).await;
    report_waits(report, "ten types with backlogs, and an eleventh", &shop);
}

async fn measure_twenty_types(report: &mut Report) {
    const LIMIT: u32 = 16;

    let (event_types, provider) = (event_types(20), Provider::new(LATENCY, usize::MAX));
    let backlog = quick_or(50_000, 200_000);
    let (database, shop) = (with_balance(&event_types, backlog / 20).await, Arc::new(Shop::default()));

    let register = |service| provider.register(service, &event_types, LIMIT);
    let fewest_calls = beside_traffic(&database, &shop, register, async {
        sleep(WARM_UP).await;
        let before: Vec<_> = event_types.iter().map(|&event_type| provider.recorded(event_type)).collect();
        sleep(duration()).await;
        event_types.iter().zip(before).map(|(&event_type, before)| provider.recorded(event_type) - before).min()
    })
    .await;

    let scenario = format!("20 types, {} waiting", count(backlog));
    let possible = f64::from(LIMIT) * duration().div_duration_f64(LATENCY);
    report.at_least(
        0.9,
        &scenario,
        "the slowest type's share of its calls",
        fewest_calls.unwrap() as f64 / possible,
        "",
    );
    report_waits(report, &scenario, &shop);
}

async fn measure_late_commits(report: &mut Report) {
    let backlog = quick_or(50_000, 200_000);
    let (database, shop) = (with_backlog(&[CHARGE], backlog).await, Arc::new(Shop::default()));
    let producer = database.plain_pool(1).await;

    let register = |service| shop.register_charge(service, Form::Remote { limit: 128 });
    let enqueueing = Box::pin(enqueue_for_a_while(&shop, &producer, NOTED, SECOND / 2));
    beside_traffic(&database, &shop, register, enqueueing).await;
    report_waits(report, &format!("commits after 0.5 s, {} waiting", count(backlog)), &shop);
}

async fn measure_throttling(report: &mut Report) {
    const CHARGES: u64 = 300;

    let provider = Provider::new(Duration::from_millis(100), 5);
    let (database, shop) = (with_balance(&[CHARGE], CHARGES).await, Arc::new(Shop::default()));

    let started = Instant::now();
    beside_traffic(&database, &shop, |service| provider.register(service, &[CHARGE], 64), async {
        while provider.recorded(CHARGE) < CHARGES {
            sleep(TRAFFIC_INTERVAL).await;
        }
    })
    .await;

    let scenario = format!("{CHARGES} charges at 5 requests/s");
    report.at_most(450.0, &scenario, "requests", provider.requests.load(Relaxed) as f64, "");
    report.at_most(90.0, &scenario, "until all are recorded", started.elapsed().as_secs_f64(), "s");
    report_waits(report, &scenario, &shop);
}

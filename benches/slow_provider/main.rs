//! A service whose function calls a provider that takes 2 s, on a pool of ten connections.
//!
//! Charges wait in a backlog. Meanwhile ten other events arrive per second, and the application's API runs
//! ten queries per second on the same pool. The provider is a timer, so that it takes none of the cores.
//!
//! With the argument `suspects`, it measures instead how long 128 calls take after two crashes. With `types`, it runs
//! only the scenarios of [`types`].

mod types;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bench_support::database::{Database, execute};
use bench_support::report::{Report, require_passing};
use bench_support::table::Table;
use bench_support::{count, quick_or};
use ordered_outbox::service::{Event, EventType, Functions, Outbox, Service};
use sqlx::{PgPool, PgTransaction};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

const CHARGE: EventType<u64> = EventType::new("order", "Charge");
const NOTED: EventType<u64> = EventType::new("order", "Noted");

const LATENCY: Duration = Duration::from_secs(2);
const CONNECTIONS: u32 = 10;
const TRAFFIC_INTERVAL: Duration = Duration::from_millis(100);
const SUSPECTS: u32 = 128;

/// It ends between two rounds of calls.
const WARM_UP: Duration = Duration::from_secs(5);

/// How the charge is registered.
#[derive(Clone, Copy)]
enum Form {
    Remote {
        limit: u32,
    },
    /// With `on`, and a minimum concurrency of the pool's size, as the reference advises for that.
    InTransaction,
}

#[derive(Default)]
struct Shop {
    recorded: AtomicU64,
    /// When each other event was enqueued, until its function runs.
    waiting: Mutex<HashMap<u64, Instant>>,
    longest_event_wait: Mutex<Duration>,
    longest_query: Mutex<Duration>,
}

fn raise(longest: &Mutex<Duration>, took: Duration) {
    let mut longest = longest.lock().unwrap();
    *longest = took.max(*longest);
}

impl Shop {
    async fn charge(&self, _: &Event<u64>) -> sqlx::Result<()> {
        sleep(LATENCY).await;
        Ok(())
    }

    async fn record(&self, event: Event<u64>, (): (), tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
        sqlx::query("INSERT INTO entries VALUES ($1)").bind(event.aggregate_id).execute(&mut **tx).await?;
        self.recorded.fetch_add(1, Relaxed);
        Ok(())
    }

    async fn charge_and_record(&self, event: Event<u64>, tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
        self.charge(&event).await?;
        self.record(event, (), tx).await
    }

    async fn note(&self, event: Event<u64>, tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
        sqlx::query("INSERT INTO entries VALUES ($1)").bind(event.aggregate_id).execute(&mut **tx).await?;
        if let Some(enqueued_at) = self.waiting.lock().unwrap().remove(&event.payload) {
            raise(&self.longest_event_wait, enqueued_at.elapsed());
        }
        Ok(())
    }

    fn register_charge(self: &Arc<Self>, service: Service, form: Form) -> Service {
        let functions = Functions::new(Arc::clone(self));
        match form {
            Form::Remote { limit } => {
                service.functions(functions.on_remote(CHARGE, Self::charge, Self::record).concurrency(CHARGE, limit))
            }
            Form::InTransaction => {
                service.functions(functions.on(CHARGE, Self::charge_and_record)).min_concurrency(CONNECTIONS)
            }
        }
    }

    /// Enqueues other events through a pool of its own, and queries through the application's.
    async fn produce_traffic(self: &Arc<Self>, producer: &PgPool, application: &PgPool) {
        let mut ticks = interval(TRAFFIC_INTERVAL);
        let mut queries = JoinSet::new();

        for number in 0..=u64::MAX {
            ticks.tick().await;
            self.waiting.lock().unwrap().insert(number, Instant::now());
            let mut tx = producer.begin().await.unwrap();
            Outbox::new().enqueue(&mut tx, NOTED.message(format!("note-{number}"), &number).unwrap()).await.unwrap();
            tx.commit().await.unwrap();

            let (shop, pool, started) = (Arc::clone(self), application.clone(), Instant::now());
            queries.spawn(async move {
                sqlx::query("SELECT").execute(&pool).await.unwrap();
                raise(&shop.longest_query, started.elapsed());
            });
        }
    }

    /// An event that has not been applied counts with its age.
    fn longest_event_wait(&self) -> Duration {
        let still_waiting = self.waiting.lock().unwrap().values().map(Instant::elapsed).max();
        still_waiting.unwrap_or_default().max(*self.longest_event_wait.lock().unwrap())
    }
}

fn main() {
    bench_support::run(async {
        let mut report = Report::new("slow_provider");
        let is_named = |part| std::env::args().any(|argument| argument == part);
        if is_named("suspects") {
            return measure_suspects(&mut report).await;
        }

        if !is_named("types") {
            let deep = quick_or(50_000, 200_000);
            for (form, backlog) in [
                (Form::InTransaction, 5_000),
                (Form::Remote { limit: 128 }, 5_000),
                (Form::Remote { limit: 128 }, deep),
                (Form::Remote { limit: 1_000 }, deep),
            ] {
                measure(&mut report, form, backlog).await;
            }
        }
        types::measure_all(&mut report).await;

        report.write();
        require_passing(&report.asked);
    });
}

/// A backlog of so many events of each of these types, one type after the other.
async fn with_backlog(event_types: &[EventType<u64>], per_type: u64) -> Database {
    let backlogs = event_types.iter().map(|event_type| {
        let name = event_type.name();
        format!(
            "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
             SELECT 'order', '{name}-' || n, '{name}', to_jsonb(n) FROM generate_series(1, {per_type}) AS n"
        )
    });

    let statements = std::iter::once("CREATE TABLE entries (aggregate_id text)".to_owned()).chain(backlogs).collect();
    let deliverable = per_type * event_types.len() as u64;
    Database::load(&Table { name: "charges".to_owned(), deliverable, statements }).await
}

/// Runs the service beside the other traffic, until `measurement` ends.
async fn beside_traffic<T>(
    database: &Database,
    shop: &Arc<Shop>,
    register: impl FnOnce(Service) -> Service,
    measurement: impl Future<Output = T>,
) -> T {
    let (pool, producer) = (database.plain_pool(CONNECTIONS).await, database.plain_pool(1).await);
    let other_events = Functions::new(Arc::clone(shop)).on(NOTED, Shop::note);
    let service = register(Service::new("shop", pool.clone()).handle_own("order").functions(other_events));
    service.migrate().await.unwrap();

    let mut running = JoinSet::new();
    running.spawn(service.run(std::future::pending::<()>()));
    let traffic = async {
        // The waits of a process that is still starting are not the provider's doing.
        sleep(LATENCY).await;
        shop.produce_traffic(&producer, &pool).await;
    };

    tokio::select! {
        result = measurement => result,
        ended = running.join_next() => panic!("the service has ended: {ended:?}"),
        () = traffic => unreachable!("the traffic does not end"),
    }
}

async fn measure(report: &mut Report, form: Form, backlog: u64) {
    let (database, shop) = (with_backlog(&[CHARGE], backlog).await, Arc::new(Shop::default()));
    let duration = LATENCY * quick_or(5, 20);
    let rate = beside_traffic(&database, &shop, |service| shop.register_charge(service, form), async {
        sleep(WARM_UP).await;
        let before = shop.recorded.load(Relaxed);
        sleep(duration).await;
        (shop.recorded.load(Relaxed) - before) as f64 / duration.as_secs_f64()
    })
    .await;

    let event_wait = shop.longest_event_wait().as_secs_f64();
    let scenario = match form {
        Form::Remote { limit } => {
            let scenario = format!("on_remote, {} at once, {} waiting", count(limit.into()), count(backlog));
            let possible = f64::from(limit) / LATENCY.as_secs_f64();
            report.at_least(0.9, &scenario, "share of the limit divided by the latency", rate / possible, "");
            report.at_most(1.0, &scenario, "longest wait of another event", event_wait, "s");
            scenario
        }
        Form::InTransaction => {
            let scenario = format!("on, {} waiting", count(backlog));
            report.row(&scenario, "longest wait of another event", event_wait, "s");
            scenario
        }
    };
    report.row(&scenario, "charges", rate, "/s");
    report.row(&scenario, "longest query of the API", shop.longest_query.lock().unwrap().as_secs_f64(), "s");
}

/// The charges have the state that two crashes during their calls leave.
async fn measure_suspects(report: &mut Report) {
    let (database, shop) = (with_backlog(&[CHARGE], SUSPECTS.into()).await, Arc::new(Shop::default()));
    let crashed_twice = "UPDATE outbox SET lease_version = 2, first_tried_at = now(),
        last_error = 'handler failed: the lease expired again without a result (dispatcher crash?)'";
    execute(&mut database.connection().await, crashed_twice).await;

    let started = Instant::now();
    let register = |service| shop.register_charge(service, Form::Remote { limit: SUSPECTS });
    beside_traffic(&database, &shop, register, async {
        while shop.recorded.load(Relaxed) < SUSPECTS.into() {
            sleep(TRAFFIC_INTERVAL).await;
        }
    })
    .await;

    let scenario = format!("{SUSPECTS} calls after two crashes");
    report.row(&scenario, "until all are recorded", started.elapsed().as_secs_f64(), "s");
    report.row(&scenario, "longest wait of another event", shop.longest_event_wait().as_secs_f64(), "s");
}

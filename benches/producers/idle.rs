//! A dispatcher with next to nothing to do.

use std::time::{Duration, Instant};

use ordered_outbox::publisher::{Destination, Limits};
use ordered_outbox::{Dispatcher, DispatcherConfig, Message, NewMessage, Outcome, Publisher, enqueue};
use rand::RngExt as _;
use sqlx::PgPool;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use bench_support::accepting::{Accepting, Countdown, SQS, accepted};
use bench_support::database::Database;
use bench_support::report::Report;
use bench_support::samples::Samples;
use bench_support::{progress, quick_or};

/// Accepts at once, and reports when.
struct Telling(mpsc::UnboundedSender<Instant>);

impl Publisher for Telling {
    fn destination(&self, _message: &Message) -> Option<Destination> {
        Some(Destination::new("telling"))
    }

    fn limits(&self, _destination: &Destination) -> Limits {
        SQS
    }

    fn size(&self, message: &Message) -> usize {
        message.size_bytes()
    }

    async fn publish(&self, _destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.0.send(Instant::now()).unwrap();
        vec![accepted(); messages.len()]
    }
}

/// From the commit of one message after the other to its acceptance. They come when nothing else has happened for 50 to 150 ms.
pub(crate) async fn latency(empty: &Database, report: &mut Report) {
    let messages = quick_or(50, 1_000);
    let scenario = "an idle system, a message now and then";
    let _progress = progress::step(scenario);
    let database = empty.copy().await;
    let (store, pool) = (database.store(4).await, database.plain_pool(1).await);
    let (sender, mut accepted) = mpsc::unbounded_channel();
    let stop = CancellationToken::new();
    let dispatcher = Dispatcher::new(store.clone(), Telling(sender), DispatcherConfig::default()).unwrap();
    let running = tokio::spawn(dispatcher.run(stop.clone()));
    let mut took = Samples::default();
    for number in 0..messages {
        let pause = rand::rng().random_range(50..150);
        tokio::time::sleep(Duration::from_millis(pause)).await;
        let message = NewMessage::from_json("order", format!("order-{number}"), "OrderPlaced", "{}");
        let mut tx = pool.begin().await.unwrap();
        enqueue(&mut tx, &message).await.unwrap();
        let sent = Instant::now();
        tx.commit().await.unwrap();
        took.push_ms(accepted.recv().await.unwrap().saturating_duration_since(sent));
    }
    stop.cancel();
    running.await.unwrap().unwrap();
    for pool in [store.pool(), &pool] {
        pool.close().await;
    }
    report.at_most(5.0, scenario, "commit sent to accepted, p50", took.median(), "ms");
    report.at_most(20.0, scenario, "commit sent to accepted, p99", took.percentile(99), "ms");
}

/// Processor time of a dispatcher that finds nothing, its connections to PostgreSQL included.
pub(crate) async fn cost(empty: &Database, report: &mut Report) {
    if !cfg!(target_os = "linux") {
        eprintln!("idle cost: NOT MEASURED, only Linux tells the processor time of a process");
        return;
    }
    let time = quick_or(Duration::from_secs(6), Duration::from_mins(1));
    let scenario = format!("a dispatcher without a message for {} s, polling alone", time.as_secs());
    let _progress = progress::step(&scenario);
    let database = empty.copy().await;
    let store = database.store(4).await;
    let publisher = Accepting { latency: Duration::ZERO, countdown: Countdown::from(u64::MAX) };
    let config = DispatcherConfig { wake_up: false, ..DispatcherConfig::default() };
    let stop = CancellationToken::new();
    let running = tokio::spawn(Dispatcher::new(store.clone(), publisher, config).unwrap().run(stop.clone()));
    // until its polls are a second apart
    tokio::time::sleep(Duration::from_secs(3)).await;
    let before = processor_time(store.pool()).await;
    tokio::time::sleep(time).await;
    let spent = processor_time(store.pool()).await - before;
    stop.cancel();
    running.await.unwrap().unwrap();
    store.pool().close().await;
    report.at_most(1.0, &scenario, "processor time", spent / time.as_secs_f64() * 100.0, "% of a core");
}

/// Seconds, of this process and of all servers of its pool; a server of another machine counts nothing.
async fn processor_time(pool: &PgPool) -> f64 {
    let servers: Vec<i32> = sqlx::query_scalar("SELECT pid FROM pg_stat_activity WHERE datname = current_database()")
        .fetch_all(pool)
        .await
        .unwrap();
    let own = std::process::id() as i32;
    servers.into_iter().chain([own]).filter_map(processor_time_of).sum()
}

/// Of all threads of a process, from nanoseconds on a processor.
fn processor_time_of(process: i32) -> Option<f64> {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).ok()?;
    let times = threads.filter_map(|thread| {
        let text = std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
        text.split(' ').next()?.parse::<f64>().ok()
    });
    Some(times.sum::<f64>() / 1e9)
}

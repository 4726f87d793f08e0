//! A webhook with fewer connections than `--concurrency` allows requests.

use std::sync::Arc;
use std::time::Duration;

use ordered_outbox::config::{Backoff, Patience};
use ordered_outbox::publisher::webhook::{WebhookConfig, WebhookPublisher};
use ordered_outbox::{Dispatcher, DispatcherConfig, Summary};
use test_support::handler::{Handler, Reply, Request};
use test_support::{Database, eventually, execute};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::MS;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Delivers this many aggregates with the default concurrency, until none of them is left.
async fn deliver(count: i32, script: impl FnMut(&Request) -> Reply + Send + 'static) -> Summary {
    let database = Database::new().await;
    let store = database.store().await;
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
                  SELECT 'order', n, 'Paid', '{}' FROM generate_series(1, $1) AS n";
    sqlx::query(insert).bind(count).execute(store.pool()).await.unwrap();
    let handler = Handler::start();
    handler.script(script);
    let publisher = WebhookPublisher::new(WebhookConfig::new(&handler.url()).unwrap(), "shop", TIMEOUT).unwrap();
    let backoff = Backoff { base: 10 * MS, cap: 10 * MS };
    let patience = Patience { backoff, ..Patience::default() };
    let config = DispatcherConfig { publish_timeout: TIMEOUT, patience, ..DispatcherConfig::default() };
    let stop = CancellationToken::new();
    let running = tokio::spawn(Dispatcher::new(store.clone(), publisher, config).unwrap().run(stop.clone()));
    let unfinished = "SELECT FROM outbox WHERE status IN ('pending', 'processing')";
    eventually("all have ended", || async { execute(&store, unfinished).await == 0 }).await;
    stop.cancel();
    running.await.unwrap().unwrap()
}

/// With 64 requests at once, most of them would time out.
#[tokio::test]
async fn a_backlog_does_not_time_out_in_a_small_pool() {
    let pool = Arc::new(Semaphore::new(2));
    let summary = deliver(100, move |_| {
        let pool = Arc::clone(&pool);
        Reply::status(204).after(async move {
            let _connection = pool.acquire().await;
            tokio::time::sleep(100 * MS).await;
        })
    });
    let Summary { published, unavailable, backoff, .. } = summary.await;
    assert_eq!((published, unavailable, backoff), (100, 0, 0));
}

// P7
#[tokio::test]
async fn a_function_that_deadlocks_its_pool_spends_no_attempt() {
    let pool = Arc::new(Semaphore::new(4));
    let summary = deliver(100, move |_| {
        let pool = Arc::clone(&pool);
        Reply::status(204).after(async move {
            let _first = pool.acquire().await;
            tokio::time::sleep(20 * MS).await;
            let _second = pool.acquire().await;
        })
    });
    let Summary { published, backoff, .. } = summary.await;
    assert_eq!((published, backoff), (100, 0));
}

// P7
#[tokio::test]
async fn a_message_that_gets_no_connection_spends_no_attempt() {
    let mut refused = 0;
    let summary = deliver(300, move |request| {
        if request.json()["subject"] == "1" && refused < 20 {
            refused += 1;
            return Reply::status(503).header("outbox-failure", "no-connection");
        }
        Reply::status(204).after(tokio::time::sleep(100 * MS))
    });
    let Summary { published, unavailable, backoff, .. } = summary.await;
    assert_eq!((published, unavailable, backoff), (300, 20, 0));
}

// P7
#[tokio::test]
async fn a_server_that_sheds_load_gets_few_requests_too_many() {
    let workers = Arc::new(Semaphore::new(4));
    let summary = deliver(100, move |_| match Arc::clone(&workers).try_acquire_owned() {
        Err(_) => Reply::status(503),
        Ok(worker) => Reply::status(204).after(async move {
            tokio::time::sleep(100 * MS).await;
            drop(worker);
        }),
    });
    let Summary { published, unavailable, backoff, .. } = summary.await;
    assert_eq!((published, backoff), (100, 0));
    assert!(unavailable < 50, "{unavailable} refusals");
}

//! `/metrics`, `/healthz` and `/readyz` of a running `outbox run`, asked as Prometheus and an orchestrator would.

use std::collections::BTreeSet;
use std::time::Duration;

use ordered_outbox::internals::metrics::{CATALOG, Kind, Values};
use tokio::net::TcpStream;

use test_support::prometheus::OF_KAFKA;
use test_support::queue::Queue;
use test_support::running::{Running, ask};
use test_support::{Database, eventually, execute, seed};

/// `name{labels}` of every series of a scrape.
fn series(scrape: &str) -> BTreeSet<String> {
    let samples = scrape.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    samples.map(|line| line.rsplit_once(' ').unwrap().0.to_owned()).collect()
}

/// The value of one series.
fn value(scrape: &str, series: &str) -> Option<f64> {
    scrape.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

async fn done(database: &Database, count: i64) -> bool {
    let store = database.store().await;
    let done: i64 =
        sqlx::query_scalar("SELECT count(*) FROM outbox WHERE status = 'done'").fetch_one(store.pool()).await.unwrap();
    done == count
}

#[tokio::test]
async fn every_metric_and_every_label_value_is_there_before_the_first_message() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let running = Running::start(&database, queue.url()).await;
    let name = queue.url().rsplit('/').next().unwrap();
    let scrape = running.metrics().await;
    for metric in CATALOG.iter().filter(|metric| !OF_KAFKA.contains(&metric.name)) {
        let kind = match metric.kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram(_) => "histogram",
        };
        assert!(scrape.contains(&format!("# TYPE {} {kind}\n", metric.name)), "{} is no {kind}", metric.name);
        assert!(scrape.contains(&format!("# HELP {} {}", metric.name, metric.help)), "{} has no help", metric.name);
        for label in metric.labels {
            let values = match label.values {
                Values::Known(values) => values.to_vec(),
                Values::Queues => vec![name],
                Values::Version => vec![env!("CARGO_PKG_VERSION")],
            };
            for value in values {
                let label = format!("{}=\"{value}\"", label.name);
                let is_there =
                    series(&scrape).iter().any(|series| series.starts_with(metric.name) && series.contains(&label));
                assert!(is_there, "{} has no {label}", metric.name);
            }
        }
    }
    assert!(value(&scrape, "process_resident_memory_bytes").unwrap() > 1e6);
    assert_eq!(value(&scrape, &format!("outbox_publish_concurrency{{queue=\"{name}\"}}")), Some(64.0));
    assert_eq!(value(&scrape, "outbox_max_attempts"), Some(12.0));
}

#[tokio::test]
async fn what_is_exported_is_what_is_declared_and_nothing_else() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let running = Running::start(&database, queue.url()).await;
    let scrape = running.metrics().await;
    let exported: BTreeSet<_> =
        scrape.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    let of_the_process = |name: &&str| name.starts_with("process_");
    for name in exported.iter().filter(|name| !of_the_process(name)) {
        assert!(CATALOG.iter().any(|metric| metric.name == *name), "{name} is not declared");
    }
    let documented =
        include_str!("../../docs/reference/metrics.md").split('`').filter(of_the_process).collect::<BTreeSet<_>>();
    assert_eq!(exported.into_iter().filter(of_the_process).collect::<BTreeSet<_>>(), documented);
}

#[tokio::test]
async fn what_was_published_is_counted_and_the_table_is_sampled() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("a", "e"), ("b", "e")]).await;
    let running = Running::start(&database, queue.url()).await;
    let name = queue.url().rsplit('/').next().unwrap();
    eventually("all done", || done(&database, 3)).await;
    let of_queue = |metric: &str| format!("{metric}{{queue=\"{name}\"}}");
    let sampled = || async { value(&running.metrics().await, "outbox_messages{status=\"done\"}") == Some(3.0) };
    eventually("it is sampled", sampled).await;
    eventually("all is let go", || async { value(&running.metrics().await, "outbox_messages_held") == Some(0.0) })
        .await;
    let polled = || async { value(&running.metrics().await, "outbox_wakeups_total{reason=\"poll\"}") > Some(0.0) };
    eventually("it has waited in vain", polled).await;
    let scrape = running.metrics().await;
    for (series, expected) in [
        ("outbox_claimed_total", 3.0),
        ("outbox_outcomes_total{class=\"published\"}", 3.0),
        ("outbox_attempts_spent_total{class=\"published\"}", 3.0),
        ("outbox_attempts_spent_total{class=\"backoff\"}", 0.0),
        ("outbox_message_attempts_count", 3.0),
        ("outbox_messages{status=\"pending\"}", 0.0),
        ("outbox_oldest_pending_age_seconds", 0.0),
        (&of_queue("outbox_end_to_end_seconds_count"), 3.0),
        (&of_queue("outbox_request_entries_sum"), 3.0),
        (&of_queue("outbox_requests_in_flight"), 0.0),
        (&of_queue("outbox_breaker_state"), 0.0),
        (concat!("outbox_build_info{version=\"", env!("CARGO_PKG_VERSION"), "\"}"), 1.0),
    ] {
        assert_eq!(value(&scrape, series), Some(expected), "{series}");
    }
    for series in [
        "outbox_claims_total{result=\"rows\"}",
        "outbox_claims_total{result=\"empty\"}",
        "outbox_finalize_rows_sum{statement=\"finalize\"}",
        "outbox_wakeups_total{reason=\"lane_ended\"}",
        "outbox_wakeups_total{reason=\"poll\"}",
        "outbox_sample_timestamp_seconds",
        "outbox_database_connections_max",
        &of_queue("outbox_last_publish_timestamp_seconds"),
        &of_queue("outbox_request_bytes_sum"),
        &format!("outbox_publish_duration_seconds_count{{queue=\"{name}\",result=\"published\"}}"),
    ] {
        assert!(value(&scrape, series).unwrap() > 0.0, "{series}");
    }
}

#[tokio::test]
async fn aggregates_and_error_texts_without_number_leave_the_number_of_series_as_it_is() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let store = database.store().await;
    let running = Running::start(&database, queue.url()).await;
    let before = series(&running.metrics().await);
    execute(
        &store,
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, last_error) \
         SELECT 'order', 'order-' || n, 'e' || n, '{}', CASE WHEN n <= 50 THEN 'dead' ELSE 'pending' END, 'error ' || n \
         FROM generate_series(1, 100) AS n",
    )
    .await;
    eventually("all are published and sampled", || async {
        let scrape = running.metrics().await;
        ["outbox_outcomes_total{class=\"published\"}", "outbox_messages{status=\"done\"}", "outbox_gated_aggregates"]
            .iter()
            .all(|series| value(&scrape, series) == Some(50.0))
    })
    .await;
    let after = series(&running.metrics().await);
    let differing: Vec<_> = after.symmetric_difference(&before).collect();
    assert_eq!(differing, [""; 0]);
}

#[tokio::test]
async fn a_dispatcher_is_healthy_and_ready_and_a_database_that_hangs_makes_it_unready_but_not_unhealthy() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let running = Running::start(&database, queue.url()).await;
    assert_eq!(running.get("/healthz").await.body, "ok\n");
    let store = database.store().await;
    let mut lock = store.pool().begin().await.unwrap();
    sqlx::raw_sql("LOCK TABLE outbox_migrations, outbox, outbox_sample").execute(&mut *lock).await.unwrap();
    let unready = running.get("/readyz").await;
    assert_eq!((unready.status, unready.body.as_str()), (503, "the database does not respond\n"));
    assert_eq!(running.get("/healthz").await.status, 200);
    assert!(running.metrics().await.contains("outbox_claims_total"), "nor does it hang a scrape");
    lock.rollback().await.unwrap();
    eventually("it is ready again", || async { running.get("/readyz").await.status == 200 }).await;
}

#[tokio::test]
async fn a_database_that_only_reads_makes_a_dispatcher_unready_with_the_reason_until_it_takes_writes_again() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let running = Running::start(&database, queue.url()).await;
    let store = database.store().await;
    let mut by_hand = store.pool().acquire().await.unwrap();
    let name: String = sqlx::query_scalar("SELECT current_database()").fetch_one(&mut *by_hand).await.unwrap();
    // as after a failover: what is connected is cut off, and what comes next may only read
    let turn = async |by_hand: &mut sqlx::PgConnection, only_reads: &str| {
        let set = format!("ALTER DATABASE {name} SET default_transaction_read_only = {only_reads}");
        sqlx::raw_sql(sqlx::AssertSqlSafe(set)).execute(&mut *by_hand).await.unwrap();
        let cut = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()";
        sqlx::raw_sql(cut).execute(by_hand).await.unwrap();
    };
    turn(&mut by_hand, "on").await;
    let reason = "the server is read-only and may be a standby: point the database URL at the primary\n";
    eventually("it is unready", || async {
        let answer = running.get("/readyz").await;
        answer.status == 503 && answer.body == reason
    })
    .await;
    assert_eq!(running.get("/healthz").await.status, 200, "a new process would not help");
    turn(&mut by_hand, "off").await;
    eventually("it is ready again", || async { running.get("/readyz").await.status == 200 }).await;
}

#[tokio::test]
async fn a_queue_that_is_gone_is_no_reason_to_be_unready() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let running = Running::start(&database, queue.url()).await;
    queue.delete().await;
    seed(&database.store().await, &[("a", "e")]).await;
    let name = queue.url().rsplit('/').next().unwrap();
    let openings = format!("outbox_breaker_openings_total{{queue=\"{name}\",trouble=\"queue\"}}");
    eventually("the breaker opened", || async { value(&running.metrics().await, &openings).unwrap() > 0.0 }).await;
    assert_eq!(running.get("/readyz").await.body, "ok\n");
    assert_eq!(running.get("/healthz").await.body, "ok\n");
}

#[tokio::test]
async fn what_is_not_there_and_what_is_not_a_get_is_refused() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let running = Running::start(&database, queue.url()).await;
    let lost = running.get("/").await;
    assert_eq!((lost.status, lost.body.as_str()), (404, "not found: use /metrics, /healthz or /readyz\n"));
    let posted = ask(&running.address, "POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!(posted.status, 405);
    assert!(posted.head.contains("allow: get, head"), "{posted:?}");
    let head = ask(&running.address, "HEAD /healthz HTTP/1.1\r\nHost: x\r\n\r\n").await;
    assert_eq!((head.status, head.body.as_str()), (200, ""));
    assert!(running.get("/metrics").await.head.contains("content-type: text/plain; version=0.0.4"));
}

#[tokio::test]
async fn clients_that_say_nothing_do_not_keep_others_out_for_longer_than_their_time() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let running = Running::start(&database, queue.url()).await;
    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(TcpStream::connect(&running.address).await.unwrap());
    }
    // behind three rounds of sixteen, each of which is let wait for five seconds
    let answer = tokio::time::timeout(Duration::from_secs(25), running.get("/healthz")).await;
    assert_eq!(answer.expect("it was let in").status, 200);
}

#[tokio::test]
async fn an_address_that_is_taken_is_refused_before_anything_else_and_off_answers_nothing() {
    let database = Database::new().await;
    let queue = Queue::fifo().await;
    let first = Running::start(&database, queue.url()).await;
    let run = |listen: &str| {
        test_support::program::command()
            .args(["run", "--drain", "--queue-url", queue.url()])
            .env("OUTBOX_LISTEN", listen)
            .env("DATABASE_URL", database.url())
            .env("AWS_ENDPOINT_URL", queue.endpoint())
            .output()
            .unwrap()
    };
    let refused = run(&first.address);
    assert_eq!(refused.status.code(), Some(2));
    let told = String::from_utf8(refused.stderr).unwrap();
    assert!(
        told.starts_with(&format!("outbox: cannot listen on {} for metrics and health", first.address))
            && told.contains("choose another address with --listen, or `off`"),
        "{told}"
    );
    assert!(run("off").status.success());
}

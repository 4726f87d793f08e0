//! The application of docs/guides/existing-application.md. It installs the global metrics recorder,
//! so it has a process of its own.

mod app;
#[path = "../dispatcher/outage/log.rs"]
mod log;

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};
use axum::Router;
use axum::routing::get;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use ordered_outbox::service::{FailureKind, Outbox, configure_recorder};
use sqlx::{Executor as _, PgPool};
use test_support::prometheus::{DASHBOARDS, OF_KAFKA, Prometheus, expand, has, queries, read};
use test_support::queue::Queue;
use test_support::running::ask;
use test_support::{Database, Postgres, eventually};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use self::app::{App, INVOICED, OrderEvent, Process};
use self::log::Log;

static METRICS: LazyLock<PrometheusHandle> = LazyLock::new(|| app::install_recorder().unwrap());

async fn database() -> (Database, PgPool) {
    LazyLock::force(&METRICS);
    let database = Database::unmigrated(Postgres::Latest).await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    pool.execute("CREATE TABLE invoices (order_id text, cents bigint)").await.unwrap();
    (database, pool)
}

/// The application, whose orders go through a queue into its own inbox.
struct Running {
    address: String,
    pool: PgPool,
    shutdown: CancellationToken,
    task: JoinHandle<anyhow::Result<()>>,
    _resources: (Database, Queue, Queue),
}

impl Running {
    async fn start() -> Self {
        let (database, pool) = database().await;
        let (orders, invoices) = (Queue::fifo().await, Queue::fifo().await);
        let file = format!(
            "[service.billing]
             retention = '7d'
             reconcile-every = '1d'
             outbox.route = {{ order = '{0}', invoice = '{1}' }}
             inbox = {{ queue-url = '{0}', embedded-handler = true }}",
            orders.url(),
            invoices.url()
        );
        let aws = SdkConfig::builder()
            .behavior_version(BehaviorVersion::latest())
            .endpoint_url(orders.endpoint())
            .region(Region::new("us-east-1"))
            .credentials_provider(SharedCredentialsProvider::new(Credentials::new("test", "test", None, None, "own")))
            .build();

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let router = Router::new().route("/metrics", get(async || METRICS.render()));
        let app = Arc::new(App { tax_percent: Some(10) });
        let shutdown = CancellationToken::new();
        let (own_pool, own_shutdown) = (pool.clone(), shutdown.clone());
        let task = tokio::spawn(async move {
            app::run(Process { pool: own_pool, app, aws, file: &file, listener, router, shutdown: own_shutdown }).await
        });

        eventually("it is ready", || async { ask(&address, "GET /readyz HTTP/1.0\r\n\r\n").await.status == 200 }).await;
        Self { address, pool, shutdown, task, _resources: (database, orders, invoices) }
    }

    async fn enqueue(&self, order_id: &str, event: OrderEvent) {
        let mut tx = self.pool.begin().await.unwrap();
        Outbox::new().enqueue(&mut tx, event.event_type().message(order_id, &event).unwrap()).await.unwrap();
        tx.commit().await.unwrap();
    }

    async fn has_invoices(&self, expected: &[i64]) {
        let cents =
            || sqlx::query_scalar::<_, i64>("SELECT cents FROM invoices ORDER BY order_id").fetch_all(&self.pool);
        eventually("the orders are billed", || async { cents().await.unwrap() == expected }).await;
    }

    async fn stop(self) {
        self.shutdown.cancel();
        self.task.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn it_handles_each_variant_of_its_enum_in_order() {
    let running = Running::start().await;

    running.enqueue("order-1", OrderEvent::Placed { cents: 100 }).await;
    running.enqueue("order-2", OrderEvent::Placed { cents: 200 }).await;
    running.enqueue("order-1", OrderEvent::Cancelled).await;

    running.has_invoices(&[0, 220]).await;
    assert_eq!(ask(&running.address, "GET /healthz HTTP/1.0\r\n\r\n").await.status, 200);
    running.stop().await;
}

#[tokio::test]
async fn its_errors_are_classified() {
    let (_database, pool) = database().await;
    let test = app::service(pool, Arc::new(App { tax_percent: None })).test().await.unwrap();

    for (cents, expected) in [(0, FailureKind::Permanent), (100, FailureKind::Deferred)] {
        let event = OrderEvent::Placed { cents };
        let error = test.deliver(event.event_type(), &format!("order-{cents}"), &event).await.unwrap_err();
        assert_eq!(error.kind(), expected);
    }
    assert!(test.enqueued(INVOICED).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_recorder_that_comes_after_the_start_is_warned_of() {
    let running = Running::start().await;
    let (log, _logging) = Log::start();

    let _late = configure_recorder(PrometheusBuilder::new());

    assert!(log.text().contains("a service has started before the metrics recorder"));
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn its_upkeep_folds_samples_that_nothing_scrapes() {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || metrics::histogram!("unscraped_seconds").record(1.0));
    // Rendering would fold them too. A folded histogram appears once more in the recorder's state.
    let mentions = || format!("{:?}", recorder.handle()).matches("unscraped_seconds").count();
    let unfolded = mentions();

    tokio::time::timeout(Duration::from_secs(6), app::run_upkeep(recorder.handle())).await.unwrap_err();

    assert!(mentions() > unfolded);
}

/// Only our own exporter has this series, as the guide says.
const GUARD_WAIT_INFO: &str = "outbox_guard_wait_info";

/// The selectors of our own and the process's series in these expressions, as `NAME` or `NAME{job="outbox"}`.
fn selectors(expressions: &str) -> BTreeSet<String> {
    let starts = ["outbox_", "process_"].into_iter().flat_map(|prefix| expressions.match_indices(prefix));
    let selector = |(start, _)| {
        let rest: &str = &expressions[start..];
        let (name, labels) =
            rest.split_at(rest.find(|c: char| !c.is_ascii_lowercase() && c != '_').unwrap_or(rest.len()));
        let job = if labels.starts_with(r#"{job="outbox""#) { r#"{job="outbox"}"# } else { "" };
        format!("{name}{job}")
    };
    starts.map(selector).collect()
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn under_its_own_job_the_alerts_and_panels_have_their_series() {
    if !has("prometheus") {
        return;
    }
    let running = Running::start().await;
    let guide = read("docs/guides/existing-application.md");
    let relabelling = guide.lines().map(str::trim).find(|line| line.starts_with("metric_relabel_configs:")).unwrap();
    let prometheus = Prometheus::of_application("billing", &running.address, relabelling).await;

    running.enqueue("order-1", OrderEvent::Placed { cents: 100 }).await;
    running.has_invoices(&[110]).await;
    let is_scraped =
        r#"sum(outbox_outcomes_total{class="published"}) >= 3 and on () outbox_reconcile_timestamp_seconds"#;
    eventually("its work is scraped", || async { !prometheus.query(is_scraped).await.is_empty() }).await;

    let rules = prometheus.get("/api/v1/rules").await;
    let rules = rules["data"]["groups"][0]["rules"].as_array().unwrap();
    let panels = DASHBOARDS.into_iter().flat_map(queries).map(|(_, query)| expand(&query, ".*", ".*"));
    let expressions: Vec<_> =
        rules.iter().map(|rule| rule["query"].as_str().unwrap().to_owned()).chain(panels).collect();

    let mut missing = Vec::new();
    for selector in selectors(&expressions.join(" ")) {
        if prometheus.query(&selector).await.is_empty() {
            missing.push(selector);
        }
    }
    missing.retain(|selector| !OF_KAFKA.iter().chain([&GUARD_WAIT_INFO]).any(|name| selector.starts_with(name)));
    assert_eq!(missing, [""; 0]);

    let misconfigured = rules.iter().find(|rule| rule["name"] == "OutboxMetricsIncomplete").unwrap();
    assert!(prometheus.query(misconfigured["query"].as_str().unwrap()).await.is_empty());

    for query in expressions.iter().filter(|query| query.starts_with("process_") || query.starts_with("sum(up")) {
        assert!(!prometheus.query(query).await.is_empty(), "{query}");
    }
    running.stop().await;
}

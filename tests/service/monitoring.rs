//! Several dispatchers in one process.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use metrics_util::MetricKindMask;
use ordered_outbox::publisher::RecordingPublisher;
use ordered_outbox::{Dispatcher, DispatcherConfig, Exporter, Health, Monitor, Store};
use test_support::running::ask;
use test_support::{eventually, kill};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::fixture::{App, assert_has, start};
use crate::log::Log;

/// The recorder of this process, which no service has installed.
static INSTALLED: LazyLock<Exporter> = LazyLock::new(|| Exporter::install().unwrap());

fn spawn(store: Store) -> Health {
    let dispatcher = Dispatcher::new(store, RecordingPublisher::new(), DispatcherConfig::default()).unwrap();
    let health = dispatcher.health();
    tokio::spawn(dispatcher.run(CancellationToken::new()));
    health
}

#[tokio::test]
async fn only_a_second_outbox_gets_a_label() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let (healthy, blocked) = tokio::join!(App::new(), App::new());
    blocked.steps(&["1"]).await;
    kill(&blocked.database.store().await, |_| "broken".to_owned()).await;
    for app in [&healthy, &healthy, &blocked] {
        spawn(app.database.store().await);
    }
    let expected = [
        format!(r#"outbox_blocked_aggregates{{state="dead",outbox="{}.public"}} 1"#, blocked.database.name()),
        r#"outbox_blocked_aggregates{state="dead"} 0"#.to_owned(),
    ];
    eventually("each outbox has its own gauge", || async {
        let text = recorder.handle().render();
        let mut found: Vec<_> =
            text.lines().filter(|it| it.starts_with("outbox_blocked_aggregates{state=\"dead")).collect();
        found.sort_unstable();
        found == expected
    })
    .await;
}

#[tokio::test]
async fn a_dispatcher_exports_its_retention() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    let config = DispatcherConfig { retention: Some(Duration::from_hours(30 * 24)), ..DispatcherConfig::default() };
    let dispatcher = Dispatcher::new(app.database.store().await, RecordingPublisher::new(), config).unwrap();

    tokio::spawn(dispatcher.name("shop").run(CancellationToken::new()));

    let series = "outbox_retention_seconds{outbox=\"shop\"} 2592000\n";
    eventually(series, || async { recorder.handle().render().contains(series) }).await;
}

/// The count of published messages, if the recorder has that series.
fn published(recorder: &PrometheusRecorder) -> Option<u64> {
    let series = r#"outbox_outcomes_total{class="published",outbox="shop.public"} "#;
    recorder.handle().render().lines().find_map(|line| line.strip_prefix(series)?.parse().ok())
}

#[tokio::test]
async fn an_idle_timeout_drops_the_applications_counters_and_not_ours() {
    let timeout = Some(Duration::from_secs(2));
    let recorder = PrometheusBuilder::new().idle_timeout(MetricKindMask::COUNTER, timeout).build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    let running = start(app.consumer().send_to("inbox:ledger")).await;
    app.steps(&["1"]).await;
    eventually("it is counted", || async { published(&recorder) == Some(1) }).await;

    metrics::counter!("logins_total").increment(1);
    eventually("the timeout has passed", || async { !recorder.handle().render().contains("logins_total") }).await;

    for series in [r#"outbox_outcomes_total{class="published""#, "outbox_destination_trouble_total{queue="] {
        eventually(series, || async { recorder.handle().render().contains(series) }).await;
    }
    running.stop().await;
}

#[tokio::test]
async fn a_counter_that_the_recorder_has_dropped_counts_again() {
    let timeout = Some(Duration::from_millis(1));
    let recorder = PrometheusBuilder::new().idle_timeout(MetricKindMask::COUNTER, timeout).build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    let running = start(app.consumer().send_to("inbox:ledger")).await;
    let is_counting = || async {
        app.steps(&["1"]).await;
        published(&recorder) > Some(0)
    };
    eventually("it counts", is_counting).await;

    eventually("it is dropped", || async { published(&recorder).is_none() }).await;

    eventually("it counts again", is_counting).await;
    running.stop().await;
}

#[tokio::test]
async fn every_series_of_a_service_names_its_part() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    app.steps(&["1", "commit"]).await;
    let running = start(app.consumer().send_to("inbox:ledger")).await;
    app.reaches("ledger", &["done", "dead"]).await;
    running.stop().await;
    let text = recorder.handle().render();
    for line in [
        r#"outbox_outcomes_total{class="published",outbox="shop.public"} 2"#,
        r#"outbox_outcomes_total{class="published",outbox="shop.ledger"} 1"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line}");
    }
    let unnamed = text.lines().filter(|line| line.starts_with("outbox_") && !line.contains("outbox=\"shop."));
    assert_eq!(unnamed.collect::<Vec<_>>(), [""; 0]);
}

#[tokio::test]
async fn a_monitor_reports_its_second_dispatcher() {
    let app = App::new().await;
    let store = app.database.store().await;
    let monitor = Arc::new(Monitor::new(INSTALLED.clone()));
    monitor.watch(spawn(store.clone()), store.clone());
    monitor.watch(Health::default(), store);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(monitor.serve(listener));
    eventually("the probe names it", || async {
        ask(&address, "GET /readyz HTTP/1.0\r\n\r\n").await.body == "dispatcher 2: starting\n"
    })
    .await;
}

#[tokio::test]
async fn an_outbox_without_a_dispatcher_has_its_metrics() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    app.steps(&["1"]).await;
    let running = start(app.consumer()).await;
    let age =
        |line: &str| line.strip_prefix("outbox_oldest_pending_age_seconds{outbox=\"shop.public\"} ")?.parse().ok();
    eventually("its message ages", || async { recorder.handle().render().lines().find_map(age) > Some(0.0_f64) }).await;
    running.stop().await;
}

#[tokio::test]
async fn a_late_retry_on_a_direct_route_is_no_possible_duplicate() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let app = App::new().await;
    app.steps(&["1"]).await;
    app.sql("UPDATE outbox SET first_tried_at = now() - interval '1 hour'").await;
    let running = start(app.consumer().send_to("inbox:ledger")).await;
    app.reaches("ledger", &["done"]).await;
    running.stop().await;

    let text = recorder.handle().render();
    let series = r#"outbox_dedup_window_exceeded_total{outbox="shop.public"} "#;
    assert_eq!(text.lines().find_map(|line| line.strip_prefix(series)), Some("0"));
}

#[tokio::test]
async fn beside_another_recorder_listen_serves_the_probes_and_warns() {
    LazyLock::force(&INSTALLED);
    let app = App::new().await;
    let (log, _logging) = Log::start();
    let running = start(app.consumer().listen("127.0.0.1:0")).await;
    eventually("it has started", || async { log.text().contains("the service is dispatching") }).await;

    let text = log.text();
    let address = text.split_once("address=").unwrap().1.split_whitespace().next().unwrap();
    eventually("it is ready", || async { ask(address, "GET /readyz HTTP/1.0\r\n\r\n").await.status == 200 }).await;
    let metrics = ask(address, "GET /metrics HTTP/1.0\r\n\r\n").await;
    running.stop().await;

    assert_eq!(metrics.status, 404, "an empty page would let a scrape succeed");
    assert_has(&text, "pass its builder to `configure_recorder`");
}

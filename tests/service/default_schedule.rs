//! The file's outboxes are compared with their inboxes behind SQS and SNS, without being asked.

use std::process::Stdio;

use metrics_exporter_prometheus::PrometheusBuilder;
use ordered_outbox::service::{Service, Warning};
use test_support::eventually;
use test_support::program::{self, FAKE_AWS, Outbox, TempFile};
use test_support::queue::Queue;
use test_support::running::ask;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::fixture::{App, STEP, assert_has, start};

const LABELS: &str = r#"outbox="shop.public",consumer="bank.ledger""#;

/// A shop that sends to a bank. Nobody reads the queue, so every message is missing.
struct Services {
    shop: App,
    bank: App,
    queue: Queue,
    bank_url: TempFile,
}

impl Services {
    async fn new() -> Self {
        // Each wait spans several comparisons, which open new connections and do not count as progress.
        test_support::run_alone();
        let (shop, bank, queue) = tokio::join!(Box::pin(App::new()), Box::pin(App::new()), Box::pin(Queue::fifo()));
        Self { bank_url: TempFile::new(bank.database.url()), shop, bank, queue }
    }

    /// `keys` stand at the top.
    fn file(&self, keys: &str) -> String {
        format!(
            "{keys}
             reconcile-short-every = '200ms'
             reconcile-older-than = '0s'
             service.shop.outbox.route.order = '{queue}'
             service.bank.inbox.ledger.queue-url = '{queue}'
             service.bank.inbox.ledger.embedded-handler = true",
            queue = self.queue.url()
        )
    }

    fn service(&self, keys: &str) -> Service {
        let keys = format!("{keys}\nservice.bank.database-url-file = '{}'", self.bank_url.path());
        Service::new("shop", self.shop.pool.clone()).config_text(&self.file(&keys)).unwrap()
    }

    async fn enqueue(&self, aggregate_id: &str) {
        self.shop.enqueue([STEP.message(aggregate_id, &"1".to_owned()).unwrap()]).await;
    }

    /// Sends a message from a process without a schedule.
    async fn lose(&self, aggregate_id: &str) {
        self.enqueue(aggregate_id).await;
        assert_has(&self.shop.run(&format!("run --drain --queue-url={}", self.queue.url())), "1 published");
    }

    /// Runs the shop until its metrics are ready, and returns the last value of one series.
    async fn metric_of_run(service: Service, series: &str, is_ready: impl Fn(&str) -> bool) -> Option<String> {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _local = metrics::set_default_local_recorder(&recorder);
        let running = start(service).await;
        eventually(series, || async { is_ready(&recorder.handle().render()) }).await;
        running.stop().await;
        recorder.handle().render().lines().find_map(|line| Some(line.strip_prefix(series)?.trim().to_owned()))
    }

    /// Runs the shop until the counts have a verdict behind them, and at least `expected` messages are missing.
    async fn assert_missing(service: Service, expected: u32) {
        let series = format!(r#"outbox_reconcile_differences{{kind="missing",{LABELS}}}"#);
        let is_ready = |metrics: &str| {
            let count = metrics.lines().find_map(|line| line.strip_prefix(&series)?.trim().parse::<u32>().ok());
            metrics.contains(&format!(r#"outbox_reconcile_messages{{result="compared",{LABELS}}}"#))
                && count.is_some_and(|count| count >= expected)
        };
        assert_eq!(Self::metric_of_run(service, &series, is_ready).await, Some(expected.to_string()));
    }
}

#[tokio::test]
async fn it_finds_a_loss_after_its_first_run_and_none_before() {
    let services = Services::new().await;
    services.lose("old").await;
    services.enqueue("new").await;

    Services::assert_missing(services.service(""), 1).await;
}

#[tokio::test]
async fn it_leaves_out_an_old_message_that_only_the_inbox_has() {
    let services = Services::new().await;
    services.lose("old").await;
    let receive = format!("receive --drain --schema=ledger --embedded-handler --queue-url={}", services.queue.url());
    assert_has(&services.bank.run(&receive), "1 stored");
    services.shop.sql("UPDATE outbox SET aggregate_id = 'other'").await;

    let series = format!(r#"outbox_reconcile_differences{{kind="unknown",{LABELS}}}"#);
    let unknown = Services::metric_of_run(services.service(""), &series, |metrics| metrics.contains(&series)).await;
    assert_eq!(unknown.as_deref(), Some("0"));
}

#[tokio::test]
async fn its_first_run_outlasts_a_restart_and_a_change_of_the_file() {
    let services = Services::new().await;
    services.lose("old").await;
    Services::assert_missing(services.service(""), 0).await;

    services.lose("between-runs").await;
    Services::assert_missing(services.service(""), 1).await;

    let another_route = format!("service.shop.outbox.route.refund = '{}'", services.queue.url());
    Services::assert_missing(services.service(&another_route), 1).await;
    assert_eq!(services.shop.texts("SELECT count(*)::text FROM outbox_schedule").await, ["2"]);
}

#[tokio::test]
async fn an_explicit_schedule_also_covers_what_the_default_has_left_out() {
    let services = Services::new().await;
    services.lose("old").await;
    Services::assert_missing(services.service(""), 0).await;

    Services::assert_missing(services.service("reconcile-every = '1d'"), 1).await;
}

#[tokio::test]
async fn the_alerts_repair_also_stores_a_predecessor_from_before_the_first_run() {
    let services = Services::new().await;
    services.lose("a").await;
    services.enqueue("a").await;
    Services::assert_missing(services.service(""), 1).await;

    let file = TempFile::new(services.file(""));
    let program = Outbox::new().with_aws().env("SHOP_DATABASE_URL", services.shop.database.url());
    let program = program.env("BANK_DATABASE_URL", services.bank.database.url()).env("OUTBOX_CONFIG", file.path());
    let ran = program.run(&["reconcile", "--service=bank", "--repair", "--reported", "--reason=test", "--yes"]);

    let sent = services.shop.texts("SELECT id::text FROM outbox ORDER BY id").await;
    let stored = services.bank.texts("SELECT outbox_id::text FROM ledger.outbox_received ORDER BY outbox_id").await;
    assert_eq!((ran.code, stored), (0, sent), "{ran}");
}

#[tokio::test]
async fn only_the_producer_can_turn_it_off_and_never_an_explicit_schedule() {
    const IGNORE: &str = "ignore-warning = ['reconciliation']";
    let services = Services::new().await;
    let declining = |keys| services.service(keys).ignore_warning(Warning::Reconciliation);

    for (case, service, is_scheduled) in [
        ("by default", services.service(""), true),
        ("at the top", services.service(IGNORE), false),
        ("on the service", services.service(&format!("service.shop.{IGNORE}")), false),
        ("on the outbox", services.service(&format!("service.shop.outbox.{IGNORE}")), false),
        ("in the builder", declining(""), false),
        ("on the inbox", services.service(&format!("service.bank.inbox.ledger.{IGNORE}")), true),
        ("explicit", services.service(&format!("{IGNORE}\nreconcile-every = '1d'")), true),
        ("explicit, and in the builder", declining("reconcile-every = '1d'"), true),
    ] {
        let series = format!("outbox_reconcile_interval_seconds{{{LABELS}}}");
        let interval =
            Services::metric_of_run(service, &series, |metrics| metrics.contains("outbox_source_info")).await;
        assert_eq!(interval.as_deref(), is_scheduled.then_some("86400"), "{case}");
    }
}

#[tokio::test]
async fn it_starts_once_a_missing_url_file_has_appeared() {
    let services = Services::new().await;
    std::fs::remove_file(services.bank_url.path()).unwrap();
    let recorder = PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let until =
        async |series: String| eventually(&series, || async { recorder.handle().render().contains(&series) }).await;
    let missing_url =
        |value| format!("outbox_reconcile_url_missing{{variable=\"BANK_DATABASE_URL\",{LABELS}}} {value}\n");

    let running = start(services.service("")).await;
    services.enqueue("a").await;
    services.shop.reaches("public", &["done"]).await;
    until(missing_url(1)).await;

    std::fs::write(services.bank_url.path(), services.bank.database.url()).unwrap();
    until(missing_url(0)).await;
    until(format!("outbox_reconcile_differences{{kind=\"missing\",{LABELS}}} 1\n")).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_delivers_without_the_consumers_url_and_names_its_variable() {
    let services = Services::new().await;
    for (keys, statuses) in [("", &["done"][..]), ("reconcile-every = '1d'", &["done"; 2])] {
        let file = TempFile::new(services.file(keys));
        let mut command = program::async_command();
        command.args(["run", "--service=shop", "--listen=127.0.0.1:0", "--json", "--config", file.path()]);
        command.envs(FAKE_AWS).env("AWS_ENDPOINT_URL", services.queue.endpoint());
        command.env("SHOP_DATABASE_URL", services.shop.database.url());
        let mut running = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();

        let mut log = BufReader::new(running.stderr.take().unwrap()).lines();
        let address = loop {
            let line: serde_json::Value = serde_json::from_str(&log.next_line().await.unwrap().unwrap()).unwrap();
            if let Some(address) = line["listen"].as_str() {
                break address.to_owned();
            }
        };
        services.enqueue("a").await;
        services.shop.reaches("public", statuses).await;

        let metrics = ask(&address, "GET /metrics HTTP/1.0\r\n\r\n").await.body;
        assert_has(&metrics, &format!("outbox_reconcile_url_missing{{variable=\"BANK_DATABASE_URL\",{LABELS}}} 1\n"));
    }
}

//! A real Prometheus, and the dashboards that are asked of it.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use super::eventually;
use super::running::ask;

/// Files of this checkout.
pub const DASHBOARDS: [&str; 2] = ["dashboards/overview.json", "dashboards/internals.json"];

/// A file of this checkout.
pub fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Title and expression of every query of a dashboard.
pub fn queries(dashboard: &str) -> Vec<(String, String)> {
    let parsed: Value = serde_json::from_str(&read(dashboard)).unwrap();
    let panels = parsed["panels"].as_array().unwrap().iter();
    let of_panel = |panel: &Value| {
        let title = panel["title"].as_str().unwrap().to_owned();
        let targets = panel["targets"].as_array().cloned().unwrap_or_default();
        targets.into_iter().map(move |target| (title.clone(), target["expr"].as_str().unwrap().to_owned()))
    };
    panels.flat_map(|panel| of_panel(panel).collect::<Vec<_>>()).collect()
}

/// Whether a tool is on this machine. In CI it has to be.
pub fn has(tool: &str) -> bool {
    let is_there = Command::new(tool).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok();
    assert!(is_there || std::env::var_os("CI").is_none(), "{tool} is not installed: apt-get install prometheus");
    is_there
}

/// A folder that goes with its value.
#[derive(Debug)]
pub struct Folder(pub PathBuf);

impl Folder {
    /// An empty one.
    pub fn new() -> Self {
        let path = std::env::temp_dir().join(format!("outbox-monitoring-{:016x}", rand::random::<u64>()));
        std::fs::create_dir(&path).unwrap();
        Self(path)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _gone = std::fs::remove_dir_all(&self.0);
    }
}

/// A Prometheus with our alerts.
#[derive(Debug)]
pub struct Prometheus {
    address: String,
    /// When it is asked for, in seconds; nothing: now.
    at: Option<String>,
    _child: Option<(Stopped, Folder)>,
}

/// A process that ends with its value.
#[derive(Debug)]
struct Stopped(Child);

impl Drop for Stopped {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _reaped = self.0.wait();
    }
}

impl Prometheus {
    /// One that others started, as it was before the first of its outboxes went down for good.
    pub async fn at_the_end(address: &str) -> Self {
        let mut prometheus = Self { address: address.to_owned(), at: None, _child: None };
        // Only of a bare selector does `timestamp` return the time of the scrape, and not of the evaluation.
        let scraped = "(timestamp(up{job=\"outbox\"}) and up == 1)[5m:1s]";
        let last = prometheus.query(&format!("min(max by (outbox) (max_over_time({scraped})))")).await;
        prometheus.at = Some(last[0]["value"][1].as_str().unwrap().to_owned());
        prometheus
    }

    /// One of our own that scrapes one dispatcher every second.
    pub async fn start(target: &str) -> Self {
        Self::with_targets(json!([{ "targets": [target] }])).await
    }

    /// Like [`start`](Self::start), for pairs of the label `outbox` and an address.
    pub async fn of_outboxes(targets: &[(&str, &str)]) -> Self {
        let named = |(outbox, address): &(&str, &str)| json!({ "targets": [address], "labels": { "outbox": outbox } });
        Self::with_targets(targets.iter().map(named).collect()).await
    }

    /// Like [`start`](Self::start), under another job, which has this further line of configuration.
    pub async fn of_application(job: &str, target: &str, setting: &str) -> Self {
        Self::with_job(&format!("job_name: {job}, static_configs: [{{targets: ['{target}']}}], {setting}")).await
    }

    async fn with_targets(targets: Value) -> Self {
        Self::with_job(&format!("job_name: outbox, static_configs: {targets}")).await
    }

    async fn with_job(job: &str) -> Self {
        let folder = Folder::new();
        let alerts = std::env::current_dir().unwrap().join("dashboards/alerts.yaml");
        let config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: ['{}']\n\
             scrape_configs: [{{{job}}}]\n",
            alerts.display()
        );
        std::fs::write(folder.0.join("prometheus.yaml"), config).unwrap();
        // free a moment ago; it cannot choose one itself and report it
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let path = |name: &str| Path::new(&folder.0).join(name).display().to_string();
        let child = Command::new("prometheus")
            .arg(format!("--config.file={}", path("prometheus.yaml")))
            .arg(format!("--storage.tsdb.path={}", path("data")))
            .arg(format!("--web.listen-address={address}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let prometheus = Self { address, at: None, _child: Some((Stopped(child), folder)) };
        let is_ready = || async {
            let is_up = tokio::net::TcpStream::connect(&prometheus.address).await.is_ok();
            is_up && ask(&prometheus.address, "GET /-/ready HTTP/1.0\r\n\r\n").await.status == 200
        };
        eventually("Prometheus is ready", is_ready).await;
        prometheus
    }

    /// A page of its interface.
    pub async fn get(&self, path: &str) -> Value {
        let answer = ask(&self.address, &format!("GET {path} HTTP/1.0\r\n\r\n")).await;
        serde_json::from_str(&answer.body).unwrap_or_else(|error| panic!("{path}: {error}: {}", answer.body))
    }

    /// What an expression is now: its series, each with its value.
    pub async fn query(&self, expression: &str) -> Vec<Value> {
        let quoted = expression.bytes().fold(String::new(), |quoted, byte| quoted + &format!("%{byte:02X}"));
        let at = self.at.as_ref().map_or_default(|at| format!("&time={at}"));
        let answer = self.get(&format!("/api/v1/query?query={quoted}{at}")).await;
        assert_eq!(answer["status"], "success", "{expression}: {answer}");
        answer["data"]["result"].as_array().cloned().unwrap_or_default()
    }
}

/// A panel's query as Grafana sends it, with these patterns for `$outbox` and `$queue`.
pub fn expand(expression: &str, outbox: &str, queue: &str) -> String {
    [
        ("$job", "outbox"),
        ("$namespace", ".*"),
        ("$outbox", outbox),
        ("$queue", queue),
        ("$instance", ".*"),
        ("$__rate_interval", "30s"),
        ("$__range", "1m"),
    ]
    .iter()
    .fold(expression.to_owned(), |text, (variable, value)| text.replace(variable, value))
}

/// Only a Kafka receiver exports these, and `tests/kafka` checks them.
pub const OF_KAFKA: [&str; 2] = ["outbox_receiver_lag_messages", "outbox_receive_expired_total"];

/// What only shows trouble may be all zero. What only shows inboxes needs an inbox.
pub async fn assert_every_panel_has_data(prometheus: &Prometheus, queue: &str) {
    let has_inbox = !prometheus.query("outbox_source_info{job=\"outbox\",kind=\"inbox\"}").await.is_empty();
    for dashboard in DASHBOARDS {
        for (title, expression) in queries(dashboard) {
            // The range covers the whole test, since one side can be idle while the other catches up.
            let asked = expand(&expression.replace("$__rate_interval", "1h"), ".*", queue);
            assert!(!asked.contains('$'), "{dashboard}, {title}: {asked}");
            let shown = prometheus.query(&asked).await;
            if !has_inbox && asked.contains("and on (namespace, outbox) last_over_time(outbox_source_info") {
                assert!(shown.is_empty(), "{dashboard}, {title}: an outbox counts as an inbox: {shown:?}");
            } else if shown.is_empty() && !OF_KAFKA.iter().any(|name| asked.contains(name)) {
                // what only shows trouble is empty without any: then there are series, and all of them are 0
                assert!(asked.contains(" > 0"), "{dashboard}, {title}: no data: {asked}");
                let all = prometheus.query(&asked.replace(" > 0", "")).await;
                let are_zero = all.iter().all(|series| series["value"][1] == "0");
                assert!(!all.is_empty() && are_zero, "{dashboard}, {title}: {asked}: {all:?}");
            }
        }
    }
}

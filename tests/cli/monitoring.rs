//! Dashboards, alerts and runbook: that they fit what a dispatcher exports, and what the real Prometheus makes of them.

mod outboxes;

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use ordered_outbox::internals::metrics::{CATALOG, Kind};
use serde_json::Value;

use test_support::prometheus::{DASHBOARDS, Folder, Prometheus, assert_every_panel_has_data, has, queries, read};
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, eventually, seed};

/// Of the crate that reads them; `up` is Prometheus's own.
const PROCESS: [&str; 8] = [
    "process_cpu_seconds_total",
    "process_open_fds",
    "process_max_fds",
    "process_virtual_memory_bytes",
    "process_virtual_memory_max_bytes",
    "process_resident_memory_bytes",
    "process_start_time_seconds",
    "process_threads",
];

/// Words of a text that could be the name of a metric.
fn metrics_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    words.filter(|word| word.starts_with("outbox_") || word.starts_with("process_")).map(str::to_owned).collect()
}

/// Whether a scrape can have a sample of this name.
fn is_exported(name: &str) -> bool {
    let is_ours = CATALOG.iter().any(|metric| match metric.kind {
        Kind::Histogram(_) => {
            ["_bucket", "_sum", "_count"].iter().any(|part| name.strip_suffix(part) == Some(metric.name))
        }
        Kind::Counter | Kind::Gauge => metric.name == name,
    });
    is_ours || PROCESS.contains(&name)
}

fn promtool(arguments: &[&str]) {
    let ran = Command::new("promtool").args(arguments).current_dir("dashboards").output().unwrap();
    let told = format!("{}{}", String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&ran.stderr));
    assert!(ran.status.success(), "promtool {arguments:?}: {told}");
}

#[test]
fn every_metric_that_a_dashboard_an_alert_or_the_runbook_names_is_exported() {
    for dashboard in DASHBOARDS {
        for (title, expression) in queries(dashboard) {
            for name in metrics_in(&expression) {
                assert!(is_exported(&name), "{dashboard}, {title}: {name}");
            }
        }
    }
    for file in ["dashboards/alerts.yaml", "docs/operations/monitoring.md", "docs/operations/runbook.md"] {
        // a pattern, two tables, a function and a role; and the beginning of names may stand for all of them
        let others = ["outbox_", "outbox_sample", "outbox_migrations", "outbox_apply", "outbox_operator"];
        for name in metrics_in(&read(file)).iter().filter(|name| !others.contains(&name.as_str())) {
            let is_a_family =
                CATALOG.iter().any(|metric| metric.name == name || metric.name.starts_with(&format!("{name}_")));
            assert!(is_exported(name) || is_a_family, "{file}: {name}");
        }
    }
}

#[test]
fn every_metric_is_on_a_dashboard() {
    let shown: BTreeSet<_> =
        DASHBOARDS.iter().flat_map(|dashboard| queries(dashboard)).flat_map(|(_, q)| metrics_in(&q)).collect();
    for metric in CATALOG {
        let is_shown = shown.iter().any(|name| {
            name == metric.name
                || name.strip_prefix(metric.name).is_some_and(|rest| ["_bucket", "_sum", "_count"].contains(&rest))
        });
        assert!(is_shown, "{} is on no dashboard", metric.name);
    }
}

#[test]
fn panels_have_a_description_a_unit_and_no_data_source_of_their_own() {
    for dashboard in DASHBOARDS {
        let parsed: Value = serde_json::from_str(&read(dashboard)).unwrap();
        assert!(parsed["id"].is_null(), "{dashboard} has an id of somebody's Grafana");
        let mut ids = BTreeSet::new();
        for panel in parsed["panels"].as_array().unwrap() {
            let title = panel["title"].as_str().unwrap();
            assert!(ids.insert(panel["id"].as_u64().unwrap()), "{dashboard}, {title}: its id is taken");
            if panel["type"] == "row" {
                continue;
            }
            assert!(
                panel["description"].as_str().is_some_and(|text| text.len() > 20),
                "{dashboard}, {title}: no description"
            );
            assert!(panel["fieldConfig"]["defaults"]["unit"].is_string(), "{dashboard}, {title}: no unit");
            assert_eq!(panel["datasource"]["uid"], "${datasource}", "{dashboard}, {title}");
        }
    }
}

/// With colours from thresholds, Grafana shows ranges such as "2+" instead of the mapped names.
#[test]
fn timelines_take_their_states_from_value_mappings() {
    for dashboard in DASHBOARDS {
        let parsed: Value = serde_json::from_str(&read(dashboard)).unwrap();
        for panel in parsed["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] == "state-timeline") {
            let defaults = &panel["fieldConfig"]["defaults"];
            assert_eq!(defaults["color"]["mode"], "fixed", "{dashboard}, {}", panel["title"]);
            assert_eq!(defaults["mappings"][0]["type"], "value", "{dashboard}, {}", panel["title"]);
        }
    }
}

#[test]
fn every_alert_has_its_section_in_the_runbook_and_a_severity_and_the_runbook_has_no_other() {
    let alerts = read("dashboards/alerts.yaml");
    let runbook = read("docs/operations/runbook.md");
    let names: BTreeSet<_> = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let sections: BTreeSet<_> = runbook
        .lines()
        .filter_map(|line| line.strip_prefix("## "))
        .filter(|title| title.starts_with("Outbox"))
        .collect();
    assert_eq!(names, sections);
    for rule in alerts.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let link = format!("runbook_url: docs/operations/runbook.md#{}\n", name.to_lowercase());
        assert!(rule.contains(&link), "{name}");
        assert!(rule.contains("severity: page") || rule.contains("severity: ticket"), "{name}");
        let summary = rule.split_once("summary: >-").unwrap().1.trim_start();
        assert!(summary.starts_with("{{ with $labels.outbox }}{{ . }}: {{ end }}"), "{name} does not name its outbox");
    }
}

#[test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
fn the_documented_configurations_are_valid() {
    if !has("promtool") {
        return;
    }
    let page = read("docs/operations/monitoring.md");
    let blocks: Vec<_> = page.split("```").filter_map(|block| block.strip_prefix("yaml\n")).collect();
    assert_eq!(blocks.len(), 4);
    let folder = Folder::new();
    let file = folder.0.join("block.yaml").display().to_string();
    for block in blocks {
        std::fs::write(&file, block).unwrap();
        if block.starts_with("groups:") {
            promtool(&["check", "rules", &file]);
        } else {
            promtool(&["check", "config", "--syntax-only", &file]);
        }
    }
}

#[test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
fn promtool_finds_nothing_wrong_with_the_alerts_and_each_fires_and_does_not_fire_as_its_test_says() {
    if !has("promtool") {
        return;
    }
    promtool(&["check", "rules", "alerts.yaml"]);
    promtool(&["test", "rules", "alerts_test.yaml", "alerts_first_scrape_test.yaml"]);
    promtool(&["check", "config", "prometheus.yaml"]);
}

#[test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
fn every_alert_fires_for_the_failing_outbox_alone() {
    let cases = read("dashboards/alerts_outboxes_test.yaml");
    for name in read("dashboards/alerts.yaml").lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(cases.contains(&format!("alertname=\"{name}\"")), "{name} fires in no test with several outboxes");
    }
    if has("promtool") {
        promtool(&["test", "rules", "alerts_outboxes_test.yaml"]);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn promtool_finds_nothing_wrong_with_what_is_exported() {
    if !has("promtool") {
        return;
    }
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let running = Running::start(&database, queue.url()).await;
    let scrape = running.metrics().await;
    let file = Folder::new();
    std::fs::write(file.0.join("scrape"), scrape).unwrap();
    let input = std::fs::File::open(file.0.join("scrape")).unwrap();
    let ran = Command::new("promtool").args(["check", "metrics"]).stdin(input).output().unwrap();
    // 3: it has advice on style
    let told = String::from_utf8_lossy(&ran.stderr).into_owned();
    assert!(matches!(ran.status.code(), Some(0 | 3)), "{told}");
    let ours = told.lines().filter(|line| line.starts_with("outbox_")).collect::<Vec<_>>();
    assert_eq!(ours, [""; 0]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn the_real_prometheus_scrapes_a_dispatcher_and_every_panel_has_data_and_no_alert_fires() {
    if !has("prometheus") {
        return;
    }
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let running = Running::start(&database, queue.url()).await;
    let prometheus = Prometheus::start(&running.address).await;
    let aggregates: Vec<_> = (0..50).map(|nth| format!("order-{nth}")).collect();
    let published = "sum(increase(outbox_outcomes_total{class=\"published\"}[1m])) > 100 \
                     and on () rate((max(outbox_purged_total) > 0)[30s:5s])";
    eventually("messages are published and purged, scrape after scrape", || async {
        store.purge(None, 10, Duration::ZERO).await.unwrap();
        seed(&store, &aggregates.iter().map(|aggregate| (aggregate.as_str(), "e")).collect::<Vec<_>>()).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        !prometheus.query(published).await.is_empty()
    })
    .await;
    let name = queue.url().rsplit('/').next().unwrap();
    assert_every_panel_has_data(&prometheus, name).await;
    let rules = prometheus.get("/api/v1/rules").await;
    let rules = rules["data"]["groups"][0]["rules"].as_array().unwrap();
    let written = read("dashboards/alerts.yaml").matches("- alert: ").count();
    assert_eq!(rules.len(), written);
    for rule in rules {
        assert_eq!(rule["health"], "ok", "{rule}");
        // how fast claims are depends on what else the machine does; it would have to last to fire
        let is_speed = rule["name"] == "OutboxClaimSlow";
        assert!(rule["state"] == "inactive" || is_speed && rule["state"] == "pending", "{rule}");
    }
}

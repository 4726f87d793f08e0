//! Several outboxes in one real Prometheus: what alerts and panels make of their dispatchers.

use test_support::prometheus::{Prometheus, assert_every_panel_has_data, expand, has, queries};
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, Postgres, eventually, kill, seed};

/// Each series as the values of these labels and its own, sorted. A missing label is `-`.
async fn rows(prometheus: &Prometheus, expression: &str, labels: &[&str]) -> Vec<String> {
    let mut rows = Vec::new();
    for series in prometheus.query(expression).await {
        let cells = labels.iter().map(|label| &series["metric"][label]).chain([&series["value"][1]]);
        rows.push(cells.map(|cell| cell.as_str().unwrap_or("-")).collect::<Vec<_>>().join(" "));
    }
    rows.sort();
    rows
}

/// The queries of a panel of the overview, for the outboxes that match.
fn panel(title: &str, outbox: &str) -> Vec<String> {
    let all = queries("dashboards/overview.json").into_iter();
    all.filter(|(of, _)| of == title).map(|(_, expression)| expand(&expression, outbox, ".*")).collect()
}

/// Waits until exactly these alerts are pending or firing. Claim latency depends on the machine.
async fn await_alerts(prometheus: &Prometheus, expected: &[&str]) {
    let active = "count by (alertname, outbox) (ALERTS{alertname!=\"OutboxClaimSlow\"})";
    let are_active = || async { rows(prometheus, active, &["alertname", "outbox"]).await == expected };
    eventually(&format!("the alerts are {expected:?}"), are_active).await;
}

async fn gated(aggregates: &[(&str, &str)]) -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, aggregates).await;
    kill(&store, |_| "rejected".into()).await;
    database
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn panels_count_each_outbox_once_and_inboxes_apart() {
    if !has("prometheus") {
        return;
    }
    let (first, second) = (gated(&[("a", "e"), ("b", "e")]).await, gated(&[("c", "e")]).await);
    let (queue, billing) = (Queue::fifo().await, Database::unmigrated(Postgres::Latest).await);
    let inbox = billing.store().await;
    inbox.migrate_inbox().await.unwrap();
    inbox.require_apply(false).await.unwrap();
    let receive = ["receive", "--to=stdout", "--sample-interval=100ms", "--queue-url", queue.url()];
    let running = [
        ("shard-1", Running::start(&first, queue.url()).await),
        ("shard-1", Running::start(&first, queue.url()).await),
        ("shard-2", Running::start(&second, queue.url()).await),
        ("billing", Running::command(&billing, &receive).await),
    ];
    let targets = running.each_ref().map(|(outbox, running)| (*outbox, running.address.as_str()));
    let prometheus = Prometheus::of_outboxes(&targets).await;
    let shown = async |query: &str, labels: &[&str]| rows(&prometheus, query, labels).await;
    eventually("all are scraped", || async { shown("count(outbox_source_info)", &[]).await == ["4"] }).await;

    seed(&first.store().await, &[("d", "e"), ("d", "e"), ("e", "e")]).await;
    seed(&second.store().await, &[("f", "e"), ("g", "e")]).await;
    let by_status = panel("Messages by status", ".*");
    eventually("five are sent, and five applied", || async {
        shown(&by_status[0], &["status"]).await == ["dead 3", "done 5", "pending 0", "processing 0"]
            && shown(&by_status[1], &["status"]).await == ["dead 0", "done 5", "pending 0", "processing 0"]
    })
    .await;
    assert_eq!(shown(&panel("Gated aggregates", ".*")[0], &[]).await, ["3"]);
    assert_eq!(shown(&panel("Gated aggregates", "shard-1")[0], &[]).await, ["2"]);
    for (title, counted, other) in
        [("Sent by outboxes", "shard-.", "billing"), ("Applied by inboxes", "billing", "shard-.")]
    {
        let is_counted = format!("{} > 0", panel(title, counted)[0]);
        eventually(title, || async { shown(&is_counted, &[]).await.len() == 1 }).await;
        assert_eq!(shown(&panel(title, other)[0], &[]).await, [""; 0], "{title}");
    }
    await_alerts(&prometheus, &["OutboxGateOpened shard-1 1", "OutboxGateOpened shard-2 1"]).await;
    let columns = panel("Health by outbox", ".*");
    assert_eq!(shown(&columns[0], &["outbox"]).await, ["billing 0", "shard-1 1", "shard-2 1"], "alerts");
    assert_eq!(shown(&columns[1], &["outbox"]).await, ["billing 1", "shard-1 2", "shard-2 1"], "dispatchers");
    assert_eq!(shown(&columns[4], &["outbox"]).await, ["billing 0", "shard-1 2", "shard-2 1"], "gates");
    let purge_rate = "count(rate(outbox_purged_total[30s:5s]))";
    eventually("subqueries have two steps", || async { shown(purge_rate, &[]).await == ["4"] }).await;
    assert_every_panel_has_data(&prometheus, ".*").await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn an_outbox_without_a_dispatcher_shows_while_another_is_healthy() {
    if !has("prometheus") {
        return;
    }
    let (first, second, queue) = (Database::new().await, Database::new().await, Queue::fifo().await);
    let (healthy, stopped) = (Running::start(&first, queue.url()).await, Running::start(&second, queue.url()).await);
    let prometheus = Prometheus::of_outboxes(&[("shard-1", &healthy.address), ("shard-2", &stopped.address)]).await;
    let dispatchers = || async { rows(&prometheus, &panel("Health by outbox", ".*")[1], &["outbox"]).await };
    eventually("both work", || async { dispatchers().await == ["shard-1 1", "shard-2 1"] }).await;

    drop(stopped);
    await_alerts(&prometheus, &["OutboxDispatcherAbsent shard-2 1"]).await;
    eventually("one works", || async { dispatchers().await == ["shard-1 1", "shard-2 0"] }).await;
    assert_eq!(rows(&prometheus, &panel("Without a dispatcher", ".*")[0], &[]).await, ["1"]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn a_shard_from_a_snapshot_alerts_with_its_original() {
    if !has("prometheus") {
        return;
    }
    let (original, queue) = (Database::new().await, Queue::fifo().await);
    let copy = original.physical_copy().await;
    let (first, second) = (Running::start(&original, queue.url()).await, Running::start(&copy, queue.url()).await);
    let prometheus = Prometheus::of_outboxes(&[("shard-1", &first.address), ("shard-2", &second.address)]).await;
    // the page and the ticket
    await_alerts(&prometheus, &["OutboxSourceShared shard-1 2", "OutboxSourceShared shard-2 2"]).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn two_outboxes_under_one_name_alert() {
    if !has("prometheus") {
        return;
    }
    let (one, other, queue) = (Database::new().await, Database::new().await, Queue::fifo().await);
    let (first, second) = (Running::start(&one, queue.url()).await, Running::start(&other, queue.url()).await);
    let prometheus = Prometheus::of_outboxes(&[("shop", &first.address), ("shop", &second.address)]).await;
    await_alerts(&prometheus, &["OutboxNameShared shop 1"]).await;
}

#[tokio::test]
async fn the_exported_source_is_the_one_that_messages_are_sent_under() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let running = Running::begin(&database, &["--source=shop", "--queue-url", queue.url()]).await;
    let labels = format!("source=\"shop\",database=\"{}\",schema=\"public\",kind=\"outbox\"", database.name());
    let series = format!("\noutbox_source_info{{{labels}}} 1\n");
    eventually(&series, || async { running.metrics().await.contains(&series) }).await;
}

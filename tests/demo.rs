//! The demo and the example with a topic run end to end, and the checks of the demo can fail.

#![allow(unreachable_pub, reason = "the demo's own modules, compiled in here")]

#[path = "../examples/demo/count.rs"]
mod count;
#[path = "../examples/demo/ledger.rs"]
mod ledger;
#[path = "../examples/demo/tracker.rs"]
mod tracker;

use std::process::Command;

use count::{Count, Rows};
use ledger::Ledger;
use serde_json::Value;
use test_support::prometheus::{Prometheus, assert_every_panel_has_data, has};
use tracker::{Arrival, Delivery, Tracker};

fn demo() -> Command {
    Command::new(env!("CARGO_BIN_EXE_demo"))
}

#[test]
fn a_small_demo_loses_and_reorders_nothing_and_says_so_in_its_last_line() {
    let output = demo().args(["--orders", "50"]).output().unwrap();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{}\n{stdout}\n{stderr}", output.status);
    let peak = |metric: &str| -> f64 {
        let value = stdout.lines().find_map(|line| line.trim_start().strip_prefix(metric));
        value.unwrap_or_else(|| panic!("{stdout}")).trim().parse().unwrap()
    };
    // The leases of the paused and of the killed dispatcher last 8 s.
    assert!(peak("outbox_oldest_pending_age_seconds") > 4.0, "{stdout}");
    assert!(peak("outbox_gated_aggregates") >= 1.0, "{stdout}");
    assert!(peak("outbox_lease_lost_total") >= 1.0, "{stdout}");
    assert!(stdout.contains("`make demo METRICS=1`"), "{stdout}");

    let booked = stdout.lines().filter_map(|line| line.split_once("enqueued at"));
    let booked: Vec<_> = booked.map(|(event_type, _)| event_type.trim()).collect();
    assert_eq!(booked, ["OrderPlaced", "PaymentAuthorized", "PaymentCaptured", "OrderShipped", "OrderClosed"]);
    assert_eq!(stdout.matches(", after the repair").count(), 1, "{stdout}");
    let steps = ["another reader has deleted ", " still waits for ", "`outbox reconcile --repair ", " continues with "];
    let steps = steps.map(|step| stderr.find(step));
    assert!(steps[0].is_some() && steps.is_sorted(), "{stderr}");

    assert_eq!(stderr.matches("SIGKILL to ").count(), 2, "{stderr}");
    let steps = ["SIGSTOP to ", "SIGCONT to ", "the fence has refused "].map(|step| stderr.find(step));
    assert!(steps[0].is_some() && steps.is_sorted(), "{stderr}");

    let last = stdout.lines().last().unwrap();
    let seconds = last
        .strip_prefix("demo: 300 committed, 299 delivered, 1 skipped, 0 lost, 0 out of order, 0 duplicates, ")
        .unwrap_or_else(|| panic!("{last}"));
    assert!(seconds.strip_suffix(" s").is_some_and(|seconds| seconds.parse::<f64>().is_ok()), "{last}");
}

#[test]
fn behind_a_topic_one_consumer_gets_everything_and_one_what_its_filter_lets_through() {
    let output = Command::new(env!("CARGO_BIN_EXE_topic")).output().unwrap();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(
        stdout,
        "topic: 600 messages sent; billing applied 600, shipping 200 of paid orders; 0 out of order, 0 duplicates\n",
        "{stderr}"
    );
}

#[test]
fn a_demo_without_services_is_refused_with_its_remedy() {
    for missing in ["DATABASE_URL", "AWS_ENDPOINT_URL"] {
        let output = demo().env_remove(missing).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(
            String::from_utf8_lossy(&output.stderr),
            format!("demo: {missing} is not set: run `make demo`, or `. localstack/env` first\n")
        );
        assert!(output.stdout.is_empty());
    }
}

/// Two aggregates of four events each: ids 1-4 and 5-8. Message 6 is skipped.
fn rows() -> Rows {
    Rows { committed: (1..=8).collect(), skipped: [6].into(), unfinished: 0 }
}

fn delivery(id: i64) -> Delivery {
    let (aggregate, seq) = if id <= 4 { ("order-1", id) } else { ("order-2", id - 4) };
    Delivery { id, aggregate: aggregate.to_owned(), seq }
}

fn received(ids: &[i64]) -> Count {
    let mut tracker = Tracker::default();
    for id in ids {
        tracker.record(&delivery(*id));
    }
    Count::new(&rows(), &tracker)
}

#[test]
fn a_complete_delivery_has_no_problem_and_duplicates_are_none() {
    let count = received(&[1, 5, 2, 2, 7, 3, 1, 4, 8]);
    assert_eq!(count.problems(), Vec::<String>::new());
    assert_eq!((count.committed, count.delivered, count.skipped, count.lost), (8, 7, 1, 0));
    assert_eq!((count.duplicates, count.out_of_order), (2, 0));
    assert_eq!(count.missing, [("order-2".to_owned(), 2)]);
}

#[test]
fn a_loss_is_found_wherever_it_is() {
    for lost in [1, 3, 4, 8] {
        let ids: Vec<_> = [1, 2, 3, 4, 5, 7, 8].into_iter().filter(|id| *id != lost).collect();
        assert_eq!(received(&ids).problems(), ["1 committed messages were lost"]);
    }
}

#[test]
fn two_swapped_deliveries_are_found_and_no_duplicate_hides_them() {
    assert_eq!(received(&[1, 3, 2, 4, 5, 7, 8]).problems(), ["1 messages arrived out of order"]);
    // A copy in the right place later does not mend it.
    let count = received(&[1, 3, 2, 3, 4, 5, 7, 8]);
    assert_eq!(count.problems(), ["1 messages arrived out of order"]);
    assert_eq!(count.duplicates, 1);
}

#[test]
fn ids_that_contradict_the_producers_own_count_are_out_of_order() {
    let mut tracker = Tracker::default();
    assert_eq!(tracker.record(&delivery(1)), Arrival::New);
    assert_eq!(tracker.record(&delivery(3)), Arrival::New);
    // drawn later, yet its producer counted it before the last one
    assert_eq!(tracker.record(&Delivery { id: 9, seq: 2, ..delivery(1) }), Arrival::OutOfOrder);
    assert_eq!(tracker.missing(), [("order-1".to_owned(), 2)]);
    assert_eq!((tracker.seq("order-1"), tracker.seq("order-2")), (3, 0));
}

#[test]
fn what_was_never_committed_and_what_was_skipped_must_not_arrive() {
    assert_eq!(received(&[1, 2, 3, 4, 5, 7, 8, 9]).problems(), ["1 messages arrived that were never committed"]);
    assert_eq!(received(&[1, 2, 3, 4, 5, 6, 7, 8]).problems(), ["1 messages arrived although they were skipped"]);
}

#[test]
fn a_wrong_ledger_is_found() {
    let right = Ledger {
        entries: 7,
        messages: 7,
        transactions: 3,
        out_of_order: 0,
        ordered_cents: 900,
        captured_cents: 900,
        credited_cents: 900,
    };
    assert_eq!(right.problems(7), [""; 0]);
    for (wrong, problem) in [
        (Ledger { entries: 6, messages: 6, ..right }, "6 distinct messages, not 7"),
        (Ledger { entries: 8, ..right }, "1 repeated entries, not 0"),
        (Ledger { out_of_order: 2, ..right }, "2 entries out of order, not 0"),
        (Ledger { captured_cents: 899, ..right }, "899 cents captured, not 900"),
        (Ledger { credited_cents: 901, ..right }, "901 cents credited, not 900"),
    ] {
        assert_eq!(wrong.problems(7), [format!("the ledger has {problem}")]);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Prometheus")]
async fn a_demo_with_metrics_leaves_a_prometheus_in_which_every_panel_has_data_of_it_and_every_alert_a_result() {
    if !has("prometheus") {
        return;
    }
    let ran = demo().args(["--metrics", "--json", "--flood", "--orders", "300"]).output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    let report: Value = serde_json::from_slice(&ran.stdout).unwrap();
    let messages_of = |group: &str| report[group]["messages"].as_u64().unwrap();
    assert_eq!(messages_of("undisturbed") + messages_of("disturbed"), 1_799);
    assert!(report["ledger"]["transactions"].as_u64().unwrap() < 1_799, "{}", report["ledger"]);
    let address = report["prometheus"].as_str().unwrap().strip_prefix("http://").unwrap();
    // the dispatchers have ended
    let prometheus = Prometheus::at_the_end(address).await;
    assert_every_panel_has_data(&prometheus, "outbox_demo_.*").await;
    let published =
        prometheus.query("sum(max_over_time(outbox_outcomes_total{outbox=\"shop\",class=\"published\"}[1h]))").await;
    let published: f64 = published[0]["value"][1].as_str().unwrap().parse().unwrap();
    // 1,800 of this demo less the skipped one, some of which the one that was killed may have sent unseen
    assert!(published > 900.0, "{published}");
    assert!(!prometheus.query("outbox_received_total{outbox=\"billing.inbox\"} > 0").await.is_empty());
    let rules = prometheus.get("/api/v1/rules").await;
    for rule in rules["data"]["groups"][0]["rules"].as_array().unwrap() {
        assert_eq!(rule["health"], "ok", "{rule}");
        prometheus.query(rule["query"].as_str().unwrap()).await;
    }
}

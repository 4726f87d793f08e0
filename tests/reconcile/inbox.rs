//! What an inbox's records prove.

use serde_json::json;
use test_support::Postgres;

use crate::fixture::{Pair, sql};

#[tokio::test]
async fn differences_are_listed_by_aggregate_and_id() {
    for (postgres, _) in Postgres::all() {
        let pair = Pair::on(postgres).await;
        pair.consumer.migrate_inbox().await.unwrap();
        pair.send("a", 1..=5).await;
        pair.send("B", [6, 8]).await;
        pair.receive("shop", "a", [1, 3]).await;
        pair.receive("shop", "B", [6, 7]).await;
        let summary =
            pair.expect("", &["unknown B [7]", "missing B [8]", "missing a [2] overtaken", "missing a [4,5]"]);
        assert_eq!(["compared", "missing", "overtaken", "waiting"].map(|key| &summary[key]), [8, 4, 1, 3]);
    }
}

#[tokio::test]
async fn a_late_message_differs_until_it_is_resolved() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=3).await;
    pair.receive("shop", "a", [3]).await;
    pair.at_consumer("run --drain --to stdout");
    pair.receive("shop", "a", [1, 2]).await;
    pair.expect("", &["late a [1,2]"]);
    pair.at_consumer("skip shop/1 --reason test");
    pair.at_consumer("retry shop/2 --out-of-order");
    assert_eq!(pair.expect("", &[])["dismissed"], 1);
}

#[tokio::test]
async fn a_rejected_message_is_gated() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=2).await;
    pair.receive("shop", "a", 1..=2).await;
    test_support::kill(&pair.consumer, |_| "rejected".to_owned()).await;
    assert_eq!(pair.expect("", &["gated a [1]"])["waiting"], 1);
}

#[tokio::test]
async fn a_conflicting_copy_is_gated() {
    let pair = Pair::inbox().await;
    pair.send("a", [1]).await;
    pair.receive("shop", "a", [1]).await;
    sql(&pair.consumer, "UPDATE outbox_received SET digest = 'other'").await;
    pair.receive("shop", "a", [1]).await;
    assert_eq!(pair.expect("", &["gated a [1]"])["compared"], 1);
}

#[tokio::test]
async fn a_message_is_unapplied_only_where_handlers_record() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=2).await;
    pair.receive("shop", "a", 1..=2).await;
    pair.at_consumer("run --drain --to stdout");
    assert!(pair.expect("", &[])["warnings"][0].to_string().contains("not verified"));
    sql(&pair.consumer, "SELECT outbox_apply((SELECT source FROM outbox_identity) || '-' || min(id)) FROM outbox")
        .await;
    pair.expect("", &["unapplied a [2]"]);
}

const APPLY_ALL: &str = "SELECT outbox_apply((SELECT source FROM outbox_identity) || '-' || id) FROM outbox";

#[tokio::test]
async fn a_gate_differs_although_its_handler_has_committed() {
    let pair = Pair::inbox().await;
    pair.send("a", [1]).await;
    pair.receive("shop", "a", [1]).await;
    sql(&pair.consumer, APPLY_ALL).await;

    test_support::kill(&pair.consumer, |_| "timed out".to_owned()).await;

    pair.expect("", &["gated a [1]"]);
}

#[tokio::test]
async fn a_skipped_message_counts_as_dismissed_only_if_no_handler_has_applied_it() {
    for (is_applied, dismissed) in [(false, 1), (true, 0)] {
        let pair = Pair::inbox().await;
        pair.send("a", [1]).await;
        pair.receive("shop", "a", [1]).await;
        if is_applied {
            sql(&pair.consumer, APPLY_ALL).await;
        }
        test_support::kill(&pair.consumer, |_| "timed out".to_owned()).await;

        pair.at_consumer("skip shop/1 --reason test");

        let summary = pair.expect("", &[]);
        assert_eq!([&summary["compared"], &summary["dismissed"]], [1, dismissed], "applied: {is_applied}");
    }
}

#[tokio::test]
async fn a_conflicting_copy_of_an_applied_message_is_gated() {
    let pair = Pair::inbox().await;
    pair.send("a", [1]).await;
    pair.receive("shop", "a", [1]).await;
    sql(&pair.consumer, APPLY_ALL).await;
    pair.at_consumer("run --drain --to stdout");

    sql(&pair.consumer, "UPDATE outbox_received SET digest = 'other'").await;
    pair.receive("shop", "a", [1]).await;

    pair.expect("", &["gated a [1]"]);
}

#[tokio::test]
async fn an_applied_message_of_another_source_does_not_hide_a_loss() {
    let pair = Pair::inbox().await;
    pair.send("a", [1]).await;
    pair.send("b", [2]).await;
    pair.receive("shop", "a", [1]).await;
    pair.receive("other", "b", [2]).await;
    sql(&pair.consumer, APPLY_ALL).await;
    pair.at_consumer("run --drain --to stdout");

    pair.expect("", &["missing b [2]"]);
}

#[tokio::test]
async fn a_refused_message_differs_until_it_is_resolved() {
    let pair = Pair::inbox().await;
    pair.send("a", [1]).await;
    pair.receive("shop", "a", [1]).await;
    let refuse = "SELECT outbox_apply((SELECT source FROM outbox_identity) || '-' || id) FROM outbox;
                  INSERT INTO outbox_response SELECT id, 'refusal', 0 FROM outbox";
    sql(&pair.consumer, refuse).await;
    pair.at_consumer("run --drain --to stdout");
    pair.expect("", &["unapplied a [1]"]);
    pair.at_consumer("skip shop/1 --reason booked");
    pair.expect("", &[]);
}

#[tokio::test]
async fn a_redriven_message_has_arrived() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=2).await;
    pair.receive("", "a", [2]).await;
    pair.expect("", &["missing a [1] overtaken"]);
}

#[tokio::test]
async fn another_source_hides_no_loss() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=2).await;
    pair.receive("shop", "a", [1]).await;
    pair.receive("bank", "a", [2, 3]).await;
    assert!(pair.expect("", &["missing a [2]"])["warnings"][0].to_string().contains("bank"));
}

#[tokio::test]
async fn expired_records_are_not_compared() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=3).await;
    pair.receive("shop", "a", 1..=2).await;
    sql(&pair.consumer, "DELETE FROM outbox; UPDATE outbox_received SET received_at = now() - interval '40d'").await;
    sql(&pair.consumer, "SELECT outbox_purge_records('1d', 100)").await;
    assert_eq!(pair.expect("", &["missing a [3]"])["not_compared"], json!({"expired": 2}));
}

#[tokio::test]
async fn a_selected_aggregate_is_read_past_its_first_page() {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=120).await;
    pair.receive("shop", "a", (1..=120).filter(|id| ![51, 110].contains(id))).await;

    let totals = pair.expect("--aggregate a", &["missing a [51,110] overtaken"]);

    assert_eq!(totals["compared"], 120);
}

#[tokio::test]
async fn the_scan_continues_past_pages_of_foreign_records() {
    let pair = Pair::inbox().await;
    pair.send("a", (1..=9_000).filter(|id| *id != 8_001)).await;
    let records = "INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
        SELECT row_number() OVER (), outbox_id, source, n, 'a' FROM generate_series(1, 9000) AS n,
            LATERAL (VALUES ('alien', NULL), ('bank', n), ('shop', nullif(n, 4001)), ('shop', NULL))
            AS s (source, outbox_id)";
    sql(&pair.consumer, records).await;
    assert_eq!(pair.expect("", &["missing a [4001] overtaken", "unknown a [8001]"])["compared"], 9_000);
}

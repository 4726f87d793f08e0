//! A purge keeps what a schedule lists as missing, and what it has yet to compare (P10).

use serde_json::json;
use test_support::eventually;
use test_support::handler::Handler;
use test_support::running::Running;

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};
use crate::waiting::{QUEUE, REPAIR, TOPIC, arrive, having_sent, order};

const PURGE: &str = "purge --older-than 0s";

async fn left(pair: &Pair) -> Vec<i64> {
    sqlx::query_scalar("SELECT id FROM outbox ORDER BY id").fetch_all(pair.producer.pool()).await.unwrap()
}

/// Runs a schedule until it has compared everything, and this many messages are missing.
async fn compare(pair: &Pair, options: &str, missing: u64) {
    Schedule::with_verdict(pair, options, missing).await.stop();
}

/// As if the schedule had stopped this long ago.
async fn stopped_since(pair: &Pair, age: &str) {
    let update = format!(
        "UPDATE outbox_schedule
         SET lease_until = now() - interval '{age}',
             progress = jsonb_set(progress, '{{compared_until,0}}', to_jsonb(now() - interval '{age}'))"
    );
    sql(&pair.producer, &update).await;
}

async fn sent_ago(pair: &Pair, id: i64, age: &str) {
    sql(&pair.producer, &format!("UPDATE outbox SET done_at = now() - interval '{age}' WHERE id = {id}")).await;
}

/// The inbox lacks message 2, for which `a` waits, and message 5, which is the last of `b`.
async fn having_lost_two() -> Pair {
    let messages = [("a", "Placed"), ("a", "Paid"), ("a", "Shipped"), ("b", "Placed"), ("b", "Paid")];
    let pair = having_sent(QUEUE, &messages).await;
    arrive(&pair, &[1, 3, 4]).await;
    compare(&pair, OFTEN, 2).await;
    pair
}

#[tokio::test]
async fn missing_messages_outlast_a_purge_until_they_are_repaired() {
    let pair = having_lost_two().await;

    let reason = "kept 2 messages past the retention, which the schedule lists as missing at";
    assert_exit(&pair.run(PURGE), 0, reason);
    assert_eq!(left(&pair).await, [2, 5]);
    assert_exit(&pair.run("status"), 0, reason);

    assert_exit(&pair.reconcile(REPAIR), 0, "2 messages backfilled");
    assert_eq!(order(&pair).await, "1 2 3 4 5");

    compare(&pair, OFTEN, 0).await;
    assert_eq!(pair.run(PURGE).stdout, "purged 2 messages\n");
    assert!(!pair.run("status").stdout.contains("past the retention"));
}

#[tokio::test]
async fn a_dispatchers_retention_keeps_them_too() {
    let pair = having_lost_two().await;

    let handler = Handler::start();
    let _running = Running::begin(&pair.database, &["--webhook", &handler.url(), "--retention=10m"]).await;

    eventually("the others are purged", || async { left(&pair).await.len() < 5 }).await;
    assert_eq!(left(&pair).await, [2, 5]);
}

#[tokio::test]
async fn an_option_deletes_the_missing_and_the_uncompared() {
    let pair = having_lost_two().await;
    pair.send_now("c", 6).await;

    assert_eq!(pair.run(&format!("{PURGE} --include-missing")).stdout, "purged 6 messages\n");
}

/// `Paid` has arrived from the topic, and `Viewed` never has. The inbox lacks one message of each type.
async fn having_lost_behind_a_topic() -> Pair {
    let pair = having_sent(TOPIC, &[("a", "Paid"), ("b", "Paid"), ("c", "Viewed")]).await;
    arrive(&pair, &[1]).await;
    sql(&pair.consumer, "UPDATE outbox_reading SET since = now() - interval '2h'").await;
    pair
}

#[tokio::test]
async fn behind_a_topic_only_the_types_that_the_inbox_expects_are_kept() {
    let pair = having_lost_behind_a_topic().await;
    compare(&pair, OFTEN, 2).await;

    pair.run(PURGE);

    assert_eq!(left(&pair).await, [2]);
}

#[tokio::test]
async fn nothing_is_kept_behind_a_filter_on_a_header() {
    let pair = having_lost_behind_a_topic().await;
    sql(&pair.consumer, "SELECT outbox_set_waiting(false)").await;
    compare(&pair, OFTEN, 2).await;

    assert_eq!(pair.run(PURGE).stdout, "purged 3 messages\n");
}

#[tokio::test]
async fn missing_messages_beyond_the_end_of_the_list_are_kept() {
    let pair = Pair::in_agreement(1).await;
    pair.send("b", 2..=4_101).await;
    compare(&pair, OFTEN, 4_100).await;

    let purged = pair.run(&format!("{PURGE} --json")).json();

    let kept = &purged["kept_for_schedules"][0];
    let counts = json!([purged["purged"], kept["missing"], kept["uncompared"], kept["is_list_full"]]);
    assert_eq!(counts, json!([1, 4_000, 100, true]));
}

#[tokio::test]
async fn an_uncompared_message_is_kept_for_seven_days_past_the_retention() {
    let pair = Pair::in_agreement(3).await;
    compare(&pair, OFTEN, 0).await;
    stopped_since(&pair, "7 days 23 hours").await;
    sql(&pair.producer, "UPDATE outbox_schedule SET progress = progress - 'last_full'").await;
    sent_ago(&pair, 1, "8 days 1 hour").await;
    sent_ago(&pair, 2, "7 days 22 hours").await;

    pair.run("purge --older-than 1d");

    assert_eq!(left(&pair).await, [2, 3]);
    assert_exit(&pair.run("status"), 0, "kept 1 message for up to seven days past the retention");
    assert_exit(&pair.run("status"), 0, "it has not run since");
}

#[tokio::test]
async fn a_schedule_that_nobody_runs_keeps_nothing_for_ever() {
    let pair = having_lost_two().await;
    stopped_since(&pair, "8 days").await;
    let backdate = "UPDATE outbox_schedule SET progress = jsonb_set(progress, '{findings,missing,listed}',
                        (SELECT jsonb_agg(jsonb_build_array(lease_until, id)) FROM unnest('{2,5}'::int[]) AS id))";
    sql(&pair.producer, backdate).await;

    assert_eq!(pair.run(PURGE).stdout, "purged 5 messages\n");
}

#[tokio::test]
async fn a_schedule_that_a_deployment_has_replaced_delays_no_purge() {
    let pair = Pair::in_agreement(2).await;
    compare(&pair, OFTEN, 0).await;
    stopped_since(&pair, "30 min").await;
    sent_ago(&pair, 2, "20 min").await;
    pair.run(PURGE);
    assert_eq!(left(&pair).await, [2]);

    compare(&pair, "--every 2d --short-every 200ms --older-than 0s", 0).await;

    assert_eq!(pair.run(PURGE).stdout, "purged 1 message\n");
}

#[tokio::test]
async fn a_schedule_whose_row_cannot_be_read_has_compared_nothing() {
    let pair = having_lost_two().await;
    sql(&pair.producer, r#"UPDATE outbox_schedule SET progress = '{"findings": 1}'"#).await;

    assert_exit(&pair.run(PURGE), 0, "kept 5 messages for up to seven days");
}

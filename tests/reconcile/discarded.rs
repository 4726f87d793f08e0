//! The messages that an inbox discarded before it began to take their event type.

use serde_json::json;

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};

const REPAIR: &str = "--repair --reported --reason lost --yes";
const ACKNOWLEDGE: &str = "acknowledge --event-type Viewed --reason unneeded";
const TAKE_VIEWED: &str = "migrate --inbox --event-type Paid --event-type Viewed";

/// The inbox takes only `Paid`. It has message 1 of `a`, and has discarded 2, which is a `Viewed.v2`.
async fn having_discarded() -> Pair {
    let pair = Pair::in_agreement(1).await;
    pair.at_consumer("migrate --inbox --event-type Paid");
    send_viewed(&pair, 2).await;

    let record = json!([{
        "messageId": "m",
        "body": "{}",
        "attributes": {"MessageGroupId": "a", "MessageDeduplicationId": "shop-2"},
        "messageAttributes": {"outbox-id": {"stringValue": "2"}, "event-type": {"stringValue": "Viewed.v2"}},
    }]);
    sqlx::query("SELECT outbox_receive($1)").bind(record.to_string()).execute(pair.consumer.pool()).await.unwrap();

    // A producer can record the result after the inbox has seen the message.
    sql(&pair.producer, "UPDATE outbox SET done_at = now() WHERE id = 2").await;
    pair
}

async fn send_viewed(pair: &Pair, id: i64) {
    let insert = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, first_tried_at, done_at,
                             queue)
         OVERRIDING SYSTEM VALUE
         VALUES ({id}, 'order', 'a', 'Viewed.v2', '{{}}', 'done', now(), now(), 'ledger.fifo')"
    );
    sql(&pair.producer, &insert).await;
}

async fn acknowledged_and_taken() -> Pair {
    let pair = having_discarded().await;
    pair.at_consumer(ACKNOWLEDGE);
    pair.at_consumer(TAKE_VIEWED);
    pair
}

async fn stored(pair: &Pair) -> Vec<i64> {
    let query = sqlx::query_scalar("SELECT outbox_id FROM outbox_received ORDER BY message_id");
    query.fetch_all(pair.consumer.pool()).await.unwrap()
}

#[tokio::test]
async fn a_type_that_was_acknowledged_before_it_was_listed_is_not_missing() {
    let pair = acknowledged_and_taken().await;

    let schedule = Schedule::with_verdict(&pair, OFTEN, 0).await;
    schedule.until_next_short(&pair).await;

    assert_eq!(schedule.count("missing").await, Some(0));
}

#[tokio::test]
async fn a_listed_type_is_missing_until_it_is_acknowledged() {
    let pair = having_discarded().await;
    pair.at_consumer(TAKE_VIEWED);
    let schedule = Schedule::with_verdict(&pair, OFTEN, 1).await;

    pair.at_consumer(ACKNOWLEDGE);

    schedule.until_missing(0).await;
}

#[tokio::test]
async fn the_plan_names_both_choices() {
    let pair = having_discarded().await;
    pair.at_consumer(TAKE_VIEWED);

    let plan = pair.reconcile("--repair --reported --dry-run --json");

    assert_exit(&plan, 1, "discarded their type (Viewed). If it needs them, let this repair store them");
    assert_exit(&plan, 1, "acknowledge --event-type=NAME");
}

#[tokio::test]
async fn the_plan_of_a_restore_names_them_too() {
    let pair = having_discarded().await;
    pair.at_consumer(TAKE_VIEWED);

    let plan = pair.run("restore --dry-run --json --producer shop,url-env=CONSUMER_DATABASE_URL,schema=public");

    assert!(
        plan.stdout.contains("(Viewed). If it needs them, let this repair store them. If not, first run"),
        "{plan}"
    );
}

#[tokio::test]
async fn a_later_loss_of_an_acknowledged_type_is_reported_and_repaired_without_the_discarded_message() {
    let pair = acknowledged_and_taken().await;
    send_viewed(&pair, 3).await;
    Schedule::with_verdict(&pair, OFTEN, 1).await.stop();

    assert_exit(&pair.reconcile(REPAIR), 0, "1 message backfilled");
    assert_eq!(stored(&pair).await, [1, 3]);
}

#[tokio::test]
async fn every_repair_leaves_them_out() {
    let pair = acknowledged_and_taken().await;

    for command in [
        "reconcile --consumer-schema ledger --repair",
        "reconcile --consumer-schema ledger --repair --reported",
        "restore",
    ] {
        let ran = pair.run(&format!("{command} --reason lost --yes --json"));
        assert_exit(&ran, 0, "left out because their type is acknowledged");
    }
    assert_eq!(stored(&pair).await, [1]);
}

#[tokio::test]
async fn a_comparison_lists_them_only_with_the_override() {
    let pair = acknowledged_and_taken().await;

    assert_eq!(pair.expect("--older-than 0s", &[])["not_compared"], json!({"acknowledged": 1}));
    pair.expect("--older-than 0s --include-excluded", &["missing a [2]"]);
}

#[tokio::test]
async fn the_override_stores_them() {
    let pair = acknowledged_and_taken().await;

    assert_exit(&pair.reconcile("--repair --include-excluded --reason needed --yes"), 0, "1 message backfilled");
    assert_eq!(stored(&pair).await, [1, 2]);
}

#[tokio::test]
async fn an_acknowledgement_without_a_discard_hides_no_loss() {
    let pair = Pair::in_agreement(1).await;
    pair.at_consumer("migrate --inbox --event-type Paid");
    pair.at_consumer(ACKNOWLEDGE);
    pair.at_consumer(TAKE_VIEWED);

    send_viewed(&pair, 2).await;

    Schedule::with_verdict(&pair, OFTEN, 1).await;
}

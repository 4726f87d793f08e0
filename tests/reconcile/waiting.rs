//! The repair of aggregates that wait for a predecessor.

use serde_json::{Value, json};
use test_support::program::{Outbox, Ran, TempFile};

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};

mod takeover;

pub(crate) const REPAIR: &str = "--repair --reason lost --yes";
pub(crate) const QUEUE: &str = "ledger.fifo";
pub(crate) const TOPIC: &str = "sns:orders.fifo";

/// An inbox that has read its queue for two hours. Each message is an aggregate and an event type. Message N was
/// sent to `destination` N minutes after one hour ago, and none has arrived.
pub(crate) async fn having_sent(destination: &str, messages: &[(&str, &str)]) -> Pair {
    let pair = Pair::inbox().await;
    let start = "SELECT outbox_start_reading('ledger.fifo'); UPDATE outbox_reading SET since = now() - interval '2h'";
    sql(&pair.consumer, start).await;

    let insert = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, created_at,
                                      first_tried_at, done_at, queue)
                  OVERRIDING SYSTEM VALUE
                  SELECT id, 'order', aggregate, event_type, '{}', 'done', at - interval '1s', at, at, $3
                  FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS m (aggregate, event_type, id),
                       LATERAL (SELECT now() - interval '1h' + id * interval '1 min' AS at) AS t";
    let (aggregates, event_types): (Vec<_>, Vec<_>) = messages.iter().copied().unzip();
    sqlx::query(insert)
        .bind(aggregates)
        .bind(event_types)
        .bind(destination)
        .execute(pair.producer.pool())
        .await
        .unwrap();
    pair
}

/// Stores these messages with their links, as a receiver does.
pub(crate) async fn arrive(pair: &Pair, ids: &[i64]) {
    let select = "SELECT id, aggregate_id, event_type,
                         concat_ws(' ', 'shop-' || id, CASE WHEN queue LIKE 'sns:%' THEN 'topic' ELSE 'queue' END, '-',
                                   previous)
                  FROM (SELECT *, lag(concat_ws(' ', id, (extract(epoch FROM first_tried_at) * 1e6)::bigint,
                                                aggregate_type, event_type))
                                  OVER (PARTITION BY aggregate_id ORDER BY id) AS previous
                        FROM outbox) AS m
                  WHERE id = ANY ($1) ORDER BY id";
    let rows: Vec<(i64, String, String, String)> =
        sqlx::query_as(select).bind(ids).fetch_all(pair.producer.pool()).await.unwrap();

    for (id, aggregate, event_type, link) in rows {
        let record = json!([{
            "messageId": "m",
            "body": "{}",
            "eventSourceARN": "arn:aws:sqs:us-east-1:1:ledger.fifo",
            "attributes": {"MessageGroupId": aggregate, "MessageDeduplicationId": format!("shop-{id}")},
            "messageAttributes": {
                "outbox-id": {"stringValue": id.to_string()},
                "aggregate-type": {"stringValue": "order"},
                "event-type": {"stringValue": event_type},
                "outbox-link": {"stringValue": link},
            },
        }]);
        sqlx::query("SELECT outbox_receive($1)").bind(record.to_string()).execute(pair.consumer.pool()).await.unwrap();
    }
}

/// The producer's ids, by aggregate and in the order in which a handler gets them. A gate is in brackets.
pub(crate) async fn order(pair: &Pair) -> String {
    let select = "SELECT concat(string_agg(format(CASE status WHEN 'dead' THEN '[%s]' ELSE '%s' END,
                                                  headers ->> 'outbox:id'), ' ' ORDER BY aggregate_id, id))
                  FROM outbox";
    sqlx::query_scalar(select).fetch_one(pair.consumer.pool()).await.unwrap()
}

pub(crate) async fn created_at(pair: &Pair, id: i64) -> String {
    let select = "SELECT to_json(created_at) #>> '{}' FROM outbox WHERE id = $1";
    sqlx::query_scalar(select).bind(id).fetch_one(pair.producer.pool()).await.unwrap()
}

/// Runs a command with a file that has this `reconcile-since`.
pub(crate) fn with_start(pair: &Pair, since: &str, command: &str) -> Ran {
    let file = TempFile::new(format!(
        "[service.shop]
         reconcile-since = '{since}'
         outbox.route.order = 'http://127.0.0.1:1/1/ledger.fifo'
         inbox.ledger.queue-url = 'http://127.0.0.1:1/1/ledger.fifo'
         inbox.ledger.webhook = 'http://127.0.0.1:1'"
    ));
    let program = Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", pair.database.url());
    program.run(&command.split(' ').collect::<Vec<_>>())
}

#[track_caller]
pub(crate) fn decisions(ran: &Ran) -> (i32, Vec<Value>) {
    (ran.code, ran.json()["decisions"].as_array().unwrap().iter().map(|it| it["kind"].clone()).collect())
}

/// The inbox's very first messages are lost: 1 and 2 of `a`, and the only one of `b`. Message 4 of `a` waits.
async fn having_lost_the_first() -> Pair {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid"), ("b", "Placed"), ("a", "Shipped")]).await;
    arrive(&pair, &[4]).await;
    assert_eq!(order(&pair).await, "[4]");
    pair
}

#[tokio::test]
async fn one_repair_completes_an_aggregate_that_lost_the_very_first_messages_of_the_inbox() {
    for options in ["", "--reported"] {
        let pair = having_lost_the_first().await;

        assert_exit(&pair.reconcile(&format!("{REPAIR} {options}")), 0, "3 messages backfilled");
        assert_eq!(order(&pair).await, "1 2 4 3");
    }
}

#[tokio::test]
async fn a_restore_completes_it_too() {
    let pair = having_lost_the_first().await;

    assert_exit(&pair.run("restore --reason lost --yes"), 0, "3 messages backfilled");
    assert_eq!(order(&pair).await, "1 2 4 3");
}

#[tokio::test]
async fn the_alerts_repair_completes_a_wait_that_no_schedule_has_noticed() {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid"), ("b", "Placed")]).await;
    arrive(&pair, &[1, 2, 3]).await;
    Schedule::with_verdict(&pair, OFTEN, 0).await.stop();
    pair.lose(1).await;
    pair.lose(2).await;
    arrive(&pair, &[2]).await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} --reported")), 0, "only the aggregates that lack");
    assert_eq!(order(&pair).await, "1 2 3");
}

#[tokio::test]
async fn a_question_about_the_time_before_the_inbox_joined_delays_no_aggregate_that_waits() {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid"), ("a", "Packed"), ("a", "Shipped")]).await;
    sql(&pair.consumer, "UPDATE outbox_reading SET since = now() - interval '58.5 min'").await;
    // As in an inbox from before schema 68.
    sql(&pair.consumer, "UPDATE outbox_identity SET awaits_unread = false").await;
    arrive(&pair, &[4]).await;

    let ran = pair.reconcile(&format!("{REPAIR} --json"));

    assert_eq!(decisions(&ran), (1, vec![json!("unclear")]));
    assert_eq!(ran.json()["backfills"][0]["missing"], 2);
    assert_eq!(order(&pair).await, "2 3 4");
}

#[tokio::test]
async fn a_wait_behind_a_topic_answers_no_question() {
    let pair = having_sent(TOPIC, &[("a", "Paid"), ("a", "Paid"), ("a", "Paid")]).await;
    arrive(&pair, &[1]).await;
    sql(&pair.consumer, "UPDATE outbox_reading SET since = now() - interval '2h'").await;
    arrive(&pair, &[3]).await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} --include-filtered")), 1, "its subscription may filter");
    assert_eq!(order(&pair).await, "1 [3]");

    assert_exit(&pair.reconcile(&format!("{REPAIR} --include-filtered --event-type Paid")), 0, "1 message backfilled");
    assert_eq!(order(&pair).await, "1 2 3");
}

#[tokio::test]
async fn a_wait_is_no_difference_beyond_its_missing_message() {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid"), ("a", "Shipped")]).await;
    arrive(&pair, &[3]).await;
    arrive(&pair, &[1]).await;
    assert_eq!(order(&pair).await, "[3] [1]");

    assert_eq!(pair.expect("", &["missing a [2] overtaken"])["waiting"], 2);
}

#[tokio::test]
async fn an_inbox_without_the_tables_for_waiting_is_compared() {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid")]).await;
    arrive(&pair, &[1]).await;
    sql(&pair.consumer, "DROP TABLE outbox_absent, outbox_wait, outbox_reading CASCADE").await;

    pair.expect("", &["missing a [2]"]);
}

#[tokio::test]
async fn a_since_that_leaves_out_an_awaited_message_fails_and_is_not_widened() {
    let pair = having_lost_the_first().await;

    let ran = pair.reconcile(&format!("{REPAIR} --json --since {}", created_at(&pair, 4).await));

    assert_eq!(decisions(&ran), (1, vec![json!("unclear"), json!("awaited")]));
    assert_eq!(order(&pair).await, "[4]");
}

#[tokio::test]
async fn a_since_that_cuts_an_aggregate_needs_a_confirmation() {
    let pair = having_lost_the_first().await;
    let repair = format!("{REPAIR} --since {}", created_at(&pair, 2).await);

    assert_exit(&pair.reconcile(&repair), 1, "`--since` cuts aggregates in two, such as a:");
    assert_eq!(order(&pair).await, "[4]");

    assert_exit(&pair.reconcile(&format!("{repair} --allow-gaps")), 1, "leaves out messages that the inbox lacks");
    assert_eq!(order(&pair).await, "2 4 3");
}

#[tokio::test]
async fn a_type_that_cuts_an_aggregate_needs_a_confirmation() {
    let pair = having_lost_the_first().await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} --event-type Paid")), 1, "types cuts aggregates in two");
    assert_eq!(order(&pair).await, "[4]");
}

/// The inbox takes no `Viewed`. It has lost 1 and 2, and 3 waits for 2.
async fn awaiting_a_discarded_type() -> Pair {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Viewed"), ("a", "Paid")]).await;
    pair.at_consumer("migrate --inbox --event-type Placed --event-type Paid");
    arrive(&pair, &[3]).await;
    pair
}

#[tokio::test]
async fn an_awaited_message_of_a_discarded_type_is_excluded_after_the_lost_one_that_it_hides() {
    let pair = awaiting_a_discarded_type().await;
    pair.expect("", &["missing a [1,2] overtaken"]);

    assert_exit(&pair.reconcile(REPAIR), 0, "1 message backfilled, 1 excluded");
    assert_eq!(order(&pair).await, "1 3");
    pair.expect("", &[]);
}

#[tokio::test]
async fn an_exclusion_alone_needs_a_confirmation() {
    let pair = awaiting_a_discarded_type().await;
    arrive(&pair, &[1]).await;

    assert_exit(&pair.reconcile("--repair --dry-run"), 1, "go on without 1 message left out");
    assert_exit(&pair.reconcile("--repair --reason lost"), 2, "and excludes 1: confirm with --yes");
    assert_exit(&pair.reconcile(REPAIR), 0, "0 messages backfilled, 1 excluded");
    assert_eq!(order(&pair).await, "1 3");
}

#[tokio::test]
async fn no_message_is_excluded_while_a_filter_leaves_out_a_lost_one_before_it() {
    let pair = awaiting_a_discarded_type().await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} --since {}", created_at(&pair, 2).await)), 1, "cuts aggregates");
    assert_eq!(order(&pair).await, "[3]");
}

#[tokio::test]
async fn every_repair_obeys_a_fixed_start_and_ends_the_wait_for_what_is_older() {
    for command in ["reconcile --repair", "reconcile --repair --reported", "restore --service=shop"] {
        let pair = having_lost_the_first().await;
        let start = created_at(&pair, 3).await;

        let ran = with_start(&pair, &start, &format!("{command} --reason=lost --yes"));

        assert_exit(&ran, 0, "1 message backfilled, 1 excluded");
        assert_eq!(order(&pair).await, "4 3", "{command}");
        assert_exit(&with_start(&pair, &start, "reconcile"), 0, "not compared: 2 excluded");
    }
}

#[tokio::test]
async fn a_plain_repair_obeys_the_fixed_start_of_a_running_schedule() {
    let pair = having_lost_the_first().await;
    Schedule::with_verdict(&pair, &format!("{OFTEN} --since {}", created_at(&pair, 3).await), 1).await.stop();

    assert_exit(&pair.reconcile(REPAIR), 0, "1 message backfilled, 1 excluded");
    assert_eq!(order(&pair).await, "4 3");
}

#[tokio::test]
async fn a_duration_in_the_file_limits_no_repair() {
    let pair = having_lost_the_first().await;

    assert_exit(&with_start(&pair, "10m", "reconcile --repair --reason=lost --yes"), 0, "3 messages backfilled");
    assert_eq!(order(&pair).await, "1 2 4 3");
}

#[tokio::test]
async fn the_override_stores_what_a_fixed_start_excludes() {
    for command in ["reconcile --repair", "restore --service=shop"] {
        let pair = having_lost_the_first().await;
        let command = format!("{command} --include-excluded --reason=lost --yes");

        assert_exit(&with_start(&pair, &created_at(&pair, 3).await, &command), 0, "3 messages backfilled");
        assert_eq!(order(&pair).await, "1 2 4 3");
    }
}

#[tokio::test]
async fn an_excluded_message_is_missing_only_for_the_override() {
    let pair = awaiting_a_discarded_type().await;
    assert_exit(&pair.reconcile(REPAIR), 0, "1 excluded");
    pair.at_consumer("migrate --inbox --event-type *");

    assert_eq!(pair.expect("", &[])["not_compared"], json!({"excluded": 1}));
    Schedule::with_verdict(&pair, OFTEN, 0).await.stop();
    assert_exit(&pair.reconcile(REPAIR), 0, "nothing to backfill");

    assert_exit(&pair.reconcile(&format!("{REPAIR} --include-excluded")), 0, "1 message backfilled");
    assert_eq!(order(&pair).await, "1 2 3");
}

#[tokio::test]
async fn an_awaited_message_from_the_time_of_an_acknowledged_discard_is_excluded() {
    let pair = having_sent(QUEUE, &[("b", "Viewed"), ("a", "Viewed"), ("a", "Paid")]).await;
    pair.at_consumer("migrate --inbox --event-type Paid");
    arrive(&pair, &[1, 3]).await;
    pair.at_consumer("acknowledge --event-type Viewed --reason unneeded");
    pair.at_consumer("migrate --inbox --event-type *");

    assert_exit(&pair.reconcile(REPAIR), 0, "0 messages backfilled, 1 excluded");
    assert_eq!(order(&pair).await, "3");
}

#[tokio::test]
async fn a_wait_for_a_purged_or_erased_message_fails_the_repair_until_it_is_ended() {
    for is_erased in [false, true] {
        let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid")]).await;
        arrive(&pair, &[2]).await;
        if is_erased {
            assert_exit(&pair.run("erase 1 --reason asked --yes"), 0, "");
        } else {
            sql(&pair.producer, "DELETE FROM outbox WHERE id = 1").await;
        }

        let ran = pair.reconcile(REPAIR);
        assert_exit(&ran, 1, "waits for message 1 of a, which the producer has purged, erased");
        assert_exit(&ran, 1, "--schema=ledger stop-waiting --reason TEXT a`");

        sql(&pair.consumer, "SELECT outbox_stop_waiting('a', 'ann', 'gone')").await;
        assert_exit(&pair.reconcile(REPAIR), 0, "nothing to backfill");
        assert_eq!(order(&pair).await, "2");
    }
}

#[tokio::test]
async fn a_comparison_warns_of_a_wait_that_it_cannot_judge() {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid")]).await;
    arrive(&pair, &[2]).await;
    sql(&pair.producer, "DELETE FROM outbox WHERE id = 1").await;

    assert_exit(&pair.reconcile("--older-than 0s"), 0, "warning: 1 of the messages that the inbox waits for");
}

#[tokio::test]
async fn a_message_whose_wait_was_ended_is_missing_nowhere() {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid")]).await;
    arrive(&pair, &[2]).await;
    sql(&pair.consumer, "SELECT outbox_stop_waiting('a', 'ann', 'unneeded')").await;

    assert_eq!(pair.expect("", &[])["not_compared"], json!({"abandoned": 1}));
    Schedule::with_verdict(&pair, OFTEN, 0).await.stop();
    assert_exit(&pair.reconcile(&format!("{REPAIR} --include-excluded")), 0, "nothing to backfill");
    assert_exit(&pair.run("restore --reason lost --yes"), 0, "0 messages backfilled");
    assert_eq!(order(&pair).await, "2");
}

#[tokio::test]
async fn a_wait_for_a_message_that_is_not_sent_yet_fails_the_repair() {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid")]).await;
    arrive(&pair, &[2]).await;
    sql(&pair.producer, "UPDATE outbox SET status = 'pending', done_at = NULL WHERE id = 1").await;

    assert_exit(&pair.reconcile(REPAIR), 1, "message 1 of a, which the producer has not recorded as sent");
}

#[tokio::test]
async fn a_wait_for_another_producer_fails_the_repair() {
    let pair = having_lost_the_first().await;
    let other = "INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state) VALUES ('c', 'bank', 1, 'awaited')";
    sql(&pair.consumer, other).await;

    assert_exit(&pair.reconcile(REPAIR), 1, "it also waits for messages of source bank");
    assert_exit(&pair.reconcile(&format!("{REPAIR} --ignore-source bank")), 0, "nothing to backfill");
}

//! No repair stores what was sent before the inbox first read its queue, unless the operator has answered for it.

use serde_json::json;
use test_support::program::{Outbox, Ran};

use super::{QUEUE, REPAIR, arrive, created_at, decisions, having_sent, order};
use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};

const QUESTION: &str = "sent to ledger.fifo before it first read that queue";

/// Each message is one of these aggregates. The first two were sent before the inbox first read its queue.
async fn joining_after_two(aggregates: &[&str], arrived: &[i64]) -> Pair {
    let pair = having_sent(QUEUE, &Vec::from_iter(aggregates.iter().map(|id| (*id, "Changed")))).await;
    sql(&pair.consumer, "UPDATE outbox_reading SET since = now() - interval '57.5 min'").await;
    arrive(&pair, arrived).await;
    pair
}

#[tokio::test]
async fn no_repair_acts_on_such_a_wait_before_the_answer() {
    let pair = joining_after_two(&["a", "b", "a"], &[3]).await;

    for options in ["", "--reported", "--since=1d", "--destination=ledger.fifo --allow-gaps --include-excluded"] {
        assert_exit(&pair.reconcile(&format!("{REPAIR} {options}")), 1, QUESTION);
    }
    assert_exit(&pair.run("restore --reason lost --yes"), 1, QUESTION);

    assert_eq!(order(&pair).await, "[3]");
}

#[tokio::test]
async fn with_the_answer_all_of_them_come_back_in_order() {
    for command in ["repair", "restore"] {
        let pair = joining_after_two(&["a", "b", "a"], &[3]).await;

        let ran = match command {
            "repair" => pair.reconcile(&format!("{REPAIR} --not-taken-over")),
            _ => pair.run("restore --reason lost --yes --not-taken-over"),
        };

        assert_exit(&ran, 0, "2 messages backfilled");
        assert_eq!(order(&pair).await, "1 3 2");
    }
}

#[tokio::test]
async fn an_even_earlier_message_that_has_arrived_is_no_answer() {
    let pair = joining_after_two(&["a", "b"], &[1]).await;

    assert_exit(&pair.reconcile(REPAIR), 1, QUESTION);
    assert_eq!(order(&pair).await, "1");
}

#[tokio::test]
async fn meanwhile_a_repair_completes_only_the_aggregates_that_lack_no_such_message() {
    let pair = joining_after_two(&["a", "c", "a", "a", "b", "b"], &[4, 6]).await;

    let ran = pair.reconcile(&format!("{REPAIR} --json"));

    assert_eq!(decisions(&ran), (1, vec![json!("unclear"), json!("awaited")]));
    assert_eq!(order(&pair).await, "[4] 5 6");
}

#[tokio::test]
async fn after_the_declaration_they_are_missing_nowhere_and_a_later_loss_is_repaired() {
    let pair = joining_after_two(&["a", "b", "a", "a"], &[4]).await;

    pair.at_consumer("stop-waiting --taken-over-queue=ledger.fifo --reason=switch --yes");

    assert_eq!(pair.expect("", &["missing a [3] overtaken"])["not_compared"], json!({"taken_over": 2}));
    assert_exit(&pair.reconcile(REPAIR), 0, "1 message backfilled");
    assert_eq!(order(&pair).await, "3 4");
    Schedule::with_verdict(&pair, OFTEN, 0).await.stop();
}

#[tokio::test]
async fn a_declaration_covers_all_that_is_sent_until_the_first_read() {
    let pair = having_sent(QUEUE, &[("a", "Placed")]).await;
    sql(&pair.consumer, "DELETE FROM outbox_reading").await;

    pair.at_consumer("migrate --inbox --taken-over-queue=ledger.fifo");

    assert_exit(&pair.reconcile(""), 3, "1 sent before the inbox took their queue over");
}

#[tokio::test]
async fn only_the_explicit_option_stores_them_after_the_declaration() {
    let pair = joining_after_two(&["a", "b", "c"], &[3]).await;
    pair.at_consumer("migrate --inbox --taken-over-queue=ledger.fifo");

    assert_exit(&pair.reconcile(&format!("{REPAIR} --not-taken-over")), 0, "nothing to backfill");
    assert_exit(&pair.reconcile(&format!("{REPAIR} --not-taken-over --include-excluded")), 0, "2 messages backfilled");

    assert_eq!(order(&pair).await, "1 2 3");
}

/// The earlier consumer has handled message 1. The inbox had 2 and 3, and has lost them along with its first read.
async fn restored_to_before_the_first_read() -> Pair {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid"), ("b", "Placed")]).await;
    pair.at_consumer("migrate --inbox --taken-over-queue=ledger.fifo");
    sql(&pair.consumer, "DELETE FROM outbox_reading").await;
    pair
}

fn restore(pair: &Pair, since: &str, options: &str) -> Ran {
    let outbox = Outbox::on(&pair.database).env("SHOP_DATABASE_URL", pair.database.url());
    let command =
        format!("restore --reason lost --yes --producer shop,schema=public,destination={QUEUE}{since} {options}");
    outbox.run(&command.split_whitespace().collect::<Vec<_>>())
}

#[tokio::test]
async fn a_restore_asks_where_the_earlier_consumer_stopped() {
    for has_read_again in [false, true] {
        let pair = restored_to_before_the_first_read().await;
        if has_read_again {
            sql(&pair.consumer, "SELECT outbox_start_reading('ledger.fifo')").await;
        }

        for since in ["", ",since=1d"] {
            assert_exit(&restore(&pair, since, ""), 1, "lacks 3 of the messages that count as sent before it took");
        }
        assert_eq!(order(&pair).await, "");
    }
}

#[tokio::test]
async fn with_that_time_a_restore_stores_only_the_later_messages() {
    let pair = restored_to_before_the_first_read().await;
    let since = format!(",since={}", created_at(&pair, 2).await);

    assert_exit(&restore(&pair, &since, "--include-excluded"), 0, "2 messages backfilled");

    assert_eq!(order(&pair).await, "2 3");
}

#[tokio::test]
async fn the_time_in_its_question_leaves_all_of_them_to_the_earlier_consumer() {
    let pair = joining_after_two(&["a", "b", "a"], &[]).await;
    pair.at_consumer("migrate --inbox --taken-over-queue=ledger.fifo");
    let question = restore(&pair, "", "").stdout;
    let since = question.split('`').find(|quoted| quoted.starts_with("since=2")).unwrap();

    assert_exit(&restore(&pair, &format!(",{since}"), ""), 0, "1 message backfilled");

    assert_eq!(order(&pair).await, "3");
}

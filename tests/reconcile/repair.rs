//! `--repair`

use test_support::program::{Outbox, TempFile};

use crate::fixture::{Pair, assert_exit, sql};

const REPAIR: &str = "--repair --reason lost --yes";

/// Messages 1 to 4 of one aggregate went to this destination, and the inbox has some of them.
async fn having(received: &[i64], destination: &str) -> Pair {
    let pair = Pair::inbox().await;
    pair.send("a", 1..=4).await;
    sql(&pair.producer, &format!("UPDATE outbox SET queue = '{destination}'")).await;
    pair.receive("shop", "a", received.iter().copied()).await;
    pair
}

/// The inbox lacks 3 and 4. Message 5 went to another consumer.
async fn with_another_queue() -> Pair {
    let pair = having(&[1, 2], "ledger.fifo").await;
    let card = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, done_at, queue)
                OVERRIDING SYSTEM VALUE VALUES (5, 'card', 'b', 'Added', '{}', 'done', now(), 'cards.fifo')";
    sql(&pair.producer, card).await;
    pair
}

/// In the order in which a handler gets them.
async fn received(pair: &Pair) -> Vec<i64> {
    let query = sqlx::query_scalar("SELECT outbox_id FROM outbox_received ORDER BY message_id");
    query.fetch_all(pair.consumer.pool()).await.unwrap()
}

#[tokio::test]
async fn it_shows_its_plan_and_what_is_left() {
    let pair = having(&[1, 3], "ledger.fifo").await;
    pair.at_consumer("run --drain --to stdout");
    let ran = pair.reconcile(&format!("{REPAIR} --log off"));
    insta::assert_snapshot!(ran.to_string().replace(pair.database.name(), "test"));
}

#[tokio::test]
async fn a_repeated_repair_asks_nothing() {
    let pair = having(&[1, 2], "ledger.fifo").await;
    assert_exit(&pair.reconcile(REPAIR), 0, "no difference");
    assert_exit(&pair.reconcile("--repair --reason lost"), 0, "nothing to backfill");
    assert_eq!(received(&pair).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn messages_that_were_in_flight_at_its_start_do_not_fail_it() {
    let pair = having(&[1, 2, 3, 4], "ledger.fifo").await;
    // One is still being sent, and the other is done only after the repair has begun.
    let in_flight = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, first_tried_at, status,
                                         attempts, lease_owner, lease_until, done_at, queue)
                     OVERRIDING SYSTEM VALUE
                     VALUES (5, 'order', 'b', 'Paid', '{}', now(), 'processing', 1, 'other', now() + '1h', NULL, NULL),
                            (6, 'order', 'c', 'Paid', '{}', now(), 'done', 1, NULL, NULL, now() + '1h', 'ledger.fifo')";
    sql(&pair.producer, in_flight).await;

    assert_exit(&pair.reconcile(REPAIR), 0, "1 of the messages are not recorded as sent yet");
}

#[tokio::test]
async fn nothing_is_stored_without_a_confirmation() {
    let pair = having(&[1, 2], "ledger.fifo").await;
    assert_exit(&pair.reconcile("--repair --dry-run"), 1, "backfill 2 messages");
    assert_exit(&pair.reconcile("--repair --reason lost"), 2, "confirm with --yes");
    assert_exit(&pair.reconcile("--repair --yes"), 2, "--reason");
    assert_exit(&pair.reconcile("--reason lost --yes"), 2, "--repair");
    assert_exit(&pair.reconcile(&format!("{REPAIR} --every 1h")), 2, "--every");
    assert_eq!(received(&pair).await, [1, 2]);
}

#[tokio::test]
async fn another_queue_is_a_question() {
    let pair = with_another_queue().await;
    assert_exit(&pair.reconcile(REPAIR), 1, "`--destination=NAME`");
    assert_exit(&pair.reconcile(&format!("{REPAIR} --destination ledger.fifo")), 0, "nothing to backfill");
    assert_eq!(received(&pair).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn the_file_says_which_queue_the_inbox_reads() {
    let pair = with_another_queue().await;
    let file = TempFile::new(
        "[service.shop]
         outbox.route.order = 'http://127.0.0.1:1/1/ledger.fifo'
         outbox.route.card = 'http://127.0.0.1:1/1/cards.fifo'
         inbox.ledger.queue-url = 'http://127.0.0.1:1/1/ledger.fifo'
         inbox.ledger.webhook = 'http://127.0.0.1:1'",
    );
    let program = Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", pair.database.url());
    assert_exit(&program.run(&["reconcile", "--repair", "--reason=lost", "--yes"]), 0, "no difference");
    assert_eq!(received(&pair).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_topic_may_be_filtered() {
    let pair = having(&[1, 2], "sns:orders.fifo").await;
    let repair = format!("{REPAIR} --include-filtered");
    assert_exit(&pair.reconcile(&repair), 1, "its subscription may filter");
    assert_eq!(received(&pair).await, [1, 2]);
    assert_exit(&pair.reconcile(&format!("{repair} --event-type Paid")), 0, "2 messages backfilled");
}

#[tokio::test]
async fn nothing_of_a_topic_is_stored_in_an_inbox_that_may_be_behind_a_filter_on_a_header() {
    let pair = having(&[1, 2], "sns:orders.fifo").await;
    sql(&pair.consumer, "SELECT outbox_set_waiting(false)").await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} --event-type Paid")), 1, "a filter on a header or the body");

    assert_eq!(received(&pair).await, [1, 2]);
}

/// The inbox has only message 3. Returns the answers that the repair offers: for a loss, and for a later start.
async fn asked_about_older_messages() -> (Pair, [String; 2]) {
    let pair = having(&[3], "ledger.fifo").await;
    sql(&pair.producer, "UPDATE outbox SET done_at = done_at + interval '1s'").await;

    let asked = pair.reconcile(REPAIR);
    assert_exit(&asked, 1, "If they were lost, add `--since=");
    let answers = asked.stdout.split('`').filter(|quoted| quoted.starts_with("--since=")).map(str::to_owned);
    let answers = answers.collect::<Vec<_>>().try_into().unwrap();
    (pair, answers)
}

#[tokio::test]
async fn the_time_that_it_prints_for_a_loss_stores_every_lost_message() {
    let (pair, [for_a_loss, _]) = asked_about_older_messages().await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} {for_a_loss}")), 0, "3 messages backfilled");
    assert_eq!(received(&pair).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn the_time_that_it_prints_for_a_later_start_leaves_out_the_older_messages() {
    let (pair, [_, for_a_later_start]) = asked_about_older_messages().await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} {for_a_later_start}")), 0, "no difference");
    assert_eq!(received(&pair).await, [3, 4]);
}

#[tokio::test]
async fn a_since_that_hides_a_loss_is_no_success() {
    let pair = having(&[1, 3, 4], "ledger.fifo").await;
    sql(&pair.producer, "UPDATE outbox SET created_at = now() WHERE id > 2").await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} --since 10m")), 1, "leaves out messages that the inbox lacks");
    assert_eq!(received(&pair).await, [1, 3, 4]);
}

/// The recipe "A new consumer needs old messages".
#[tokio::test]
async fn a_new_consumer_of_a_topic_gets_its_history_although_one_of_its_types_has_not_occurred() {
    let file = TempFile::new(
        "[service.shop]
         outbox.route.order = 'arn:aws:sns:us-east-1:000000000000:orders.fifo'
         inbox.ledger.queue-url = 'http://127.0.0.1:1/1/ledger.fifo'
         inbox.ledger.subscribed-to = 'arn:aws:sns:us-east-1:000000000000:orders.fifo'
         inbox.ledger.event-type = ['Paid', 'Refunded']
         inbox.ledger.webhook = 'http://127.0.0.1:1'",
    );
    let options = format!("{REPAIR} --since 2020-01-01T00:00:00Z --aggregate-type order --include-filtered");

    for has_file in [false, true] {
        let pair = having(&[], "sns:orders.fifo").await;
        sql(&pair.producer, "UPDATE outbox SET event_type = 'Viewed' WHERE id = 2").await;
        pair.at_consumer("migrate --inbox --event-type Paid --event-type Refunded");

        let ran = if has_file {
            let program = Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", pair.database.url());
            program.run(&format!("reconcile --service shop.ledger {options}").split(' ').collect::<Vec<_>>())
        } else {
            pair.reconcile(&options)
        };

        assert_exit(&ran, 0, "3 messages backfilled");
        assert_eq!(received(&pair).await, [1, 3, 4]);
    }
}

#[tokio::test]
async fn a_since_that_reaches_back_to_purged_messages_is_no_success() {
    let pair = having(&[], "ledger.fifo").await;
    sql(&pair.producer, "UPDATE outbox SET done_at = done_at - interval '9 days' WHERE id < 3").await;
    assert_exit(&pair.run("purge --older-than 7d"), 0, "2 messages");
    let backfill = format!("{REPAIR} --aggregate-type order");

    for _repeated in 0..2 {
        let ran = pair.reconcile(&format!("{backfill} --since 2020-01-01T00:00:00Z"));
        assert_exit(&ran, 1, "`--since` reaches back to messages that the producer has purged");
    }
    assert_exit(&pair.reconcile(&format!("{backfill} --since 7d")), 0, "nothing to backfill");
    assert_exit(&pair.reconcile(&backfill), 0, "nothing to backfill");
}

#[tokio::test]
async fn an_ordinary_gate_does_not_count_as_late() {
    let pair = having(&[1, 2], "ledger.fifo").await;
    test_support::kill(&pair.consumer, |_| "rejected".to_owned()).await;

    let report = pair.reconcile(&format!("{REPAIR} --json")).json();

    assert_eq!(report["backfills"][0]["late"], 0, "{report}");
    assert_eq!(report["backfills"][0]["gated"], 1, "{report}");
}

#[tokio::test]
async fn a_lost_message_takes_its_place_before_an_untried_successor() {
    let pair = having(&[1, 3], "ledger.fifo").await;

    assert_exit(&pair.reconcile(REPAIR), 0, "no difference");
    assert_eq!(received(&pair).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_consumer_without_an_inbox_is_told_to_resend() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    assert_exit(&pair.reconcile(REPAIR), 2, "has no inbox");
    assert_exit(&pair.reconcile(""), 1, "resend missing --from report.jsonl");
}

#[tokio::test]
async fn comparing_nothing_is_no_repair() {
    assert_exit(&Pair::inbox().await.reconcile(REPAIR), 3, "nothing was compared");
}

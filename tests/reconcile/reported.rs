//! `--repair --reported`, which is the command of the alert.

use test_support::program::{Outbox, TempFile};

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};

const REPAIR: &str = "--repair --reported --reason lost --yes --rate 100000";

async fn has(pair: &Pair, id: i64) -> bool {
    let query = sqlx::query_scalar("SELECT EXISTS (SELECT FROM outbox_received WHERE outbox_id = $1)");
    query.bind(id).fetch_one(pair.consumer.pool()).await.unwrap()
}

#[tokio::test]
async fn it_stores_the_reported_and_the_later_messages_without_reading_the_history() {
    let pair = Pair::in_agreement(1_500).await;
    pair.lose(1_500).await;
    Schedule::with_verdict(&pair, OFTEN, 1).await.stop();
    pair.send_now("b", 2_000).await;
    // Only a comparison of the history would find this.
    pair.lose(2).await;

    assert_exit(&pair.reconcile(REPAIR), 0, "2 messages backfilled, and 202 compared again");
    assert_eq!([has(&pair, 2).await, has(&pair, 1_500).await, has(&pair, 2_000).await], [false, true, true]);
}

#[tokio::test]
async fn it_covers_more_messages_than_a_schedule_remembers() {
    let pair = Pair::in_agreement(1).await;
    let spread = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, done_at, queue)
                  OVERRIDING SYSTEM VALUE
                  SELECT id, 'order', id, 'Paid', '{}', 'done', now() - interval '30 min', 'ledger.fifo'
                  FROM generate_series(2, 4101) AS id";
    sql(&pair.producer, spread).await;
    Schedule::with_verdict(&pair, OFTEN, 4_100).await.stop();

    assert_exit(&pair.reconcile(REPAIR), 0, "only the reported ones were compared");

    let restarted = Schedule::with_verdict(&pair, OFTEN, 0).await;
    assert_eq!(restarted.full_comparisons(), 0);
    assert!(has(&pair, 4_101).await);
}

#[tokio::test]
async fn without_a_schedule_it_compares_all() {
    let pair = Pair::in_agreement(2).await;
    pair.lose(2).await;

    assert_exit(&pair.reconcile(REPAIR), 0, "no running schedule has finished a full comparison");
    assert!(has(&pair, 2).await);
}

#[tokio::test]
async fn it_still_asks_about_messages_from_before_the_first_received_one() {
    let pair = Pair::in_agreement(3).await;
    pair.lose(1).await;
    Schedule::with_verdict(&pair, OFTEN, 1).await.stop();

    assert_exit(&pair.reconcile(REPAIR), 1, "which is before the first one that it has");
    assert!(!has(&pair, 1).await);
}

#[tokio::test]
async fn before_the_first_full_verdict_it_compares_all() {
    let pair = Pair::in_agreement(2).await;
    pair.lose(2).await;
    pair.send_now("a", 3).await;
    // Only the end of a full comparison reads this table.
    let mut blocker = pair.producer.pool().begin().await.unwrap();
    sqlx::query("LOCK TABLE outbox_purge_bound").execute(&mut *blocker).await.unwrap();
    let schedule = Schedule::start(&pair, OFTEN).await;
    schedule.until_missing(1).await;
    schedule.stop();
    blocker.rollback().await.unwrap();

    assert_exit(&pair.reconcile(REPAIR), 0, "2 messages backfilled");
}

#[tokio::test]
async fn the_traffic_of_other_consumers_does_not_make_it_read_the_history() {
    let pair = Pair::in_agreement(1).await;
    let clicks = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, done_at, queue)
                  OVERRIDING SYSTEM VALUE
                  SELECT id, 'click', id, 'Seen', '{}', 'done', now() - interval '30 min', 'clicks.fifo'
                  FROM generate_series(2, 2000) AS id";
    sql(&pair.producer, clicks).await;
    pair.send_now("a", 2_001).await;
    Schedule::with_verdict(&pair, &format!("{OFTEN} --aggregate-type order"), 1).await.stop();

    assert_exit(&pair.reconcile(REPAIR), 0, "only the reported ones were compared");
    assert!(has(&pair, 2_001).await);
}

#[tokio::test]
async fn it_leaves_out_what_is_older_than_the_files_start() {
    let pair = Pair::in_agreement(3).await;
    sql(&pair.producer, "UPDATE outbox SET created_at = '2020-01-01' WHERE id < 3").await;
    pair.lose(2).await;
    pair.lose(3).await;
    let file = TempFile::new(
        "[service.shop]
         reconcile-since = '2021-01-01T00:00:00Z'
         outbox.route.order = 'http://127.0.0.1:1/1/ledger.fifo'
         inbox.ledger.queue-url = 'http://127.0.0.1:1/1/ledger.fifo'
         inbox.ledger.webhook = 'http://127.0.0.1:1'",
    );

    let program = Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", pair.database.url());
    assert_exit(&program.run(&["reconcile", "--repair", "--reported", "--reason=lost", "--yes"]), 0, "no difference");
    assert_eq!([has(&pair, 2).await, has(&pair, 3).await], [false, true]);
}

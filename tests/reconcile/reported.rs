//! `--repair --reported`, which is the command of the alert.

use std::fs::File;
use std::process::Command;

use test_support::program::{Outbox, TempFile};

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};

const REPAIR: &str = "--repair --reported --reason lost --yes --rate 100000";

async fn has(pair: &Pair, id: i64) -> bool {
    let query = sqlx::query_scalar("SELECT EXISTS (SELECT FROM outbox_received WHERE outbox_id = $1)");
    query.bind(id).fetch_one(pair.consumer.pool()).await.unwrap()
}

/// The ids of one aggregate, in the order in which the inbox has stored them.
async fn stored(pair: &Pair, aggregate: &str) -> Vec<i64> {
    let query = sqlx::query_scalar("SELECT outbox_id FROM outbox_received WHERE aggregate_id = $1 ORDER BY message_id");
    query.bind(aggregate).fetch_all(pair.consumer.pool()).await.unwrap()
}

/// The inbox has these messages, which went to `ledger.fifo` an hour ago.
async fn deliver(pair: &Pair, aggregate: &str, ids: &[i64]) {
    pair.send(aggregate, ids.iter().copied()).await;
    sql(&pair.producer, "UPDATE outbox SET queue = 'ledger.fifo' WHERE queue IS NULL").await;
    pair.receive("shop", aggregate, ids.iter().copied()).await;
}

/// The schedule counts message 5 of `b`. It does not know that the inbox also lacks 4 of `b`, and 3 of `c`.
async fn with_unreported_losses(schedule_options: &str) -> Pair {
    let pair = Pair::in_agreement(1).await;
    deliver(&pair, "b", &[2, 4, 5]).await;
    deliver(&pair, "c", &[3]).await;
    pair.lose(5).await;
    Schedule::with_verdict(&pair, &format!("{OFTEN}{schedule_options}"), 1).await.stop();

    pair.lose(3).await;
    pair.lose(4).await;
    pair
}

/// The table gets a new file, as in a restored dump.
async fn replace_server(pair: &Pair, schema: &str) {
    sql(&pair.producer, &format!("TRUNCATE {schema}.outbox_watermark")).await;
}

#[tokio::test]
async fn it_stores_the_reported_and_the_later_messages_without_reading_other_aggregates() {
    let pair = Pair::in_agreement(1_499).await;
    deliver(&pair, "b", &[1_500]).await;
    pair.lose(1_500).await;
    Schedule::with_verdict(&pair, OFTEN, 1).await.stop();
    pair.send_now("c", 2_000).await;
    // Only a comparison of its aggregate would find this.
    pair.lose(2).await;

    assert_exit(&pair.reconcile(REPAIR), 0, "2 messages backfilled, and 202 compared again");
    assert_eq!([has(&pair, 2).await, has(&pair, 1_500).await, has(&pair, 2_000).await], [false, true, true]);
}

#[tokio::test]
async fn it_stores_an_unreported_message_ahead_of_the_reported_one_of_its_aggregate() {
    let pair = with_unreported_losses("").await;

    assert_exit(&pair.reconcile(REPAIR), 0, "only the aggregates that lack a reported");
    assert_eq!(stored(&pair, "b").await, [2, 4, 5]);
}

// P10
#[tokio::test]
async fn no_repair_stores_a_message_that_has_overtaken_an_unsent_one() {
    for repair in [REPAIR, "--repair --reason lost --yes"] {
        let pair = with_unreported_losses("").await;
        let refused =
            "UPDATE outbox SET status = 'dead', died_at = now(), done_at = NULL, last_error = 'refused' WHERE id = 4";
        sql(&pair.producer, refused).await;

        let ran = pair.reconcile(repair);

        assert_eq!(ran.code, 1, "{ran}");
        assert_eq!(stored(&pair, "b").await, [2], "{ran}");
    }
}

#[tokio::test]
async fn it_reads_a_history_of_several_pages() {
    let pair = Pair::in_agreement(1).await;
    pair.send("b", 2..=4_010).await;
    pair.send("c", [4_011]).await;
    sql(&pair.producer, "UPDATE outbox SET queue = 'ledger.fifo'").await;
    Schedule::with_verdict(&pair, OFTEN, 4_010).await.stop();

    let plan = pair.reconcile("--repair --reported --dry-run --json").stdout;
    assert!(plan.contains(r#""missing":4010"#) && plan.contains("only the aggregates"), "{plan}");
}

#[tokio::test]
async fn after_a_new_server_on_either_side_it_repairs_the_reported_aggregates_and_then_all_others() {
    for schema in ["public", "ledger"] {
        let pair = with_unreported_losses("").await;
        replace_server(&pair, schema).await;

        let ran = pair.reconcile(REPAIR);
        assert_exit(&ran, 0, "no difference");
        let results: Vec<_> = ran.stdout.lines().filter_map(|line| line.split_once("): ")).map(|it| it.1).collect();
        assert_eq!(
            results,
            ["2 messages backfilled, and 4 compared again", "1 message backfilled, and 5 compared again"]
        );

        let arrivals = sqlx::query_scalar::<_, i64>("SELECT outbox_id FROM outbox_received ORDER BY message_id");
        assert_eq!(arrivals.fetch_all(pair.consumer.pool()).await.unwrap(), [1, 2, 4, 5, 3]);
    }
}

#[tokio::test]
async fn json_adds_up_the_two_passes() {
    let pair = with_unreported_losses("").await;
    replace_server(&pair, "ledger").await;

    assert_eq!(pair.reconcile(&format!("{REPAIR} --json")).json()["backfills"][0]["resent"], 3);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the `script` of util-linux for a terminal")]
async fn a_declined_second_pass_leaves_the_result_of_the_first() {
    let pair = with_unreported_losses("").await;
    replace_server(&pair, "ledger").await;
    let answers = TempFile::new("2\nno\n");

    let program = test_support::program::path();
    let repair = format!("'{program}' reconcile --consumer-schema ledger --repair --reported --reason lost");
    let output = Command::new("script")
        .args(["--quiet", "--return", "--command", &repair, "/dev/null"])
        .envs(["DATABASE_URL", "CONSUMER_DATABASE_URL"].map(|name| (name, pair.database.url())))
        .stdin(File::open(answers.path()).unwrap())
        .output()
        .unwrap();

    let screen = String::from_utf8(output.stdout).unwrap();
    let (first, second) = screen.split_once("2 messages backfilled").expect(&screen);
    assert!(first.contains("type the count (2)"), "{screen}");
    assert!(second.contains("nothing was changed in the second pass"), "{screen}");
    assert_eq!((output.status.code(), has(&pair, 3).await), (Some(1), false));
}

#[tokio::test]
async fn after_a_new_server_a_dry_run_counts_all_aggregates() {
    let pair = with_unreported_losses("").await;
    replace_server(&pair, "ledger").await;

    assert_exit(&pair.reconcile("--repair --reported --dry-run --json"), 1, r#""missing":3"#);
    assert_eq!(stored(&pair, "b").await, [2]);
}

#[tokio::test]
async fn it_keeps_to_the_types_of_the_schedule() {
    let pair = Pair::in_agreement(1).await;
    deliver(&pair, "b", &[2, 3, 4]).await;
    sql(&pair.producer, "UPDATE outbox SET event_type = 'Viewed' WHERE id = 3").await;
    pair.lose(3).await;
    pair.lose(4).await;
    Schedule::with_verdict(&pair, &format!("{OFTEN} --event-type Paid"), 1).await.stop();
    replace_server(&pair, "ledger").await;

    assert_exit(&pair.reconcile(REPAIR), 0, "only the types and the period of the schedule were compared");
    assert_eq!(stored(&pair, "b").await, [2, 4]);
}

#[tokio::test]
async fn only_a_fixed_start_of_the_schedule_limits_a_history() {
    for (since, expected) in [("2021-01-01T00:00:00Z", &[2, 5][..]), ("1d", &[2, 4, 5])] {
        let pair = with_unreported_losses(&format!(" --since {since}")).await;
        sql(&pair.producer, "UPDATE outbox SET created_at = '2020-01-01' WHERE id IN (2, 4)").await;

        assert_exit(&pair.reconcile(REPAIR), 0, "no difference");
        assert_eq!(stored(&pair, "b").await, expected, "since {since}");
    }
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

    assert_exit(&pair.reconcile(REPAIR), 0, "only the aggregates that lack a reported");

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

    assert_exit(&pair.reconcile(REPAIR), 1, "sent before the first one that it has");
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

    assert_exit(&pair.reconcile(REPAIR), 0, "only the aggregates that lack a reported");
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

#[tokio::test]
async fn beside_a_schedule_whose_progress_cannot_be_read_it_compares_all() {
    let pair = Pair::in_agreement(2).await;
    Schedule::with_verdict(&pair, &format!("{OFTEN} --aggregate-type order"), 0).await.stop();
    let unreadable = r#"INSERT INTO outbox_schedule (key, inbox_source, progress)
                        SELECT 'dispatcher:other', inbox_source, '{"servers": 1}' FROM outbox_schedule"#;
    sql(&pair.producer, unreadable).await;
    sql(&pair.producer, "UPDATE outbox SET aggregate_type = 'card'").await;
    pair.lose(2).await;

    assert_exit(&pair.reconcile(REPAIR), 0, "the progress of a schedule cannot be read");
    assert!(has(&pair, 2).await);
}

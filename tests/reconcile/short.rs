//! The short comparisons of a schedule, and the progress that its processes share.

use sqlx::{Executor as _, PgPool};
use test_support::eventually;
use test_support::program::Outbox;
use test_support::server::{self, Server};

use crate::fixture::{Pair, sql};
use crate::running::{OFTEN, Schedule};

#[tokio::test]
async fn a_loss_is_found_between_full_comparisons_and_resolves_when_the_message_arrives() {
    let pair = Pair::in_agreement(1).await;
    let schedule = Schedule::with_verdict(&pair, OFTEN, 0).await;

    pair.send_now("b", 2).await;
    schedule.until_missing(1).await;
    pair.receive("shop", "b", [2]).await;
    schedule.until_missing(0).await;

    assert_eq!(schedule.full_comparisons(), 1);
}

#[tokio::test]
async fn a_clean_minute_does_not_resolve_an_older_loss() {
    let pair = Pair::in_agreement(2).await;
    pair.lose(2).await;
    let schedule = Schedule::with_verdict(&pair, OFTEN, 1).await;

    pair.receive("shop", "b", [3]).await;
    pair.send_now("b", 3).await;
    schedule.until_next_short(&pair).await;

    assert_eq!(schedule.count("missing").await, Some(1));
}

#[tokio::test]
async fn a_message_that_arrives_late_is_followed_until_an_operator_decides() {
    let pair = Pair::inbox().await;
    pair.send("a", [1, 2]).await;
    pair.receive("shop", "a", [2]).await;
    let schedule = Schedule::with_verdict(&pair, OFTEN, 1).await;

    sql(&pair.consumer, "UPDATE outbox SET first_tried_at = now()").await;
    pair.receive("shop", "a", [1]).await;
    eventually("it is late", || async { schedule.count("late").await == Some(1) }).await;
    assert_eq!(schedule.count("missing").await, Some(0));

    sql(
        &pair.consumer,
        "UPDATE outbox SET status = 'done', done_at = now(), died_at = NULL, skip_reason = 'old' WHERE status = 'dead'",
    )
    .await;
    eventually("it is dismissed", || async { schedule.count("late").await == Some(0) }).await;
}

#[tokio::test]
async fn a_short_comparison_applies_the_filters() {
    let pair = Pair::in_agreement(1).await;
    let other_aggregate = Schedule::with_verdict(&pair, &format!("{OFTEN} --aggregate a"), 0).await;
    let all = Schedule::with_verdict(&pair, OFTEN, 0).await;

    pair.send_now("b", 2).await;
    all.until_missing(1).await;
    other_aggregate.until_next_short(&pair).await;

    assert_eq!(other_aggregate.count("missing").await, Some(0));
    assert_eq!([other_aggregate.full_comparisons(), all.full_comparisons()], [1, 1]);
}

#[tokio::test]
async fn short_comparisons_can_be_turned_off() {
    let pair = Pair::in_agreement(1).await;
    let schedule = Schedule::with_verdict(&pair, "--every 1d --short-every off", 0).await;

    assert_eq!(schedule.gauge("short_interval_seconds").await, Some(0));
    assert_eq!(schedule.gauge("short_timestamp_seconds").await, Some(0));
}

#[tokio::test]
async fn short_comparisons_go_on_while_a_full_one_runs() {
    let pair = Pair::in_agreement(1).await;
    // Only the end of a full comparison reads this table.
    let mut blocker = pair.producer.pool().begin().await.unwrap();
    blocker.execute("LOCK TABLE outbox_purge_bound").await.unwrap();
    let schedule = Schedule::start(&pair, OFTEN).await;

    schedule.until_next_short(&pair).await;
    assert_eq!(schedule.count("missing").await, None, "a zero would resolve an earlier alert");
    pair.send_now("b", 2).await;
    schedule.until_missing(1).await;

    assert_eq!(schedule.full_comparisons(), 0);
}

#[tokio::test]
async fn one_replica_compares_and_another_takes_over_with_its_findings() {
    for is_killed in [false, true] {
        let pair = Pair::in_agreement(2).await;
        pair.lose(2).await;
        let first = Schedule::with_verdict(&pair, OFTEN, 1).await;
        let second = Schedule::with_verdict(&pair, OFTEN, 1).await;

        if is_killed {
            drop(first);
        } else {
            first.stop();
        }
        pair.send_now("b", 3).await;
        eventually("the second finds the next loss", || async {
            let missing = second.count("missing").await;
            assert!(missing >= Some(1), "the alert would resolve");
            missing == Some(2)
        })
        .await;

        assert_eq!(second.full_comparisons(), 0);
    }
}

#[tokio::test]
async fn a_restart_starts_a_full_comparison_only_after_a_failover() {
    let pair = Pair::in_agreement(1).await;
    Schedule::with_verdict(&pair, OFTEN, 0).await.stop();

    let deployed = Schedule::with_verdict(&pair, OFTEN, 0).await;
    deployed.until_next_short(&pair).await;
    assert_eq!(deployed.full_comparisons(), 0);
    deployed.stop();

    // The table gets a new file, as in a restored dump.
    sql(&pair.producer, "TRUNCATE outbox_watermark").await;
    let restarted = Schedule::start(&pair, OFTEN).await;
    eventually("a full comparison", || async { restarted.full_comparisons() == 1 }).await;
}

#[tokio::test]
async fn after_a_consumers_failover_the_last_hour_is_compared_at_once() {
    let pair = Pair::in_agreement(2).await;
    sql(&pair.producer, "UPDATE outbox SET done_at = now() - interval '40 min' WHERE id = 2").await;
    let schedule = Schedule::with_verdict(&pair, "--every 1d --short-every 200ms --older-than 10m", 0).await;

    pair.lose(2).await;
    sql(&pair.consumer, "TRUNCATE outbox_watermark").await;
    schedule.until_missing(1).await;

    assert_eq!(schedule.full_comparisons(), 1);
}

#[tokio::test]
async fn a_process_that_cannot_write_compares_by_itself() {
    let pair = Pair::in_agreement(1).await;
    let writer = Schedule::with_verdict(&pair, OFTEN, 0).await;
    sql(&pair.producer, &format!("ALTER DATABASE {} SET default_transaction_read_only = on", pair.database.name()))
        .await;

    let reader = Schedule::with_verdict(&pair, OFTEN, 0).await;
    drop(writer);
    pair.send_now("b", 2).await;
    reader.until_missing(1).await;

    assert_eq!(reader.full_comparisons(), 1);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_message_that_a_lagging_standby_replays_late_is_still_compared() {
    let shared = test_support::Postgres::Latest.url();
    let programs = server::programs_of(&shared).await.or_else(server::installed);
    let primary = Server::create(programs.expect("PostgreSQL is not installed: run `make tools`"));
    primary.write("postgresql.conf", "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off");
    primary.start();
    let url = |server: &Server| format!("postgres://outbox@127.0.0.1:{}/postgres", server.port());
    assert_eq!(Outbox::new().env("DATABASE_URL", &url(&primary)).run(&["migrate"]).code, 0);
    let standby = primary.standby();
    standby.start();

    let pair = Pair::inbox().await;
    let schedule = Schedule::between(&url(&standby), &pair, OFTEN).await;
    schedule.until_next_short(&pair).await;

    // By the standby's clock, the next comparisons pass this time.
    let pool = PgPool::connect(&url(&primary)).await.unwrap();
    let sent_at: String = sqlx::query_scalar("SELECT (now() - interval '1 min')::text").fetch_one(&pool).await.unwrap();
    schedule.until_next_short(&pair).await;
    schedule.until_next_short(&pair).await;

    let replayed_late = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at)
                         VALUES ('order', 'a', 'Paid', '{}', 'done', $1::timestamptz)";
    sqlx::query(replayed_late).bind(sent_at).execute(&pool).await.unwrap();
    schedule.until_missing(1).await;
    assert_eq!(schedule.gauge("timestamp_seconds").await, Some(0), "a full comparison has found it");
}

#[tokio::test]
async fn only_the_holder_of_the_lease_can_save() {
    let pair = Pair::inbox().await;
    let lease = async |held: Option<i64>, duration: &str| -> Option<i64> {
        let query =
            sqlx::query_scalar("SELECT new_version FROM outbox_lease_schedule('key', 'inbox', $1, $2::interval)");
        query.bind(held).bind(duration).fetch_one(pair.producer.pool()).await.unwrap()
    };
    let save = async |version: Option<i64>| -> bool {
        let query = sqlx::query_scalar("SELECT outbox_save_schedule('key', $1, '{}')");
        query.bind(version).fetch_one(pair.producer.pool()).await.unwrap()
    };

    let expired = lease(None, "0").await;
    let current = lease(None, "1 min").await;

    assert_eq!([expired, current, lease(expired, "1 min").await], [Some(1), Some(2), None]);
    assert_eq!([save(expired).await, save(current).await], [false, true]);
}

#[tokio::test]
async fn a_login_that_only_reads_cannot_change_a_dispatchers_schedule() {
    let pair = Pair::inbox().await;
    let mut session = pair.producer.pool().begin().await.unwrap();
    let setup = "SELECT FROM outbox_lease_schedule('key', 'inbox', NULL, '1 min');
                 GRANT EXECUTE ON FUNCTION outbox_save_schedule TO pg_read_all_data;
                 SET LOCAL ROLE pg_read_all_data";
    session.execute(setup).await.unwrap();

    let save = sqlx::query_scalar::<_, bool>("SELECT outbox_save_schedule('key', 1, '{}')");
    assert!(!save.fetch_one(&mut *session).await.unwrap());
}

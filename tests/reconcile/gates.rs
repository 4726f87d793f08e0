//! What a repair says of the gates that it meets.

use std::process::Stdio;

use serde_json::json;
use test_support::{eventually, kill, program};

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};
use crate::waiting::{arrive, decisions, having_sent, order};

const REPAIR: &str = "--repair --reason lost --yes";
const QUEUE: &str = "ledger.fifo";

async fn count(pair: &Pair, query: &'static str) -> i64 {
    sqlx::query_scalar(query).fetch_one(pair.consumer.pool()).await.unwrap()
}

/// Message 1 has failed in the inbox. Message 2 of another aggregate is lost, and 3 waits for it.
async fn beside_an_older_gate() -> Pair {
    let pair = having_sent(QUEUE, &[("a", "Placed"), ("b", "Placed"), ("b", "Paid")]).await;
    arrive(&pair, &[1]).await;
    kill(&pair.consumer, |_| "rejected".to_owned()).await;
    arrive(&pair, &[3]).await;
    pair
}

#[tokio::test]
async fn an_older_gate_does_not_fail_a_repair() {
    let pair = beside_an_older_gate().await;

    let ran = pair.reconcile(REPAIR);

    assert_exit(&ran, 0, "all messages are back");
    assert_exit(&ran, 0, "1 of the messages are gates that this repair has not stored (Failed)");
    assert_eq!(order(&pair).await, "[1] 2 3");
    pair.expect("", &["gated a [1]"]);
}

#[tokio::test]
async fn a_gate_that_the_repair_stores_fails_it() {
    let pair = beside_an_older_gate().await;
    let failing = "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$
                   BEGIN
                       UPDATE outbox SET status = 'dead', died_at = now(), last_error = 'rejected'
                       WHERE headers ->> 'outbox:id' = '2';
                       RETURN NULL;
                   END $$;
                   CREATE CONSTRAINT TRIGGER fail AFTER INSERT ON outbox_received INITIALLY DEFERRED
                   FOR EACH ROW EXECUTE FUNCTION fail()";
    sql(&pair.consumer, failing).await;

    assert_exit(&pair.reconcile(REPAIR), 1, ": 1 message stored as gates (Failed)");
}

#[tokio::test]
async fn a_restore_names_only_the_kinds_of_gate_that_the_inbox_has() {
    let pair = beside_an_older_gate().await;

    let ran = pair.run("restore --reason lost --yes");

    assert_exit(&ran, 1, "1 message stored as gates (Failed)");
    assert!(!ran.stdout.contains("ChangedReplay") && !ran.stdout.contains("KeyExpired"), "{ran}");
}

#[tokio::test]
async fn a_schedule_records_no_gate_of_the_inbox_as_a_difference_of_the_producer() {
    let pair = beside_an_older_gate().await;
    assert_exit(&pair.reconcile(REPAIR), 0, "");

    let schedule = Schedule::with_verdict(&pair, OFTEN, 0).await;

    assert_eq!(schedule.count("gated").await, Some(1));
    assert_eq!(count(&pair, "SELECT differences FROM public.outbox_reconciliation").await, 0);
}

#[tokio::test]
async fn it_names_the_gate_at_the_producer_that_keeps_messages_from_the_inbox() {
    for arrived in [&[1][..], &[1, 3]] {
        let pair = having_sent(QUEUE, &[("a", "Placed"), ("a", "Paid"), ("a", "Shipped")]).await;
        arrive(&pair, arrived).await;
        let refused = "UPDATE outbox SET status = 'dead', died_at = now(), done_at = NULL, last_error = 'refused'
                       WHERE id = 2";
        sql(&pair.producer, refused).await;

        let ran = pair.reconcile(&format!("{REPAIR} --json"));

        assert_eq!(decisions(&ran), (1, vec![json!("dead")]), "{ran}");
        assert_exit(&ran, 1, "message 2 of a is dead at the producer");
    }
}

/// Message 1 is lost, and more wait behind it than a store puts in their places.
async fn with_a_long_wait() -> Pair {
    let pair = having_sent(QUEUE, &[("a", "Paid"); 202]).await;
    let earlier = "UPDATE outbox SET (created_at, first_tried_at, done_at) = (
                       SELECT at, at, at FROM (SELECT now() - interval '1h' + id * interval '1s' AS at) AS t)";
    sql(&pair.producer, earlier).await;
    arrive(&pair, &(2..=202).collect::<Vec<_>>()).await;
    pair
}

#[tokio::test]
async fn without_a_dispatcher_it_says_that_one_finishes_a_long_placement() {
    let pair = with_a_long_wait().await;

    assert_exit(&pair.reconcile(REPAIR), 0, "dispatcher finishes that once you start one");
    assert_eq!(count(&pair, "SELECT count(*) FROM outbox_wait").await, 1);
}

#[tokio::test]
async fn with_a_dispatcher_it_waits_for_a_long_placement() {
    let pair = with_a_long_wait().await;
    let mut dispatcher = program::async_command();
    dispatcher.args("--schema=ledger run --to=stdout --listen=off --log=off".split(' ')).stdout(Stdio::null());
    let _dispatcher = dispatcher.env("DATABASE_URL", pair.database.url()).spawn().unwrap();
    let leases = "SELECT count(*) FROM outbox_destination WHERE kind = 'dispatcher'";
    eventually("it has a lease", || async { count(&pair, leases).await > 0 }).await;

    let ran = pair.reconcile(REPAIR);

    assert_eq!(count(&pair, "SELECT count(*) FROM outbox_wait").await, 0, "{ran}");
    assert_exit(&ran, 0, "all messages are back");
}

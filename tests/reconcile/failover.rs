//! The inbox fails over to a lagging standby while a backfill is storing its messages.

use crate::fixture::{Pair, assert_exit, sql};
use crate::waiting::order;

const REPAIR: &str = "reconcile --consumer-schema ledger --repair --reason lost --yes";
const RESTORE: &str = "restore --reason lost --yes";

/// The inbox has 1 to 3 of nine messages. The commit of `last` gives it a new server, which has only those up to `kept`.
async fn failing_over(last: i64, kept: i64) -> Pair {
    let pair = Pair::in_agreement(3).await;
    pair.send("a", 4..=9).await;
    sql(&pair.producer, "UPDATE outbox SET queue = 'ledger.fifo'").await;

    // A new file changes the inbox's key, as another server does.
    let failover = format!(
        "CREATE FUNCTION fail_over() RETURNS trigger LANGUAGE plpgsql AS $$
         BEGIN
             WITH lost AS (DELETE FROM outbox_received WHERE outbox_id > {kept} RETURNING message_id)
             DELETE FROM outbox WHERE id IN (TABLE lost);
             TRUNCATE outbox_watermark;
             RETURN NULL;
         END $$;
         CREATE CONSTRAINT TRIGGER fail_over AFTER INSERT ON outbox_received INITIALLY DEFERRED
         FOR EACH ROW WHEN (new.outbox_id = {last}) EXECUTE FUNCTION fail_over()"
    );
    sql(&pair.consumer, &failover).await;
    pair
}

/// In the order of their arrival, which no placement has corrected.
async fn assert_arrived_in_order(pair: &Pair) {
    assert_eq!(order(pair).await, "1 2 3 4 5 6 7 8 9");
    let moved = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM outbox_reordered");
    assert_eq!(moved.fetch_one(pair.consumer.pool()).await.unwrap(), 0);
}

// P10
#[tokio::test]
async fn the_command_ends_and_its_repetition_stores_the_undone_messages_first() {
    for (command, kept, left) in [(REPAIR, 3, "1 2 3"), (REPAIR, 2, "1 2"), (RESTORE, 4, "1 2 3 4")] {
        let pair = failing_over(6, kept).await;

        assert_exit(&pair.run(command), 3, "has restarted or failed over meanwhile");
        assert_eq!(order(&pair).await, left);

        sql(&pair.consumer, "DROP FUNCTION fail_over CASCADE").await;
        let repetition = pair.run(command);
        assert_exit(&repetition, 0, "complete resend 1");
        assert_exit(&repetition, 0, &format!(": {} messages backfilled", 9 - kept));
        assert_arrived_in_order(&pair).await;
    }
}

// P10
#[tokio::test]
async fn only_the_command_that_began_it_continues_the_backfill() {
    const ADVICE: &str = "repeat the repair or the restore that began it";
    let pair = failing_over(6, 3).await;
    assert_exit(&pair.run(REPAIR), 3, "has restarted or failed over meanwhile");

    assert_exit(&pair.run("status"), 0, ADVICE);
    assert_exit(&pair.run("resend resume 1"), 1, ADVICE);

    assert_eq!(order(&pair).await, "1 2 3");
}

#[tokio::test]
async fn a_failover_after_the_last_message_is_no_success() {
    for command in [REPAIR, RESTORE] {
        let pair = failing_over(9, 9).await;

        assert_exit(&pair.run(command), 3, "repeat the command");
    }
}

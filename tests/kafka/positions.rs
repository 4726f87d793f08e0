//! Where an inbox begins to read, where it continues, and what it has missed.

use std::time::Duration;

use rdkafka::Offset;
use test_support::{eventually, eventually_within};

use crate::checking::found;
use crate::fixture::{DRAIN, Pipeline, signal};
use crate::inbox::assert_has;

/// Returns the statements that take the inbox back to now.
async fn back_up(it: &Pipeline) -> &'static str {
    it.inbox.sql("CREATE TABLE backup AS TABLE outbox_position; CREATE TABLE kept AS SELECT id FROM outbox").await;
    "DELETE FROM outbox WHERE id NOT IN (TABLE kept); DELETE FROM outbox_received WHERE message_id NOT IN (TABLE kept);
     DELETE FROM outbox_position; INSERT INTO outbox_position TABLE backup"
}

async fn stores(it: &Pipeline, bodies: &[&str]) {
    eventually_within(Duration::from_mins(1), "all are stored", || async { it.inbox.bodies().await == bodies }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_groups_offset_moves_no_position() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["same", "same"]).await;
    it.ok(DRAIN);
    for offset in [0, 4] {
        it.topic.write_all(&["same"]).await;
        it.topic.commit(offset, "");
        assert_has(&it.ok(DRAIN), "1 stored, 0 duplicate, 0 gated");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_continues_without_a_gap() {
    // One partition stays empty.
    let it = Pipeline::new(2).await;
    it.topic.write_all(&["1"]).await;
    it.ok(DRAIN);
    it.topic.forget_group().await;
    it.topic.write_all(&["2"]).await;
    assert_has(&it.ok(DRAIN), "1 stored, 0 duplicate, 0 gated");
    assert_eq!(it.gaps(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_is_shown_until_it_is_acknowledged() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["1"]).await;
    it.ok(DRAIN);
    it.topic.write_all(&["2", "3", "4"]).await;
    it.topic.expire_below(3).await;
    it.topic.forget_group().await;

    let running = it.start("receive --sample-interval=100ms RECEIVE").await;
    let series = |name: &str, value: u8| format!("{name}{{queue=\"kafka:{}\"}} {value}\n", it.topic.0);
    let expected = [series("outbox_receive_expired_total", 2), "outbox_receive_gaps 1\n".to_owned()];
    eventually("it is counted", || async {
        let metrics = running.metrics().await;
        expected.iter().all(|series| metrics.contains(series))
    })
    .await;
    stores(&it, &["1", "4"]).await;
    assert_has(&it.inbox.ok("status"), "partition 0: records expired before they were read, at most 2");

    assert_has(&found(&it.ok("--json check RECEIVE"), "gaps"), "warning: records may have left kafka:");
    assert_has(&it.run("restore --yes --reason=test"), "unread: see `outbox --schema=ledger status`");

    it.ok("acknowledge kafka:TOPIC --schema=ledger --reason=resent");
    assert_has(&it.inbox.ok("audit"), "acknowledge");
    eventually("it is closed", || async { running.metrics().await.contains("outbox_receive_gaps 0\n") }).await;
    assert_has(&it.run("acknowledge kafka:TOPIC --schema=ledger --reason=again"), "has no gap");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_needs_no_record_before_or_after_it() {
    let it = Pipeline::new(1).await;
    it.ok(DRAIN);
    it.topic.write_all(&["1", "2"]).await;
    it.topic.expire_below(2).await;
    it.ok(DRAIN);
    assert_eq!(it.gaps(), ["expired 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_inbox_reads_what_it_lost() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["1"]).await;
    it.ok(DRAIN);
    let restore = back_up(&it).await;
    it.topic.write_all(&["2"]).await;
    let _running = it.start("receive RECEIVE").await;
    stores(&it, &["1", "2"]).await;

    // First without a record that would show it.
    it.inbox.sql(restore).await;
    stores(&it, &["1", "2"]).await;
    it.inbox.sql(restore).await;
    it.topic.write_all(&["3"]).await;
    stores(&it, &["1", "2", "3"]).await;
}

// P10
#[tokio::test(flavor = "multi_thread")]
async fn two_receivers_of_one_partition_store_each_record_once() {
    let it = Pipeline::new(1).await;
    // Each has a group of its own, so both get the partition.
    let url = it.handler.url();
    let other = format!("receive --schema=ledger --kafka-brokers=BROKERS --kafka-topic=TOPIC --webhook={url}");
    let other = it.start(&format!("{other} --kafka-group=TOPIC-other")).await;
    it.topic.write_all(&["1"]).await;
    stores(&it, &["1"]).await;

    signal(&other, "-STOP");
    it.topic.write_all(&["2", "3"]).await;
    it.ok(DRAIN);
    it.topic.write_all(&["4"]).await;
    signal(&other, "-CONT");
    stores(&it, &["1", "2", "3", "4"]).await;
    assert_has(&other.metrics().await, "outbox_received_total{result=\"duplicate\"} 0\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_does_not_reach_behind_a_takeover() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["1", "2"]).await;
    it.topic.commit(1, "");
    let restore = back_up(&it).await;
    let running = it.start("receive RECEIVE").await;
    eventually("the offset is committed", || async { it.topic.committed() == Offset::Offset(2) }).await;
    assert_eq!(it.inbox.bodies().await, ["2"]);
    signal(&running, "-STOP");
    it.inbox.sql(restore).await;
    signal(&running, "-CONT");
    stores(&it, &["2"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_of_the_last_release_continues() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["1", "2"]).await;
    it.topic.commit(1, "inbox:in");
    it.ok("receive --drain --kafka-start-at=2100-01-01T00:00Z RECEIVE");
    assert_eq!(it.inbox.bodies().await, ["2"]);
    // A receiver of that release takes any other metadata for another consumer's.
    assert_eq!(it.topic.committed_with_metadata(), (Offset::Offset(2), "inbox:in".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_new_consumer_starts_at_a_time() {
    let it = Pipeline::with(1, &[("retention.ms", "-1")]).await;
    let drain = "receive --drain --kafka-start-at=2020-01-01T00:00Z RECEIVE";
    it.topic.write_at(1_500_000_000_000, "2017").await;
    it.topic.write_at(1_600_000_000_000, "2020").await;
    it.ok(drain);
    it.topic.write_at(1_500_000_000_000, "late").await;
    it.ok(drain);
    assert_eq!(it.inbox.bodies().await, ["2020", "late"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_timestamp_is_a_gate_only_if_it_may_be_a_repeat() {
    let it = Pipeline::with(1, &[("retention.ms", "-1")]).await;
    it.inbox.sql(&format!("INSERT INTO outbox_received_horizon VALUES ('kafka:{}', now())", it.topic.0)).await;
    it.topic.write_at(1_500_000_000_000, "before the first position").await;
    it.ok(DRAIN);
    it.topic.write_at(1_500_000_000_000, "after it").await;
    it.ok(DRAIN);
    assert_eq!(it.inbox.error_codes().await, ["PossibleDuplicate", ""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_recreated_between_two_runs_is_read_again() {
    let it = Pipeline::new(1).await;
    for values in [&["1", "2"][..], &["1", "2"], &["3"]] {
        it.topic.write_all(values).await;
        it.ok(DRAIN);
        it.topic.delete().await;
        it.topic.create(1, &[]).await;
    }
    assert_eq!(it.inbox.bodies().await, ["1", "2", "1", "2", "3"]);
    assert_eq!(it.gaps(), ["replaced null"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreation_is_noticed_before_the_first_record() {
    for has_expired in [false, true] {
        let it = Pipeline::new(1).await;
        it.topic.write_all(&["old", "old"]).await;
        if has_expired {
            it.topic.expire_below(2).await;
        }
        assert_has(&it.ok("receive --drain --kafka-start-at=2100-01-01T00:00Z RECEIVE").stderr, "is in the future");
        it.topic.delete().await;
        it.topic.create(1, &[]).await;
        it.topic.write_all(&["1", "2", "3"]).await;
        it.ok(DRAIN);
        assert_eq!(it.inbox.bodies().await, ["1", "2", "3"]);
        assert_eq!(it.gaps(), ["replaced null"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreation_that_nothing_can_prove_is_a_gap() {
    let it = Pipeline::new(1).await;
    it.ok(DRAIN);
    it.topic.write_all(&["lost"]).await;
    it.topic.delete().await;
    it.topic.create(1, &[]).await;
    it.ok(DRAIN);
    assert_eq!(it.gaps(), ["unconfirmed null"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_recreated_under_a_receiver_is_read_again() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["1", "2"]).await;
    let running = it.start("receive RECEIVE").await;
    eventually("the offset is committed", || async { it.topic.committed() == Offset::Offset(2) }).await;

    // It wakes at offset 2 of a topic that has more records than that.
    signal(&running, "-STOP");
    it.topic.delete().await;
    it.topic.create(1, &[]).await;
    it.topic.write_all(&["1", "4", "5"]).await;
    signal(&running, "-CONT");
    stores(&it, &["1", "2", "1", "4", "5"]).await;
    assert_eq!(it.gaps(), ["replaced null"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_position_is_stored_without_its_record() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["1"]).await;
    it.ok(DRAIN);
    it.inbox.sql("ALTER TABLE outbox_received ADD CONSTRAINT broken CHECK (false) NOT VALID").await;
    it.topic.write_all(&["2"]).await;

    let running = it.start("receive RECEIVE").await;
    eventually("storing fails", || async { running.metrics().await.contains("outbox_receiver_paused 1") }).await;
    signal(&running, "-TERM");
    eventually("it has stopped", || async { tokio::net::TcpStream::connect(&running.address).await.is_err() }).await;
    assert_eq!(it.topic.committed(), Offset::Offset(1));
    it.inbox.sql("ALTER TABLE outbox_received DROP CONSTRAINT broken").await;
    assert_has(&it.ok(DRAIN), "1 stored, 0 duplicate");
}

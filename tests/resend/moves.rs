//! A backfill of an aggregate that has moved between shards.

use ordered_outbox::internals::NewSource;
use ordered_outbox::operator::resend::Purpose;
use test_support::program::{Outbox, Ran};
use test_support::queue::Queue;

use crate::fixture::{SENT_AN_HOUR_AGO, Shop, to};
use crate::inbox::{Inbox, assert_has};

const NO_ROOM: &str = "no room for the attribute outbox-moved-to";

/// The aggregate `a` visits these shards in turn, and each sends one message: 1, 2 and so on.
async fn shards<const N: usize>(route: &[usize]) -> [Shop; N] {
    let mut shards = Vec::new();
    for n in 0..N {
        let shard = Shop::sent("").await;
        shard.store.set_source(NewSource::Named(&format!("s{n}")), "ann", "test").await.unwrap();
        shards.push(shard);
    }
    for (place, shard) in route.iter().map(|n| &shards[*n]).enumerate() {
        for step in ["start", "finish", "close"].into_iter().filter(|_| place > 0) {
            let allow = if step == "close" { "" } else { " --allow=other-destination" };
            let line = format!("move {step} --aggregate=a --reason=test{allow}");
            let old = Outbox::on(&shards[route[place - 1]].database).env("TO_DATABASE_URL", shard.database.url());
            assert_has(&old.run(&line.split(' ').collect::<Vec<_>>()), "exit 0");
        }
        shard.texts(&format!("SELECT outbox_enqueue('order', 'a', 'Paid', '{}')::text", place + 1)).await;
        shard.sql(SENT_AN_HOUR_AGO).await;
    }
    shards.try_into().ok().unwrap()
}

fn resend(shard: &Shop, queue: &Queue, options: &str) -> Ran {
    shard.exits(0, &format!("resend missing --destination={} --no-hold --reason=lost {options}", queue.url()))
}

fn drain(inbox: &Inbox, queue: &Queue) {
    inbox.run(&format!("receive --queue-url={} --drain --listen=off --to=stdout", queue.url()));
}

/// The documented backfill. Returns each message of the inbox, with its gate or status.
async fn backfill(inbox: &Inbox, shards: &[&Shop]) -> Vec<String> {
    let queue = Queue::fifo().await;
    for shard in shards {
        let reconcile = Outbox::on(&shard.database).env("CONSUMER_DATABASE_URL", inbox.database.url());
        let report = reconcile.run(&["reconcile", "--consumer-schema=ledger", "--older-than=0s", "--json"]);
        let command = format!("resend missing --from=- --destination={} --no-hold --reason=lost --yes", queue.url());
        assert_has(&shard.run_with(&command, &report.stdout), "exit 0");
    }
    drain(inbox, &queue);
    inbox.each("payload #>> '{}', ' ', coalesce(split_part(last_error, ':', 1), status)").await
}

#[tokio::test]
async fn the_old_shard_first_keeps_the_order() {
    let [old, new] = shards(&[0, 1]).await;
    assert_eq!(backfill(&Inbox::new().await, &[&old, &new]).await, ["1 done", "2 done"]);
}

#[tokio::test]
async fn the_new_shard_first_makes_a_gate() {
    let [old, new] = shards(&[0, 1]).await;
    assert_eq!(backfill(&Inbox::new().await, &[&new, &old]).await, ["2 done", "1 LateArrival"]);
}

#[tokio::test]
async fn a_message_is_late_across_two_moves() {
    let [first, _, third] = shards(&[0, 1, 2]).await;
    assert_eq!(backfill(&Inbox::new().await, &[&third, &first]).await, ["3 done", "1 LateArrival"]);
}

#[tokio::test]
async fn a_message_is_late_after_a_move_back() {
    let [home, away] = shards(&[0, 1, 0]).await;
    assert_eq!(backfill(&Inbox::new().await, &[&home, &away]).await, ["1 done", "3 done", "2 LateArrival"]);
}

#[tokio::test]
async fn a_move_back_is_backfilled_by_period() {
    let ([home, away], inbox, queue) = (shards(&[0, 1, 0]).await, Inbox::new().await, Queue::fifo().await);
    let moved_at = "SELECT to_json(answered_at) #>> '{}' FROM outbox_audit WHERE after ? 'moved_to' ORDER BY id";
    resend(&home, &queue, &format!("--aggregate=a --until={} --yes", home.texts(moved_at).await[0]));
    drain(&inbox, &queue);
    assert_eq!(backfill(&inbox, &[&away, &home]).await, ["1 done", "2 done", "3 done"]);
}

#[tokio::test]
async fn only_messages_before_a_move_are_marked() {
    let ([home, _], queue) = (shards(&[0, 1, 0]).await, Queue::fifo().await);
    resend(&home, &queue, "--since=1d --yes");
    let marks = queue.receive_all().await.into_iter().map(|mut it| Some(it.attributes.remove("outbox-moved-to")?.1));
    assert_eq!(marks.collect::<Vec<_>>(), [Some("s1".to_owned()), None]);
}

#[tokio::test]
async fn both_shards_warn_of_the_move() {
    let ([old, new], queue) = (shards(&[0, 1]).await, Queue::fifo().await);
    assert_has(&resend(&old, &queue, "--since=1d --dry-run"), "have since moved to source s1: 1 message");
    assert_has(&resend(&new, &queue, "--since=1d --yes"), "moved here from source s0: 1 message");
}

#[tokio::test]
async fn copies_do_not_count_as_moved() {
    let [old, _] = shards(&[0, 1]).await;
    assert_eq!(old.draft(to("q")).await.preview().moved_to.len(), 1);
    assert!(old.draft(Purpose::Again { repeat: false }).await.preview().moved_to.is_empty());
}

/// The time is part of an inbox's digest, so it must still arrive.
async fn assert_has_created_at_in_link(queue: &Queue) {
    let link = queue.receive_all().await.remove(0).attributes.remove("outbox-link").unwrap().1;
    assert!(chrono::DateTime::parse_from_rfc3339(link.split(' ').nth(2).unwrap()).is_ok(), "{link}");
}

#[tokio::test]
async fn six_headers_leave_no_room() {
    let ([old, _], queue) = (shards(&[0, 1]).await, Queue::fifo().await);
    old.sql("UPDATE outbox SET headers = (SELECT jsonb_object_agg(n, 'x') FROM generate_series(1, 6) AS n)").await;
    assert_has(&resend(&old, &queue, "--since=1d --yes"), NO_ROOM);
    assert_has_created_at_in_link(&queue).await;
}

#[tokio::test]
async fn a_small_queue_leaves_no_room() {
    let ([old, _], queue) = (shards(&[0, 1]).await, Queue::fifo_of(1024).await);
    old.sql("UPDATE outbox SET payload = to_jsonb(repeat('x', 900))").await;
    assert_has(&resend(&old, &queue, "--since=1d --yes"), NO_ROOM);
    assert_has_created_at_in_link(&queue).await;
}

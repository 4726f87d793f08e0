//! `resend missing` publishes the originals.

use ordered_outbox::publisher::RecordingPublisher;
use ordered_outbox::{Outcome, Trouble};
use test_support::queue::{Queue, Received};

use crate::fixture::{SENT_AN_HOUR_AGO, Shop, to};
use crate::inbox::{Inbox, assert_has};

fn command(queue: &Queue) -> String {
    format!("resend missing --destination={} --since=1d --reason=lost --yes", queue.url())
}

#[tokio::test]
async fn a_resent_message_equals_its_first_delivery() {
    let (shop, first, second) = (Shop::sent("").await, Queue::fifo().await, Queue::fifo().await);
    shop.write("a a").await;
    shop.sql(r#"SELECT outbox_enqueue('order', 'a', 'Paid', '"<é/>"', '{"outbox:body": "text", "n": "1"}')"#).await;
    shop.exits(0, &format!("run --drain --source=other --queue-url={}", first.url()));
    assert_has(&shop.exits(0, &(command(&second) + " --source=other")), "resend 1 is done: 3 of 3 messages");
    let contents = |mut all: Vec<Received>| -> Vec<_> {
        // A link names a predecessor in the same queue.
        for message in &mut all {
            message.attributes.remove("outbox-link");
        }
        all.into_iter().map(|it| (it.body, it.group, it.deduplication_id, it.attributes)).collect()
    };
    assert_eq!(contents(second.receive_all().await), contents(first.receive_all().await));
}

#[tokio::test]
async fn a_message_that_is_resent_to_its_queue_names_its_predecessor() {
    let (shop, queue) = (Shop::sent("a a").await, Queue::fifo().await);
    shop.texts(&format!("UPDATE outbox SET queue = '{}', first_tried_at = done_at RETURNING queue", queue.name()))
        .await;

    shop.exits(0, &command(&queue));

    let predecessor = |message: &Received| message.attributes["outbox-link"].1.split(' ').nth(3).map(str::to_owned);
    assert_eq!(queue.receive_all().await.iter().map(predecessor).collect::<Vec<_>>(), [None, Some("1".to_owned())]);
}

#[tokio::test]
async fn a_request_has_one_message_per_aggregate() {
    let (shop, publisher) = (Shop::sent("a a b a b").await, RecordingPublisher::new());
    shop.publish(shop.start(to("q")).await, &publisher).await;
    assert_eq!(publisher.requests(), [vec![1, 3], vec![2, 5], vec![4]]);
}

#[tokio::test]
async fn order_holds_across_many_batches() {
    let shop = Shop::sent("").await;
    shop.sql("SELECT outbox_enqueue('order', 'o' || n % 1100, 'Paid', '1') FROM generate_series(1, 2500) AS n").await;
    shop.sql(SENT_AN_HOUR_AGO).await;
    let sent = shop.resume(shop.start(to("q")).await).await;
    for aggregate in 0..1100 {
        let is_own = |id: &i64| id % 1100 == aggregate;
        assert!(sent.iter().copied().filter(is_own).eq((1..=2500).filter(is_own)), "{aggregate}");
    }
    assert_eq!(shop.holds().await, [""; 0]);
}

#[tokio::test]
async fn an_outage_spends_no_attempts() {
    let (shop, publisher) = (Shop::sent("a a").await, RecordingPublisher::new());
    publisher.script(1, vec![Outcome::Unavailable { trouble: Trouble::Network, error: "down".into() }; 5]);
    shop.publish(shop.start(to("q")).await, &publisher).await;
    assert_eq!(publisher.accepted_ids(), [1, 2]);
}

#[tokio::test]
async fn a_failed_message_stops_only_its_aggregate() {
    let error = || "rejected".to_owned();
    for outcomes in
        [vec![Outcome::Permanent { error: error().into() }], vec![Outcome::Backoff { error: error().into() }; 5]]
    {
        let (shop, publisher) = (Shop::sent("a a b b").await, RecordingPublisher::new());
        publisher.script(1, outcomes);
        let report = shop.publish(shop.start(to("q")).await, &publisher).await;
        assert_eq!((publisher.accepted_ids(), report.problems[0].id), (vec![3, 4], 1));
        assert_eq!(shop.holds().await, ["a resend 1: lost"]);
        assert_eq!(shop.resume(1).await, [1, 2]);
    }
}

#[tokio::test]
async fn a_rejection_fails_the_command() {
    let (shop, queue) = (Shop::sent("a").await, Queue::fifo_of(1024).await);
    shop.sql("UPDATE outbox SET payload = to_jsonb(repeat('x', 2000))").await;
    let ran = shop.exits(1, &command(&queue));
    assert_has(&ran, "the queue allows 1024");
    assert_has(&ran, "stay held: run `outbox resend resume 1`");
    queue.set("MaximumMessageSize", "4096").await;
    shop.exits(0, "resend resume 1");
    assert_eq!(queue.receive_all().await[0].deduplication_id, "shop-1");
}

#[tokio::test]
async fn a_message_waits_while_the_queue_may_remember_it() {
    let shop = Shop::sent("a b c d a").await;
    shop.sql("UPDATE outbox SET done_at = now(), queue = ('{q,sns:t,NULL,other}'::text[])[id] WHERE id < 5").await;
    assert_eq!(shop.resume(shop.start(to("q")).await).await, [4]);
    shop.sql("UPDATE outbox SET done_at = now() - interval '309 seconds'").await;
    let publisher = RecordingPublisher::new();
    shop.run_until(1, |_, _| false).await.publish(&publisher).await.unwrap();
    assert_eq!(publisher.accepted_ids(), [1, 2, 3, 5]);
}

#[tokio::test]
async fn an_earlier_resend_starts_the_window_of_its_queue() {
    let shop = Shop::sent("a").await;
    for (queue, sent) in [("q", vec![1]), ("other", vec![1]), ("q", vec![])] {
        assert_eq!(shop.resume(shop.start(to(queue)).await).await, sent);
    }
}

#[tokio::test]
async fn messages_that_vanish_meanwhile_are_reported() {
    let (shop, publisher) = (Shop::sent("a a a").await, RecordingPublisher::new());
    let id = shop.start(to("q")).await;
    shop.sql("DELETE FROM outbox WHERE id = 1").await;
    shop.sql("SELECT outbox_erase('{2}', 'ann', 'request')").await;
    let report = shop.publish(id, &publisher).await;
    let problems: Vec<_> = report.problems.iter().map(|it| (it.id, it.cause.as_str())).collect();
    assert_eq!((problems, publisher.accepted_ids()), (vec![(1, "purged"), (2, "erased")], vec![3]));
}

#[tokio::test]
async fn an_unknown_queue_starts_nothing() {
    let (shop, queue) = (Shop::sent("a").await, Queue::fifo().await);
    queue.delete().await;
    shop.exits(1, &command(&queue));
    assert_eq!(shop.sql("TABLE outbox_resend").await, 0);
}

#[tokio::test]
async fn an_inbox_is_not_sent_to_a_queue() {
    let (inbox, queue) = (Inbox::new().await, Queue::fifo().await);
    assert_has(&inbox.run(&command(&queue)), "an inbox cannot be sent to a queue");
}

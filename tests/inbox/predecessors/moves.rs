//! A route has moved from `former.fifo` to `orders.fifo`, and a link names a predecessor that went to the former.

use serde_json::Value;

use super::{LONG_AGO, RECENTLY, awaited, column, first, order, receive_each, upgraded_from, with_link};
use crate::fixture::{DUPLICATE, Inbox, ours, with};

fn after_move(tried_at: i64) -> Value {
    with_link(ours("a", 2), &format!("shop-2 queue - 1 0 order Paid former.fifo {tried_at}"))
}

fn through_former_queue(record: Value) -> Value {
    with(record, "/eventSourceARN", "arn:aws:sqs:us-east-1:000000000000:former.fifo")
}

async fn reading_former_queue() -> Inbox {
    let inbox = Inbox::new().await;
    inbox.sql("SELECT outbox_start_reading('former.fifo')").await;
    inbox
}

#[tokio::test]
async fn an_inbox_that_has_read_the_former_queue_waits_for_its_message() {
    let inbox = reading_former_queue().await;
    inbox.receive(&[after_move(RECENTLY)]).await;
    assert_eq!(order(&inbox).await, "2:MissingPredecessor");

    inbox.receive(&[through_former_queue(first(1))]).await;

    assert_eq!(order(&inbox).await, "1 2");
}

#[tokio::test]
async fn blocked_says_that_the_message_may_still_be_in_the_former_queue() {
    let inbox = reading_former_queue().await;

    inbox.receive(&[after_move(RECENTLY)]).await;

    assert!(inbox.ok("blocked").contains("what is missing may still be in the former one"));
}

#[tokio::test]
async fn an_inbox_that_has_never_read_the_former_queue_does_not_wait() {
    let inbox = Inbox::new().await;

    inbox.receive(&[after_move(RECENTLY)]).await;

    assert_eq!(order(&inbox).await, "2");
}

#[tokio::test]
async fn a_message_from_before_the_former_queue_was_taken_over_is_not_awaited() {
    let inbox = reading_former_queue().await;
    inbox.sql("SELECT outbox_take_over('former.fifo', 'ann', 'test')").await;

    inbox.receive(&[after_move(LONG_AGO)]).await;

    assert_eq!(order(&inbox).await, "2");
}

#[tokio::test]
async fn a_hyphen_is_no_event_type() {
    let inbox = reading_former_queue().await;

    inbox.receive(&[with_link(ours("a", 2), &format!("shop-2 queue - 1 0 - - former.fifo {RECENTLY}"))]).await;

    assert_eq!(column(&inbox, "SELECT concat(outbox_id, event_type) FROM outbox_absent").await, ["1"]);
}

#[tokio::test]
async fn a_malformed_time_fails_no_batch() {
    let inbox = reading_former_queue().await;
    inbox.sql("SELECT outbox_take_over('orders.fifo', 'ann', 'test')").await;

    let times = ["soon", "-1", "999999999999999999999"].into_iter().zip(2..);
    let link = |time, id| format!("shop-{id} queue - 1 0 order Paid former.fifo {time}");
    receive_each(&inbox, &Vec::from_iter(times.map(|(time, id)| with_link(ours("a", id), &link(time, id))))).await;

    assert_eq!((order(&inbox).await, awaited(&inbox).await), ("2 3 4".to_owned(), vec![]));
}

#[tokio::test]
async fn schema_67_neither_waits_for_the_former_queue_nor_digests_such_a_link() {
    let inbox = upgraded_from(67, &[after_move(RECENTLY)]).await;

    assert_eq!(order(&inbox).await, "2");
    assert_eq!(inbox.receive(&[ours("a", 2)]).await, DUPLICATE);
}

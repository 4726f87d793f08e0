//! How a receiver adapts to large responses, to a slow store and to a proxy.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::{Health, Receiver};
use serde_json::json;
use test_support::eventually;
use test_support::sqs::{Fault, Sqs};
use tokio_util::sync::CancellationToken;

use crate::fixture::Inbox;

#[tokio::test]
async fn a_cut_poll_is_shortened_without_a_pause() {
    let (inbox, sqs, health) = (Inbox::new().await, Sqs::start(), Health::default());
    let (waits, seen) = (Arc::new(Mutex::new(Vec::new())), health.clone());
    let log = Arc::clone(&waits);
    sqs.delay(Duration::from_secs(2));
    sqs.script(move |request| {
        let wait = request.body["WaitTimeSeconds"].as_u64().unwrap();
        log.lock().unwrap().push((wait, seen.blocked(Duration::ZERO)));
        // With this status, `blocked` would show a pause.
        Some(if wait > 10 { Fault::Says(403, "<html>".into()) } else { Fault::says(&json!({})) })
    });
    let receiver = Receiver::connect_at(&sqs.endpoint(), inbox.store.clone(), &sqs.url("q")).await.unwrap();
    let running = tokio::spawn(receiver.health(health).run(CancellationToken::new()));
    eventually("it has polled three times", || async { waits.lock().unwrap().len() >= 3 }).await;
    running.abort();
    let waits = waits.lock().unwrap();
    assert!(matches!(waits[..3], [(20, None), (1, None), (..=10, None)]), "{waits:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn large_responses_are_stored_in_order() {
    let (inbox, sqs, stop) = (Inbox::new().await, Sqs::start(), CancellationToken::new());
    let (mut responses, deleted) = (0..4, Arc::new(AtomicU64::new(0)));
    let counter = Arc::clone(&deleted);
    sqs.script(move |request| {
        if request.operation != "ReceiveMessage" {
            counter.fetch_add(1, Ordering::Relaxed);
            return Some(Fault::says(&json!({"Successful": []})));
        }
        let Some(group) = responses.next() else { return Some(Fault::Hang) };
        let messages = (0..10).map(|n| {
            let (id, body) = (format!("{group}-{n}"), format!("{n}{}", "x".repeat(150_000)));
            json!({"MessageId": id, "ReceiptHandle": id, "Body": body, "Attributes": {"MessageGroupId": group.to_string()}})
        });
        Some(Fault::says(&json!({"Messages": messages.collect::<Vec<_>>()})))
    });
    let receiver = Receiver::connect_at(&sqs.endpoint(), inbox.store.clone(), &sqs.url("q.fifo")).await.unwrap();
    let running = tokio::spawn(receiver.run(stop.clone()));
    eventually("all are deleted", || async { deleted.load(Ordering::Relaxed) == 4 }).await;
    stop.cancel();
    assert_eq!(running.await.unwrap().unwrap().stored, 40);
    let is_in_place = "left(payload #>> '{}', 1)::int + 1 = row_number() OVER (PARTITION BY aggregate_id ORDER BY id)";
    assert_eq!(inbox.each(is_in_place).await, ["t"; 40]);
}

#[tokio::test]
async fn a_poll_is_open_while_a_message_is_stored() {
    let (inbox, sqs, stop) = (Inbox::new().await, Sqs::start(), CancellationToken::new());
    let polls = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&polls);
    sqs.script(move |request| {
        if request.operation != "ReceiveMessage" {
            return Some(Fault::says(&json!({"Successful": []})));
        }
        let message =
            json!({"MessageId": "1", "ReceiptHandle": "1", "Body": "{}", "Attributes": {"MessageGroupId": "a"}});
        let is_first = counter.fetch_add(1, Ordering::Relaxed) == 0;
        Some(if is_first { Fault::says(&json!({"Messages": [message]})) } else { Fault::Hang })
    });

    // The trigger makes the message's INSERT wait for this transaction.
    let trigger = "CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql
                   AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NEW; END';
                   CREATE TRIGGER wait BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION wait()";
    sqlx::raw_sql(trigger).execute(inbox.store.pool()).await.unwrap();
    let mut lock = inbox.store.pool().begin().await.unwrap();
    sqlx::query("SELECT pg_advisory_xact_lock(1)").execute(&mut *lock).await.unwrap();

    let receiver = Receiver::connect_at(&sqs.endpoint(), inbox.store.clone(), &sqs.url("q.fifo")).await.unwrap();
    let running = tokio::spawn(receiver.run(stop.clone()));
    eventually("it polls again", || async { polls.load(Ordering::Relaxed) > 1 }).await;

    lock.rollback().await.unwrap();
    stop.cancel();
    assert_eq!(running.await.unwrap().unwrap().stored, 1);
}

//! The receiver, against LocalStack and against an SQS that fails on demand.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_sqs::types::QueueAttributeName;
use futures::future::join_all;
use ordered_outbox::{Health, Receiver};
use serde_json::json;
use test_support::handler::Handler;
use test_support::program::Outbox;
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::sqs::{Fault, Sqs};
use test_support::topic::Topic;
use test_support::{Database, eventually, seed};
use tokio_util::sync::CancellationToken;

use crate::fixture::{Inbox, assert_has};
use crate::process::Receiving;

/// Sends messages of up to 20 aggregates from the outbox beside the inbox.
async fn produce(inbox: &Inbox, destination: &str, messages: usize) {
    let groups: Vec<_> = (0..messages).map(|n| format!("order-{}", n % 20)).collect();
    seed(&inbox.database.store().await, &groups.iter().map(|group| (group.as_str(), "Paid")).collect::<Vec<_>>()).await;
    let command = ["run", "--drain", "--source=shop", "--queue-url", destination];
    assert_has(&Outbox::on(&inbox.database).with_aws().run(&command), "exit 0");
}

async fn drain(inbox: &Inbox, queue: &Queue) -> ordered_outbox::Received {
    let receiver = Receiver::connect_at(queue.endpoint(), inbox.store.clone(), queue.url()).await.unwrap();
    receiver.drain(CancellationToken::new()).await.unwrap()
}

#[tokio::test]
async fn concurrent_receivers_keep_the_order() {
    let (inbox, queue) = (Inbox::new().await, Queue::fifo().await);
    produce(&inbox, queue.url(), 400).await;
    join_all((0..4).map(|_| drain(&inbox, &queue))).await;
    let rises = "(headers ->> 'outbox:id')::int > \
                 lag((headers ->> 'outbox:id')::int, 1, 0) OVER (PARTITION BY aggregate_id ORDER BY id)";
    assert_eq!(inbox.each(rises).await, ["t"; 400]);
}

#[tokio::test]
async fn raw_and_wrapped_deliveries_are_one_message() {
    let (inbox, mut topic) = (Inbox::new().await, Topic::alone().await);
    for raw in ["false", "true"] {
        topic.subscribe(Queue::fifo().await, &[("RawMessageDelivery", raw)]).await;
    }
    produce(&inbox, topic.arn(), 1).await;
    eventually("it is stored", || async { drain(&inbox, &topic.queues[0]).await.stored == 1 }).await;
    eventually("it is dropped", || async { drain(&inbox, &topic.queues[1]).await.duplicates == 1 }).await;
    assert_eq!(inbox.each("headers ->> 'outbox:source', payload #>> '{}'").await, [r#"shop{"event": "Paid"}"#]);
}

#[tokio::test]
async fn a_standard_queue_has_no_groups() {
    let (inbox, queue) = (Inbox::new().await, Queue::standard().await);
    let sent = queue.client().send_message().queue_url(queue.url()).message_body("x").send().await.unwrap();
    drain(&inbox, &queue).await;
    assert_eq!(inbox.each("aggregate_id").await, [format!("no-group:{}", sent.message_id.unwrap())]);
}

#[tokio::test]
async fn a_running_receiver_warns_of_a_standard_queue() {
    let (inbox, queue) = (Inbox::new().await, Queue::standard().await);
    let mut receiving = Receiving::start(&inbox, &format!("--queue-url={} --to=stdout", queue.url()));
    assert_has(&receiving.logs("receiving from a standard queue").await, "WARN");
}

#[tokio::test]
async fn any_database_encoding_takes_any_character() {
    for (encoding, expected) in [("LATIN1", ["\\u20acdead", "épending"]), ("SQL_ASCII", ["épending", "€pending"])] {
        let (inbox, queue) = (Inbox::of(Database::with_encoding(encoding).await).await, Queue::standard().await);
        for body in ["é", "€"] {
            queue.client().send_message().queue_url(queue.url()).message_body(body).send().await.unwrap();
        }
        drain(&inbox, &queue).await;
        let mut stored = inbox.each("payload #>> '{}', status").await;
        stored.sort();
        assert_eq!(stored, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_delivers_to_a_handler() {
    let (inbox, queue, handler) = (Inbox::new().await, Queue::fifo().await, Handler::start());
    produce(&inbox, queue.url(), 1).await;
    let options = format!("--queue-url={} --webhook={} --visibility-timeout=9s --drain", queue.url(), handler.url());
    assert_has(&inbox.ok(&format!("check {options}")), "permission to delete");
    assert_has(&inbox.ok(&format!("receive {options}")), "1 stored, 0 duplicate, 0 gated; claimed 1: 1 published");
    let event = handler.requests()[0].json();
    assert_eq!([&event["source"], &event["id"], &event["data"]["event"]], ["shop", "1", "Paid"]);
    assert_eq!(inbox.apply(event["idempotencykey"].as_str().unwrap()).await, Ok(true));
}

#[tokio::test]
async fn a_missing_queue_fails_a_drain() {
    let (inbox, queue) = (Inbox::new().await, Queue::fifo().await);
    queue.delete().await;
    assert_has(&inbox.run(&format!("receive --queue-url={} --to=stdout --drain", queue.url())), "there is no queue");
    queue.create_again().await;
}

#[tokio::test]
async fn a_paused_receiver_is_not_ready() {
    let (inbox, queue) = (Inbox::new().await, Queue::fifo().await);
    queue.delete().await;
    let options = ["receive", "--schema=ledger", "--to=stdout", "--queue-url", queue.url()];
    let running = Running::command(&inbox.database, &options).await;
    eventually("paused", || async { running.get("/readyz").await.body.contains("receiver") }).await;
    assert_has(&running.metrics().await, "outbox_receiver_paused 1");
    queue.create_again().await;
    eventually("ready", || async { running.get("/readyz").await.status == 200 }).await;
}

/// Runs a receiver until `until` ends. The queue delivers one message, then two polls are empty, and
/// the others hang. Deletes get these responses, then succeed. `until` sees the operations so far.
async fn scripted(inbox: &Inbox, deletes: Vec<Fault>, until: impl AsyncFnOnce(&Health, &dyn Fn(&str) -> usize)) {
    let (sqs, operations) = (Sqs::start(), Arc::new(Mutex::new(Vec::new())));
    let message = Fault::says(&json!({"Messages": [{"MessageId": "m", "Body": "x", "ReceiptHandle": "h"}]}));
    let mut polls = [message, Fault::says(&json!({})), Fault::says(&json!({}))].into_iter();
    let (log, mut deletes) = (Arc::clone(&operations), deletes.into_iter());
    sqs.script(move |request| {
        log.lock().unwrap().push(request.operation.clone());
        Some(match request.operation.as_str() {
            "ReceiveMessage" => polls.next().unwrap_or(Fault::Hang),
            _ => deletes.next().unwrap_or_else(|| Fault::says(&json!({"Successful": [{"Id": "0"}]}))),
        })
    });
    let (health, stop) = (Health::default(), CancellationToken::new());
    let receiver = Receiver::connect_at(&sqs.endpoint(), inbox.store.clone(), &sqs.url("q")).await.unwrap();
    let running = tokio::spawn(receiver.health(health.clone()).run(stop.clone()));
    until(&health, &|name| operations.lock().unwrap().iter().filter(|seen| seen.starts_with(name)).count()).await;
    stop.cancel();
    assert_eq!(running.await.unwrap().unwrap().stored, 1);
}

#[tokio::test]
async fn a_failed_store_keeps_its_batch_and_pauses() {
    let inbox = Inbox::new().await;
    inbox.sql("ALTER TABLE outbox ADD CONSTRAINT broken CHECK (false)").await;
    scripted(&inbox, Vec::new(), async |health, count| {
        eventually("it retries", || async { health.blocked(Duration::from_millis(500)).is_some() }).await;
        // Two polls were opened before the store failed. They have ended, and none has followed.
        assert_eq!([count("Receive"), count("Delete")], [3, 0]);
        inbox.sql("ALTER TABLE outbox DROP CONSTRAINT broken").await;
        eventually("it is deleted", || async { count("Delete") == 1 }).await;
    })
    .await;
}

#[tokio::test]
async fn nothing_is_received_until_storing_works() {
    let inbox = Inbox::new().await;
    inbox.sql("ALTER FUNCTION outbox_receive RENAME TO away").await;
    scripted(&inbox, Vec::new(), async |health, count| {
        eventually("it retries", || async { health.blocked(Duration::from_millis(500)).is_some() }).await;
        assert_eq!(count("Receive"), 0);
        inbox.sql("ALTER FUNCTION away RENAME TO outbox_receive").await;
        eventually("it is deleted", || async { count("Delete") == 1 }).await;
    })
    .await;
}

#[tokio::test]
async fn a_denied_delete_pauses_until_it_succeeds() {
    let entry = Fault::says(&json!({"Failed": [{"Id": "0", "Code": "AccessDenied", "SenderFault": true}]}));
    let deletes = vec![Fault::Refused(403, "AccessDenied"), entry.clone(), entry.clone(), entry];
    scripted(&Inbox::new().await, deletes, async |health, count| {
        let cause = || health.blocked(Duration::ZERO);
        eventually("it pauses", || async { cause().is_some_and(|cause| cause.contains("sqs:DeleteMessage")) }).await;
        eventually("it resumes", || async { count("Delete") == 5 && cause().is_none() }).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_start_warns_of_a_short_retention_once_the_queue_exists() {
    let (inbox, sqs) = (Inbox::new().await, Sqs::start());
    let options = format!("--queue-url={} --webhook=http://127.0.0.1:1", sqs.url("q.fifo"));
    let mut receiving = Receiving::at(&sqs.endpoint(), &inbox, &options);
    receiving.logs("receiving").await;

    sqs.create("q.fifo", &[(QueueAttributeName::MessageRetentionPeriod, "60")]);
    assert_has(&receiving.logs("q.fifo deletes a message that is not consumed within 1m").await, "WARN");
}

//! The fake SQS follows the documented delivery rules of a FIFO queue, on which the chaos runs rest.

use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{DeleteMessageBatchRequestEntry, Message, QueueAttributeName, SendMessageBatchRequestEntry};
use test_support::queue::client;
use test_support::sqs::Sqs;

const VISIBILITY_TIMEOUT: Duration = Duration::from_mins(10);

struct Fake {
    sqs: Sqs,
    client: Client,
    url: String,
}

impl Fake {
    async fn with(bodies: &[&str]) -> Self {
        let sqs = Sqs::start();
        sqs.create("dead.fifo", &[]);
        let policy = r#"{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:0:dead.fifo", "maxReceiveCount": 3}"#;
        let url = sqs.create("q.fifo", &[(QueueAttributeName::RedrivePolicy, policy)]);
        let fake = Self { client: client(&sqs.endpoint()).await, sqs, url };
        for body in bodies {
            fake.send(body).await;
        }
        fake
    }

    /// A body's first letter is its group.
    async fn send(&self, body: &str) {
        let entry = SendMessageBatchRequestEntry::builder().id("0").message_body(body);
        let entry = entry.message_group_id(&body[..1]).message_deduplication_id(body).build().unwrap();
        self.client.send_message_batch().queue_url(&self.url).entries(entry).send().await.unwrap();
    }

    async fn poll(&self, most: i32, wait: i32) -> Vec<Message> {
        let request = self.client.receive_message().queue_url(&self.url).max_number_of_messages(most);
        let request = request.visibility_timeout(VISIBILITY_TIMEOUT.as_secs() as i32).wait_time_seconds(wait);
        request.send().await.unwrap().messages.unwrap_or_default()
    }

    async fn bodies(&self, most: i32) -> Vec<String> {
        self.poll(most, 0).await.into_iter().filter_map(|message| message.body).collect()
    }

    async fn delete(&self, message: &Message) {
        let entry = DeleteMessageBatchRequestEntry::builder().id("0").receipt_handle(message.receipt_handle().unwrap());
        let request = self.client.delete_message_batch().queue_url(&self.url).entries(entry.build().unwrap());
        assert_eq!(request.send().await.unwrap().successful.len(), 1);
    }
}

#[tokio::test]
async fn a_poll_prefers_one_group() {
    assert_eq!(Fake::with(&["a1", "b1", "a2", "b2"]).await.bodies(3).await, ["a1", "a2", "b1"]);
}

#[tokio::test]
async fn a_group_is_locked_until_all_are_deleted() {
    let fake = Fake::with(&["a1", "a2", "a3", "b1"]).await;
    let received = fake.poll(2, 0).await;
    fake.delete(&received[0]).await;
    assert_eq!(fake.bodies(10).await, ["b1"]);
    fake.delete(&received[1]).await;
    assert_eq!(fake.bodies(10).await, ["a3"]);
}

#[tokio::test]
async fn an_expired_group_starts_at_its_oldest() {
    let fake = Fake::with(&["a1", "a2"]).await;
    fake.poll(1, 0).await;
    fake.sqs.advance(VISIBILITY_TIMEOUT / 2);
    assert_eq!(fake.bodies(10).await, [""; 0]);
    fake.sqs.advance(VISIBILITY_TIMEOUT / 2);
    assert_eq!(fake.bodies(10).await, ["a1", "a2"]);
}

#[tokio::test]
async fn an_outdated_handle_deletes_nothing() {
    let fake = Fake::with(&["a1"]).await;
    let first = fake.poll(1, 0).await;
    fake.sqs.advance(VISIBILITY_TIMEOUT);
    fake.poll(1, 0).await;
    fake.delete(&first[0]).await;
    assert_eq!(fake.sqs.kept("q.fifo").len(), 1);
}

#[tokio::test]
async fn a_long_poll_waits_for_a_message() {
    let fake = Fake::with(&[]).await;
    let (arrived, mut arrivals) = tokio::sync::mpsc::unbounded_channel();
    fake.sqs.script(move |_| arrived.send(()).ok().and(None));
    let sending = async {
        arrivals.recv().await;
        fake.send("a1").await;
    };
    assert_eq!(tokio::join!(fake.poll(1, 20), sending).0.len(), 1);
}

#[tokio::test]
async fn too_many_receives_make_a_dead_letter() {
    let fake = Fake::with(&["a1", "a2"]).await;
    for _ in 0..3 {
        assert_eq!(fake.bodies(1).await, ["a1"]);
        fake.sqs.advance(VISIBILITY_TIMEOUT);
    }
    assert_eq!(fake.bodies(1).await, ["a2"]);
    assert_eq!(fake.sqs.kept("dead.fifo")[0].body, "a1");
}

//! What a receiver does with its open polls at a stop.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::{Received, Receiver};
use serde_json::json;
use test_support::eventually;
use test_support::sqs::{Fault, Sqs};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::fixture::Inbox;

/// How long a busy receiver waits for its polls.
const LAST_POLLS: Duration = Duration::from_secs(3);

/// How long a whole stop may take.
const GRACE: Duration = Duration::from_secs(5);

/// Longer than an idle receiver waits for its polls.
const LATENCY: Duration = Duration::from_millis(500);

/// What has arrived at SQS.
#[derive(Default)]
struct Requests {
    polls: usize,
    /// The receipt handle of each delete, and when it arrived.
    deletes: Vec<(String, Instant)>,
}

/// A receiver whose first polls each get one message, and whose later polls never get a response.
struct Scene {
    requests: Arc<Mutex<Requests>>,
    stop: CancellationToken,
    running: JoinHandle<Received>,
    _sqs: Sqs,
}

impl Scene {
    async fn start(inbox: &Inbox, message_ids: &'static [&'static str]) -> Self {
        let sqs = Sqs::start();
        let requests = Arc::new(Mutex::new(Requests::default()));
        let seen = Arc::clone(&requests);
        sqs.delay(LATENCY);
        sqs.script(move |request| {
            let mut seen = seen.lock().unwrap();
            if request.operation == "DeleteMessageBatch" {
                let handle = request.body["Entries"][0]["ReceiptHandle"].as_str().unwrap();
                seen.deletes.push((handle.to_owned(), Instant::now()));
                return Some(Fault::says(&json!({"Successful": [{"Id": "0"}]})));
            }

            let next_id = message_ids.get(seen.polls);
            seen.polls += 1;
            let Some(id) = next_id else { return Some(Fault::Hang) };
            Some(Fault::says(&json!({"Messages": [{"MessageId": id, "ReceiptHandle": id, "Body": "x"}]})))
        });

        let receiver = Receiver::connect_at(&sqs.endpoint(), inbox.store.clone(), &sqs.url("q")).await.unwrap();
        let stop = CancellationToken::new();
        let receiving = receiver.run(stop.clone());
        let running = tokio::spawn(async { receiving.await.unwrap() });
        Self { requests, stop, running, _sqs: sqs }
    }

    /// Stops the receiver once so many polls have arrived. Returns the time of the stop.
    async fn stop_after_polls(&self, polls: usize) -> Instant {
        eventually("the polls have arrived", || async { self.requests.lock().unwrap().polls >= polls }).await;
        self.stop.cancel();
        Instant::now()
    }

    async fn ended(&mut self) -> Received {
        (&mut self.running).await.unwrap()
    }

    fn deleted_at(&self, id: &str) -> Option<Instant> {
        self.requests.lock().unwrap().deletes.iter().find(|(handle, _)| handle == id).map(|(_, at)| *at)
    }
}

#[tokio::test]
async fn a_busy_receiver_stores_and_deletes_a_response_that_comes_after_the_stop() {
    let inbox = Inbox::new().await;
    let mut scene = Scene::start(&inbox, &["early", "late"]).await;

    let stopped_at = scene.stop_after_polls(3).await;

    assert_eq!(scene.ended().await.stored, 2);
    let deleted_at = scene.deleted_at("late").expect("it was deleted");
    assert!(deleted_at < stopped_at + LAST_POLLS, "its delete waited for the poll that never responds");
}

#[tokio::test]
async fn a_busy_receiver_abandons_a_poll_that_never_responds() {
    let inbox = Inbox::new().await;
    let mut scene = Scene::start(&inbox, &["only"]).await;

    let stopped_at = scene.stop_after_polls(3).await;
    scene.ended().await;

    assert!((LAST_POLLS..GRACE).contains(&stopped_at.elapsed()), "{:?}", stopped_at.elapsed());
}

#[tokio::test]
async fn an_idle_receiver_does_not_wait_for_its_poll() {
    let inbox = Inbox::new().await;
    let mut scene = Scene::start(&inbox, &[]).await;

    let stopped_at = scene.stop_after_polls(1).await;
    scene.ended().await;

    assert!(stopped_at.elapsed() < LAST_POLLS, "{:?}", stopped_at.elapsed());
}

//! A lane is extended while it is being sent.

use std::sync::Arc;

use ordered_outbox::publisher::{Destination, Limits, RecordingPublisher};
use ordered_outbox::{Dispatcher, DispatcherConfig, Message, Outcome, Publisher};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use test_support::{Database, eventually, rows, seed};

/// Sends one request per permit.
struct Stepped(RecordingPublisher, Arc<Semaphore>);

impl Publisher for Stepped {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.0.destination(message)
    }

    fn limits(&self, destination: &Destination) -> Limits {
        self.0.limits(destination)
    }

    fn size(&self, message: &Message) -> usize {
        self.0.size(message)
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.1.acquire().await.unwrap().forget();
        self.0.publish(destination, messages).await
    }
}

/// Drains eight messages in lanes of four. Message 4 gets its outcome only after 5 was claimed.
/// Returns what was accepted, and the attempts of each message.
async fn drain(fourth: Outcome) -> (Vec<i64>, Vec<i32>) {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"); 8]).await;
    let (recording, permits) = (RecordingPublisher::new(), Arc::new(Semaphore::new(3)));
    recording.script(4, [fourth]);
    let config = DispatcherConfig { run_length: 4, ..DispatcherConfig::default() };
    let dispatcher = Dispatcher::new(store.clone(), Stepped(recording.clone(), Arc::clone(&permits)), config).unwrap();
    let draining = tokio::spawn(dispatcher.drain(CancellationToken::new()));
    eventually("the lane is extended", || async { rows(&store).await[4].1 == "processing" }).await;
    permits.add_permits(100);
    draining.await.unwrap().unwrap();
    (recording.accepted_ids(), rows(&store).await.into_iter().map(|(_, _, attempts)| attempts).collect())
}

// P2
#[tokio::test]
async fn a_lane_gets_its_next_messages_before_it_ends() {
    assert_eq!(drain(Outcome::published()).await, ((1..=8).collect(), vec![1; 8]));
}

// P3
#[tokio::test]
async fn a_gate_releases_the_extension_behind_it() {
    let drained = drain(Outcome::Permanent { error: "rejected".into() }).await;
    assert_eq!(drained, (vec![1, 2, 3], vec![1, 1, 1, 1, 0, 0, 0, 0]));
}

//! The idempotency key changes only when an operator retries a gate or replaces a message.

use ordered_outbox::operator::Action;
use test_support::{execute, replacement};

use super::Scene;

/// The keys that a message was sent with, without repetitions.
fn keys(scene: &Scene, id: i64) -> Vec<String> {
    let state = scene.script.state.lock().unwrap();
    let sent = state.requests.iter().filter(|(_, message)| message.id == id);
    let mut keys: Vec<_> = sent.map(|(_, message)| message.idempotency_key("shop")).collect();
    keys.dedup();
    keys
}

#[tokio::test]
async fn only_a_handler_sees_revisions() {
    let mut scene = Scene::new(1).await;
    scene.script.has_queue = true;
    scene.add(1, 422).await;
    scene.add_to("queue", 1, 422).await;
    let running = scene.start();
    scene.until(2, "status = 'dead'").await;
    for id in [1, 2] {
        Action::retry("ann", None).apply(&scene.store, id).await.unwrap();
    }
    scene.until(2, "status = 'dead'").await;
    scene.set_outage(Some(500));
    replacement("[]", "ann", "corrected").apply(&scene.store, 1).await.unwrap();
    scene.more_requests(3).await;
    running.stop().await;
    assert_eq!(keys(&scene, 1), ["shop-1", "shop-1-r1", "shop-1-r2"]);
    assert_eq!(keys(&scene, 2), ["shop-2"]);
}

#[tokio::test]
async fn ending_a_backoff_keeps_the_key() {
    let scene = Scene::new(1).await;
    scene.add(1, 500).await;
    let running = scene.start();
    scene.until(1, "last_error IS NOT NULL").await;
    running.stop().await;
    execute(&scene.store, "UPDATE outbox SET available_at = now() + interval '1 hour'").await;

    Action::retry("ann", None).apply(&scene.store, 1).await.unwrap();
    let running = scene.start();
    scene.more_requests(2).await;
    running.stop().await;
    assert_eq!(keys(&scene, 1), ["shop-1"]);
}

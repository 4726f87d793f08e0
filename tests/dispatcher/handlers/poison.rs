//! Messages that fail while their handler works.

use ordered_outbox::operator::Action;
use ordered_outbox::store::HoldKind;
use test_support::{Postgres, eventually, seed};

use super::{HANG, INVALID, MS, Scene};

async fn light_traffic_until_dead(scene: &Scene, count: i64) {
    eventually("gates", || async {
        scene.one_succeeds().await;
        scene.count("status = 'dead'").await == count
    })
    .await;
}

#[tokio::test]
async fn each_success_costs_a_poison_message_one_attempt() {
    test_support::run_alone();
    for status in [500, HANG, 403, 404] {
        let mut scene = Scene::new(3).await;
        scene.config.publish_timeout = 100 * MS;
        scene.add(1, status).await;
        let running = scene.start();
        for _ in 0..3 {
            scene.more_requests(3).await;
            scene.one_succeeds().await;
        }
        scene.until(1, "status = 'dead' AND attempts = 3").await;
        assert_eq!(running.stop().await.outages, 0, "{status}");
    }
}

#[tokio::test]
async fn a_status_of_an_outage_counts_once_one_message_keeps_getting_it() {
    for status in [502, 401] {
        let scene = Scene::new(2).await;
        scene.add(1, status).await;
        let running = scene.start();
        light_traffic_until_dead(&scene, 1).await;
        // Two comparisons are free, and two count.
        assert!(running.stop().await.published >= 4, "{status}");
    }
}

#[tokio::test]
async fn several_dispatchers_gate_a_poison_message() {
    let scene = Scene::new(4).await;
    scene.add(1, 500).await;
    let dispatchers = [scene.start(), scene.start(), scene.start()];
    light_traffic_until_dead(&scene, 1).await;
    for running in dispatchers {
        assert_eq!(running.stop().await.outages, 0);
    }
}

#[tokio::test]
async fn attempts_survive_a_restart() {
    let scene = Scene::new(2).await;
    scene.add(1, 500).await;
    for expected in ["status = 'pending' AND attempts = 1", "status = 'dead'"] {
        let running = scene.start();
        scene.more_requests(2).await;
        scene.one_succeeds().await;
        scene.until(1, expected).await;
        running.stop().await;
    }
}

#[tokio::test]
async fn a_new_message_passes_5000_failing_ones() {
    test_support::run_alone();
    for status in [500, HANG, 503] {
        let mut scene = Scene::new(12).await;
        scene.config.publish_timeout = 100 * MS;
        scene.add(5_000, status).await;
        let running = scene.start();
        scene.outage_is_reported().await;
        for _ in 0..3 {
            scene.add(50, 200).await;
            let before = scene.requests();
            scene.healthy_are_done().await;
            let requests = scene.requests() - before;
            assert!(requests < 1_500, "{status}: {requests} requests");
        }
        running.stop().await;
    }
}

#[tokio::test]
async fn healthy_messages_scattered_among_5000_failing_ones_are_delivered() {
    // It must send 500 failing messages within the default breaker cap of 10 s.
    test_support::run_alone();
    let mut scene = Scene::new(12).await;
    scene.config = ordered_outbox::DispatcherConfig::default();
    for _ in 0..10 {
        scene.add(10, 200).await;
        scene.add(500, 500).await;
    }
    let running = scene.start();
    // Each group has its own timeout, since a busy machine needs more than one for 5,100 requests.
    for groups in 1..=10 {
        scene.until(groups * 10, "event_type = '200' AND status = 'done'").await;
    }
    assert_eq!(running.stop().await.outages, 0);
}

#[tokio::test]
async fn a_probe_prefers_an_untried_message() {
    let mut scene = Scene::new(2).await;
    scene.config.breaker.cap = 200 * MS;
    // A function's own error would pause only retries.
    scene.add(50, 404).await;
    let running = scene.start();
    scene.outage_is_reported().await;
    scene.add(1, 200).await;
    let before = scene.requests();
    scene.healthy_are_done().await;
    let place = scene.script.state.lock().unwrap().requests.iter().position(|(_, message)| message.id == 51);
    assert!(place.unwrap() <= before + 2);
    light_traffic_until_dead(&scene, 50).await;
    running.stop().await;
}

// P2
#[tokio::test]
async fn preferring_untried_messages_respects_order_and_holds() {
    for (postgres, _) in Postgres::all() {
        let scene = Scene::on(postgres, 12).await;
        seed(&scene.store, &[("a", "500"), ("b", "500"), ("c", "500"), ("gated", "422")]).await;
        scene.store.hold(HoldKind::Aggregate, "held", "ann", "test").await.unwrap();
        let running = scene.start();
        scene.outage_is_reported().await;
        seed(&scene.store, &[("a", "200"), ("gated", "200"), ("held", "200")]).await;
        scene.more_requests(10).await;
        assert_eq!(running.stop().await.published, 0);
    }
}

#[tokio::test]
async fn a_message_that_is_always_throttled_stops_no_other() {
    for status in [503, 429] {
        let scene = Scene::new(1).await;
        scene.add(1, status).await;
        let running = scene.start();
        for _ in 0..6 {
            scene.more_requests(2).await;
            scene.one_succeeds().await;
        }
        assert!(running.stop().await.outages <= 1);
        assert_eq!(scene.store.failing().await.unwrap()[0].error, format!("HTTP {status}"));
        assert_eq!(scene.count("status = 'pending' AND attempts = 0").await, 1);
    }
}

#[tokio::test]
async fn a_few_throttled_messages_do_not_slow_the_others() {
    let scene = Scene::new(1).await;
    scene.add(3, 429).await;
    let running = scene.start();
    // Were each to count, requests would be seconds apart after 25 of them.
    scene.more_requests(100).await;
    scene.add(100, 200).await;
    scene.healthy_are_done().await;
    assert_eq!(running.stop().await.dead, 0);
}

#[tokio::test]
async fn many_throttled_messages_slow_a_handler_down() {
    let mut scene = Scene::new(1).await;
    scene.config.concurrency = 1;
    scene.add(100, 429).await;
    let (running, started) = (scene.start(), tokio::time::Instant::now());
    scene.more_requests(10).await;
    assert!(started.elapsed() > 1_000 * super::MS);
    running.stop().await;
}

#[tokio::test]
async fn a_lone_failing_message_can_be_found_and_skipped() {
    let scene = Scene::new(1).await;
    seed(&scene.store, &[("a", "500"), ("a", "200")]).await;
    let running = scene.start();
    scene.more_requests(10).await;
    let id = scene.store.failing().await.unwrap()[0].id;
    assert!(Action::skip("ann", "it has not failed").apply(&scene.store, 2).await.is_err());
    eventually("skipped between two tries", || async {
        Action::skip("ann", "obsolete").apply(&scene.store, id).await.is_ok()
    })
    .await;
    scene.healthy_are_done().await;
    assert_eq!(running.stop().await.dead, 0);
    assert_eq!(scene.count("id::text IN (SELECT name FROM outbox_audit WHERE action = 'skip')").await, 1);
}

#[tokio::test]
async fn a_deferral_is_not_stored_as_a_failure_of_the_handler() {
    let mut scene = Scene::new(2).await;
    scene.config.patience.max_defer_age = 3_600_000 * MS;
    scene.add(1, 409).await;
    let running = scene.start();
    scene.until(1, "error_code = 'deferred' AND last_error LIKE 'deferred: HTTP 409%'").await;
    running.stop().await;
}

#[tokio::test]
async fn an_invalid_payload_waits_for_the_next_release() {
    let mut scene = Scene::new(2).await;
    scene.config.patience.max_defer_age = 3_600_000 * MS;
    scene.add(1, INVALID).await;
    let running = scene.start();
    for _ in 0..4 {
        scene.more_requests(2).await;
        scene.one_succeeds().await;
    }
    scene.until(1, "error_code = 'handler_failed' AND last_error LIKE 'handler failed: InvalidPayload%'").await;
    scene.script.state.lock().unwrap().outage = Some(200);
    eventually("all are done", || async { scene.count("status <> 'done'").await == 0 }).await;
    let summary = running.stop().await;
    assert_eq!((summary.dead, summary.backoff, summary.outages), (0, 0, 0));
}

#[tokio::test]
async fn an_invalid_payload_is_a_gate_past_the_maximum_age() {
    let mut scene = Scene::new(2).await;
    scene.config.patience.max_defer_age = MS;
    scene.add(1, INVALID).await;
    let running = scene.start();
    light_traffic_until_dead(&scene, 1).await;
    running.stop().await;
}

//! A handler that fails for every aggregate.

use ordered_outbox::internals;
use test_support::{Postgres, expire_leases, request};

use super::{HANG, MS, REFUSED, Scene};
use crate::outage::log::Log;

#[tokio::test]
async fn an_outage_in_full_flow_spends_no_attempt() {
    test_support::run_alone();
    for status in [500, HANG, REFUSED, 401, 404, 409, 502, 503] {
        let mut scene = Scene::new(1).await;
        scene.config.publish_timeout = 100 * MS;
        (scene.script.latency, scene.config.concurrency) = (10 * MS, 8);
        scene.add(200, 200).await;
        let running = scene.start();
        scene.more_requests(20).await;
        scene.set_outage(Some(status));
        scene.outage_is_reported().await;
        scene.more_requests(5).await;
        scene.set_outage(None);
        scene.healthy_are_done().await;
        assert_eq!(running.stop().await.backoff, 0, "{status}");
    }
}

#[tokio::test]
async fn one_success_does_not_let_a_later_outage_kill() {
    for max_attempts in [1, 2] {
        let scene = Scene::new(max_attempts).await;
        scene.add(1, 500).await;
        let running = scene.start();
        scene.more_requests(2).await;
        scene.one_succeeds().await;
        scene.more_requests(15).await;
        let summary = running.stop().await;
        assert_eq!((summary.backoff, summary.dead), (1, 0));
    }
}

#[tokio::test]
async fn a_crash_kills_only_messages_of_queues() {
    for (postgres, _) in Postgres::all() {
        let mut scene = Scene::on(postgres, 1).await;
        scene.script.has_queue = true;
        scene.add(5, 200).await;
        scene.add_to("queue", 1, 500).await;
        internals::claim(&scene.store, &request("crashed", 10)).await.unwrap();
        expire_leases(&scene.store).await;
        let running = scene.start();
        scene.until(5, "status = 'done' AND attempts = 1").await;
        scene.until(1, "status = 'dead'").await;
        running.stop().await;
    }
}

#[tokio::test]
async fn a_response_is_stored_but_not_logged() {
    let (log, _logging) = Log::start();
    let scene = Scene::new(1).await;
    scene.add(1, 422).await;
    scene.add(3, 500).await;
    let running = scene.start();
    scene.outage_is_reported().await;
    assert_eq!(scene.store.troubles().await.unwrap()[0].error, "HTTP 500");
    scene.one_succeeds().await;
    scene.more_requests(9).await;
    running.stop().await;
    assert!(log.text().contains("HTTP 422") && !log.text().contains("secret"));
    assert_eq!(scene.count("id IN (SELECT message_id FROM outbox_failure_text WHERE text = 'secret')").await, 4);
}

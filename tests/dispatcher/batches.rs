//! A webhook that announces batches.
//!
//! A batch of three forms only while a response takes under 50 ms, so the tests that need one run alone.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::publisher::webhook::{Format, WebhookConfig, WebhookPublisher};
use ordered_outbox::{Dispatcher, DispatcherConfig, Store};
use serde_json::{Value, json};
use test_support::handler::{Handler, Reply, Request};
use test_support::{Database, eventually, execute, rows, seed};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The size of a batch follows the handler's speed, so a test waits for one among many messages.
const MESSAGES: i64 = 200;

fn ids(request: &Request) -> Vec<i64> {
    let id = |envelope| serde_json::from_str::<Value>(envelope).unwrap()["id"].as_str().unwrap().parse().unwrap();
    request.body.trim_start_matches('\x1e').split('\x1e').map(id).collect()
}

fn announcing(status: u16) -> Reply {
    Reply::status(status).header("outbox-batch", "10")
}

fn results(ids: &[i64], result: impl Fn(usize) -> Value) -> Reply {
    announcing(200).body(json!({ "results": (0..ids.len()).map(result).collect::<Value>() }).to_string())
}

fn applied(ids: &[i64]) -> Reply {
    if ids.len() == 1 { announcing(204) } else { results(ids, |_| json!({ "status": 204 })) }
}

/// The messages of one aggregate, on their way to a handler.
struct Delivery {
    _stop: DropGuard,
    handler: Handler,
    store: Store,
    _database: Database,
}

impl Delivery {
    async fn start(format: Format, mut script: impl FnMut(&[i64]) -> Reply + Send + 'static) -> Self {
        let (database, handler, stop) = (Database::new().await, Handler::start(), CancellationToken::new());
        let (store, config) = (database.store().await, DispatcherConfig::default());
        seed(&store, &[("a", "Paid"); MESSAGES as usize]).await;
        handler.script(move |request| script(&if format == Format::Payload { vec![0] } else { ids(request) }));
        let webhook = WebhookConfig::new(&handler.url()).unwrap().with_format(format);
        let publisher = WebhookPublisher::new(webhook, "shop", Duration::from_secs(10)).unwrap();
        tokio::spawn(Dispatcher::new(store.clone(), publisher, config).unwrap().run(stop.clone()));
        Self { _stop: stop.drop_guard(), handler, store, _database: database }
    }

    /// The first batch of at least three messages gets this reply. Returns it, and all later requests.
    async fn after_one(reply: fn(&[i64]) -> Reply) -> (Vec<i64>, Vec<Vec<i64>>) {
        let mut reply = Some(reply);
        let script = move |ids: &[i64]| reply.take_if(|_| ids.len() >= 3).unwrap_or(applied)(ids);
        let delivery = Self::start(Format::CloudEvents, script).await;
        let requests = delivery.finish().await;
        let mut requests = requests.iter().map(ids).skip_while(|ids| ids.len() < 3);
        (requests.next().unwrap(), requests.collect())
    }

    /// Waits until all are done, each in its first attempt (P7).
    async fn finish(&self) -> Vec<Request> {
        let unfinished = "SELECT FROM outbox WHERE status <> 'done'";
        eventually("all are done", || async { execute(&self.store, unfinished).await == 0 }).await;
        assert_eq!(execute(&self.store, "SELECT FROM outbox WHERE attempts <> 1").await, 0);
        self.handler.requests()
    }
}

fn singly(ids: impl IntoIterator<Item = i64>) -> Vec<Vec<i64>> {
    ids.into_iter().map(|id| vec![id]).collect()
}

// P2
#[tokio::test]
async fn runs_follow_the_announcement_in_order() {
    test_support::run_alone();
    let requests = Delivery::start(Format::CloudEvents, applied).await.finish().await;
    let requests: Vec<_> = requests.iter().map(ids).collect();
    assert_eq!(requests.concat(), (1..=MESSAGES).collect::<Vec<_>>());
    assert_eq!(requests[0], [1]);
    assert!((2..=10).contains(&requests.iter().map(Vec::len).max().unwrap()));
}

#[tokio::test]
async fn other_handlers_get_single_messages() {
    for (format, header) in [(Format::CloudEvents, "x-other"), (Format::Payload, "outbox-batch")] {
        let delivery = Delivery::start(format, move |_| Reply::status(204).header(header, "10")).await;
        assert_eq!(delivery.finish().await.len(), MESSAGES as usize);
    }
}

// P3
#[tokio::test]
async fn a_failure_in_a_run_gates_only_its_message() {
    test_support::run_alone();
    let culprit = Arc::new(Mutex::new(None));
    let chosen = Arc::clone(&culprit);
    let script = move |ids: &[i64]| match (ids, &mut *chosen.lock().unwrap()) {
        ([_, _, third, ..], chosen @ None) => {
            *chosen = Some(*third);
            results(ids, |place| json!((place == 2).then(rejection)))
        }
        ([id], Some(chosen)) if id == chosen => announcing(422).header("outbox-failure", "permanent"),
        _ => applied(ids),
    };
    let Delivery { store, handler, .. } = &Delivery::start(Format::CloudEvents, script).await;
    let is_settled = "SELECT FROM outbox HAVING bool_or(status = 'dead') AND bool_and(status <> 'processing')";
    eventually("it is a gate", || async { execute(store, is_settled).await == 1 }).await;
    let culprit = culprit.lock().unwrap().unwrap();
    let expected = (1..=MESSAGES).map(|id| match id - culprit {
        ..0 => (id, "done".to_owned(), 1),
        0 => (id, "dead".to_owned(), 1),
        1.. => (id, "pending".to_owned(), 0),
    });
    assert_eq!(rows(store).await, expected.collect::<Vec<_>>());
    assert!(handler.requests().iter().map(ids).collect::<Vec<_>>().ends_with(&singly(culprit - 2..=culprit)));
}

fn rejection() -> Value {
    json!({ "status": 422, "headers": { "outbox-failure": "permanent" }, "body": "closed" })
}

#[tokio::test]
async fn a_failure_caused_by_sharing_is_no_gate() {
    test_support::run_alone();
    let (batch, later) = Delivery::after_one(|ids| results(ids, |place| json!((place == 1).then(rejection)))).await;
    assert_eq!(later[..2], singly(batch[0]..=batch[1]));
}

#[tokio::test]
async fn unstarted_messages_are_sent_next() {
    test_support::run_alone();
    let only_first = |ids: &[i64]| results(ids, |place| json!((place == 0).then(|| json!({ "status": 204 }))));
    let (batch, later) = Delivery::after_one(only_first).await;
    assert_eq!(later.concat(), (batch[1]..=MESSAGES).collect::<Vec<_>>());
}

// P1, P7
#[tokio::test]
async fn a_response_without_results_acknowledges_nothing() {
    test_support::run_alone();
    let replies: [fn(&[i64]) -> Reply; 5] = [
        |_| announcing(204),
        |_| announcing(200).body("<h1>Sign in</h1>"),
        |ids| applied(&ids[1..]),
        |ids| results(ids, |_| Value::Null),
        |_| Reply::status(400).header("outbox-failure", "permanent"),
    ];
    for reply in replies {
        let (batch, later) = Delivery::after_one(reply).await;
        assert_eq!(later[0], [batch[0]]);
        assert_eq!(later.concat(), (batch[0]..=MESSAGES).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn throttling_leaves_batches_on() {
    test_support::run_alone();
    let replies: [fn() -> Reply; 2] = [|| Reply::status(429), || Reply::status(503).header("retry-after", "0")];
    for reply in replies {
        let mut throttled = 0;
        let script = move |ids: &[i64]| {
            throttled += u32::from(ids.len() > 1);
            if ids.len() > 1 && throttled <= 3 { reply() } else { applied(ids) }
        };
        let requests = Delivery::start(Format::CloudEvents, script).await.finish().await;
        assert!(requests.iter().filter(|request| ids(request).len() > 1).count() > 3);
    }
}

#[tokio::test]
async fn a_lost_response_is_retried_singly() {
    test_support::run_alone();
    let replies: [fn(&[i64]) -> Reply; 2] = [|_| Reply::disconnect(), |_| Reply::status(504)];
    for reply in replies {
        let (batch, later) = Delivery::after_one(reply).await;
        assert_eq!(later[..batch.len()], singly(batch));
    }
}

#[tokio::test]
async fn batches_end_if_each_is_dropped_or_refused() {
    test_support::run_alone();
    let replies: [fn() -> Reply; 3] = [Reply::disconnect, || Reply::status(415), || announcing(204)];
    for reply in replies {
        let script = move |ids: &[i64]| if ids.len() > 1 { reply() } else { applied(ids) };
        let requests = Delivery::start(Format::CloudEvents, script).await.finish().await;
        assert_eq!(requests.iter().filter(|request| ids(request).len() > 1).count(), 3);
    }
}

//! A recovery: ten thousand gates are answered while everything else continues.

use std::collections::BTreeMap;
use std::time::Duration;

use ordered_outbox::publisher::RecordingPublisher;
use ordered_outbox::{Dispatcher, DispatcherConfig, MessageId, Store, enqueue_many};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use test_support::program::Outbox;
use test_support::{Database, eventually, execute, message};

const GATES: usize = 10_000;

/// Of gates in a second, and of one transaction at that rate.
const RATE: i64 = 2_000;
const AT_ONCE: i64 = 200;

/// Ids by aggregate.
type Ids = BTreeMap<String, Vec<MessageId>>;

/// Commits a message to each of 50 aggregates, another 50 each time, until asked to stop: gated ones and others.
fn load(store: Store, stop: CancellationToken) -> JoinHandle<Ids> {
    tokio::spawn(async move {
        let mut committed = Ids::new();
        for turn in 0.. {
            if stop.is_cancelled() {
                break;
            }
            let messages: Vec<_> =
                (0..50).map(|n| message(&format!("order-{}", (turn * 50 + n) * 7 % (2 * GATES)), "load")).collect();
            let mut tx = store.pool().begin().await.unwrap();
            let ids = enqueue_many(&mut tx, &messages).await.unwrap();
            tx.commit().await.unwrap();
            for (message, id) in messages.into_iter().zip(ids) {
                committed.entry(message.aggregate_id).or_default().push(id);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        committed
    })
}

/// P2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_gates_are_retried_under_load_at_the_stated_rate_and_in_order() {
    let database = Database::new().await;
    let store = database.store().await;
    let died = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, attempts, last_error) \
        SELECT 'order', 'order-' || n, 'died', '{}', 'dead', 12, 'order ' || n || ' is not known' \
        FROM generate_series(0, 9999) AS n";
    let behind = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
        SELECT 'order', 'order-' || n, 'behind', '{}' FROM generate_series(0, 9999) AS n";
    assert_eq!((execute(&store, died).await, execute(&store, behind).await), (10_000, 10_000));

    let (recording, stop) = (RecordingPublisher::new(), CancellationToken::new());
    let dispatchers: Vec<_> = ["one", "two"]
        .into_iter()
        .map(|owner| {
            let config = DispatcherConfig { owner: owner.into(), ..DispatcherConfig::default() };
            let dispatcher = Dispatcher::new(store.clone(), recording.clone(), config).unwrap();
            tokio::spawn(dispatcher.run(stop.clone()))
        })
        .collect();
    let enough = CancellationToken::new();
    let load = load(store.clone(), enough.clone());
    eventually("the load flows", || async { !recording.accepted_ids().is_empty() }).await;

    let outbox = Outbox::on(&database);
    let retry = move || {
        let rate = format!("{RATE}/s");
        outbox.run(&["retry", "--dead", "--cause", "order * is not known", "--rate", &rate, "--yes", "--json"])
    };
    let retried = tokio::task::spawn_blocking(retry).await.unwrap();
    assert_eq!(retried.code, 0, "{retried}");
    let retried = retried.json();
    assert_eq!(retried["matched"], GATES);
    let ids: Vec<MessageId> = serde_json::from_value(retried["answered"].clone()).unwrap();
    assert_eq!(ids, (1..=10_000).collect::<Vec<_>>());
    assert_eq!((retried["changed"].to_string(), retried["refused"].to_string()), ("[]".to_owned(), "[]".to_owned()));

    enough.cancel();
    let mut expected = load.await.unwrap();
    for n in 0..GATES {
        let id = 1 + n as MessageId;
        expected.entry(format!("order-{n}")).or_default().splice(0..0, [id, id + GATES as MessageId]);
    }
    eventually("nothing is unfinished", || async {
        let unfinished = "SELECT count(*) FROM outbox WHERE status <> 'done'";
        sqlx::query_scalar::<_, i64>(unfinished).fetch_one(store.pool()).await.unwrap() == 0
    })
    .await;
    stop.cancel();
    for dispatcher in dispatchers {
        let summary = dispatcher.await.unwrap().unwrap();
        assert_eq!((summary.stranded, summary.order_gaps, summary.lease_lost), (0, 0, 0), "{summary:?}");
    }
    let mut accepted = Ids::new();
    for message in recording.accepted() {
        accepted.entry(message.aggregate_id).or_default().push(message.id);
    }
    assert!(accepted == expected, "each message of each aggregate once and in order");

    // A transaction begins after its turn and before the next one's: eleven turns of a second, and one that was late.
    let most = "SELECT max(in_a_second) FROM (SELECT count(*) OVER (ORDER BY answered_at \
        RANGE BETWEEN CURRENT ROW AND interval '1 second' FOLLOWING) AS in_a_second FROM outbox_audit) AS windows";
    let most: i64 = sqlx::query_scalar(most).fetch_one(store.pool()).await.unwrap();
    assert!((AT_ONCE..=12 * AT_ONCE).contains(&most), "{most} answers within a second at {RATE}/s");
    let took = "SELECT extract(epoch FROM max(answered_at) - min(answered_at))::float8 FROM outbox_audit";
    let took: f64 = sqlx::query_scalar(took).fetch_one(store.pool()).await.unwrap();
    println!(
        "{GATES} gates in {took:.1} s at {RATE}/s, at most {most} within a second; {} messages",
        recording.accepted_ids().len()
    );
}

//! `outbox run` and its queues: refused before anything is claimed, or drained.

use serde_json::json;

use test_support::program::Outbox;
use test_support::queue::{Queue, Received};
use test_support::running::Running;
use test_support::topic::Topic;
use test_support::{Database, eventually, execute, rows, seed};

/// Two messages of one aggregate and one of another.
async fn seeded() -> Database {
    let database = Database::new().await;
    seed(&database.store().await, &[("order-1", "a"), ("order-1", "b"), ("order-2", "a")]).await;
    database
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_keeps_no_order_or_is_not_there_is_refused_and_no_row_is_touched() {
    let (database, standard, missing) = (seeded().await, Queue::standard().await, Queue::fifo().await);
    missing.delete().await;
    let before = rows(&database.store().await).await;
    let run = |url: &str| {
        let ran = Outbox::on(&database).with_aws().run(&["run", "--drain", "--queue-url", url]);
        ran.to_string().replace(url, "URL")
    };
    insta::assert_snapshot!([run(standard.url()), run(missing.url())].join("\n"), @r"
    stderr: outbox: URL is a standard queue, which does not preserve order: create a FIFO queue, whose name ends in .fifo
    exit 1
    stderr: outbox: there is no queue URL (AWS.SimpleQueueService.NonExistentQueue): create it, or correct account, region and name in the URL
    exit 1
    ");
    assert_eq!(rows(&database.store().await).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_missing_queue_among_the_routes_is_enough_to_refuse() {
    let (database, orders, payments) = (seeded().await, Queue::fifo().await, Queue::fifo().await);
    payments.delete().await;
    let routes = format!("order={},payment={}", orders.url(), payments.url());
    let ran = Outbox::on(&database).with_aws().env("OUTBOX_ROUTES", &routes).run(&["run", "--drain", "--json"]);
    assert_eq!(ran.code, 1, "{ran}");
    assert!(ran.json_error().contains(payments.url()), "{ran}");
    assert_eq!(orders.receive_all().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_sends_what_is_due_and_sums_up_as_json() {
    let (database, queue) = (seeded().await, Queue::fifo().await);
    let ran = Outbox::on(&database).with_aws().run(&["run", "--drain", "--json", "--queue-url", queue.url()]);
    assert_eq!(ran.code, 0, "{ran}");
    let summary = ran.json();
    assert_eq!((&summary["published"], &summary["dead"]), (&json!(3), &json!(0)), "{ran}");
    for line in ran.stderr.lines() {
        let log: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(log["message"].is_string(), "{line}");
    }
    let mut sent: Vec<_> = queue.receive_all().await.iter().map(Received::outbox_id).collect();
    sent.sort_unstable();
    assert_eq!(sent, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_retention_does_not_refuse_a_start() {
    let (database, queue) = (seeded().await, Queue::fifo().await);
    queue.set("MessageRetentionPeriod", "60").await;
    let ran = Outbox::on(&database).with_aws().run(&["run", "--drain", "--json", "--queue-url", queue.url()]);
    assert_eq!((ran.code, &ran.json()["published"]), (0, &json!(3)), "{ran}");
    assert!(ran.stderr.contains("queue retention"), "{ran}");
}

const BY_EVENT: &str = r#"{"event-type": ["paid"]}"#;
const BY_EVENT_OR_NOTE: &str = r#"{"$or": [{"event-type": ["paid"]}, {"note": [{"exists": true}]}]}"#;

async fn filtered_topic(policy: &str) -> Topic {
    let mut topic = Topic::alone().await;
    topic.subscribe(Queue::fifo().await, &[("FilterPolicy", policy)]).await;
    topic
}

async fn enqueue_unsafe_header(database: &Database) {
    let enqueue = r#"SELECT outbox_enqueue('order', 'order-1', 'paid', '{}', '{"note": "\"hunter2\""}')"#;
    execute(&database.store().await, enqueue).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsafe_attribute_behind_a_filter_is_a_gate_without_its_value() {
    let (database, topic) = (Database::new().await, filtered_topic(BY_EVENT_OR_NOTE).await);
    enqueue_unsafe_header(&database).await;
    let outbox = Outbox::on(&database).with_aws().env("OUTBOX_LOG", "info,ordered_outbox=trace");

    let ran = outbox.run(&["run", "--drain", "--destination", topic.arn()]);

    assert!(ran.stderr.contains("message is dead") && ran.stderr.contains("a subscription filters on it"), "{ran}");
    assert!(!ran.stderr.contains("hunter2"), "{ran}");
}

// P1
#[tokio::test(flavor = "multi_thread")]
async fn messages_wait_while_a_topic_of_the_file_has_no_subscription() {
    let (database, topic) = (Database::new().await, Topic::alone().await);
    enqueue_unsafe_header(&database).await;
    let file = test_support::program::TempFile::new(format!(
        "service.shop.outbox.route.order = '{0}'
         service.billing.inbox.ledger = {{ embedded-handler = true, queue-url = '{1}', subscribed-to = '{0}' }}",
        topic.arn(),
        "https://sqs.us-east-1.amazonaws.com/000000000000/billing.fifo"
    ));
    let mut program = test_support::program::async_command();
    program.args(["run", "--service=shop", "--listen=off", "--log=off"]).env_remove("DATABASE_URL");
    program.env("AWS_ENDPOINT_URL", topic.endpoint()).envs(test_support::program::FAKE_AWS);

    let _running = program.env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", database.url()).spawn().unwrap();

    let store = database.store().await;
    let waiting = "SELECT FROM outbox WHERE status <> 'done' AND last_error LIKE '%no subscription, but an inbox%'";
    eventually("it waits", || async { execute(&store, waiting).await == 1 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unsafe_attribute_counter_starts_at_zero() {
    let (database, topic) = (Database::new().await, filtered_topic(BY_EVENT_OR_NOTE).await);
    let running = Running::start(&database, topic.arn()).await;
    let name = topic.arn().rsplit(':').next().unwrap();
    let series = format!(r#"outbox_unsafe_attribute_messages_total{{queue="sns:{name}"}}"#);
    assert!(running.metrics().await.contains(&format!("{series} 0\n")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsafe_attribute_passes_a_filter_on_others_without_a_warning() {
    let (database, topic) = (Database::new().await, filtered_topic(BY_EVENT).await);
    enqueue_unsafe_header(&database).await;
    let outbox = Outbox::on(&database).with_aws();
    let ran = outbox.run(&["run", "--drain", "--destination", topic.arn()]);
    assert!(ran.code == 0 && !ran.stderr.contains("unsafe"), "{ran}");
    assert_eq!(topic.receive(1).await[0].attributes["note"], ("Binary".into(), "\"hunter2\"".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_documented_query_lists_unsafe_messages() {
    let (database, topic) = (seeded().await, filtered_topic(BY_EVENT).await);
    enqueue_unsafe_header(&database).await;
    Outbox::on(&database).with_aws().run(&["run", "--drain", "--destination", topic.arn()]);
    let manual = include_str!("../../docs/reference/routes.md");
    let (_, section) = manual.split_once("### Find affected messages").unwrap();
    let query = section.split("```").nth(1).unwrap().strip_prefix("sql").unwrap();
    let listed: Vec<i64> = sqlx::query_scalar(query).fetch_all(database.store().await.pool()).await.unwrap();
    assert_eq!(listed, [topic.receive(1).await[0].outbox_id()]);
}

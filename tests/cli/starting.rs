//! The start of `outbox run`: what can heal by itself is waited for, and only what can never work ends it.

use test_support::program::Outbox;
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, Postgres, eventually, execute, rows, seed};

async fn not_ready_for(running: &Running, reason: &str) {
    eventually(reason, || async {
        let answer = running.get("/readyz").await;
        answer.status == 503 && answer.body.contains(reason)
    })
    .await;
}

async fn ready(running: &Running) {
    eventually("it is ready", || async { running.get("/readyz").await.status == 200 }).await;
}

/// P7
#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_is_missing_at_the_start_is_waited_for_while_others_get_their_messages() {
    let (database, orders, payments) = (Database::new().await, Queue::fifo().await, Queue::fifo().await);
    payments.delete().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    execute(
        &store,
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('payment', 'payment-1', 'a', '{}')",
    )
    .await;
    let routes = format!("order={},payment={}", orders.url(), payments.url());
    let running = Running::begin(&database, &["--breaker-cap=1s", "--route", &routes]).await;
    not_ready_for(&running, &format!("there is no queue {}", payments.url())).await;
    let state =
        async || rows(&store).await.into_iter().map(|(_, status, attempts)| (status, attempts)).collect::<Vec<_>>();
    eventually("the other queue has its message", || async { state().await[0] == ("done".to_owned(), 1) }).await;
    assert_eq!(running.get("/healthz").await.body, "ok\n");
    payments.create_again().await;
    ready(&running).await;
    eventually("both have theirs", || async { state().await == vec![("done".to_owned(), 1); 2] }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_without_the_schema_is_waited_for() {
    let (database, queue) = (Database::unmigrated(Postgres::Latest).await, Queue::fifo().await);
    let running = Running::begin(&database, &["--queue-url", queue.url()]).await;
    not_ready_for(&running, "has no outbox in schema public: run `outbox migrate` first").await;
    assert_eq!(Outbox::on(&database).run(&["migrate"]).code, 0);
    ready(&running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_can_never_work_ends_a_start() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let newer = "INSERT INTO outbox_migrations (version, description, success, checksum, execution_time)
                 VALUES (99, 'newer', true, '', 0)";
    execute(&database.store().await, newer).await;
    execute(&database.store().await, "DROP FUNCTION outbox_oldest_program").await;
    let run = |url: &str| Outbox::on(&database).with_aws().run(&["run", "--queue-url", url]);
    for (url, told) in [
        (queue.url(), "use the newer program"),
        ("http://127.0.0.1:1/1/orders", "is a standard queue"),
        ("https://127.0.0.1:1/orders.fifo", "lacks the account or queue name"),
    ] {
        let ran = run(url);
        assert!(ran.code == 1 && ran.stderr.contains(told), "{ran}");
    }
}

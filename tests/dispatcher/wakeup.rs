//! New messages go at once, and so does what a person releases: a real `outbox run` is notified, and scans for due rows.

use std::ops::RangeInclusive;
use std::time::Duration;

use ordered_outbox::internals::News;
use ordered_outbox::operator::Action;
use ordered_outbox::store::HoldKind;
use ordered_outbox::{MessageId, Store};
use test_support::{Database, Postgres, eventually, eventually_within, execute, kill, replacement, rows, seed};

use test_support::queue::Queue;
use test_support::running::Running;

/// Ends of waits that an answer brought about.
async fn woken(running: &Running) -> u64 {
    woken_by(running, "answered").await
}

async fn woken_by(running: &Running, reason: &str) -> u64 {
    let counter = format!("outbox_wakeups_total{{reason=\"{reason}\"}} ");
    let metrics = running.metrics().await;
    metrics.lines().find_map(|line| line.strip_prefix(&counter)).map_or(0, |count| count.parse().unwrap())
}

/// A dispatcher that listens, on gates 1 to 10 with a row behind each.
async fn ten_gates() -> (Database, Store, Running) {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let names: Vec<_> = (0..10).map(|n| format!("order-{n}")).collect();
    let heads: Vec<_> = names.iter().map(|name| (name.as_str(), "e")).collect();
    seed(&store, &heads).await;
    kill(&store, |_| "broken".into()).await;
    seed(&store, &heads).await;
    let running = Running::start(&database, queue.url()).await;
    eventually("it listens", || async { woken(&running).await > 0 }).await;
    (database, store, running)
}

/// Answers one gate after another until one is heard. One that comes during a claim may be too early to end a wait:
/// its rows are sent by then, and the wake-up after that is another one.
async fn is_heard(running: &Running, gates: RangeInclusive<MessageId>, answer: impl AsyncFn(MessageId)) {
    let before = woken(running).await;
    for id in gates {
        answer(id).await;
        for _ in 0..100 {
            if woken(running).await > before {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    panic!("no answer was heard");
}

#[tokio::test]
async fn an_answer_and_the_end_of_a_hold_wake_a_dispatcher() {
    let (_database, store, running) = ten_gates().await;
    is_heard(&running, 1..=3, async |id| drop(Action::skip("ann", "why").apply(&store, id).await.unwrap())).await;
    is_heard(&running, 4..=6, async |id| drop(Action::retry("ann", None).apply(&store, id).await.unwrap())).await;
    is_heard(&running, 7..=9, async |id| drop(replacement("{}", "ann", "why").apply(&store, id).await.unwrap())).await;
    is_heard(&running, 1..=3, async |id| {
        let name = format!("order-{id}");
        store.hold(HoldKind::Aggregate, &name, "ann", "why").await.unwrap();
        store.unhold(HoldKind::Aggregate, &name, "ann", None).await.unwrap();
    })
    .await;
}

/// A notification that is sent while nobody listens is lost.
#[tokio::test]
async fn a_lost_listener_reconnects_and_catches_up() {
    let (_database, store, running) = ten_gates().await;
    let before = woken(&running).await;
    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
               WHERE datname = current_database() AND query LIKE 'LISTEN %'";
    assert_eq!(execute(&store, end).await, 1);
    eventually("it looks", || async { woken(&running).await > before }).await;
    is_heard(&running, 1..=10, async |id| drop(Action::skip("ann", "why").apply(&store, id).await.unwrap())).await;
}

/// NOTIFY makes commits wait for each other, so one is all that a sleep may cost.
#[tokio::test]
async fn only_a_sleeping_dispatcher_is_notified() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let (mut listener, mut session) = (store.listen().await.unwrap(), store.new_session());
        let many = async || {
            for _ in 0..50 {
                seed(&store, &[("order-1", "e")]).await;
            }
            // what comes behind all notifications of them
            execute(&store, "SELECT pg_notify('outbox_answered_' || 'outbox'::regclass::oid, '')").await;
        };
        many().await;
        assert_eq!(listener.next().await.unwrap(), News::Answered, "PostgreSQL {major}: nobody sleeps");
        assert!(session.sleep().await.unwrap());
        assert!(!session.sleep().await.unwrap(), "nothing was committed since");
        many().await;
        assert_eq!(listener.next().await.unwrap(), News::Enqueued, "PostgreSQL {major}");
        assert_eq!(listener.next().await.unwrap(), News::Answered, "PostgreSQL {major}");
        assert!(session.sleep().await.unwrap());
    }
}

/// And what is committed while nobody listens.
#[tokio::test]
async fn a_poll_makes_up_for_a_lost_notification() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let running = Running::start(&database, queue.url()).await;
    eventually("it is woken by a message", || async {
        seed(&store, &[("order-1", "e")]).await;
        woken_by(&running, "enqueued").await > 0
    })
    .await;
    for _ in 0..50 {
        let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                   WHERE datname = current_database() AND query LIKE 'LISTEN %'";
        execute(&store, end).await;
        seed(&store, &[("order-1", "e")]).await;
    }
    eventually("everything is sent", || async { rows(&store).await.iter().all(|(_, status, _)| status == "done") })
        .await;
    let before = woken_by(&running, "enqueued").await;
    eventually("it listens again", || async {
        seed(&store, &[("order-1", "e")]).await;
        woken_by(&running, "enqueued").await > before
    })
    .await;
}

/// PostgreSQL sends a listener away that has not said a word for two minutes, however many notifications it got meanwhile.
#[tokio::test]
async fn a_listener_that_is_notified_all_the_time_still_says_a_word() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut listener = store.listen().await.unwrap();
    for _ in 0..5 {
        execute(&store, "SELECT pg_notify('outbox_answered_' || 'outbox'::regclass::oid, '')").await;
        assert_eq!(listener.next().await.unwrap(), News::Answered);
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(10)).await;
        tokio::time::resume();
    }
    let spoke = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query = 'SELECT 1'";
    assert_eq!(sqlx::query_scalar::<_, i64>(spoke).fetch_one(store.pool()).await.unwrap(), 1);
}

/// The listener is there and reads nothing, as that of a process that was stopped. What it does not read is kept by PostgreSQL.
#[tokio::test]
async fn a_listener_that_reads_nothing_fills_no_queue_and_holds_no_snapshot() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let (_frozen, mut session) = (store.listen().await.unwrap(), store.new_session());
        for _ in 0..600 {
            session.sleep().await.unwrap();
            seed(&store, &[("order-1", "e")]).await;
        }
        // 600 that nobody takes would be 0.000002 of it and more; another test's listener may be behind for as long as
        // PostgreSQL puts up with one that does not answer, which is two minutes
        eventually_within(Duration::from_secs(150), "nothing is kept for it", || async {
            let usage = sqlx::query_scalar::<_, f64>("SELECT pg_notification_queue_usage()");
            usage.fetch_one(store.pool()).await.unwrap() < 0.000_001
        })
        .await;
        let holds = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN %' \
                     AND (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL)";
        assert_eq!(sqlx::query_scalar::<_, i64>(holds).fetch_one(store.pool()).await.unwrap(), 0, "PostgreSQL {major}");
    }
}

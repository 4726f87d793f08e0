//! What has been done for long enough is deleted, by one dispatcher of a fleet, and nothing else ever is.

use std::time::Duration;

use futures::future::join_all;
use ordered_outbox::internals::{self, Finalized, Settlement, Verdict};
use ordered_outbox::operator::{Action, OperatorError};
use ordered_outbox::publisher::RecordingPublisher;
use ordered_outbox::store::{AnswerError, Overtaken};
use ordered_outbox::{Dispatcher, DispatcherConfig, DispatcherError, Store, Summary};
use test_support::{Database, Postgres, eventually, execute, expire_leases, kill, replacement, request, rows, seed};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

const WEEK: Duration = Duration::from_hours(7 * 24);
const TURN: Duration = Duration::from_mins(1);

type Running = JoinHandle<Result<Summary, DispatcherError>>;

/// A dispatcher that keeps what is done for a week.
fn start(store: &Store, stop: &CancellationToken) -> Running {
    let config = DispatcherConfig { retention: Some(WEEK), ..DispatcherConfig::default() };
    let dispatcher = Dispatcher::new(store.clone(), RecordingPublisher::new(), config).unwrap();
    tokio::spawn(dispatcher.run(stop.clone()))
}

/// Messages that were sent eight days ago.
async fn sent_long_ago(store: &Store, count: i32) {
    let fill = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at) \
                SELECT 'order', 'sent-' || n, 'e', '{}', 'done', now() - interval '8 days' FROM generate_series(1, $1) AS n";
    sqlx::query(fill).bind(count).execute(store.pool()).await.unwrap();
}

/// `id status` of every row, by id.
async fn states(store: &Store) -> Vec<(i64, String)> {
    rows(store).await.into_iter().map(|(id, status, _)| (id, status)).collect()
}

#[tokio::test]
async fn a_dispatcher_with_a_retention_deletes_what_was_done_before_and_nothing_else() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        // a dead message, what waits behind it, one that is leased and one that is not due: all of them years old
        seed(&store, &[("gated", "e"), ("gated", "e")]).await;
        kill(&store, |_| "broken".into()).await;
        seed(&store, &[("leased", "e")]).await;
        internals::claim(&store, &request("other", 1)).await.unwrap();
        seed(&store, &[("later", "e"), ("young", "e")]).await;
        execute(&store, "UPDATE outbox SET available_at = now() + interval '1 hour' WHERE id = 4").await;
        execute(&store, "UPDATE outbox SET status = 'done', done_at = now() - interval '6 days' WHERE id = 5").await;
        sent_long_ago(&store, 1_500).await;
        execute(&store, "UPDATE outbox SET created_at = now() - interval '3 years'").await;

        let stop = CancellationToken::new();
        let running = start(&store, &stop);
        eventually("what is old enough is deleted", || async { rows(&store).await.len() <= 5 }).await;
        stop.cancel();
        running.await.unwrap().unwrap();
        let left = [(1, "dead"), (2, "pending"), (3, "processing"), (4, "pending"), (5, "done")];
        assert_eq!(states(&store).await, left.map(|(id, status)| (id, status.to_owned())));
    }
}

/// They would do it in as many statements together as one of them alone, and in turn.
#[tokio::test]
async fn ten_dispatchers_purge_no_more_often_than_one() {
    let database = Database::new().await;
    let store = database.store().await;
    sent_long_ago(&store, 2_500).await;
    let count = "CREATE TABLE purges (nth bigint GENERATED ALWAYS AS IDENTITY, rows bigint); \
         CREATE FUNCTION count_purge() RETURNS trigger LANGUAGE plpgsql AS \
         'BEGIN INSERT INTO purges (rows) SELECT count(*) FROM gone; RETURN NULL; END'; \
         CREATE TRIGGER count_purge AFTER DELETE ON outbox REFERENCING OLD TABLE AS gone \
         FOR EACH STATEMENT EXECUTE FUNCTION count_purge()";
    sqlx::raw_sql(count).execute(store.pool()).await.unwrap();
    let stop = CancellationToken::new();
    let running: Vec<_> = (0..10).map(|_| start(&store, &stop)).collect();
    eventually("everything old is deleted", || async { rows(&store).await.is_empty() }).await;
    stop.cancel();
    for dispatcher in running {
        dispatcher.await.unwrap().unwrap();
    }
    let purges: Vec<i64> =
        sqlx::query_scalar("SELECT rows FROM purges ORDER BY nth").fetch_all(store.pool()).await.unwrap();
    assert_eq!(purges, [1_000, 1_000, 500]);
}

#[tokio::test]
async fn only_one_dispatcher_gets_the_purge_turn() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let ask = async || {
            let asked = join_all((0..10).map(|_| store.purge_turn(TURN))).await;
            asked.into_iter().filter(|turn| *turn.as_ref().unwrap()).count()
        };
        assert_eq!((ask().await, ask().await), (1, 0));
        execute(&store, "UPDATE outbox_sample SET purging_until = now() - interval '1 millisecond'").await;
        assert_eq!((ask().await, ask().await), (1, 0), "its holder may have died");
        execute(&store, "UPDATE outbox_sample SET purging_until = now() + interval '1 day'").await;
        assert_eq!((ask().await, ask().await), (1, 0), "the clock was set back");
    }
}

/// A dispatcher whose purger waits for a person's forgotten transaction would be taken for stuck, and started anew again and again.
#[tokio::test]
async fn who_asks_for_the_turn_to_purge_waits_for_nobody() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut forgotten = store.pool().begin().await.unwrap();
    sqlx::query("SELECT FROM outbox_sample FOR UPDATE").execute(&mut *forgotten).await.unwrap();
    let asked = tokio::time::timeout(Duration::from_secs(30), store.purge_turn(TURN)).await;
    assert!(!asked.expect("it waits").unwrap());
    forgotten.rollback().await.unwrap();
    assert!(store.purge_turn(TURN).await.unwrap());
}

/// By it a retry of the earlier one is refused: it would arrive behind a later one. P2
#[tokio::test]
async fn a_message_that_overtook_an_unfinished_one_stays_until_that_is_answered() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "sent before"), ("a", "dead"), ("a", "sent behind it"), ("b", "sent")]).await;
        let sent = "UPDATE outbox SET status = 'done', done_at = now() - interval '8 days' WHERE id <> 2";
        execute(&store, sent).await;
        kill(&store, |_| "broken".into()).await;

        let purged = store.purge(None, 100, WEEK).await.unwrap();
        assert_eq!((purged.rows, purged.ended), (2, true));
        let refused = Action::retry("ann", None).apply(&store, 2).await.unwrap_err();
        assert!(
            matches!(refused, OperatorError::Resolve(AnswerError::Overtaken(Overtaken::Sent { id: 2, by: 3 }))),
            "{refused:?}"
        );

        Action::skip("ann", "too late").apply(&store, 2).await.unwrap();
        assert_eq!(store.purge(None, 100, WEEK).await.unwrap().rows, 1);
        assert_eq!(states(&store).await, [(2, "done".to_owned())]);
    }
}

/// A payload may be personal data.
#[tokio::test]
async fn the_payloads_that_people_replaced_are_deleted_with_their_message() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "e"), ("b", "e")]).await;
        kill(&store, |_| "broken".into()).await;
        for id in [1, 2] {
            replacement("[]", "ann", "wrong currency").apply(&store, id).await.unwrap();
        }
        execute(&store, "UPDATE outbox SET status = 'done', done_at = now() - interval '8 days' WHERE id = 1").await;
        assert_eq!(store.purge(None, 100, WEEK).await.unwrap().rows, 1);
        assert_eq!(
            (store.replaced_contents(1).await.unwrap().len(), store.replaced_contents(2).await.unwrap().len()),
            (0, 1)
        );
    }
}

/// The last finalize of a worker that stood still finds its row taken over, or gone: the same to it. P4
#[tokio::test]
async fn a_finalize_that_comes_after_the_purge_of_its_row_has_lost_its_lease() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("a", "e")]).await;
    let done = |message| Settlement::tried(message, Verdict::Done { broker_message_id: None, broker_sequence: None });
    let stale = internals::claim(&store, &request("stale", 1)).await.unwrap().messages;
    expire_leases(&store).await;
    let taken_over = internals::claim(&store, &request("successor", 1)).await.unwrap().messages;
    assert_eq!(internals::finalize(&store, &[done(&taken_over[0])]).await.unwrap(), [Finalized::Finalized]);
    assert_eq!(store.purge(None, 100, Duration::ZERO).await.unwrap().rows, 1);
    assert_eq!(internals::finalize(&store, &[done(&stale[0])]).await.unwrap(), [Finalized::LeaseLost]);
    assert_eq!(states(&store).await, [(2, "pending".to_owned())]);
}

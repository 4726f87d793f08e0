//! The order guard: whoever enqueues for an aggregate draws a higher id than everybody who has committed for it before. P2

use std::collections::BTreeSet;
use std::time::Duration;

use ordered_outbox::{EnqueueError, MessageId, Store, enqueue, enqueue_many};
use rand::RngExt as _;
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgConnection, Postgres as Server, Transaction};

use test_support::{self, Database, Postgres, eventually, execute, message};

const BY_FUNCTION: &str = "SELECT outbox_enqueue('order', $1, 'e', '{}')";
const BY_INSERT: &str = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, 'e', '{}') RETURNING id";

/// What `migrate --order-guard` of 0.9.0 installs.
pub(crate) const RELEASED_TRIGGER: &str = "CREATE OR REPLACE TRIGGER outbox_guard BEFORE INSERT ON outbox \
                                           FOR EACH ROW WHEN (NEW.ordered) EXECUTE FUNCTION outbox_guard_insert()";

/// How a producer writes a message.
#[derive(Clone, Copy, Debug)]
enum Way {
    Library,
    Many,
    Function,
    Insert,
}

const WAYS: [Way; 3] = [Way::Library, Way::Function, Way::Insert];

impl Way {
    async fn write(self, tx: &mut Transaction<'_, Server>, aggregate: &str) -> MessageId {
        let by = |statement: &'static str| sqlx::query_scalar(statement).bind(aggregate.to_owned());
        match self {
            Self::Library => enqueue(tx, &message(aggregate, "e")).await.unwrap(),
            Self::Many => enqueue_many(tx, &[message(aggregate, "e")]).await.unwrap()[0],
            Self::Function => by(BY_FUNCTION).fetch_one(&mut **tx).await.unwrap(),
            Self::Insert => by(BY_INSERT).fetch_one(&mut **tx).await.unwrap(),
        }
    }
}

/// How many backends wait for another one's transaction.
async fn waiting(store: &Store) -> i64 {
    let waiting =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    sqlx::query_scalar(waiting).fetch_one(store.pool()).await.unwrap()
}

#[tokio::test]
async fn the_second_transaction_on_an_aggregate_waits_for_the_first_and_others_do_not() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        for first_way in WAYS {
            for second_way in WAYS {
                let mut first = store.pool().begin().await.unwrap();
                let first_id = first_way.write(&mut first, "order-1").await;
                let second = tokio::spawn({
                    let store = store.clone();
                    async move {
                        let mut second = store.pool().begin().await.unwrap();
                        let id = second_way.write(&mut second, "order-1").await;
                        second.commit().await.unwrap();
                        id
                    }
                });
                eventually("the second waits", || async { waiting(&store).await == 1 }).await;
                let mut other = store.pool().begin().await.unwrap();
                let other_id = second_way.write(&mut other, "order-2").await;
                other.commit().await.unwrap();
                let last_id = first_way.write(&mut first, "order-1").await;
                assert!(!second.is_finished());
                first.commit().await.unwrap();
                let ids = [first_id, other_id, last_id, second.await.unwrap()];
                assert!(ids.is_sorted(), "PostgreSQL {major}, {first_way:?}, then {second_way:?}: {ids:?}");
            }
        }
    }
}

/// The trigger on inserts would do it for them. Also where the aggregate has its guard row already, which is not written again.
#[tokio::test]
async fn whoever_enqueues_waits_for_the_one_before_without_a_trigger_too() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        execute(&store, "DROP TRIGGER outbox_guard ON outbox").await;
        let guard = async || -> Vec<String> {
            sqlx::query_scalar("SELECT ctid::text FROM outbox_guard").fetch_all(store.pool()).await.unwrap()
        };
        for way in [Way::Library, Way::Many, Way::Function] {
            let mut first = store.pool().begin().await.unwrap();
            way.write(&mut first, "order-1").await;
            first.commit().await.unwrap();
            let before = guard().await;
            let mut second = store.pool().begin().await.unwrap();
            way.write(&mut second, "order-1").await;
            let third = tokio::spawn({
                let store = store.clone();
                async move { way.write(&mut store.pool().begin().await.unwrap(), "order-1").await }
            });
            eventually("the third waits", || async { waiting(&store).await == 1 }).await;
            // whose id would be higher, had the third drawn its own before it waited
            let last = way.write(&mut second, "order-1").await;
            second.commit().await.unwrap();
            assert!(third.await.unwrap() > last, "{way:?}");
            assert_eq!(guard().await, before, "{way:?}");
        }
    }
}

/// The trigger's function fails here, so a way that passes has not called it.
#[tokio::test]
async fn only_a_plain_insert_calls_the_trigger_also_after_another_way_in_its_transaction() {
    let database = Database::new().await;
    let store = database.store().await;
    let failing = "CREATE OR REPLACE FUNCTION outbox_guard_insert() RETURNS trigger LANGUAGE plpgsql \
                   AS $$ BEGIN RAISE 'the trigger was called'; END $$";
    execute(&store, failing).await;
    let assert_called = async |mut tx: Transaction<'_, Server>| {
        let error = sqlx::query(BY_INSERT).bind("order-3").execute(&mut *tx).await.unwrap_err();
        assert!(error.to_string().contains("the trigger was called"), "{error}");
    };

    for way in [Way::Library, Way::Function] {
        let mut tx = store.pool().begin().await.unwrap();
        way.write(&mut tx, "order-1").await;
        assert_called(tx).await;
    }
    for messages in [vec![], vec![message("order-1", "e"), message("order-2", "e")]] {
        let mut tx = store.pool().begin().await.unwrap();
        assert_eq!(enqueue_many(&mut tx, &messages).await.unwrap().len(), messages.len());
        assert_called(tx).await;
    }
    for payload in ["{}", "no JSON"] {
        let mut tx = store.pool().begin().await.unwrap();
        let or_gate = "SELECT outbox_enqueue_or_gate('order', 'order-1', 'e', $1, '{}', now(), true, false)";
        sqlx::query(or_gate).bind(payload).execute(&mut *tx).await.unwrap();
        assert_called(tx).await;
    }
}

/// An ORM ends its transaction after some seconds and does not say what it waited for.
#[tokio::test]
async fn a_wait_that_lock_timeout_ends_says_for_which_aggregate_it_was_and_what_to_do() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut first = store.pool().begin().await.unwrap();
        Way::Function.write(&mut first, "order-1").await;
        for statement in [BY_FUNCTION, BY_INSERT] {
            let mut second = store.pool().begin().await.unwrap();
            sqlx::query("SET LOCAL lock_timeout = '20ms'").execute(&mut *second).await.unwrap();
            let written = sqlx::query(statement).bind("order-2").execute(&mut *second).await;
            assert_eq!(written.unwrap().rows_affected(), 1, "nobody else writes for this one");
            let error = sqlx::query(statement).bind("order-1").execute(&mut *second).await.unwrap_err();
            let error = error.as_database_error().unwrap();
            assert_eq!(error.code().as_deref(), Some("55P03"));
            insta::allow_duplicates! {
                insta::assert_snapshot!(error.message(), @"another transaction has written a message for aggregate order-1 and did not end within lock_timeout (20ms): repeat yours, and write messages last, right before the commit");
            }
        }
    }
}

/// Each subtransaction has an id of its own, and rows say which one wrote them.
#[tokio::test]
async fn who_has_no_lock_timeout_pays_for_no_subtransaction() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut tx = store.pool().begin().await.unwrap();
        Way::Function.write(&mut tx, "order-1").await;
        let is_own = "SELECT xmin = pg_current_xact_id()::xid FROM outbox_guard";
        assert!(sqlx::query_scalar::<_, bool>(is_own).fetch_one(&mut *tx).await.unwrap(), "PostgreSQL {major}");
    }
}

#[tokio::test]
async fn an_unordered_message_takes_no_guard() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut tx = store.pool().begin().await.unwrap();
    enqueue(&mut tx, &message("a", "e").unordered()).await.unwrap();
    enqueue_many(&mut tx, &[message("a", "e").unordered()]).await.unwrap();
    let guards: i64 = sqlx::query_scalar("SELECT count(*) FROM outbox_guard").fetch_one(&mut *tx).await.unwrap();
    assert_eq!(guards, 0);
}

/// Whoever looks sees ids rise: a new one is never lower than one that was there before.
#[tokio::test(flavor = "multi_thread")]
async fn fifty_producers_on_one_aggregate_commit_in_id_order_however_long_each_takes_and_whether_it_does() {
    let database = Database::new().await;
    // not one connection each: other tests want some, too
    let pool = PgPoolOptions::new().max_connections(20).acquire_timeout(Duration::from_mins(5));
    let store = Store::new(pool.connect(database.url()).await.unwrap());
    let producers = (0..50).map(|nth| {
        let store = store.clone();
        tokio::spawn(async move {
            for _ in 0..6 {
                let (way, delay, stays) = {
                    let mut random = rand::rng();
                    (WAYS[nth % 3], random.random_range(0..4), random.random_bool(0.8))
                };
                let mut tx = store.pool().begin().await.unwrap();
                way.write(&mut tx, "order-1").await;
                tokio::time::sleep(Duration::from_millis(delay)).await;
                if stays { tx.commit().await.unwrap() } else { tx.rollback().await.unwrap() }
            }
        })
    });
    let producers = futures::future::join_all(producers);
    tokio::pin!(producers);
    let mut seen = BTreeSet::new();
    loop {
        let ended = futures::FutureExt::now_or_never(&mut producers);
        let ids: Vec<MessageId> = sqlx::query_scalar("SELECT id FROM outbox").fetch_all(store.pool()).await.unwrap();
        let new: Vec<_> = ids.into_iter().filter(|id| !seen.contains(id)).collect();
        if let (Some(last), Some(first)) = (seen.last(), new.iter().min()) {
            assert!(first > last, "{first} was committed after {last}");
        }
        seen.extend(new);
        if let Some(ended) = ended {
            for producer in ended {
                producer.unwrap();
            }
            break;
        }
    }
    assert!(seen.len() > 100, "{}", seen.len());
}

/// Each call locks the aggregates in one order, whatever order they are given in.
#[tokio::test(flavor = "multi_thread")]
async fn calls_that_write_for_many_aggregates_at_once_never_deadlock() {
    let database = Database::new().await;
    let store = database.store().await;
    let producers = (0..8).map(|_| {
        let store = store.clone();
        tokio::spawn(async move {
            for _ in 0..50 {
                let messages: Vec<_> = (0..rand::rng().random_range(1..12))
                    .map(|_| message(&format!("order-{}", rand::rng().random_range(0..12)), "e"))
                    .collect();
                let mut tx = store.pool().begin().await.unwrap();
                let ids = enqueue_many(&mut tx, &messages).await.unwrap();
                tx.commit().await.unwrap();
                assert_eq!(ids.len(), messages.len());
            }
        })
    });
    for producer in futures::future::join_all(producers).await {
        producer.unwrap();
    }
}

#[tokio::test]
async fn a_transaction_for_a_hundred_thousand_aggregates_leaves_the_lock_table_alone() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut tx = store.pool().begin().await.unwrap();
    for first in (0..100_000).step_by(10_000) {
        let messages: Vec<_> = (first..first + 10_000).map(|n| message(&format!("order-{n}"), "e")).collect();
        enqueue_many(&mut tx, &messages).await.unwrap();
    }
    let locks = "SELECT count(*) FROM pg_locks WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    let locks: i64 = sqlx::query_scalar(locks).fetch_one(&mut *tx).await.unwrap();
    assert!(locks < 100, "{locks}");
    tx.commit().await.unwrap();
}

/// Ids are drawn where the guard is held: in the order the messages were given, not in that of the locks.
#[tokio::test]
async fn ids_rise_in_the_order_given_whatever_order_the_aggregates_are_locked_in() {
    let database = Database::new().await;
    let store = database.store().await;
    let given = ["order-9", "order-1", "order-5", "order-1", "order-0"];
    test_support::seed(&store, &given.map(|aggregate| (aggregate, "e"))).await;
    let written: Vec<String> =
        sqlx::query_scalar("SELECT aggregate_id FROM outbox ORDER BY id").fetch_all(store.pool()).await.unwrap();
    assert_eq!(written, given);
}

/// A savepoint that was rolled back gives its lock back, as every lock of PostgreSQL.
#[tokio::test]
async fn what_a_savepoint_took_back_guards_nothing() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut tx = store.pool().begin().await.unwrap();
    let mut savepoint = sqlx::Acquire::begin(&mut tx).await.unwrap();
    Way::Function.write(&mut savepoint, "order-1").await;
    savepoint.rollback().await.unwrap();
    test_support::seed(&store, &[("order-1", "e")]).await;
    tx.commit().await.unwrap();
}

/// The rows of the guard go with the messages, but not while a producer holds one.
#[tokio::test]
async fn a_purge_takes_the_guard_rows_of_its_messages_and_none_that_a_producer_has_locked() {
    let database = Database::new().await;
    let store = database.store().await;
    test_support::seed(&store, &[("order-1", "e"), ("order-2", "e"), ("order-3", "e")]).await;
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now() - interval '1 day' WHERE id < 3").await;
    let mut tx = store.pool().begin().await.unwrap();
    enqueue(&mut tx, &message("order-1", "e")).await.unwrap();
    assert_eq!(store.purge(None, 10, Duration::from_mins(1)).await.unwrap().rows, 2);
    assert_eq!(guarded(&mut tx).await, ["order-1", "order-3"]);
    tx.commit().await.unwrap();
    test_support::seed(&store, &[("order-2", "e")]).await;
    assert_eq!(guarded(&mut store.pool().acquire().await.unwrap()).await, ["order-1", "order-2", "order-3"]);
}

async fn guarded(connection: &mut PgConnection) -> Vec<String> {
    sqlx::query_scalar("SELECT aggregate_id FROM outbox_guard ORDER BY 1").fetch_all(connection).await.unwrap()
}

/// Within one call that cannot happen.
#[tokio::test]
async fn of_two_transactions_that_wait_for_each_other_one_is_ended_to_be_repeated() {
    let database = Database::new().await;
    let store = database.store().await;
    let (mut first, mut second) = (store.pool().begin().await.unwrap(), store.pool().begin().await.unwrap());
    enqueue(&mut first, &message("order-1", "e")).await.unwrap();
    enqueue(&mut second, &message("order-2", "e")).await.unwrap();
    let (one, two) = (message("order-1", "e"), message("order-2", "e"));
    let ended = futures::future::join(enqueue(&mut first, &two), enqueue(&mut second, &one)).await;
    // the one that is ended lets the other one continue
    let ((Ok(_), Err(EnqueueError::Insert(error))) | (Err(EnqueueError::Insert(error)), Ok(_))) = &ended else {
        panic!("{ended:?}")
    };
    assert!(is_deadlock(error), "{error}");
}

fn is_deadlock(error: &sqlx::Error) -> bool {
    error.as_database_error().and_then(sqlx::error::DatabaseError::code).as_deref() == Some("40P01")
}

/// As any write of a row that somebody else has written since.
#[tokio::test]
async fn a_snapshot_from_before_the_first_message_of_an_aggregate_cannot_enqueue_the_second_and_says_that_it_is_to_be_repeated()
 {
    let database = Database::new().await;
    let store = database.store().await;
    for expected in [Some("40001"), None] {
        let mut tx = store.pool().begin().await.unwrap();
        sqlx::query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ").execute(&mut *tx).await.unwrap();
        sqlx::query("SELECT FROM outbox").execute(&mut *tx).await.unwrap();
        test_support::seed(&store, &[("order-1", "e")]).await;
        let code = match enqueue(&mut tx, &message("order-1", "e")).await {
            Ok(_) => None,
            Err(EnqueueError::Insert(error)) => {
                error.as_database_error().and_then(sqlx::error::DatabaseError::code).map(std::borrow::Cow::into_owned)
            }
            Err(error) => panic!("{error}"),
        };
        assert_eq!(code.as_deref(), expected);
    }
}

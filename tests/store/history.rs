//! `Store::history`: every message of an aggregate.

use std::time::Duration;

use ordered_outbox::internals::{History, HistoryPart};
use ordered_outbox::{MessageId, Store};

use test_support::{Database, Postgres, eventually, execute, insert, migrate_to, seed};

/// All of it that one look finds.
const ONE_LOOK: HistoryPart = HistoryPart { before: None, since: None, limit: 100 };

fn ids(history: &History) -> Vec<MessageId> {
    history.messages.iter().map(|row| row.id).collect()
}

/// Messages 1, 2 and 3 of `order-1`, of which the first two are sent, and 50,000 others that were sent since.
async fn large(third: &'static str) -> (Database, Store) {
    let database = Database::new().await;
    let store = database.store().await;
    execute(
        &store,
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at) \
         SELECT 'order', CASE WHEN n <= 3 THEN 'order-1' ELSE 'other-' || n % 100 END, 'e', '{}', 'done', now() \
         FROM generate_series(1, 50003) AS n",
    )
    .await;
    execute(&store, third).await;
    (database, store)
}

#[tokio::test]
async fn sent_and_unsent_messages_far_back_are_on_the_first_page() {
    let (_database, store) = large("UPDATE outbox SET status = 'dead', done_at = NULL WHERE id = 2").await;
    let page = store.history("order-1", ONE_LOOK).await.unwrap();
    assert_eq!((ids(&page), page.next_before), (vec![1, 2, 3], None));
}

#[tokio::test]
async fn a_page_holds_the_newest_and_the_next_one_what_is_before_them() {
    let (_database, store) = large("UPDATE outbox SET aggregate_id = 'order-1' WHERE id IN (50001, 50003)").await;
    let mut part = HistoryPart { limit: 2, ..ONE_LOOK };
    let mut pages = Vec::new();
    loop {
        let page = store.history("order-1", part).await.unwrap();
        pages.push(ids(&page));
        assert_eq!(page.read_back_to, None, "there was time enough");
        part.before = page.next_before;
        if part.before.is_none() {
            break;
        }
    }
    assert_eq!(pages, [vec![50_001, 50_003], vec![2, 3], vec![1]]);
}

#[tokio::test]
async fn since_a_time_nothing_older_is_listed() {
    let (_database, store) = large("UPDATE outbox SET created_at = now() - interval '1 hour' WHERE id <= 40003").await;
    let since = |minutes| HistoryPart { since: Some(Duration::from_mins(minutes)), ..ONE_LOOK };
    let page = store.history("order-1", since(30)).await.unwrap();
    assert_eq!((ids(&page), page.next_before), (vec![], None), "all of these are older");
    let longer = HistoryPart { before: Some(10_000), ..since(90) };
    assert_eq!(ids(&store.history("order-1", longer).await.unwrap()), [1, 2, 3]);
}

/// Schema 22, with a table too large to index under a lock.
async fn unindexed() -> (Database, Store) {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, 22).await;
    let fill = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
        SELECT 'order', 'a', 'e', to_jsonb(repeat('x', 1500)) FROM generate_series(1, 6000)";
    execute(&store, fill).await;
    (database, store)
}

const VALID: &str = "SELECT FROM pg_index WHERE indexrelid = 'outbox_done_by_aggregate'::regclass AND indisvalid";

#[tokio::test]
async fn producers_write_while_the_index_is_built() {
    let (_database, store) = unindexed().await;
    let mut open = store.pool().begin().await.unwrap();
    insert(&mut open, "open").await;
    let producing = async {
        let building = "SELECT FROM pg_stat_progress_create_index WHERE datname = current_database()";
        eventually("the build waits for the transaction", || async { execute(&store, building).await == 1 }).await;
        seed(&store, &[("b", "e")]).await;
        open.commit().await.unwrap();
    };
    let (one, other, ()) = tokio::join!(store.migrate(), store.migrate(), producing);
    assert_eq!((one.unwrap().to, execute(&store, VALID).await), (other.unwrap().to, 1));
}

#[tokio::test]
async fn an_interrupted_build_of_the_index_is_repeated() {
    let (_database, store) = unindexed().await;
    let fails = "CREATE UNIQUE INDEX CONCURRENTLY outbox_done_by_aggregate ON outbox (aggregate_id)";
    sqlx::raw_sql(fails).execute(store.pool()).await.unwrap_err();
    store.migrate().await.unwrap();
    assert_eq!(execute(&store, VALID).await, 1);
}

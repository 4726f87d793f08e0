//! A purge keeps what is owed, so the oldest message does not tell how far it has come.

use ordered_outbox::Store;
use test_support::{Database, Postgres, execute, migrate_to, seed};

use crate::fixture::assert_has;
use crate::fixture::shop::Shop;

const RECONCILE: &str = "reconcile --consumer-schema=ledger --older-than=0s";
const EXPIRE: &str =
    "UPDATE outbox SET done_at = done_at - interval '2 days', created_at = created_at - interval '2 days'";

/// Three messages are owed to mail. A later payment has expired, and only the bank takes it.
async fn shop() -> Shop {
    let shop = Shop::new().await;
    let drain = "run --drain --route=order=inbox:ledger@bank --route=payment=inbox:ledger@bank";
    for aggregate_type in ["order", "payment"] {
        shop.ok(drain);
        shop.ok(&format!("enqueue --aggregate-type={aggregate_type} --aggregate-id=b --event-type=E --payload=1"));
    }
    shop.ok(drain);
    execute(&shop.outbox, EXPIRE).await;
    shop.ok("consumer add inbox:mail --from=all --aggregate-type=order --reason=test");
    shop
}

async fn purge_as_released(store: &Store) {
    let purge = sqlx::query(include_str!("purge_bound/released.sql")).bind(3600.0).bind(100_i64);
    purge.bind(chrono::DateTime::UNIX_EPOCH).bind(0_i64).execute(store.pool()).await.unwrap();
    execute(store, "UPDATE outbox_sample SET purged = 1").await;
}

#[tokio::test]
async fn a_message_that_was_purged_behind_owed_ones_is_not_unknown() {
    let shop = shop().await;
    shop.ok("purge --older-than=1d");
    assert_has(&shop.ok(RECONCILE), "1 older than the producer's retention");
}

#[tokio::test]
async fn a_released_program_raises_the_bound_too() {
    let shop = shop().await;
    purge_as_released(&shop.outbox).await;
    assert_has(&shop.ok(RECONCILE), "1 older than the producer's retention");
}

#[tokio::test]
async fn a_message_that_was_deleted_by_mistake_is_unknown() {
    let shop = shop().await;
    execute(&shop.outbox, "DELETE FROM outbox WHERE id = 4").await;
    assert_has(&shop.run(RECONCILE), "1 unknown");
}

#[tokio::test]
async fn a_purge_locks_no_owed_message() {
    let shop = shop().await;
    let lockers = || sqlx::query_scalar::<_, String>("SELECT xmax::text FROM outbox WHERE id < 4 ORDER BY id");
    let before = lockers().fetch_all(shop.outbox.pool()).await.unwrap();
    shop.ok("purge --older-than=1d --batch-size=2");
    assert_eq!(lockers().fetch_all(shop.outbox.pool()).await.unwrap(), before);
    assert_eq!(execute(&shop.outbox, "SELECT FROM outbox").await, 3);
}

#[tokio::test]
async fn the_migration_seeds_the_bound_behind_owed_messages() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, 43).await;
    let ids = seed(&store, &[("a", "Owed"), ("b", "Owed"), ("c", "Purged"), ("d", "Kept"), ("e", "Kept")]).await;
    let send = "UPDATE outbox SET status = 'done', aggregate_type = event_type, created_at = o.at, done_at = o.at
                FROM (SELECT id, now() - interval '40 minutes' * (max(id) OVER () - id) AS at FROM outbox) AS o
                WHERE o.id = outbox.id";
    execute(&store, send).await;
    execute(&store, "SELECT outbox_add_consumer('inbox:mail', '{Owed}', '-infinity', 'ann', 'test')").await;
    purge_as_released(&store).await;
    store.migrate().await.unwrap();
    let bound = sqlx::query_scalar("SELECT last_id FROM outbox_purge_bound").fetch_one(store.pool()).await;
    assert_eq!(bound.ok(), Some(ids[3]));
}

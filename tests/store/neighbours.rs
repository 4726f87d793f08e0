//! Outboxes in one database neither wake nor block each other.

use ordered_outbox::Store;
use ordered_outbox::internals::News;
use ordered_outbox::store::HoldKind;

use test_support::{Database, Postgres, execute, seed};

async fn two_outboxes(postgres: Postgres) -> (Database, [Store; 2]) {
    let database = Database::unmigrated(postgres).await;
    let mut stores = Vec::new();
    for schema in ["a", "b"] {
        let store = Store::connect(&format!("{}?schema={schema}", database.url()), 3).await.unwrap();
        store.migrate().await.unwrap();
        stores.push(store);
    }
    (database, stores.try_into().unwrap())
}

async fn resolve(store: &Store) {
    store.hold(HoldKind::Queue, "q", "ann", "x").await.unwrap();
    store.unhold(HoldKind::Queue, "q", "ann", None).await.unwrap();
}

async fn enqueue_while_idle(store: &Store) {
    assert!(store.new_session().sleep().await.unwrap());
    seed(store, &[("order-1", "e")]).await;
}

/// Notifications arrive in commit order, so the neighbour's would come first.
#[tokio::test]
async fn a_listener_hears_only_its_own_outbox() {
    for (postgres, _) in Postgres::all() {
        let (_database, [own, other]) = two_outboxes(postgres).await;
        let mut listener = own.listen().await.unwrap();
        enqueue_while_idle(&other).await;
        resolve(&own).await;
        assert_eq!(listener.next().await.unwrap(), News::Answered);
        resolve(&other).await;
        enqueue_while_idle(&own).await;
        assert_eq!(listener.next().await.unwrap(), News::Enqueued);
    }
}

#[tokio::test]
async fn a_sweep_excludes_only_sweeps_of_its_own_outbox() {
    let (_database, [own, other]) = two_outboxes(Postgres::Latest).await;
    let mut stranded = Vec::new();
    for store in [&own, &other] {
        stranded = seed(store, &[("order-1", "e")]).await;
        execute(store, "UPDATE outbox SET parked = true").await;
    }
    let mut sweeping = own.pool().begin().await.unwrap();
    let sweep = sqlx::query(include_str!("../../src/dispatcher/sql/sweep.sql"));
    sweep.bind("z").bind(1_i64).execute(&mut *sweeping).await.unwrap();
    assert_eq!(own.sweep("", 10).await.unwrap().stranded, [0; 0]);
    assert_eq!(other.sweep("", 10).await.unwrap().stranded, stranded);
}

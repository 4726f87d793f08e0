//! Producers that use two-phase commit: PostgreSQL rejects it after a NOTIFY, and a prepared
//! transaction outlives a crash.

use ordered_outbox::Store;
use ordered_outbox::internals::News;
use sqlx::Executor as _;

use test_support::server::{Server, installed};
use test_support::{eventually, execute, seed};

fn url(server: &Server) -> String {
    format!("postgres://outbox@127.0.0.1:{}/postgres", server.port())
}

async fn start() -> Option<(Server, Store)> {
    assert!(installed().is_some() || std::env::var_os("CI").is_none(), "no PostgreSQL is installed");
    let server = Server::create(installed()?);
    server.write("postgresql.auto.conf", "max_prepared_transactions = 1\nunix_socket_directories = ''\nfsync = off\n");
    server.start();
    let store = Store::connect(&url(&server), 3).await.unwrap();
    store.migrate().await.unwrap();
    Some((server, store))
}

async fn commit_in_two_phases(store: &Store) {
    store
        .pool()
        .execute("BEGIN; SELECT outbox_enqueue('order', 'a', 'e', '{}'); PREPARE TRANSACTION 't'")
        .await
        .unwrap();
    store.pool().execute("COMMIT PREPARED 't'").await.unwrap();
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn producers_notify_only_while_a_dispatcher_listens() {
    let Some((_server, store)) = start().await else { return };
    commit_in_two_phases(&store).await;

    let (mut listener, mut session) = (store.listen().await.unwrap(), store.new_session());
    assert!(session.sleep().await.unwrap());
    seed(&store, &[("a", "e")]).await;
    execute(&store, "SELECT pg_notify('outbox_answered_' || 'outbox'::regclass::oid, '')").await;
    assert_eq!(listener.next().await.unwrap(), News::Enqueued);

    assert!(session.sleep().await.unwrap());
    drop(listener);
    let listeners = "SELECT FROM pg_locks WHERE locktype = 'advisory'";
    eventually("the listener is gone", || async { execute(&store, listeners).await == 0 }).await;
    commit_in_two_phases(&store).await;
}

/// Whether a second producer still waits for a transaction that was prepared before a crash.
async fn guard_survives_a_crash(server: &Server, store: &Store) -> bool {
    let prepare = "BEGIN; SELECT outbox_enqueue('order', 'a', 'e', '{}'); PREPARE TRANSACTION 't'";
    store.pool().execute(prepare).await.unwrap();
    server.stop();
    server.start();
    let store = Store::connect(&url(server), 3).await.unwrap();
    let overtake = "SET LOCAL lock_timeout = '200ms'; SELECT outbox_enqueue('order', 'a', 'e', '{}')";
    let error = store.pool().execute(overtake).await.err();
    execute(&store, "COMMIT PREPARED 't'").await;
    error.inspect(|error| assert!(error.to_string().contains("message for aggregate a"), "{error}")).is_some()
}

// P2
#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_prepared_transaction_keeps_its_guard_in_a_crash() {
    let Some((server, store)) = start().await else { return };
    // The first producer of an aggregate inserts its row, and later ones only lock it.
    assert!(guard_survives_a_crash(&server, &store).await);
    assert!(guard_survives_a_crash(&server, &Store::connect(&url(&server), 3).await.unwrap()).await);
}

//! Producers that use two-phase commit: PostgreSQL rejects it after a NOTIFY, and a prepared
//! transaction outlives a crash.

use ordered_outbox::store::News;
use ordered_outbox::{State, Store};
use sqlx::Executor as _;

use test_support::program::Outbox;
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

    let (mut listener, mut session) = (store.listen().await.unwrap(), store.session());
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

const REMEDY: &str = "ALTER TABLE public.outbox_guard SET LOGGED";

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

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_crash_loses_an_unlogged_guard() {
    let Some((server, store)) = start().await else { return };
    assert!(!guard_survives_a_crash(&server, &store).await);
}

// P2
#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_logged_guard_survives_a_crash() {
    let Some((server, store)) = start().await else { return };
    execute(&store, REMEDY).await;
    // The first producer of an aggregate inserts its row, and later ones only lock it.
    assert!(guard_survives_a_crash(&server, &store).await);
    assert!(guard_survives_a_crash(&server, &Store::connect(&url(&server), 3).await.unwrap()).await);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn check_warns_until_the_guard_is_logged() {
    let Some((_server, store)) = start().await else { return };
    let found = async || store.checks().await.into_iter().filter(|it| it.state != State::Ok).collect::<Vec<_>>();
    let [check] = &found().await[..] else { panic!("one warning") };
    assert!(check.clone().strict().state == State::Warning && check.finding.contains(REMEDY), "{check:?}");
    execute(&store, REMEDY).await;
    assert_eq!(found().await, []);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_repair_keeps_the_guard_logged() {
    let Some((server, store)) = start().await else { return };
    execute(&store, REMEDY).await;
    execute(&store, "ALTER TABLE outbox_guard DROP CONSTRAINT outbox_guard_pkey").await;
    let ran = Outbox::new().env("DATABASE_URL", &url(&server)).run(&["migrate"]);
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran}");
    let logged = "SELECT FROM pg_class WHERE relname IN ('outbox_guard', 'outbox_guard_pkey') AND relpersistence = 'p'";
    assert_eq!(execute(&store, logged).await, 2);
}

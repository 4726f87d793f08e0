//! The inbox's database crashes, with `synchronous_commit = off`. P10

use ordered_outbox::Store;
use ordered_outbox::store::Login;
use serde_json::json;
use sqlx::PgPool;
use test_support::server::{self, Server};

use crate::fixture::shop::{NEAR, Shop};
use crate::fixture::{Inbox, ours, receive};
use crate::handler::{Act, Ledger};

/// The WAL writer is so slow that only a synchronous commit reaches the files.
const CONFIGURATION: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
fsync = off
synchronous_commit = off
wal_writer_delay = 10s
wal_writer_flush_after = 1GB
";

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_crash_undoes_no_applied_message() {
    let shared = test_support::Postgres::Latest.url();
    let programs = server::programs_of(&shared).await.or_else(server::installed);
    let server = Server::create(programs.expect("PostgreSQL is not installed: run `make tools`"));
    server.write("postgresql.conf", CONFIGURATION);
    server.start();
    let url = format!("postgres://outbox@127.0.0.1:{}/postgres", server.port());
    let pool = PgPool::connect(&url).await.unwrap();
    let store = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema("ledger"), 2).await.unwrap();
    store.migrate_inbox().await.unwrap();
    sqlx::query("CREATE TABLE entry (id bigint)").execute(&pool).await.unwrap();
    receive(store.pool(), &json!([ours("a", 1)]).to_string()).await.unwrap();

    let book = "INSERT INTO entry SELECT o.id FROM ledger.outbox AS o, ledger.outbox_identity AS i
                WHERE ledger.outbox_apply(i.source || '-' || o.id)";
    sqlx::query(book).execute(&pool).await.unwrap();
    server.stop();
    server.start();
    assert_eq!(sqlx::query_scalar("SELECT count(*) FROM entry").fetch_one(&pool).await.ok(), Some(1_i64));
}

/// The crash took the result back, and with it whatever the handler wrote.
#[tokio::test(flavor = "multi_thread")]
async fn a_result_without_a_record_is_not_replayed() {
    let ledger = Ledger::start(Inbox::new().await, false, &[]).await;
    ledger.script(1, Act::SignInPage);
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["done"]).await;
    let crash = "UPDATE outbox SET status = 'processing', done_at = NULL, queue = NULL, lease_owner = 'a',
                                   lease_until = now() + interval '3s';
                 SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                 WHERE datname = current_database() AND query LIKE '%Writes fenced verdicts%' AND pid <> pg_backend_pid()";
    ledger.inbox.sql(crash).await;
    ledger.reaches(&["done"]).await;
    assert_eq!(ledger.entries().await, [1]);
}

/// As a crash would, this takes back the first result and ends all of the dispatcher's connections. A
/// further message follows.
const CRASH_AFTER_FIRST_RESULT: &str = "
CREATE SEQUENCE crashes;
CREATE FUNCTION crash() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF nextval('crashes') = 1 THEN
        UPDATE outbox SET status = 'processing', done_at = NULL, queue = NULL, lease_owner = OLD.lease_owner,
                          lease_until = now() + interval '1 hour'
        WHERE id = NEW.id;
        INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, available_at)
        VALUES ('order', 'b', 'Placed', '1', now() + interval '200 milliseconds');
        PERFORM pg_terminate_backend(a.pid) FROM pg_stat_activity AS a
        WHERE a.datname = current_database() AND a.pid <> pg_backend_pid()
          AND a.application_name = current_setting('application_name');
        PERFORM set_config('idle_session_timeout', '1ms', false);
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER crash AFTER UPDATE ON outbox FOR EACH ROW WHEN (NEW.status = 'done') EXECUTE FUNCTION crash();
DELETE FROM outbox WHERE id = 2";

/// In light traffic, the finalizer keeps no connection whose failure would show the crash.
#[tokio::test]
async fn a_result_is_written_again_after_a_crash_between_two_statements() {
    let shop = Shop::new().await;
    let pool = PgPool::connect(shop.near.database.url()).await.unwrap();
    sqlx::raw_sql(CRASH_AFTER_FIRST_RESULT).execute(&pool).await.unwrap();
    let _running = shop.start(&format!("{NEAR} --poll-interval=50ms"));
    let is_written = "SELECT status = 'done' AND lease_version = 1 FROM outbox WHERE id = 1";
    let is_written = || async { sqlx::query_scalar::<_, bool>(is_written).fetch_one(&pool).await.unwrap() };
    test_support::eventually("the first result is written again", is_written).await;
}

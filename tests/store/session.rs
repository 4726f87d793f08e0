//! A session keeps its connection, and lets go of a bad one.

use std::sync::Arc;
use std::time::Duration;

use ordered_outbox::operator::Action;
use ordered_outbox::store::HoldKind;
use ordered_outbox::{Store, internals};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use test_support::{self, Database, execute, ids, request, seed};

/// Backend and last statement of each connection on which a statement of ours was the last.
async fn ours(store: &Store) -> Vec<(i32, String)> {
    sqlx::query_as(
        // but for what the pool itself asks every connection that comes back: others than the session's do come back
        "SELECT pid, query FROM pg_stat_activity WHERE datname = current_database() AND query LIKE '-- Called by %' \
         AND query NOT LIKE '%transaction_read_only%' ORDER BY pid",
    )
    .fetch_all(store.pool())
    .await
    .unwrap()
}

/// A pool would send a statement of its own after each of ours.
#[tokio::test]
async fn a_session_sends_nothing_but_its_statements_on_one_connection() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("a", "e")]).await;
    let mut session = store.new_session();
    assert_eq!(ids(&internals::claim_in(&mut session, &request("w", 10)).await.unwrap().messages), [1]);
    let [(pid, last)] = &ours(&store).await[..] else { panic!("one connection is kept") };
    assert!(last.starts_with("-- Called by claim::statements. Claims heads"), "{last}");
    assert_eq!(internals::release_in(&mut session, &[test_support::untried(1, 1)]).await.unwrap().len(), 1);
    let [(same, last)] = &ours(&store).await[..] else { panic!("one connection is kept") };
    assert!(same == pid && last.starts_with("-- Called by dispatcher::release."), "{last}");
    session.rest();
    test_support::eventually("the connection is back in the pool", || async {
        store.pool().num_idle() == store.pool().size() as usize
    })
    .await;
}

#[tokio::test]
async fn a_session_whose_connection_was_cut_fails_once_and_continues_with_another() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    let mut session = store.new_session();
    internals::claim_in(&mut session, &request("w", 1)).await.unwrap();
    internals::release_in(&mut session, &[test_support::untried(1, 1)]).await.unwrap();
    let [(pid, _)] = ours(&store).await[..] else { panic!("one connection is kept") };
    let cut: bool =
        sqlx::query_scalar("SELECT pg_terminate_backend($1, 10000)").bind(pid).fetch_one(store.pool()).await.unwrap();
    assert!(cut);
    assert!(internals::claim_in(&mut session, &request("w", 1)).await.unwrap_err().to_string().starts_with("claim: "));
    assert_eq!(ids(&internals::claim_in(&mut session, &request("w", 1)).await.unwrap().messages), [1]);
}

/// Several dispatchers on one small pool would otherwise wait for each other.
#[tokio::test]
async fn a_session_keeps_nothing_where_the_pool_has_none_to_spare() {
    let database = Database::new().await;
    let store = Store::connect(database.url(), 1).await.unwrap();
    seed(&store, &[("a", "e"), ("b", "e")]).await;
    let (mut one, mut other) = (store.new_session(), store.new_session());
    for _ in 0..3 {
        internals::claim_in(&mut one, &request("w", 1)).await.unwrap();
        internals::claim_in(&mut other, &request("w", 1)).await.unwrap();
    }
    assert!(one.is_resting() && other.is_resting());
}

#[tokio::test]
async fn a_pool_that_is_closed_gets_its_connection_back_with_the_next_statement() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("b", "e")]).await;
    let mut session = store.new_session();
    assert_eq!(ids(&internals::claim_in(&mut session, &request("w", 1)).await.unwrap().messages), [1]);
    let pool = store.pool().clone();
    let closing = tokio::spawn(async move { pool.close().await });
    test_support::eventually("it is closed", || async { store.pool().is_closed() }).await;
    assert!(internals::claim_in(&mut session, &request("w", 1)).await.is_err());
    closing.await.unwrap();
}

/// Otherwise a crash of the server takes claims back, and the next claim gives the same lease version to somebody else (P4).
#[tokio::test]
async fn a_claim_waits_for_the_disk_even_where_the_database_is_set_not_to() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("b", "e")]).await;
    let name = database.url().rsplit('/').next().unwrap();
    let sql = format!(
        "ALTER DATABASE {name} SET synchronous_commit = off;
         CREATE TABLE seen (setting text);
         CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS
             $$ BEGIN INSERT INTO seen VALUES (current_setting('synchronous_commit')); RETURN NEW; END $$;
         CREATE TRIGGER see BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION see()"
    );
    sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
    let direct = Store::connect(database.url(), 1).await.unwrap();
    let pooled = Store::connect_through_pooler(database.url(), 1).await.unwrap();
    for (claimer, id) in [(direct, 1), (pooled, 2)] {
        assert_eq!(ids(&internals::claim(&claimer, &request("w", 1)).await.unwrap().messages), [id]);
    }
    let seen: Vec<String> = sqlx::query_scalar("SELECT setting FROM seen").fetch_all(store.pool()).await.unwrap();
    assert_eq!(seen, ["on", "on"]);
}

/// What PostgreSQL compiles first (`jit`) took a second each time instead of 2 ms, wherever nobody had set the connection not to.
/// And a transaction whose client had lost its network kept its lock on the table until that was back, with an `ALTER TABLE` and
/// then everybody behind it.
#[tokio::test]
async fn transactions_have_no_jit_and_end_with_their_client() {
    let database = Database::new().await;
    let store = database.store().await;
    let see = "CREATE TABLE seen (at text, jit text, idle text);
         CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS
             $$ BEGIN INSERT INTO seen VALUES (TG_TABLE_NAME, current_setting('jit'),
                                            current_setting('idle_in_transaction_session_timeout')); RETURN NULL; END $$;
         CREATE TRIGGER see AFTER UPDATE ON outbox EXECUTE FUNCTION see();
         CREATE TRIGGER see AFTER UPDATE ON outbox_sample EXECUTE FUNCTION see();
         CREATE TRIGGER see AFTER DELETE ON outbox_hold EXECUTE FUNCTION see()";
    sqlx::raw_sql(see).execute(store.pool()).await.unwrap();
    let own = Store::new(sqlx::PgPool::connect(database.url()).await.unwrap());
    let pooled = Store::connect_through_pooler(database.url(), 1).await.unwrap();
    for theirs in [own, pooled] {
        seed(&store, &[("a", "e")]).await;
        let [id] = test_support::kill(&store, |_| "broken".into()).await[..] else { panic!("one dies") };
        execute(&store, "TRUNCATE seen").await;
        Action::skip("ann", "not needed").apply(&theirs, id).await.unwrap();
        theirs.hold(HoldKind::Aggregate, "a", "ann", "wait").await.unwrap();
        theirs.unhold(HoldKind::Aggregate, "a", "ann", None).await.unwrap();
        theirs.sample(Duration::ZERO).await.unwrap();
        let seen: Vec<String> =
            sqlx::query_scalar("SELECT DISTINCT concat_ws(' ', at, jit, idle) FROM seen ORDER BY 1")
                .fetch_all(store.pool())
                .await
                .unwrap();
        assert_eq!(seen, ["outbox off 10s", "outbox_hold off 10s", "outbox_sample off 10s"]);
    }
}

/// As `PgBouncer` before 1.21 does with a reply to a client that went away. Every later reply on that connection comes late by one.
#[tokio::test]
async fn a_pooled_connection_with_a_stray_reply_is_discarded() {
    let database = Database::new().await;
    seed(&database.store().await, &[("a", "e"), ("b", "e")]).await;
    let (_, server) = database.url().split_once('@').unwrap();
    let (server, name) = server.split_once('/').unwrap();
    let between = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = database.url().replace(&format!("{server}/{name}"), &format!("{}/{name}", between.local_addr().unwrap()));
    let stray = Arc::new(Notify::new());
    let link = tokio::spawn(pass_on(between, server.to_owned(), Arc::clone(&stray)));
    let pooled = Store::connect_through_pooler(&url, 1).await.unwrap();
    assert_eq!(ids(&internals::claim(&pooled, &request("w", 1)).await.unwrap().messages), [1]);
    stray.notify_one();
    let error = internals::claim(&pooled, &request("w", 1)).await.unwrap_err().to_string();
    assert!(error.starts_with("claim: got unexpected connection status"), "{error}");
    assert_eq!(ids(&internals::claim(&pooled, &request("w", 1)).await.unwrap().messages), [2]);
    link.abort();
}

/// One connection after the other. The next reply after `stray` has one to somebody else before it: `ReadyForQuery`, idle.
async fn pass_on(clients: TcpListener, server: String, stray: Arc<Notify>) {
    loop {
        let (mut client, _) = clients.accept().await.unwrap();
        let mut server = TcpStream::connect(&server).await.unwrap();
        let (mut asked, mut replied) = ([0; 8192], [0; 8192]);
        loop {
            tokio::select! {
                read = client.read(&mut asked) => match read {
                    Ok(read) if read > 0 => server.write_all(&asked[..read]).await.unwrap(),
                    _ => break,
                },
                read = server.read(&mut replied) => match read {
                    Ok(read) if read > 0 => client.write_all(&replied[..read]).await.unwrap(),
                    _ => break,
                },
                () = stray.notified() => client.write_all(b"Z\0\0\0\x05I").await.unwrap(),
            }
        }
    }
}

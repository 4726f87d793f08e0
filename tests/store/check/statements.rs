//! `check` runs the real statements.

use ordered_outbox::{Check, State, Store, internals};

use super::{run, troubles};
use test_support::{Database, Postgres, expire_leases, request, seed};

#[tokio::test]
async fn no_row_or_sequence_is_touched() {
    // xmax shows row locks and changes that were rolled back, and the size shows such inserts.
    let state = "SELECT concat((SELECT array_agg((xmin, xmax, o) ORDER BY id) FROM outbox AS o), \
                 (SELECT (xmin, xmax) FROM outbox_sample), (SELECT array_agg(s ORDER BY s) FROM pg_sequences AS s), \
                 pg_relation_size('outbox_hold'), pg_relation_size('outbox_destination'))";
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "e"), ("b", "e"), ("b", "e"), ("c", "e")]).await;
        internals::claim(&store, &request("w", 1)).await.unwrap();
        expire_leases(&store).await;
        run(&store, "UPDATE outbox SET status = 'done', done_at = now() WHERE aggregate_id = 'c'").await;
        // Even an INSERT of no rows would now move both sequences.
        run(&store, "SELECT setval('outbox_server', 1), setval('outbox_sleep', 1)").await;
        let read = async || sqlx::query_scalar::<_, String>(state).fetch_one(store.pool()).await.unwrap();
        let before = read().await;
        assert_eq!(troubles(&store).await, []);
        assert_eq!(read().await, before);
    }
}

#[tokio::test]
async fn only_statements_that_deliver_keep_a_dispatcher_down() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        run(&store, "CREATE PUBLICATION p FOR ALL TABLES").await;
        for (table, state, statement) in [
            ("outbox", State::Problem, "claim"),
            ("outbox_sample", State::Warning, "sample"),
            ("outbox_hold", State::Warning, "unhold"),
            ("outbox_replaced", State::Warning, "erase"),
            ("outbox_resend", State::Warning, "add to a resend"),
        ] {
            run(&store, &format!("ALTER TABLE {table} REPLICA IDENTITY NOTHING")).await;
            let check = store.checks().await.into_iter().find(|check| check.name == "statements").unwrap();
            assert!(check.finding.starts_with(statement), "{check:?}");
            assert_eq!((check.state, ordered_outbox::internals::strict(check).state), (state, State::Problem));
            run(&store, &format!("ALTER TABLE {table} REPLICA IDENTITY DEFAULT")).await;
        }
    }
}

#[tokio::test]
async fn a_locked_table_is_unknown() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut lock = store.pool().begin().await.unwrap();
        sqlx::raw_sql("LOCK outbox IN SHARE MODE").execute(&mut *lock).await.unwrap();
        let found = troubles(&store).await;
        assert!(matches!(found[..], [(State::Unknown, "statements", _)]), "{found:?}");
    }
}

async fn inbox(postgres: Postgres) -> (Database, Store) {
    let database = Database::on(postgres).await;
    let store = database.store().await;
    store.migrate_inbox().await.unwrap();
    (database, store)
}

async fn statements(store: &Store) -> Check {
    store.checks().await.into_iter().find(|check| check.name == "statements").unwrap()
}

#[tokio::test]
async fn an_inbox_has_statements_of_its_own() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = inbox(postgres).await;
        assert_eq!(
            statements(&store).await.finding,
            "these writes succeed in a dry run: dispatch, delivery to handlers, catch-up, comparison with records, \
             gates and holds, erase, move, resend, consumers, purge, enqueue, outbox_receive, outbox_apply"
        );
    }
}

#[tokio::test]
async fn a_function_that_fails_is_named() {
    let (_database, store) = inbox(Postgres::Latest).await;
    for (function, statement) in [
        ("outbox_apply", "apply:"),
        ("outbox_receive", "receive:"),
        ("outbox_resend_copy", "copy messages:"),
        ("outbox_raise_ids", "raise ids:"),
        ("outbox_erase", "erase:"),
        ("outbox_compare_done", "compare done messages:"),
    ] {
        run(&store, &format!("ALTER FUNCTION {function} SET search_path = pg_catalog")).await;
        let check = statements(&store).await;
        assert!(check.state == State::Warning && check.finding.starts_with(statement), "{check:?}");
        run(&store, &format!("ALTER FUNCTION {function} SET search_path = public, pg_temp")).await;
    }
}

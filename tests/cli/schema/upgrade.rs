//! Upgrades from each released schema while producers write (P1, P2, P3).
//! `make check-upgrade` does the same with the latest release's program.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ordered_outbox::Store;

use super::fixture::{RELEASED, assert_clean, deliver, enqueue, run, script, succeed};
use test_support::program::Outbox;
use test_support::{Database, Postgres, eventually, execute, insert, make_due, migrate_to};

/// Ids in order, by aggregate.
type Messages = BTreeMap<String, Vec<i64>>;

const AGGREGATES: [&str; 7] = ["pending", "retrying", "leased", "sent", "skipped", "dead", "held"];

/// Puts the first message of each aggregate into the state that it is named for. The consumer has
/// applied the leased one, whose dispatcher crashed before it could record that.
const STATES: &str = "
    UPDATE outbox SET attempts = 2, last_error = 'timeout', first_tried_at = now(),
        available_at = now() + interval '1 day' WHERE aggregate_id = 'retrying';
    UPDATE outbox SET status = 'processing', attempts = 1, lease_version = 1, lease_owner = 'old',
        lease_until = now() WHERE aggregate_id = 'leased';
    UPDATE outbox SET status = 'done', attempts = 1, done_at = now() WHERE aggregate_id = 'sent';
    UPDATE outbox SET status = 'done', done_at = now(), skip_reason = 'test' WHERE aggregate_id = 'skipped';
    UPDATE outbox SET status = 'dead', attempts = 1, died_at = now(), last_error = 'rejected',
        newest_at_death = id WHERE aggregate_id = 'dead';
    INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('aggregate', 'held', 'test', 'ann');
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES ('ann', 'hold', 'aggregate', 'held', 'held', 'before the upgrade', '{}', '{}');
    INSERT INTO outbox_consumed SELECT aggregate_id, id FROM outbox WHERE aggregate_id IN ('sent', 'leased');
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, parked)
        VALUES ('order', 'dead', 'e', '{}', true)";

fn by_aggregate(messages: &[(String, i64)]) -> Messages {
    let mut grouped = Messages::new();
    for (aggregate, id) in messages {
        grouped.entry(aggregate.clone()).or_default().push(*id);
    }
    grouped
}

/// Returns the messages that are still to be sent.
async fn install_release(store: &Store, version: i64) -> Messages {
    migrate_to(store, version).await;
    let consumer = match version {
        11 => include_str!("../../store/consumer/released/table.sql"),
        _ => include_str!("../../store/consumer/released/schema.sql"),
    };
    run(store, consumer).await;
    for aggregate in AGGREGATES {
        enqueue(store, aggregate).await;
    }
    run(store, STATES).await;
    let unsent = sqlx::query_as("SELECT aggregate_id, id FROM outbox WHERE status <> 'done' ORDER BY id");
    by_aggregate(&unsent.fetch_all(store.pool()).await.unwrap())
}

/// Writes by function and by plain INSERT until after `is_migrated`. Any error fails the test.
async fn produce(store: Store, aggregate: &str, is_migrated: Arc<AtomicBool>) -> Vec<i64> {
    let mut ids = Vec::new();
    loop {
        let is_last = is_migrated.load(Ordering::SeqCst);
        ids.push(enqueue(&store, aggregate).await);
        let mut tx = store.pool().begin().await.unwrap();
        ids.push(insert(&mut tx, aggregate).await);
        // The business change, during which the migration finds the table locked.
        sqlx::query("SELECT pg_sleep(0.02)").execute(&mut *tx).await.unwrap();
        tx.commit().await.unwrap();
        if is_last {
            return ids;
        }
    }
}

/// The messages that a consumer does not apply, and why.
async fn consume(database: &Database, store: &Store, messages: &[(String, i64)]) -> Vec<(i64, String)> {
    succeed(database, &["consumer", "assign", "billing", "--source=shop", "--reason=upgrade", "--by=ann"]);
    succeed(database, &["migrate", "--consumer"]);

    let mut dropped = Vec::new();
    for (aggregate, id) in messages {
        let query = sqlx::query_scalar("SELECT outbox_deduplicate('billing', 'shop-' || $2, 'order', $1, $2, '{}')");
        let result: String = query.bind(aggregate).bind(id).fetch_one(store.pool()).await.unwrap();
        dropped.extend((result != "new").then_some((*id, result)));
    }
    dropped
}

async fn upgrade(postgres: Postgres, version: i64, migrate: impl AsyncFn(&Database, &[&str])) {
    let database = Database::unmigrated(postgres).await;
    let store = database.store().await;
    let mut expected = install_release(&store, version).await;

    let is_migrated = Arc::new(AtomicBool::new(false));
    let producers = AGGREGATES.map(|it| (it, tokio::spawn(produce(store.clone(), it, Arc::clone(&is_migrated)))));
    eventually("producers write", || async { execute(&store, "SELECT FROM outbox").await > 50 }).await;
    migrate(&database, &[]).await;
    is_migrated.store(true, Ordering::SeqCst);
    for (aggregate, producer) in producers {
        expected.entry(aggregate.to_owned()).or_default().extend(producer.await.unwrap());
    }
    migrate(&database, &["--consumer"]).await;

    let mut sent = deliver(&database);
    assert_eq!(by_aggregate(&sent).into_keys().collect::<Vec<_>>(), ["leased", "pending", "sent", "skipped"]);
    succeed(&database, &["retry", &expected["dead"][0].to_string(), "--by=ann"]);
    succeed(&database, &["unhold", "held", "--by=ann"]);
    make_due(&store).await;
    sent.extend(deliver(&database));
    assert_eq!(by_aggregate(&sent), expected);
    assert_eq!(consume(&database, &store, &sent).await, [(expected["leased"][0], "duplicate".to_owned())]);
    assert!(succeed(&database, &["audit", "--json"]).stdout.contains("before the upgrade"));
    assert_clean(&database);
}

async fn upgrade_each(migrate: impl AsyncFn(&Database, &[&str])) {
    for (postgres, _) in Postgres::all() {
        for version in RELEASED {
            upgrade(postgres, version, &migrate).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn migrate_upgrades_each_release_under_load() {
    upgrade_each(async |database, options| {
        let ran = Outbox::on(database).run(&[&["migrate"], options].concat());
        // A consumer's migration is complete only once its marks are assigned.
        let awaits_assignment = ran.stderr.contains("run `outbox consumer assign`");
        assert_eq!(ran.code, i32::from(awaits_assignment), "{ran}");
        assert!(!ran.stdout.contains("repaired"), "{ran}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_upgrades_each_release_under_load() {
    upgrade_each(async |database, options| run(&database.store().await, &script(options)).await).await;
}

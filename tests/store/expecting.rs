//! P4: `Action::expecting` resolves only the failure that the operator saw.

use ordered_outbox::operator::{Action, OperatorError};
use ordered_outbox::store::{AnswerError, HoldKind, NewContents, NewFields};
use ordered_outbox::{Status, Store};
use sqlx::{Connection as _, Executor as _, PgConnection};

use test_support::{Database, Postgres, eventually, execute, kill, seed};

/// Message 1 is dead, with the returned lease version.
async fn gated(postgres: Postgres) -> (Database, Store, i64) {
    let database = Database::on(postgres).await;
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    let version = fail(&store).await;
    (database, store, version)
}

async fn fail(store: &Store) -> i64 {
    assert_eq!(kill(store, |_| "boom".into()).await, [1]);
    store.show(1).await.unwrap().unwrap().lease_version
}

/// The skip is last, because nothing can follow it.
fn actions() -> [Action<'static>; 4] {
    let contents = NewContents { payload: Some("[]"), ..NewContents::default() };
    let mut fields = NewFields::default();
    fields.event_type = Some("other");
    [
        Action::retry("ann", None),
        Action::replace(contents, "ann", "why").unwrap().confirming_not_delivered(),
        Action::replace_fields(contents, fields, "ann", "why").unwrap().confirming_not_delivered(),
        Action::skip("ann", "why"),
    ]
}

#[track_caller]
fn assert_changed<T: std::fmt::Debug>(result: &Result<T, OperatorError>) {
    assert!(matches!(result, Err(OperatorError::Resolve(AnswerError::Changed(1)))), "{result:?}");
}

#[tokio::test]
async fn the_failure_that_was_seen_is_resolved() {
    for (postgres, _) in Postgres::all() {
        let (_database, store, mut version) = gated(postgres).await;
        for action in actions() {
            if action.expecting(Status::Dead, version).apply(&store, 1).await.unwrap().status == Status::Pending {
                version = fail(&store).await;
            }
        }
        assert_eq!(execute(&store, "SELECT FROM outbox_audit").await, 4);
    }
}

#[tokio::test]
async fn a_newer_failure_is_left_alone() {
    for (postgres, _) in Postgres::all() {
        let (_database, store, version) = gated(postgres).await;
        Action::retry("bob", None).apply(&store, 1).await.unwrap();
        fail(&store).await;
        for action in actions().map(|action| action.expecting(Status::Dead, version)) {
            assert_changed(&action.dry_run(&store, 1).await);
            assert_changed(&action.apply(&store, 1).await);
        }
        assert_eq!(execute(&store, "SELECT FROM outbox_audit").await, 1);
    }
}

/// A retry keeps the lease version, so only the status tells the two apart.
#[tokio::test]
async fn a_held_message_is_skipped_only_if_it_was_seen_as_pending() {
    let (_database, store, version) = gated(Postgres::Latest).await;
    store.hold(HoldKind::Aggregate, "a", "bob", "why").await.unwrap();
    Action::retry("bob", None).apply(&store, 1).await.unwrap();
    let skip = Action::skip("ann", "why");
    assert_changed(&skip.expecting(Status::Dead, version).apply(&store, 1).await);
    assert_eq!(skip.expecting(Status::Pending, version).apply(&store, 1).await.unwrap().status, Status::Done);
}

#[tokio::test]
async fn a_dry_run_outlasts_another_try_of_a_failing_head() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    test_support::fail(&store, 2, |_| "boom".into()).await;
    let [_, _, fields, _] = actions();

    // The dry run reads the failures after the lease version, so the try falls between its steps.
    let mut connection = PgConnection::connect(database.url()).await.unwrap();
    connection.execute("BEGIN; LOCK outbox_failure").await.unwrap();
    let another_try = async {
        let waiters = "SELECT FROM pg_locks WHERE relation = 'outbox_failure'::regclass AND NOT granted
                       AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
        eventually("the dry run waits", || async { execute(&store, waiters).await > 0 }).await;
        connection.execute("UPDATE outbox SET lease_version = lease_version + 1; COMMIT").await.unwrap();
    };

    let (moved, ()) = tokio::join!(fields.dry_run(&store, 1), another_try);
    assert!(moved.unwrap().is_empty());
}
